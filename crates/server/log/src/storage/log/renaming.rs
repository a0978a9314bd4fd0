//! Takes a log out of use by renaming its directory.

use std::path::Path;
use std::sync::atomic::Ordering;

use super::Log;
use crate::storage::errors::StorageError;
use crate::storage::fs::{self, dir_renames};

impl Log {
    /// Like [`Log::close_and_rename`], and syncs the new name.
    pub(in crate::storage) fn set_aside(&self, dir: &Path) -> Result<(), StorageError> {
        self.close_and_rename(dir)?;
        self.dir_health.note(fs::sync_parent(dir))
    }

    /// Closes the log and renames its directory. Ongoing reads continue from the new path. If the
    /// rename is denied, the log stays as it was.
    pub(in crate::storage) fn close_and_rename(&self, dir: &Path) -> Result<(), StorageError> {
        let _files = self.files.lock();
        let mut writer = self.writer.lock();
        let _small_files = (self.epoch_file.lock(), self.unsynced_tail());
        // From here on, a reader that misses a file does not fail the log directory.
        let was_closed = self.closed.swap(true, Ordering::AcqRel);

        let segments = self.all_segments();
        let close_files = || segments.iter().for_each(|segment| segment.close_files());
        let renamed = dir_renames::rename_dir(&self.dir(), dir, close_files);
        if renamed.as_ref().is_err_and(StorageError::is_denied_rename) {
            self.closed.store(was_closed, Ordering::Release);
            return renamed;
        }

        // The old paths may soon belong to a new partition of the same name.
        for segment in &segments {
            segment.on_dir_renamed(dir);
        }
        for deleted in writer.deleted.drain(..) {
            deleted.on_dir_renamed(dir);
        }
        *self.dir.write() = dir.to_owned();

        self.dir_health.note(renamed)
    }
}
