//! Remembers that a log may lack records which tiered storage has, until it was compared with the store
//! or with a leader. The sign is an empty file, which Apache Kafka ignores.
//!
//! Invariant: the file is durable before the recovery point, which showed the loss, is lowered.

use std::path::Path;

use super::errors::StorageError;
use super::fs;

pub(super) const LOST_END: &str = "lost-end";

/// Creates or removes the file. A full disk must not take the log offline, so that is not a failure.
pub(super) fn write(dir: &Path, has_lost_end: bool) -> Result<(), StorageError> {
    let path = dir.join(LOST_END);
    // A file that a power cut brings back costs only one more comparison.
    match if has_lost_end { fs::write(&path, &[]).and_then(|()| fs::sync_dir(dir)) } else { fs::remove_file(&path) } {
        Err(error) if !error.is_full() => Err(error),
        _ => Ok(()),
    }
}
