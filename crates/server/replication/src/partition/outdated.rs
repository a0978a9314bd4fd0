//! Stops a follower whose compacted log is outdated, and swaps in its new copy; see `absence`.

use std::ops::Range;
use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{FetchedRecords, Partition, PartitionAppendError};
use crate::absence::shows_compaction;
use crate::replica_log::ReplicaLog;

impl<L: ReplicaLog> Partition<L> {
    /// Returns whether the `fetched` records must not be appended to `log`, because it may have
    /// missed tombstones or markers. It then asks for a new copy.
    pub(super) fn detect_outdated(&self, log: &L, fetched: &FetchedRecords<'_>) -> bool {
        if fetched.fetch_offset >= fetched.high_watermark {
            return false;
        }

        let now_ms = self.host.clock.now_ms();
        let config = log.config();
        let is_empty = log.log_start_offset() == log.log_end_offset();

        let mut absence = self.absence.lock();
        if is_empty {
            absence.start_over();
            return false;
        }

        let missing = fetched.fetch_offset..fetched.high_watermark;
        let is_outdated = absence.note_response(now_ms, config.delete_retention_ms)
            && config.cleanup_policy.compact
            && shows_compaction(fetched.records, missing);
        if is_outdated && absence.awaited_copy.is_none() {
            absence.awaited_copy = Some(fetched.log_start_offset..fetched.high_watermark);
            let repairs = &self.host.repairs;
            repairs
                .outdated_logs
                .lock()
                .push(self.topic_partition.clone());
            repairs.outdated_log_found.notify_one();
        }
        is_outdated
    }

    /// Precedes each fetch. Fails while the log waits for its new copy, so the fetcher backs off.
    pub(super) fn prepare_fetch(&self) -> Result<(), PartitionAppendError> {
        let mut absence = self.absence.lock();
        if absence.awaited_copy.is_some() {
            return Err(PartitionAppendError::Refused(
                ErrorCode::ReplicaNotAvailable,
            ));
        }
        absence.note_request(self.host.clock.now_ms());
        Ok(())
    }

    /// Returns a time at which this replica could not have missed anything.
    pub(crate) fn present_ms(&self) -> i64 {
        self.absence.lock().present_ms()
    }

    pub(crate) fn note_present(&self, at_ms: i64) {
        self.absence.lock().note_present(at_ms);
    }

    /// Notes the time of `image` if it has this replica in the ISR, which compaction cannot pass.
    pub(crate) fn note_if_in_sync(&self, image: &MetadataImage) {
        let topic = image.topics.topic_by_id(self.topic_id);
        let partition = topic.and_then(|topic| topic.partition(self.topic_partition.partition));
        if partition.is_some_and(|partition| partition.isr.contains(&self.host.broker_id)) {
            self.note_present(image.provenance.timestamp_ms);
        }
    }

    /// Returns the offsets to copy from the leader, if the log must be replaced.
    #[doc(hidden)]
    pub fn awaited_copy(&self) -> Option<Range<i64>> {
        self.absence.lock().awaited_copy.clone()
    }

    /// Swaps in the new copy that `finish` returns, if this broker still follows in `leader_epoch`.
    /// Returns whether it did.
    #[doc(hidden)]
    pub fn replace_outdated_log<E>(
        &self,
        leader_epoch: i32,
        finish: impl FnOnce() -> Result<Arc<L>, E>,
    ) -> Result<bool, E> {
        self.swap_log(|registration| {
            if registration.leader_epoch != leader_epoch {
                return Ok(None);
            }
            let log = finish()?;
            *self.gaps() = Default::default();

            let mut absence = self.absence.lock();
            absence.note_request(self.host.clock.now_ms());
            absence.start_over();
            Ok(Some(log))
        })
    }

    /// Records why the log could not be copied.
    #[doc(hidden)]
    pub fn note_failed_copy(&self, reason: String) {
        self.absence.lock().failure = Some(reason);
    }

    /// Returns why this follower could not copy its outdated log.
    #[doc(hidden)]
    pub fn failed_copy(&self) -> Option<String> {
        self.absence.lock().failure.clone()
    }

    /// Lets the follower fetch again without a new copy, which makes it ask for another.
    #[doc(hidden)]
    pub fn cancel_copy(&self) {
        self.absence.lock().awaited_copy = None;
    }
}
