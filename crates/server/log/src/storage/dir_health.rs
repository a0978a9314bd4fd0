//! Whether a log directory is still usable. Source: `LogDirFailureChannel`.
//!
//! Invariant: the first I/O error takes the directory offline until the node restarts. A block
//! of a segment or an index that cannot be read does not; see [`super::damage`].
//!
//! Differs: a full disk does not take the directory offline if the failed write can be left out.
//! Appends are refused with KAFKA_STORAGE_ERROR, which clients retry, reads are served, and appends
//! succeed again once there is space. Kafka takes the directory offline, and exits if it was the
//! last one.

pub(crate) mod space;
pub(crate) mod stall;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_wire::common::histogram::Histogram;
use parking_lot::{Mutex, MutexGuard};

use self::space::SpaceBudget;
use self::stall::AtomicStall;
use super::dir_checkpoints::DirCheckpoints;
use super::errors::StorageError;
use super::io_pool::{IoPool, ReadPool};

/// The state of one log directory, shared by all its logs.
#[derive(Debug, Default)]
pub struct DirHealth {
    offline: AtomicBool,
    /// The last write failed because the disk was full.
    full: AtomicBool,
    pub(super) space: SpaceBudget,
    stall: AtomicStall,
    unresponsive_ms: AtomicU64,
    /// Held during a test write.
    pub(super) write_test: Arc<tokio::sync::Mutex<()>>,
    given_up: AtomicBool,
    error: Mutex<Option<StorageError>>,
    /// The directories that hold committed records truncated by followers.
    truncated_record_dirs: Mutex<Vec<PathBuf>>,
    /// The duration of each flush of a segment. Source: `LogFlushStats`.
    pub flushes: Histogram,
    pub(super) checkpoints: DirCheckpoints,
    pub(super) read_pool: ReadPool,
    pub(super) writeback_pool: IoPool<1>,
}

impl DirHealth {
    pub fn is_online(&self) -> bool {
        !self.offline.load(Ordering::Acquire)
    }

    /// Returns the error that took the directory offline.
    pub fn error(&self) -> Option<StorageError> {
        self.error.lock().clone()
    }

    pub(super) fn truncated_record_dirs(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.truncated_record_dirs.lock()
    }

    /// Fails if the directory is offline.
    pub fn check(&self) -> Result<(), StorageError> {
        if self.is_online() {
            Ok(())
        } else {
            self.error().map_or(Ok(()), Err)
        }
    }

    /// Returns `result`, and takes the directory offline if it is an error.
    pub fn note<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(error) = &result {
            self.fail(error);
        }
        result
    }

    /// Like [`DirHealth::note`], but tolerates a full disk. The operation must then change nothing.
    pub fn note_unless_full<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        match &result {
            Err(error) if error.is_full() => {
                self.space.reset();
                if !self.full.swap(true, Ordering::AcqRel) {
                    tracing::error!(
                        %error,
                        "the disk is full: refusing writes until there is space"
                    );
                }
            }
            Err(error) => self.fail(error),
            Ok(_) => {}
        }
        result
    }

    /// Clears the disk-full flag after a successful append.
    pub fn has_space(&self) {
        // Every append calls this, so avoid the write in the usual case.
        if self.full.load(Ordering::Relaxed) && self.full.swap(false, Ordering::AcqRel) {
            tracing::info!("there is space on the disk again");
        }
    }

    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed) && self.is_online()
    }

    /// Takes the directory offline if its disk is full. Called where other brokers can take over.
    pub(super) fn fail_if_full(&self, dir: &Path) {
        if self.is_full() {
            self.fail(&StorageError::new(
                dir,
                std::io::ErrorKind::StorageFull.into(),
            ));
        }
    }

    /// Returns whether the directory is stalled, or has failed while it was.
    #[inline]
    pub fn may_block(&self) -> bool {
        self.stall.get()
    }

    /// Returns whether the disk is blocking work but may still recover.
    pub fn is_stalled(&self) -> bool {
        self.may_block() && self.is_online()
    }

    /// Returns for how long file calls have taken several seconds each, or 0 if none does now.
    pub fn unresponsive_ms(&self) -> u64 {
        self.unresponsive_ms.load(Ordering::Relaxed)
    }

    pub(super) fn set_stall(&self, is_stalled: bool, unresponsive_ms: u64) {
        self.unresponsive_ms
            .store(unresponsive_ms, Ordering::Relaxed);
        self.stall.set(is_stalled);
    }

    /// Returns whether the directory was taken offline because a file call hung.
    pub fn is_offline_after_hang(&self) -> bool {
        self.given_up.load(Ordering::Acquire)
    }

    /// Takes the directory offline because a call hangs.
    pub(super) fn give_up(&self, error: &StorageError) {
        self.fail(error);
        self.given_up.store(true, Ordering::Release);
    }

    /// Takes the directory offline, unless the error is damage in one segment or a denied rename.
    pub fn fail(&self, error: &StorageError) {
        if error.is_damage() || error.is_denied_rename() {
            return;
        }
        let mut first = self.error.lock();
        if first.is_none() {
            tracing::error!(%error, "taking the log directory offline");
            *first = Some(error.clone());
        }
        self.offline.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::super::fs;
    use super::*;

    #[test]
    fn a_full_disk_is_fatal_only_during_a_sync() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let health = DirHealth::default();
        let full = StorageError::new(dir.path(), std::io::ErrorKind::StorageFull.into());
        let _ = health.note_unless_full::<()>(Err(full));
        assert!(health.is_online());
        health.has_space();
        health.fail_if_full(dir.path());
        assert!(health.is_online());
        fs::faults::fail_after(0);
        let error = fs::sync_dir(dir.path()).expect_err("no sync");
        fs::faults::clear();
        assert!(!error.is_full(), "{error}");
        let _ = health.note_unless_full::<()>(Err(error));
        assert!(!health.is_online());
    }
    #[test]
    fn a_full_disk_goes_offline_if_other_brokers_can_take_over() {
        let health = DirHealth::default();
        let full = StorageError::new(Path::new("t-0"), std::io::ErrorKind::StorageFull.into());
        let _ = health.note_unless_full::<()>(Err(full));
        health.fail_if_full(Path::new("data"));
        assert!(health.check().is_err_and(|error| error.is_full()));
    }
}
