//! Empties a follower's compacted log that is outdated, and lets a leader keep the tombstones that
//! a follower lacks; see `absence`.

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{FetchedRecords, Partition, PartitionAppendError};
use crate::absence::{hold_ms, shows_compaction};
use crate::follower::Position;
use crate::gaps::Gaps;
use crate::leader::Moment;
use crate::replica_log::ReplicaLog;

/// Tells the leader's `log` what a follower outside the ISR has yet to fetch.
pub(super) fn hold_deletions(
    log: &impl ReplicaLog,
    follower: i32,
    offset: i64,
    moment: &Moment<'_>,
) {
    let hold_ms = hold_ms(log.config().delete_retention_ms);
    let until_ms = moment.now_ms.saturating_add_signed(hold_ms);
    let position = (offset < moment.high_watermark).then_some((offset, until_ms));
    log.keep_deletions_for(follower, position);
}

impl<L: ReplicaLog> Partition<L> {
    /// Returns whether the `fetched` records must not be appended to `log`, because it may have
    /// missed tombstones or markers. The log then [awaits a refill](Partition::awaits_refill).
    pub(super) fn detect_outdated(
        &self,
        log: &L,
        leader_epoch: i32,
        fetched: &FetchedRecords<'_>,
    ) -> bool {
        if fetched.fetch_offset >= fetched.high_watermark {
            return false;
        }

        let now_ms = self.host.clock.now_ms();
        let config = log.config();
        let is_empty = log.log_start_offset() == log.log_end_offset();

        let mut absence = self.absence.lock();
        if is_empty {
            absence.start_over(leader_epoch);
            if config.cleanup_policy.compact {
                self.host.repairs.first_copy_began.notify_one();
            }
            return false;
        }

        let missing = fetched.fetch_offset..fetched.high_watermark;
        let retention_ms = config.delete_retention_ms;
        let is_outdated =
            absence.note_response(now_ms, leader_epoch, missing.clone(), retention_ms)
                && config.cleanup_policy.compact
                && shows_compaction(fetched.records, missing);
        absence.refill = is_outdated.then_some((leader_epoch, fetched.log_start_offset));
        is_outdated
    }

    /// Precedes each fetch.
    pub(super) fn prepare_fetch(&self) {
        self.absence.lock().note_request(self.host.clock.now_ms());
    }

    /// Returns whether [`Partition::begin_refill`] must be called before the next fetch.
    pub(crate) fn awaits_refill(&self) -> bool {
        self.absence.lock().refill.is_some()
    }

    /// Empties an outdated log. If that must wait, the next response shows the absence again.
    ///
    /// The replica lacks committed records, so the ISR and the ELR do not include it, and have all
    /// its records. It waits for metadata that says so.
    pub(crate) fn begin_refill(&self, leader_epoch: i32) -> Result<Position, PartitionAppendError> {
        let refill = self.absence.lock().refill.take();
        let is_electable = self.is_electable(&self.registration());
        let mut must_wait = false;

        self.prepare_fetch();
        let position = self.follow(leader_epoch, |log| {
            let Some((_, leader_start)) = refill.filter(|(epoch, _)| *epoch == leader_epoch) else {
                return Ok(());
            };

            let start = leader_start.max(log.log_start_offset());
            must_wait = is_electable || !log.clear_for_refill(start)?;
            if !must_wait {
                *self.gaps() = Gaps::default();
                tracing::info!(
                    "{}: copying the log again, because this replica was behind for longer than \
                     delete.retention.ms and may have missed tombstones or transaction markers",
                    self.topic_partition
                );
            }
            Ok(())
        })?;

        if must_wait {
            return Err(PartitionAppendError::Refused(
                ErrorCode::ReplicaNotAvailable,
            ));
        }
        self.waiters.wake_all();
        Ok(position)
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
}
