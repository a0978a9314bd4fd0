//! The only module that accesses the files of a data directory.
//!
//! Every function names the file in its error. Files that are replaced as a whole (checkpoints,
//! properties) are written to `<name>.tmp`, synced, renamed, and their directory is synced, so
//! after a crash either the old or the new content is there.
//!
//! Invariant: everything in a data directory is opened, written and deleted through this module, so
//! tests can make any operation fail and discard unsynced data (`faults`). `tests/it/tidy.rs`
//! checks this.
//! Invariant: each system call here is made within a `Call`, so that one that hangs is noticed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use ottla_sys::files::{self, PositionalIo, create_dirs, inherit_owner};
use ottla_wire::common::random::Random;

use super::bad_blocks::split_into_blocks;
use super::errors::StorageError;

pub(crate) mod calls;
pub(super) mod descriptors;
pub(super) mod dir_renames;
pub mod page_cache;
mod portable;
pub(crate) mod sync_rule;
pub(super) mod uncached;

use calls::Call;
use descriptors::retry_on_fd_exhaustion;
pub use descriptors::{close_idle_files, is_reserved};
use page_cache::{CacheMiss, MayWait};

/// The file in a log directory that its node locks with [`try_lock`].
pub(super) const LOCK_FILE: &str = ".lock";

fn to_storage_error<'a>(path: &'a Path) -> impl FnOnce(io::Error) -> StorageError + 'a {
    move |source| StorageError::new(path, source)
}

/// Like [`to_storage_error`], but always fatal, even for ENOSPC: the OS reports a failed fsync only
/// once, and a retry succeeds although the data is lost.
fn to_sync_error<'a>(path: &'a Path) -> impl FnOnce(io::Error) -> StorageError + 'a {
    move |source| StorageError::new(path, io::Error::other(source))
}

fn check_sync_fault(path: &Path) -> Result<(), StorageError> {
    sync_rule::assert_may_sync();
    faults::check(path).map_err(|error| to_sync_error(path)(io::Error::other(error.reason)))
}

/// Returns the whole content of a file.
pub fn read(path: &Path) -> Result<Vec<u8>, StorageError> {
    faults::check(path)?;
    faults::check_read(path, 0, usize::MAX)?;
    let _call = Call::begin_fast(path)?;
    retry_on_fd_exhaustion(|| fs::read(path)).map_err(to_storage_error(path))
}

/// Returns the whole content of a file, or None if it does not exist.
pub fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match read(path) {
        Err(error) if error.reason.kind() == ErrorKind::NotFound => Ok(None),
        content => content.map(Some),
    }
}

/// Runs `read`, and retries once after a bad-block error.
pub(super) fn with_retry<T>(
    mut read: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    read().or_else(|error| {
        if error.is_unreadable() {
            read()
        } else {
            Err(error)
        }
    })
}

/// Reads optional or rebuildable data, and returns an empty value on a bad-block error.
pub(super) fn empty_if_unreadable<T: Default>(
    read: impl FnMut() -> Result<T, StorageError>,
) -> Result<T, StorageError> {
    match with_retry(read) {
        Err(error) if error.is_unreadable() => {
            tracing::warn!(%error, "skipping data that the disk cannot read");
            Ok(T::default())
        }
        result => result,
    }
}

/// Replaces the file's content. After a crash the file has either the old or the new content.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<(), StorageError> {
    let tmp = with_suffix(path, ".tmp");
    write_synced(&tmp, content).inspect_err(|_| drop(remove_file(&tmp)))?;
    rename(&tmp, path)
}

/// Writes the temporary file of an atomic write to `path`, without a sync, and returns its path.
pub(super) fn write_temporary(path: &Path, content: &[u8]) -> Result<PathBuf, StorageError> {
    let tmp = with_suffix(path, ".tmp");
    write(&tmp, content).inspect_err(|_| drop(remove_file(&tmp)))?;
    Ok(tmp)
}

/// Like [`write_atomically`] for several files, which are synced in parallel. `written` lists
/// additional files that only need a sync.
pub fn write_all_atomically(
    files: &[(PathBuf, Vec<u8>)],
    written: &[PathBuf],
) -> Result<(), StorageError> {
    let temporaries = files
        .iter()
        .map(|(path, content)| write_temporary(path, content))
        .collect::<Result<Vec<_>, _>>()?;
    sync_together(&temporaries.iter().chain(written).collect::<Vec<_>>())?;

    let mut dirs: Vec<&Path> = Vec::new();
    for path in files.iter().map(|(path, _)| path).chain(written) {
        if let Some(parent) = path.parent()
            && !parent.as_os_str().is_empty()
            && !dirs.contains(&parent)
        {
            dirs.push(parent);
        }
    }

    for ((path, _), temporary) in files.iter().zip(&temporaries) {
        rename_unsynced(temporary, path)?;
    }
    sync_together(&dirs)
}

/// Syncs files and directories in parallel, because a journaling file system commits once for all
/// syncs that arrive together. Ignores paths that no longer exist.
pub fn sync_together(paths: &[impl AsRef<Path>]) -> Result<(), StorageError> {
    const THREADS: usize = 8;

    for path in paths {
        check_sync_fault(path.as_ref())?;
    }

    let (sender, results) = mpsc::channel();
    let paths: Arc<[PathBuf]> = paths.iter().map(|path| path.as_ref().to_owned()).collect();
    let next = Arc::new(AtomicUsize::new(0));
    let work = {
        let paths = Arc::clone(&paths);
        let sender = sender;
        move || {
            while let Some(path) = paths.get(next.fetch_add(1, Ordering::Relaxed)) {
                let _ = sender.send(sync_if_exists(path));
            }
        }
    };

    for _ in 1..paths.len().min(THREADS) {
        // Helper threads are best effort: if one fails to spawn or starts late, the other threads
        // do its work, so it is not joined.
        let _ = std::thread::Builder::new()
            .name("sync".to_owned())
            .spawn(work.clone());
    }

    work();
    drop(work);

    // Wait for every sync, and return the first error.
    let lost = |path| StorageError::new(path, io::Error::other("a sync did not complete"));
    paths
        .iter()
        .map(|path| results.recv().unwrap_or_else(|_| Err(lost(path))))
        .fold(Ok(()), Result::and)
}

/// Syncs the file system that holds `path`. This is faster than syncing many files one by one.
/// Systems other than Linux sync only what is below `path`.
pub fn sync_file_system(path: &Path) -> Result<(), StorageError> {
    check_sync_fault(path)?;
    if !files::CAN_SYNC_FILE_SYSTEM {
        return portable::sync_below(path);
    }

    let _call = Call::begin_bulk(path)?;
    let dir = retry_on_fd_exhaustion(|| File::open(path)).map_err(to_storage_error(path))?;
    files::sync_file_system(&dir).map_err(to_sync_error(path))
}

/// Writes a file without syncing it. Its reader must detect a torn file, and the caller syncs it
/// later ([`sync_path`]).
pub fn write(path: &Path, content: &[u8]) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_write(path);
    let granted = faults::grant(content.len());
    let _call = Call::begin_fast(path)?;
    let written = retry_on_fd_exhaustion(|| fs::write(path, &content[..granted]));
    inherit_owner(path);
    written.map_err(to_storage_error(path))?;
    check_fully_written(path, granted, content.len())
}

/// Fails after a partial write, which tests inject to simulate a full disk.
fn check_fully_written(path: &Path, granted: usize, wanted: usize) -> Result<(), StorageError> {
    if granted == wanted {
        Ok(())
    } else {
        Err(StorageError::new(path, ErrorKind::StorageFull.into()))
    }
}

/// Syncs a file by name. Succeeds if the file does not exist.
pub fn sync_path(path: &Path) -> Result<(), StorageError> {
    check_sync_fault(path)?;
    sync_if_exists(path)
}

fn sync_if_exists(path: &Path) -> Result<(), StorageError> {
    let _call = Call::begin_bulk(path)?;
    match retry_on_fd_exhaustion(|| files::sync_path(path)) {
        Ok(()) => faults::has_synced(path),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(to_sync_error(path)(error)),
    }
    Ok(())
}

/// Writes and syncs a file non-atomically, so readers must detect a torn write.
pub fn write_synced(path: &Path, content: &[u8]) -> Result<(), StorageError> {
    write(path, content)?;
    sync_path(path)
}

/// Renames a file and syncs the directory that holds it.
pub fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    rename_unsynced(from, to)?;
    sync_parent(to)
}

/// Syncs the directory that holds `path`, if `path` names one.
pub(super) fn sync_parent(path: &Path) -> Result<(), StorageError> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => Ok(()),
    }
}

/// Renames a file. The caller syncs the directory later ([`sync_dir`]).
pub fn rename_unsynced(from: &Path, to: &Path) -> Result<(), StorageError> {
    /// On Windows, virus scanners and indexers briefly hold each file that was written.
    const RETRIES: u32 = 20;

    for _ in 0..RETRIES {
        match rename_once(from, to) {
            Err(error) if files::may_be_in_use(&error.reason) => {
                if displace_deleted(to).is_none() {
                    std::thread::sleep(std::time::Duration::from_millis(50));
                }
            }
            renamed => return renamed,
        }
    }
    rename_once(from, to)
}

/// Frees the name of a deleted segment's file that a reader still has open. FAT, SMB shares and
/// Wine can rename such a file, but cannot replace it.
fn displace_deleted(path: &Path) -> Option<()> {
    path.extension().filter(|found| *found == "deleted")?;

    let unique = Random::from_entropy().next_u64();
    let aside = path.with_file_name(format!("{unique:x}.deleted"));
    rename_once(path, &aside).ok()?;
    remove_file(&aside).ok()
}

fn rename_once(from: &Path, to: &Path) -> Result<(), StorageError> {
    faults::check(to)?;
    #[cfg(test)]
    faults::check_rename(from)?;
    faults::will_rename(from, to);
    let _call = Call::begin_fast(to)?;
    fs::rename(from, to).map_err(to_storage_error(from))
}

/// Creates a hard link. The caller syncs the directory later ([`sync_dir`]).
pub(super) fn hard_link(from: &Path, to: &Path) -> Result<(), StorageError> {
    faults::check(to)?;
    faults::will_create(to);
    let _call = Call::begin_fast(to)?;
    fs::hard_link(from, to).map_err(to_storage_error(to))
}

/// Syncs a directory, which makes creations, renames and removals in it durable.
pub fn sync_dir(dir: &Path) -> Result<(), StorageError> {
    check_sync_fault(dir)?;
    let _call = Call::begin_bulk(dir)?;
    retry_on_fd_exhaustion(|| files::sync_path(dir)).map_err(to_sync_error(dir))?;
    faults::has_synced(dir);
    Ok(())
}

/// Creates a directory and its missing parents. Returns false if it exists already.
pub fn create_dir(dir: &Path) -> Result<bool, StorageError> {
    faults::check(dir)?;
    let _call = Call::begin_fast(dir)?;
    match fs::create_dir(dir).inspect(|()| inherit_owner(dir)) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists && dir.is_dir() => Ok(false),
        Err(error) if error.kind() == ErrorKind::NotFound => create_dirs(dir, 0o777)
            .map(|()| true)
            .map_err(to_storage_error(dir)),
        Err(error) => Err(StorageError::new(dir, error)),
    }
}

pub fn create_dir_all(dir: &Path) -> Result<(), StorageError> {
    faults::check(dir)?;
    let _call = Call::begin_fast(dir)?;
    create_dirs(dir, 0o777).map_err(to_storage_error(dir))
}

/// Removes a file. Succeeds if the file does not exist.
pub fn remove_file(path: &Path) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_remove(path);
    let _call = Call::begin_bulk(path)?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(StorageError::new(path, error)),
        _ => Ok(()),
    }
}

/// Removes a directory and its content. Succeeds if the directory does not exist.
pub fn remove_dir_all(path: &Path) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_remove(path);
    let _call = Call::begin_bulk(path)?;
    match retry_on_fd_exhaustion(|| fs::remove_dir_all(path)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(StorageError::new(path, error)),
        _ => Ok(()),
    }
}

pub fn exists(path: &Path) -> bool {
    // Also runs in a hung directory, because returning false would be wrong.
    let _call = Call::begin_infallible(path);
    path.exists()
}

pub fn is_dir(path: &Path) -> bool {
    let _call = Call::begin_infallible(path);
    path.is_dir()
}

/// Returns the canonical path, or `path` itself if it cannot be resolved.
pub(super) fn real_path(path: &Path) -> PathBuf {
    let _call = Call::begin_infallible(path);
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

/// Returns a file's size in bytes, or None if the file does not exist.
pub fn size(path: &Path) -> Result<Option<u64>, StorageError> {
    let _call = Call::begin_fast(path)?;
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata.len())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StorageError::new(path, error)),
    }
}

/// Returns when a file was last changed, in milliseconds since 1970.
pub fn modified_ms(path: &Path) -> Result<i64, StorageError> {
    let _call = Call::begin_fast(path)?;
    let modified = fs::metadata(path)
        .and_then(|metadata| metadata.modified())
        .map_err(to_storage_error(path))?;
    Ok(modified
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64))
}

/// Sets the time when a file was last changed, in milliseconds since 1970.
pub fn set_modified_ms(path: &Path, modified_ms: i64) -> Result<(), StorageError> {
    faults::check(path)?;
    let modified = std::time::UNIX_EPOCH
        + std::time::Duration::from_millis(u64::try_from(modified_ms).unwrap_or(0));
    let _call = Call::begin_fast(path)?;
    retry_on_fd_exhaustion(|| OpenOptions::new().write(true).open(path))
        .and_then(|file| file.set_modified(modified))
        .map_err(to_storage_error(path))
}

/// Makes a file read-only for everyone but the superuser, where files have modes.
pub fn make_read_only(path: &Path) -> Result<(), StorageError> {
    set_mode(path, 0o400)
}

/// Returns the permission bits of a file or directory, where files have them.
pub(super) fn mode(path: &Path) -> Result<Option<u32>, StorageError> {
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    let metadata = fs::metadata(path).map_err(to_storage_error(path))?;
    Ok(files::mode(&metadata))
}

pub(super) fn set_mode(path: &Path, mode: u32) -> Result<(), StorageError> {
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    files::set_mode(path, mode).map_err(to_storage_error(path))
}

/// Returns the paths in a directory, sorted by name.
pub fn list(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    list_sorted(dir, false)
}

/// Returns the directories in a directory, sorted by name.
pub fn list_dirs(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    list_sorted(dir, true)
}

fn list_sorted(dir: &Path, only_dirs: bool) -> Result<Vec<PathBuf>, StorageError> {
    faults::check(dir)?;
    let _call = Call::begin_fast(dir)?;
    let mut paths = retry_on_fd_exhaustion(|| files::list_dir(dir, only_dirs))
        .map_err(to_storage_error(dir))?;

    paths.sort();
    Ok(paths)
}

/// Opens a file for reading and writing, and creates it if it is missing.
pub fn open_or_create(path: &Path) -> Result<File, StorageError> {
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    if faults::grant(1) == 0 && !path.exists() {
        return Err(StorageError::new(path, ErrorKind::StorageFull.into()));
    }
    faults::will_create(path);
    retry_on_fd_exhaustion(|| {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
    })
    .inspect(|_| inherit_owner(path))
    .map_err(to_storage_error(path))
}

/// Opens an existing file for reading and writing.
pub fn open_for_writing(path: &Path) -> Result<File, StorageError> {
    if page_cache::mode() == MayWait::Never {
        return Err(page_cache::fail_with(CacheMiss::ClosedFile));
    }
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    retry_on_fd_exhaustion(|| OpenOptions::new().read(true).write(true).open(path))
        .map_err(to_storage_error(path))
}

/// Opens an existing file for reading.
pub fn open(path: &Path) -> Result<File, StorageError> {
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    retry_on_fd_exhaustion(|| File::open(path)).map_err(to_storage_error(path))
}

/// Reads up to `buffer.len()` bytes at `position`, fewer only at the end of the file. Returns the
/// number of bytes read.
pub fn read_at(
    file: &File,
    path: &Path,
    buffer: &mut [u8],
    position: u64,
) -> Result<usize, StorageError> {
    faults::check(path)?;
    faults::check_read(path, position, buffer.len())?;
    let _call = Call::begin_fast(path)?;

    if page_cache::mode() != MayWait::Always {
        let read = files::read_cached(file, buffer, position).map(|()| buffer.len());
        return read.map_err(|error| {
            page_cache::to_miss(error, path, position..position + buffer.len() as u64)
        });
    }

    let mut done = 0;
    while done < buffer.len() {
        let end = done + faults::at_most(buffer.len() - done);
        match file.read_at(&mut buffer[done..end], position + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(StorageError::new(path, error)),
        }
    }

    Ok(done)
}

/// As [`read_at`], into a new buffer of `len` bytes, which is not zeroed first.
pub(super) fn read_vec_at(
    file: &File,
    path: &Path,
    len: usize,
    position: u64,
) -> Result<Vec<u8>, StorageError> {
    faults::check(path)?;
    faults::check_read(path, position, len)?;
    let _call = Call::begin_fast(path)?;

    if page_cache::mode() != MayWait::Always {
        // A read that does not wait needs a zeroed buffer, which costs more than two probes.
        let bytes = position..position + len as u64;
        files::read_cached(file, &mut [0], position)
            .map_err(|error| page_cache::to_miss(error, path, bytes.clone()))?;
        page_cache::check_cached(file, path, bytes)?;
    }

    let mut buffer = Vec::with_capacity(len);
    while buffer.len() < len {
        let next = position + buffer.len() as u64;
        match files::read_spare_at(file, &mut buffer, next) {
            Ok(0) => break,
            Err(error) if error.kind() != ErrorKind::Interrupted => {
                return Err(StorageError::new(path, error));
            }
            _ => {}
        }
    }

    buffer.truncate(len);
    Ok(buffer)
}

pub fn write_at(
    file: &File,
    path: &Path,
    content: &[u8],
    position: u64,
) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_write(path);
    let granted = faults::grant(content.len());
    let _call = Call::begin_fast(path)?;
    file.write_all_at(&content[..granted], position)
        .map_err(to_storage_error(path))?;
    check_fully_written(path, granted, content.len())
}

/// Writes `slices` one after the other at `position`, in one system call if the system accepts them
/// all.
pub fn write_vectored_at(
    file: &File,
    path: &Path,
    mut slices: &mut [IoSlice<'_>],
    mut position: u64,
) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_write(path);
    let _call = Call::begin_fast(path)?;

    let wanted = slices.iter().map(|slice| slice.len()).sum();
    let granted = faults::grant(wanted);
    if granted < wanted {
        // Only tests get here, to simulate a disk that fills up during the write.
        let content: Vec<u8> = slices
            .iter()
            .flat_map(|slice| slice.iter().copied())
            .take(granted)
            .collect();
        file.write_all_at(&content, position)
            .map_err(to_storage_error(path))?;
        return check_fully_written(path, granted, wanted);
    }

    // Skip leading empty slices, or writing nothing would look like an error.
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        match files::write_vectored_at(file, slices, position) {
            Ok(0) => return Err(StorageError::new(path, ErrorKind::WriteZero.into())),
            Ok(written) => {
                IoSlice::advance_slices(&mut slices, written);
                position += written as u64;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(StorageError::new(path, error)),
        }
    }

    Ok(())
}

pub fn set_len(file: &File, path: &Path, len: u64) -> Result<(), StorageError> {
    faults::check(path)?;
    faults::will_write(path);
    faults::will_truncate(path, len);
    let _call = Call::begin_fast(path)?;
    file.set_len(len).map_err(to_storage_error(path))
}

/// Empties a file. Truncating one that is empty would cost almost as much as creating it.
pub(super) fn make_empty(file: &File, path: &Path) -> Result<(), StorageError> {
    let call = Call::begin_fast(path)?;
    let metadata = file.metadata().map_err(to_storage_error(path))?;
    drop(call);

    if metadata.len() == 0 {
        return Ok(());
    }
    set_len(file, path, 0)
}

/// Copies the range `bytes` of `source` (at path `from`) to the file `to`, and returns that file
/// unsynced. Unreadable blocks are replaced with zeroes.
pub(super) fn copy_range(
    source: &File,
    from: &Path,
    bytes: Range<u64>,
    to: &Path,
) -> Result<File, StorageError> {
    const COPY_CHUNK_BYTES: u64 = 1 << 20;

    let target = open_or_create(to)?;
    let mut buffer = Vec::new();
    for position in bytes.clone().step_by(COPY_CHUNK_BYTES as usize) {
        buffer.resize(COPY_CHUNK_BYTES.min(bytes.end - position) as usize, 0);
        let read = match read_at(source, from, &mut buffer, position) {
            Err(error) if error.is_unreadable() => {
                buffer.fill(0);
                for block in split_into_blocks(position..position + buffer.len() as u64) {
                    let start = (block.start - position) as usize;
                    let end = (block.end - position) as usize;
                    let part = &mut buffer[start..end];
                    empty_if_unreadable(|| read_at(source, from, part, block.start))?;
                }
                buffer.len()
            }
            read => read?,
        };
        write_at(&target, to, &buffer[..read], position - bytes.start)?;
    }

    Ok(target)
}

/// Syncs the content and size of a file.
pub fn sync(file: &File, path: &Path) -> Result<(), StorageError> {
    check_sync_fault(path)?;
    let _call = Call::begin_bulk(path)?;
    file.sync_data().map_err(to_sync_error(path))?;
    faults::has_synced(path);
    Ok(())
}

/// Writes the dirty pages in `bytes` to the disk, without making them durable.
pub(super) fn write_back(file: &File, path: &Path, bytes: Range<u64>) -> Result<(), StorageError> {
    check_sync_fault(path)?;
    let _call = Call::begin_bulk(path)?;
    write_back_with(|bytes| files::write_back(file, bytes), bytes).map_err(to_sync_error(path))
}

/// Calls `sync_range`, and ignores an error that only means that a sandbox does not offer the call.
fn write_back_with(
    mut sync_range: impl FnMut(Range<u64>) -> io::Result<()>,
    bytes: Range<u64>,
) -> io::Result<()> {
    /// No segment has bytes here.
    const UNUSED_RANGE: Range<u64> = 1 << 40..(1 << 40) + 1;
    sync_range(bytes).or_else(|error| match error.kind() {
        ErrorKind::Unsupported | ErrorKind::Interrupted => Ok(()),
        // These can also report a lost write, as on NFS, which no later fsync would report again.
        // Only a sandbox rejects a call that has nothing to write.
        ErrorKind::InvalidInput | ErrorKind::PermissionDenied
            if sync_range(UNUSED_RANGE).is_err() =>
        {
            Ok(())
        }
        _ => Err(error),
    })
}

/// Takes the lock that the JVM's `FileChannel.tryLock` takes. Returns false if another process
/// holds it. The lock ends with the process, and on Unix when any descriptor of the file is closed.
pub fn try_lock(file: &File, path: &Path) -> Result<bool, StorageError> {
    let _call = Call::begin_fast(path)?;
    files::try_lock_as_java(file).map_err(to_storage_error(path))
}

/// Returns whether another process has locked the file.
pub(crate) fn is_locked(file: &File, path: &Path) -> Result<bool, StorageError> {
    let _call = Call::begin_fast(path)?;
    files::is_locked_as_java(file).map_err(to_storage_error(path))
}

/// Checks that this process may write to `path`, without writing.
pub(crate) fn check_writable(path: &Path) -> Result<(), StorageError> {
    let _call = Call::begin_fast(path)?;
    files::check_writable(path).map_err(to_storage_error(path))
}

/// Returns the size of the file system that holds `path`, and the bytes available to this process.
pub fn space(path: &Path) -> Result<(u64, u64), StorageError> {
    #[cfg(test)]
    if let Some(space) = faults::space() {
        return Ok(space);
    }
    let _call = Call::begin_fast(path)?;
    files::space(path).map_err(to_storage_error(path))
}

/// Returns the device that holds `path`, if its file system is XFS.
pub(super) fn xfs_device(path: &Path) -> Option<u64> {
    let _call = Call::begin_fast(path).ok()?;
    files::xfs_device(path)
}

/// Returns `path` with `suffix` appended to its name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

#[cfg(test)]
pub(crate) mod faults;

/// No-op stubs of the fault injection hooks, for non-test builds.
#[cfg(not(test))]
mod faults {
    use std::path::Path;

    use super::StorageError;

    #[inline(always)]
    pub(super) fn check(_: &Path) -> Result<(), StorageError> {
        Ok(())
    }

    #[inline(always)]
    pub(super) fn check_read(_: &Path, _: u64, _: usize) -> Result<(), StorageError> {
        Ok(())
    }

    #[inline(always)]
    pub(super) fn will_truncate(_: &Path, _: u64) {}

    #[inline(always)]
    pub(super) fn at_most(wanted: usize) -> usize {
        wanted
    }

    #[inline(always)]
    pub(super) fn grant(wanted: usize) -> usize {
        wanted
    }

    #[inline(always)]
    pub(super) fn will_create(_: &Path) {}

    #[inline(always)]
    pub(super) fn will_write(_: &Path) {}

    #[inline(always)]
    pub(super) fn will_rename(_: &Path, _: &Path) {}

    #[inline(always)]
    pub(super) fn will_remove(_: &Path) {}

    #[inline(always)]
    pub(super) fn has_synced(_: &Path) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_atomic_write_replaces_the_whole_file() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("checkpoint");
        write_atomically(&path, b"a longer text").expect("written");
        write_atomically(&path, b"short").expect("written");
        assert_eq!(read(&path).expect("read"), b"short");
        assert_eq!(list(dir.path()).expect("listed"), [path]);
    }

    #[test]
    fn only_a_file_with_content_is_truncated_to_empty_it() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("index");
        write(&path, b"stale").expect("written");
        let file = open_for_writing(&path).expect("opened");

        make_empty(&file, &path).expect("emptied");
        assert_eq!(read(&path).expect("read"), b"");

        faults::fail_after(0);
        let emptied = make_empty(&file, &path);
        faults::clear();
        assert!(emptied.is_ok());
    }

    #[test]
    fn a_failed_atomic_write_leaves_the_old_content() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("checkpoint");
        write_atomically(&path, b"old").expect("written");
        faults::fail_after(1);
        assert!(write_atomically(&path, b"new").is_err());
        faults::clear();
        assert_eq!(read(&path).expect("read"), b"old");
    }

    #[test]
    fn a_deleted_file_is_replaced_even_where_an_open_file_cannot_be() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let [path, deleted] = ["0.log", "0.log.deleted"].map(|name| dir.path().join(name));
        write(&deleted, b"old").expect("written");
        write(&path, b"new").expect("written");

        faults::deny_renames(|from| with_suffix(from, ".deleted").exists());
        rename(&path, &deleted).expect("renamed");

        assert_eq!(read(&deleted).expect("read"), b"new");
        assert_eq!(list(dir.path()).expect("listed"), [deleted]);
    }

    #[test]
    fn a_denied_writeback_is_an_error_unless_every_call_is_denied() {
        for (denied_calls, is_error) in [(1, true), (usize::MAX, false)] {
            let mut errors = std::iter::repeat_n(ErrorKind::PermissionDenied, denied_calls);
            let sync_range = |_| errors.next().map_or(Ok(()), |kind| Err(kind.into()));

            assert_eq!(write_back_with(sync_range, 0..4096).is_err(), is_error);
        }
    }

    #[test]
    fn vectored_writes_of_many_slices_arrive_whole() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("log");
        let file = open_or_create(&path).expect("opened");
        let parts: Vec<[u8; 3]> = (0..3000u32).map(|i| [i as u8, (i >> 8) as u8, 7]).collect();
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        write_vectored_at(&file, &path, &mut slices, 5).expect("written");
        let content = read(&path).expect("read");
        assert_eq!(content[5..], parts.concat());
    }
}
