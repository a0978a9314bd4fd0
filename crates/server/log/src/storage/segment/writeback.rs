//! Writes a segment's records to the disk in small steps while it grows.
//!
//! Otherwise the sync after a roll queues the whole segment at once. The file system's journal then
//! waits behind it, and every append on that disk waits for the journal. Frequent fsyncs are no
//! substitute, because each one commits the journal.
//!
//! Invariant: writeback never moves the recovery point, but its failure counts as a failed sync.
//! Invariant: it leaves out the last, partial step, because an append to a page that is being
//! written may have to wait.
//!
//! Differs: Kafka leaves writeback to the kernel and to the sync after a roll.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::Segment;
use crate::storage::dir_health::DirHealth;
use crate::storage::errors::StorageError;
use crate::storage::fs;

/// The smallest step, which takes 4 ms at 125 MB/s.
const STEP_BYTES: u64 = 512 << 10;
/// A large backlog is written in larger steps, so that the disk's latency does not limit the rate.
const STEPS_PER_BACKLOG: u64 = 64;

pub(super) struct Writeback {
    /// The bytes below this position need no writeback.
    position: AtomicU64,
    is_queued: AtomicBool,
}

impl Writeback {
    pub(super) fn starting_at(position: u64) -> Writeback {
        Writeback {
            position: AtomicU64::new(position),
            is_queued: AtomicBool::new(false),
        }
    }

    pub(super) fn continue_at(&self, position: u64) {
        self.position.store(position, Ordering::Relaxed);
    }

    fn next_step(&self, size: u64) -> Range<u64> {
        let start = self.position.load(Ordering::Relaxed);
        let backlog = size.saturating_sub(start);
        let end = size.min(start + STEP_BYTES.max(backlog / STEPS_PER_BACKLOG));
        start..end - end % STEP_BYTES
    }
}

impl Segment {
    /// Queues the segment for the directory's writeback thread if it has a full step to write.
    #[inline]
    pub(in crate::storage) fn schedule_writeback(self: &Arc<Segment>, dir: &Arc<DirHealth>) {
        if self.writeback.next_step(self.size_bytes()).is_empty() {
            return;
        }
        let was_queued = self.writeback.is_queued.swap(true, Ordering::AcqRel);
        if was_queued {
            return;
        }

        let segment = Arc::downgrade(self);
        let health = Arc::clone(dir);
        dir.writeback_pool.submit(Box::new(move || {
            let Some(segment) = segment.upgrade() else {
                return;
            };
            let written = health.note(segment.write_back_one_step());
            segment.writeback.is_queued.store(false, Ordering::Release);
            if written.unwrap_or(false) {
                segment.schedule_writeback(&health);
            }
        }));
    }

    /// Writes all full steps on this thread, which paces a caller that copies faster than the disk.
    pub(in crate::storage) fn write_back(&self) -> Result<(), StorageError> {
        while self.write_back_one_step()? {}
        Ok(())
    }

    /// Returns false if nothing was written.
    fn write_back_one_step(&self) -> Result<bool, StorageError> {
        // The kernel reports a lost write only once, so this must not overlap with an fsync.
        let mut failed = self.failed_sync.lock();
        let step = self.writeback.next_step(self.size_bytes());
        if step.is_empty() || failed.is_some() {
            return Ok(false);
        }

        self.writeback
            .position
            .fetch_max(step.end, Ordering::Relaxed);
        // The log may have been deleted.
        let Ok(file) = self.file() else {
            return Ok(false);
        };
        fs::write_back(&file, self.path(), step)
            .inspect_err(|error| *failed = Some(Box::new(error.clone())))?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::batch::BatchView;

    use super::*;
    use crate::storage::config::LogConfig;
    use crate::storage::log::tests::{Fixture, START_MS, plain_batch, produce};
    use crate::storage::segment::StampedBatch;

    fn large_batch() -> Vec<u8> {
        plain_batch(START_MS, &[&"x".repeat(600_000)])
    }

    #[tokio::test]
    async fn full_steps_are_written_in_the_background_and_do_not_count_as_synced() {
        let fixture = Fixture::new(LogConfig::default());
        let log = fixture.open();
        for steps in 1..=3 {
            produce(&log, &large_batch());
            log.dir_health().writeback_pool.run(|| ()).await;
            assert_eq!(
                log.all_segments()[0]
                    .writeback
                    .position
                    .load(Ordering::Relaxed),
                steps * STEP_BYTES
            );
        }
        assert_eq!(log.recovery_point(), 0);
    }

    #[test]
    fn a_failed_writeback_fails_the_next_sync() {
        let dir = tempfile::tempdir().expect("a directory");
        let batch = large_batch();
        let segment = Segment::new_empty(dir.path(), 0, &LogConfig::default(), START_MS);
        segment
            .append(
                &[StampedBatch::from_view(
                    &BatchView::parse(&batch).expect("a batch"),
                )],
                false,
            )
            .expect("appended");
        fs::faults::fail_after(0);
        segment.write_back().expect_err("the disk fails");
        fs::faults::clear();
        segment.flush().expect_err("the records may be lost");
    }
}
