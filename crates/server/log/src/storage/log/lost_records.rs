//! Remembers that a log has lost records, from the start that notices it until the controller
//! knows. Loading lowers the checkpoints that show the loss, and the start may not get that far.

use std::path::Path;

use super::Log;
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::fs;

/// The empty marker file. Apache Kafka and earlier releases ignore it.
const LOST_RECORDS_FILE: &str = "lost-records";

pub(in crate::storage) fn write_marker(dir: &Path) -> Result<(), StorageError> {
    ignore_disk_full(fs::write(&dir.join(LOST_RECORDS_FILE), &[]))
}

impl Log {
    /// Returns whether the log may lack records that no crash or power failure would have lost.
    pub fn has_lost_records(&self) -> bool {
        fs::exists(&self.dir().join(LOST_RECORDS_FILE))
    }

    /// Call this once the controller knows of the loss.
    pub fn forget_lost_records(&self) {
        // A stale marker only makes one more election wait for all replicas.
        let _ = fs::remove_file(&self.dir().join(LOST_RECORDS_FILE));
    }
}
