//! The newest batches of a broker's compacted partitions. They are all stored in its checkpoint, so
//! a small change costs no request of its own.
//!
//! Invariant: a tail names the index that it continues, and has no effect without that index. So a
//! newer index, from any broker or release, supersedes it.
//! Invariant: a tail stays in the checkpoint until it is superseded.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_log::storage::log::Log;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::cluster::{Checkpoint, positions_folder};
use super::logs::{self, LogTail, MAX_INLINE_TAIL_BYTES};
use super::store::{Result, Store, run_blocking};

/// The size that the tails of a checkpoint share, but each may have [`MIN_TAIL_BYTES`].
const CHECKPOINT_BYTES: usize = 32 << 20;
const MIN_TAIL_BYTES: usize = 4 << 10;
/// An unchanged tail moves to an index once this many bytes were spent on uploading it again.
const MAX_REPEATED_BYTES: usize = 1 << 20;

/// A topic id and a partition.
pub type Key = (Uuid, i32);

struct TrackedTail {
    tail: LogTail,
    /// The leader epoch in which the tail may grow, because its index is known to be the newest.
    open_in_epoch: Option<i32>,
    repeated_bytes: usize,
}

/// A broker's tails. The caller runs one operation at a time for each partition.
#[derive(Default)]
pub struct LogTails {
    loaded: OnceCell<()>,
    tails: Mutex<BTreeMap<Key, TrackedTail>>,
}

impl LogTails {
    /// Loads the tails of the broker's previous run, once. Must succeed before any other call.
    pub async fn load(&self, store: &Store, cluster_id: &str, broker_id: i32) -> Result<()> {
        let load = || async {
            let versions = store.list(&positions_folder(cluster_id, broker_id)).await?;
            let (_, checkpoint) = store
                .newest::<Checkpoint>(&versions)
                .await?
                .sound
                .unwrap_or_default();
            checkpoint
                .tails
                .into_iter()
                .for_each(|tail| self.insert(tail, None));
            Result::Ok(())
        };
        self.loaded.get_or_try_init(load).await.copied()
    }

    pub fn is_loaded(&self) -> bool {
        self.loaded.initialized()
    }

    fn insert(&self, tail: LogTail, open_in_epoch: Option<i32>) {
        self.tails.lock().insert(
            tail.key,
            TrackedTail {
                tail,
                open_in_epoch,
                repeated_bytes: 0,
            },
        );
    }

    pub fn keys(&self) -> Vec<Key> {
        self.tails.lock().keys().copied().collect()
    }

    /// Returns the tails for the next checkpoint.
    pub fn unflushed(&self) -> Vec<LogTail> {
        self.tails
            .lock()
            .values()
            .filter(|state| state.tail.has_changes())
            .map(|state| state.tail.clone())
            .collect()
    }

    /// Counts an upload of all tails. Returns the partitions that should get an index now.
    pub fn count_upload(&self) -> Vec<Key> {
        let mut tails = self.tails.lock();
        tails
            .values_mut()
            .for_each(|state| state.repeated_bytes += state.tail.size_bytes());
        tails
            .values()
            .filter(|state| state.repeated_bytes >= MAX_REPEATED_BYTES)
            .map(|state| state.tail.key)
            .collect()
    }

    /// Makes a partition's next backup check the bucket and write an index. Returns its tail.
    pub fn close(&self, key: Key) -> Option<LogTail> {
        let mut tails = self.tails.lock();
        let tracked = tails.get_mut(&key)?;
        tracked.open_in_epoch = None;
        Some(tracked.tail.clone())
    }

    /// Adds a log's new batches to its tail. Returns false if it needs [`LogTails::back_up`].
    pub async fn extend(
        &self,
        log: &Arc<Log>,
        topic_id: Uuid,
        leader_epoch: i32,
        now_ms: i64,
    ) -> bool {
        let key = (topic_id, log.topic_partition().partition);
        let log = Arc::clone(log);
        let open_tail = self
            .tails
            .lock()
            .get(&key)
            .filter(|state| state.open_in_epoch == Some(leader_epoch))
            .map(|state| state.tail.clone());
        let Some(tail) = open_tail else { return false };
        let max_bytes = (CHECKPOINT_BYTES / self.tails.lock().len().max(1))
            .clamp(MIN_TAIL_BYTES, MAX_INLINE_TAIL_BYTES);

        // In another epoch, the log may have been truncated during the read.
        let read = move || {
            Ok(tail
                .extended(&log, max_bytes, now_ms)?
                .filter(|_| log.latest_epoch() == Some(leader_epoch)))
        };
        let Ok(Some(tail)) = run_blocking(read).await else {
            return false;
        };

        self.tails
            .lock()
            .entry(key)
            .and_modify(|state| (state.tail, state.repeated_bytes) = (tail, 0));
        true
    }

    /// Backs up a leader's log to its own objects. `is_leader` checks whether the broker still
    /// leads in `leader_epoch`.
    pub async fn back_up(
        &self,
        store: &Store,
        log: &Arc<Log>,
        topic_id: Uuid,
        leader_epoch: i32,
        now_ms: i64,
        is_leader: &(dyn Fn() -> bool + Sync),
    ) -> Result<()> {
        // Close it first, because even a failed request may store a newer index.
        let known = self.close((topic_id, log.topic_partition().partition));
        if let Some(tail) = logs::back_up(
            store,
            log,
            topic_id,
            leader_epoch,
            now_ms,
            known.as_ref(),
            is_leader,
        )
        .await?
        {
            // An earlier leader may still replace its own index. The first records need an index,
            // because a later leader checks only that for records that its log has lost.
            let open_in_epoch = logs::writer_epoch(&tail.base)
                .filter(|epoch| *epoch == leader_epoch && tail.index.has_records());
            self.insert(tail, open_in_epoch);
        }
        Ok(())
    }

    /// Moves the tail of a partition that the broker no longer backs up to an index.
    pub async fn release(&self, store: &Store, key: Key) -> Result<()> {
        if let Some(tail) = self.close(key).filter(LogTail::has_changes) {
            tail.flush(store).await?;
        }
        self.tails.lock().remove(&key);
        Ok(())
    }
}
