//! Renames the directory of a log, also where open files prevent that.
//!
//! NTFS renames an open file, but not a directory with an open file below it, and WSL, Docker
//! Desktop and SMB shares pass that rule on. A slow consumer can keep a segment open for minutes,
//! so the files are then moved one by one.
//!
//! Invariant: a log is never loaded half moved. The file `.renaming` in the log directory names
//! both directories meanwhile, and the next start finishes the move.
//! Invariant: after a denied rename, everything is where it was.
//!
//! Differs: Kafka takes the log directory offline.

use std::io::{self, ErrorKind};
use std::path::Path;

use ottla_sys::files::may_be_in_use;
use parking_lot::Mutex;

use super::sync_rule::block_for_sync;
use super::{
    Call, StorageError, create_dir, exists, is_dir, list, read, remove_file, rename_once,
    rename_unsynced, sync_dir, sync_parent, write_atomically,
};
use crate::storage::errors::DeniedRename;

const MARKER_FILE: &str = ".renaming";

/// Renames `from`, which is in a log directory, to `to`, which is anywhere below that. If files are
/// open, it first calls `close_files`. The caller syncs the log directory later.
pub(in crate::storage) fn rename_dir(
    from: &Path,
    to: &Path,
    close_files: impl FnOnce(),
) -> Result<(), StorageError> {
    let is_in_use = |error: &StorageError| may_be_in_use(&error.reason);

    let mut renamed = rename_once(from, to);
    if renamed.as_ref().is_err_and(is_in_use) {
        close_files();
        renamed = rename_once(from, to);
    }
    if renamed.as_ref().is_err_and(is_in_use) {
        renamed = block_for_sync(|| move_with_marker(from, to));
    }
    renamed
}

fn move_with_marker(from: &Path, to: &Path) -> Result<(), StorageError> {
    /// A log directory has only one marker.
    static TURN: Mutex<()> = Mutex::new(());

    if exists(to) && !list(to)?.is_empty() {
        return Err(StorageError::new(to, ErrorKind::DirectoryNotEmpty.into()));
    }

    let _turn = TURN.lock();
    let log_dir = from.parent().unwrap_or(from);
    let marker = log_dir.join(MARKER_FILE);
    let [from_name, to_name] =
        [from, to].map(|path| path.strip_prefix(log_dir).unwrap_or(path).display());
    match write_atomically(&marker, format!("{from_name}\n{to_name}").as_bytes()) {
        Err(error) if error.is_full() => return Err(to_denied(error)),
        written => written?,
    }

    let moved = move_entries(from, to);
    if moved.is_err() {
        move_entries(to, from)?;
    }
    remove_marker(&marker)?;

    moved.map_err(|error| {
        if may_be_in_use(&error.reason) || error.is_full() {
            to_denied(error)
        } else {
            error
        }
    })
}

/// Fails if a crash has interrupted a move, because a log is then in two directories.
pub(in crate::storage) fn reject_interrupted(log_dir: &Path) -> Result<(), StorageError> {
    let marker = log_dir.join(MARKER_FILE);
    if !exists(&marker) {
        return Ok(());
    }

    let reason = "a log is only half renamed; start the broker, which finishes that, and try again";
    Err(StorageError::new(marker, io::Error::other(reason)))
}

/// Finishes the move that a crash has interrupted, if there is one.
pub(in crate::storage) fn finish_interrupted(log_dir: &Path) -> Result<(), StorageError> {
    let marker = log_dir.join(MARKER_FILE);
    if !exists(&marker) {
        return Ok(());
    }

    if let Some((from, to)) = String::from_utf8_lossy(&read(&marker)?).split_once('\n') {
        move_entries(&log_dir.join(from), &log_dir.join(to))?;
    }
    remove_marker(&marker)
}

/// Durably moves everything in `from` into `to`, and removes `from`.
fn move_entries(from: &Path, to: &Path) -> Result<(), StorageError> {
    if !exists(from) {
        return Ok(());
    }

    create_dir(to)?;
    sync_parent(to)?;
    for entry in list(from)? {
        let target = to.join(entry.file_name().unwrap_or_default());
        if is_dir(&entry) {
            move_entries(&entry, &target)?;
        } else {
            rename_unsynced(&entry, &target)?;
        }
    }
    sync_dir(to)?;
    sync_dir(from)?;

    // It stays if it is some program's working directory, and is then like a new, empty log.
    let _call = Call::begin_fast(from)?;
    let _ = std::fs::remove_dir(from);
    Ok(())
}

/// A marker that came back after a power cut would move a new log of the same name.
fn remove_marker(marker: &Path) -> Result<(), StorageError> {
    remove_file(marker)?;
    sync_parent(marker)
}

fn to_denied(error: StorageError) -> StorageError {
    StorageError::new(error.path, io::Error::other(DeniedRename(error.reason)))
}
