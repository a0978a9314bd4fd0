//! Renames a segment's files, or tracks a directory rename, without disturbing readers.

use std::path::{Path, PathBuf};

use super::{DELETED_SUFFIX, Inner, Segment};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::open_files::LazyFile;

impl Inner {
    fn files(&self) -> [&LazyFile; 3] {
        [
            self.offset_index.file.lazy_file(),
            self.time_index.file.lazy_file(),
            self.txn_index.file.lazy_file(),
        ]
    }
}

impl Segment {
    /// Renames the `.log` file to `.deleted`, without a sync, and returns its new path.
    pub(in crate::storage) fn mark_records_deleted(&self) -> Result<Option<PathBuf>, StorageError> {
        self.file.add_suffix(DELETED_SUFFIX)
    }

    /// Renames the indexes to `.deleted`, without a sync, and returns their new paths.
    pub(in crate::storage) fn mark_indexes_deleted(&self) -> Result<Vec<PathBuf>, StorageError> {
        self.inner()
            .files()
            .iter()
            .filter_map(|file| file.add_suffix(DELETED_SUFFIX).transpose())
            .collect()
    }

    /// Notes that the segment's directory is now called `dir`.
    pub(in crate::storage) fn on_dir_renamed(&self, dir: &Path) {
        self.file.on_dir_renamed(dir);
        self.inner()
            .files()
            .iter()
            .for_each(|file| file.on_dir_renamed(dir));
    }

    /// Closes the files until they are needed again. A reader keeps the one that it has.
    pub(in crate::storage) fn close_files(&self) {
        self.file.close();
        self.inner().files().into_iter().for_each(LazyFile::close);
    }

    /// Keeps the files open for readers, because their paths are about to be overwritten.
    pub(in crate::storage) fn pin_files(&self) -> Result<(), StorageError> {
        let inner = self.inner();
        inner
            .files()
            .into_iter()
            .chain([&self.file])
            .filter(|file| fs::exists(&file.current_path()))
            .try_for_each(LazyFile::pin)
    }
}
