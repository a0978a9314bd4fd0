//! Empty marker files that persist a tiered log's state. Apache Kafka ignores them.

use std::path::Path;

use super::errors::{StorageError, ignore_disk_full};
use super::fs::{self, sync_rule::block_for_sync};

/// Marks a log that may lack uploaded records, until checked against remote storage or a leader.
///
/// Invariant: the file is durable before the recovery point, which showed the loss, is lowered.
pub(super) const MISSING_TAIL_FILE: &str = "lost-end";

/// Marks a log as tiered, because the topic config may have changed by the next startup.
pub(super) const TIERED_MARKER_FILE: &str = "tiered";

/// The marker files found in a log's directory.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct TierMarkers {
    pub(super) has_lost_end: bool,
    pub(super) was_tiered: bool,
}

pub(super) fn write_missing_tail_marker(
    dir: &Path,
    has_lost_end: bool,
) -> Result<(), StorageError> {
    let path = dir.join(MISSING_TAIL_FILE);
    // The removal is not synced, because a stale marker only causes one extra check.
    ignore_disk_full(if has_lost_end {
        fs::write(&path, &[]).and_then(|()| block_for_sync(|| fs::sync_dir(dir)))
    } else {
        fs::remove_file(&path)
    })
}

/// Does not sync, because the directory is synced before any local segment is deleted.
pub(super) fn write_tiered_marker(dir: &Path, is_tiered: bool) -> Result<(), StorageError> {
    let path = dir.join(TIERED_MARKER_FILE);
    ignore_disk_full(if is_tiered {
        fs::write(&path, &[])
    } else {
        fs::remove_file(&path)
    })
}
