//! Flags for deferred log maintenance, so that periodic tasks need not poll every log.
//!
//! Invariant: a flag is set after the work it announces, so the task that clears the flag sees that
//! work.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Poll, Waker};

use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;

/// The pending maintenance of all logs of a node.
#[derive(Debug)]
pub struct Chores {
    /// The monotonic time when the next deleted file may be unlinked, or `u64::MAX`.
    deletion_due_ms: AtomicU64,
    high_watermark_moved: AtomicBool,
    has_padding: AtomicBool,
    /// A counter that is incremented whenever a log's config changes.
    config_changes: AtomicU64,
    /// The partitions with rolled but unsynced segments, and the flush task's waker.
    rolled: Mutex<(BTreeSet<TopicPartition>, Option<Waker>)>,
    /// The partitions whose log start offset was advanced by retention.
    shortened: Mutex<BTreeSet<TopicPartition>>,
}

impl Default for Chores {
    fn default() -> Chores {
        Chores {
            deletion_due_ms: AtomicU64::new(u64::MAX),
            high_watermark_moved: AtomicBool::new(false),
            has_padding: AtomicBool::new(false),
            config_changes: AtomicU64::new(0),
            rolled: Mutex::default(),
            shortened: Mutex::default(),
        }
    }
}

fn set_flag(flag: &AtomicBool) {
    // Check before writing to avoid cache line contention, since the flag is usually set.
    if !flag.load(Ordering::Acquire) {
        flag.store(true, Ordering::Release);
    }
}

impl Chores {
    pub(super) fn schedule_file_deletion(&self, due_ms: u64) {
        self.deletion_due_ms.fetch_min(due_ms, Ordering::AcqRel);
    }

    /// Returns whether a file deletion is due, and clears the deadline. The caller must reschedule
    /// files that are not due yet.
    pub(super) fn take_due_deletion(&self, now_ms: u64) -> bool {
        let is_due = self.deletion_due_ms.load(Ordering::Acquire) <= now_ms;
        if is_due {
            self.deletion_due_ms.store(u64::MAX, Ordering::Release);
        }
        is_due
    }

    /// Marks the high watermark checkpoint as stale.
    pub(super) fn note_high_watermark(&self) {
        set_flag(&self.high_watermark_moved);
    }

    pub(super) fn take_high_watermark_flag(&self) -> bool {
        self.high_watermark_moved.swap(false, Ordering::AcqRel)
    }

    /// Queues a partition whose rolled segment needs a sync.
    pub(super) fn mark_rolled(&self, topic_partition: &TopicPartition) {
        let waker = {
            let (partitions, waker) = &mut *self.rolled.lock();
            partitions.insert(topic_partition.clone());
            waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Returns the partitions that have rolled since the last call. If there are none, the next
    /// roll wakes `waker`.
    pub(super) fn poll_rolled(&self, waker: &Waker) -> Poll<BTreeSet<TopicPartition>> {
        let (partitions, waiting) = &mut *self.rolled.lock();
        if partitions.is_empty() {
            *waiting = Some(waker.clone());
            return Poll::Pending;
        }
        Poll::Ready(std::mem::take(partitions))
    }

    pub(super) fn note_config_change(&self) {
        self.config_changes.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn config_changes(&self) -> u64 {
        self.config_changes.load(Ordering::Acquire)
    }

    pub(super) fn mark_log_start_advanced(&self, topic_partition: &TopicPartition) {
        self.shortened.lock().insert(topic_partition.clone());
    }

    pub(super) fn take_shortened(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.shortened.lock())
    }

    /// Flags that a segment has padding to trim.
    pub(super) fn mark_padded(&self) {
        set_flag(&self.has_padding);
    }

    /// Returns and clears the padding flag. The caller sets it again if padding remains.
    pub(super) fn take_padding_flag(&self) -> bool {
        self.has_padding.swap(false, Ordering::AcqRel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_deletion_deadline_wins() {
        let chores = Chores::default();
        assert!(!chores.take_due_deletion(u64::MAX - 1));
        chores.schedule_file_deletion(20);
        chores.schedule_file_deletion(10);
        chores.schedule_file_deletion(30);
        assert!(!chores.take_due_deletion(9));
        assert!(chores.take_due_deletion(10));
        assert!(
            !chores.take_due_deletion(1000),
            "who took it notes the others"
        );
    }

    #[test]
    fn taking_a_flag_clears_it() {
        let chores = Chores::default();
        chores.note_high_watermark();
        chores.note_high_watermark();
        assert_eq!(
            (
                chores.take_high_watermark_flag(),
                chores.take_high_watermark_flag()
            ),
            (true, false)
        );
    }
}
