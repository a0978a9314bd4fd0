//! Keeps the files of a node from the other users of its machine, who could otherwise read records
//! and credentials without a login.
//!
//! Invariant: the permissions of the owner and of the group never change, and neither does the mode
//! of a log directory itself, which its operator may have chosen.
//! Invariant: a mode or umask that lets other users write is kept. No default does that, so it
//! serves a node whose user changes, as in some containers.
//!
//! Differs: Kafka leaves all modes to the umask.

use std::path::Path;

pub use ottla_sys::files::protect_new_files;

use super::dir_names::STRAY_DIR_SUFFIX;
use super::errors::StorageError;
use super::fs;
use super::log::parse_topic_partition_name;
use super::log_dirs::{DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX};

/// The file with a cluster's first metadata records, which may include SCRAM credentials.
const BOOTSTRAP: &str = "bootstrap.checkpoint";

const OTHERS: u32 = 0o007;
const OTHERS_WRITE: u32 = 0o002;

/// Denies other users the partitions and the initial credentials in a log directory. Tries all of
/// them, and returns the first error.
pub fn protect_existing_files(log_dir: &Path) -> Result<(), StorageError> {
    let mut result = Ok(());
    for path in fs::list(log_dir)? {
        if holds_records(&path) {
            result = result.and(deny_others(&path));
        }
    }
    result
}

fn holds_records(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_inactive_log = [DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX, STRAY_DIR_SUFFIX]
        .iter()
        .any(|suffix| name.ends_with(suffix));

    name == BOOTSTRAP || is_inactive_log || parse_topic_partition_name(path).is_some()
}

fn deny_others(path: &Path) -> Result<(), StorageError> {
    let mode = fs::mode(path)?.unwrap_or(0);
    if mode & OTHERS == 0 || mode & OTHERS_WRITE != 0 {
        return Ok(());
    }

    fs::set_mode(path, mode & !OTHERS)
}
