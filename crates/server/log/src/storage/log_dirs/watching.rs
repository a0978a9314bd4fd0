//! Detects log directories that hang or disappear without returning an error.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

use super::{Dir, LogDirs};
use crate::storage::dir_health::DirHealth;
use crate::storage::dir_health::space::has_room;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::meta_properties::META_PROPERTIES;

const WRITE_TEST_FILE: &str = ".write-test";
const WRITE_TEST_TIMEOUT: Duration = Duration::from_secs(2);

impl LogDirs {
    pub(super) fn all_dirs(&self) -> impl Iterator<Item = &Dir> {
        self.dirs.iter().chain(&self.metadata_only_dir)
    }

    /// Returns the health of every directory, including a metadata-only directory.
    pub fn health_by_dir(&self) -> Vec<(PathBuf, Arc<DirHealth>)> {
        self.all_dirs()
            .map(|dir| (dir.path.clone(), dir.health.clone()))
            .collect()
    }

    /// Takes removed or unmounted directories offline. Otherwise appends to open files would
    /// succeed but be lost at the next restart.
    pub fn fail_missing_dirs(&self) {
        for dir in self.all_dirs().filter(|dir| dir.health.is_online()) {
            // `note` takes the directory offline on failure.
            let _ = dir.health.note(check_dir_exists(&dir.path));
        }
    }

    /// Returns whether a directory has room, and writes and syncs a test file in time. However
    /// often this is called, a hung disk blocks one thread.
    pub async fn is_writable(&self, path: &Path) -> bool {
        let test = async {
            let dir = self.all_dirs().find(|dir| {
                dir.path == path && dir.health.is_online() && dir.health.unresponsive_ms() == 0
            })?;
            let guard = Arc::clone(&dir.health.write_test).lock_owned().await;
            let path = path.to_owned();

            // A quota does not show in the free space, and may leave enough for a small file.
            let content = vec![1; if dir.health.is_full() { 1 << 20 } else { 4096 }];
            let write = move || {
                // The thread keeps the lock beyond the timeout, until the write has ended.
                let _guard = guard;
                let file = path.join(WRITE_TEST_FILE);
                fs::space(&path).is_ok_and(has_room)
                    && fs::write_synced(&file, &content)
                        .and(fs::remove_file(&file))
                        .is_ok()
            };
            tokio::task::spawn_blocking(write).await.ok()
        };

        tokio::time::timeout(WRITE_TEST_TIMEOUT, test).await == Ok(Some(true))
    }

    /// Returns whether any directory is stalled but may still recover.
    pub fn has_stalled_directory(&self) -> bool {
        self.dirs.iter().any(|dir| dir.health.is_stalled())
    }

    /// Returns whether work on a partition's log, or its creation in `directory`, would wait for a
    /// stalled disk.
    pub fn would_stall(&self, topic_partition: &TopicPartition, directory: Option<Uuid>) -> bool {
        let online = || self.dirs.iter().filter(|dir| dir.health.is_online());
        let known = self
            .hosted()
            .get(topic_partition)
            .map(|hosted| &self.dirs[hosted.dir]);
        match known.or_else(|| online().find(|dir| Some(dir.id) == directory)) {
            Some(dir) => dir.health.is_stalled(),
            None => online()
                .min_by_key(|dir| dir.placement_penalty())
                .is_some_and(|dir| dir.health.is_stalled()),
        }
    }
}

impl Dir {
    /// Returns a sort key for replica placement, in which lower is better.
    pub(super) fn placement_penalty(&self) -> (bool, bool) {
        (
            self.cordoned.load(Ordering::Relaxed),
            self.health.is_stalled(),
        )
    }
}

fn check_dir_exists(dir: &Path) -> Result<(), StorageError> {
    let path = dir.join(META_PROPERTIES);
    match fs::size(&path)? {
        Some(_) => Ok(()),
        None => Err(StorageError::new(
            path,
            io::Error::new(
                ErrorKind::NotFound,
                "the directory was removed, emptied or unmounted",
            ),
        )),
    }
}
