//! Follower-side log operations: appends, truncation and resets. Sources: `Partition.makeFollower`,
//! `ReplicaFetcherThread.processPartitionData`.
//!
//! Invariant: a fetcher modifies the log only while this broker is a follower in the fetcher's
//! leader epoch. The epoch cannot change during the modification.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::metadata::image::PartitionRegistration;
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::errors::AppendError;
use ottla_log::storage::log::FetchIsolation;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{Partition, PartitionAppendError};
use crate::follower::{EpochEnd, Position, Restart, restart, truncation_offset, up_to_epoch};
use crate::replica_log::ReplicaLog;

#[derive(Debug, Clone, Copy)]
pub struct FetchedRecords<'a> {
    pub fetch_offset: i64,
    pub records: &'a [u8],
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

impl<L: ReplicaLog> Partition<L> {
    /// Returns the leader and its epoch if this broker follows the partition and has its log.
    pub fn leader_to_follow(&self) -> Option<(i32, i32)> {
        let state = self.state();
        let registration = &state.registration;
        let follows = !state.gone
            && state.log.is_some()
            && registration.has_leader()
            && registration.leader != self.host.broker_id;
        (follows && self.host.is_registered())
            .then_some((registration.leader, registration.leader_epoch))
    }

    /// Returns the fetch position: the first unverified offset gap, or else the log end offset.
    pub fn position(&self, leader_epoch: i32) -> Result<Position, PartitionAppendError> {
        self.prepare_fetch();
        self.follow(leader_epoch, |_| Ok(()))
    }

    /// Appends fetched records, and adopts the leader's high watermark and log start offset.
    pub fn append_as_follower(
        &self,
        leader_epoch: i32,
        fetched: &FetchedRecords<'_>,
    ) -> Result<Position, PartitionAppendError> {
        let mut advanced = false;
        let position = self.follow(leader_epoch, |log| {
            if log.log_end_offset() != fetched.fetch_offset {
                // Skip the append: the log changed after the request (e.g. it moved), or the fetch
                // only checked a gap.
                return Ok(());
            }

            self.last_copy.note_agreement(leader_epoch);
            if self.detect_outdated(log, leader_epoch, fetched) {
                return Ok(());
            }

            let config = log.config();
            let appended = self.append_until_hole(log, &config, leader_epoch, fetched);
            match &appended {
                Ok(()) => {}
                // A full disk needs the new log start offset to free space.
                Err(AppendError::Storage(error)) if error.is_full() => {}
                Err(_) => return appended,
            }

            if log.log_end_offset() >= fetched.high_watermark {
                self.gaps().set_caught_up(Some(config));
                self.absence.lock().note_caught_up();
            }

            advanced = log.maybe_increment_high_watermark(fetched.high_watermark);
            advanced |= log.maybe_increment_log_start_offset(fetched.log_start_offset)?;
            appended
        });

        if advanced {
            self.waiters.wake_all();
        }

        self.prepare_fetch();
        position
    }

    /// Appends the fetched batches up to the first hole in the leader's log. Fails if they start
    /// with a hole.
    fn append_until_hole(
        &self,
        log: &L,
        config: &Arc<LogConfig>,
        leader_epoch: i32,
        fetched: &FetchedRecords<'_>,
    ) -> Result<(), AppendError> {
        let records = up_to_epoch(fetched.records, leader_epoch);
        let gaps = self.gaps();
        let (batches, hole) = gaps.batches_before_hole(
            config,
            fetched.fetch_offset,
            fetched.high_watermark,
            records,
        );
        if !batches.is_empty() {
            return log.append_as_follower(batches).map(drop);
        }

        let Some(hole) = hole else { return Ok(()) };
        Err(AppendError::UnexpectedAppendOffset(format!(
            "the leader lacks offsets {} to {}, and the topic is not compacted; elect another \
             leader, or accept the loss by setting the topic's min.insync.replicas to 1 for a \
             minute",
            hole.start,
            hole.end - 1
        )))
    }

    /// Returns whether the leader's `records` show that this log lost data and must be truncated to
    /// `fetch_offset`. An ISR member could be elected after truncating, so it gets an error until
    /// the leader removes it from the ISR. A repair comes first, because the leader may need the
    /// records after the hole.
    pub(crate) fn has_hole(
        &self,
        fetch_offset: i64,
        records: &[u8],
    ) -> Result<bool, PartitionAppendError> {
        if self.gaps().first_gap_end().is_none() {
            return Ok(false);
        }

        // The lock keeps a repair from replacing the log during the decision.
        let state = self.state();
        let Some(hole) = self.gaps().hole(fetch_offset, records) else {
            return Ok(false);
        };

        let problem = format!(
            "this replica lacks offsets {} to {}, which the leader has",
            hole.start,
            hole.end - 1
        );
        if state.registration.isr.contains(&self.host.broker_id) || self.awaits_hole_repair() {
            return Err(AppendError::UnexpectedAppendOffset(problem).into());
        }

        tracing::error!(
            "{}: {problem}; copying the log again from there",
            self.topic_partition
        );
        Ok(true)
    }

    pub fn awaits_hole_repair(&self) -> bool {
        self.host.repairs.fills_holes.load(Ordering::Relaxed) && !self.gaps().is_repair_over
    }

    /// Lets a follower truncate its log at any hole that remains.
    pub fn end_hole_repair(&self) {
        self.gaps().is_repair_over = true;
    }

    /// Returns the replicas that have yet to say whether they have the offsets that are missing
    /// from this leader's log.
    pub fn awaited_replicas(&self) -> Vec<i32> {
        self.gaps().awaited_replicas.clone().unwrap_or_default()
    }

    pub fn set_awaited_replicas(&self, replicas: Vec<i32>) {
        self.gaps().awaited_replicas = Some(replicas);
    }

    /// Returns whether a copy of the log must wait at `offsets`, because they are missing here and
    /// another replica may have them. In the copy, nothing would show that they are lost.
    pub fn may_have_hole_in(&self, offsets: Range<i64>) -> bool {
        self.host.repairs.fills_holes.load(Ordering::Relaxed) && self.gaps().is_unverified(offsets)
    }

    /// Records that a repair has filled the gap before offset `end`.
    pub fn forget_gap(&self, end: i64) {
        self.gaps().forget(end);
    }

    /// Records a topic config change, which may have briefly enabled compaction. Comparing
    /// `LogConfig` instances would miss this, because topics without overrides share one.
    pub(crate) fn note_config_change(&self) {
        self.gaps().set_caught_up(None);
    }

    /// Truncates the log to the point where it diverges from the leader's.
    pub fn truncate_to_leader(
        &self,
        leader_epoch: i32,
        diverging: EpochEnd,
    ) -> Result<Position, PartitionAppendError> {
        self.follow(leader_epoch, |log| {
            let own = log
                .end_offset_for_epoch(diverging.epoch)
                .map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
            let offset = truncation_offset(diverging, own, log.log_end_offset());

            let high_watermark = log.high_watermark();
            log.truncate_to(offset)?;
            if offset < high_watermark {
                self.gaps().set_caught_up(None);
            }
            Ok(())
        })
        .inspect(|_| self.waiters.wake_all())
    }

    /// Returns whether this replica must look up the leader's log start offset before fetching.
    ///
    /// Differs: Kafka fetches from the end offset even if the log is empty. But an empty log may
    /// have no epoch to reveal that an unclean election reused its offsets, so it could join the
    /// ISR without the leader's earlier records. ISR and ELR members skip the check: an unclean
    /// election would have removed them, and an electable replica must not move backwards.
    pub(crate) fn needs_leader_log_start(&self) -> bool {
        let state = self.state();
        !self.is_electable(&state.registration)
            && state
                .log
                .as_deref()
                .is_some_and(|log| log.log_end_offset() > 0 && has_no_records(log))
    }

    /// Returns whether this replica is in the ISR or the ELR.
    pub(super) fn is_electable(&self, registration: &PartitionRegistration) -> bool {
        let broker_id = &self.host.broker_id;
        registration.isr.contains(broker_id) || registration.elr.contains(broker_id)
    }

    /// Resets an out-of-range log to fit the leader's offsets. An empty log restarts at the
    /// leader's log start. An electable replica gets here only if the leader lacks its offsets.
    pub fn restart_as_follower(
        &self,
        leader_epoch: i32,
        leader_start: i64,
        leader_end: i64,
    ) -> Result<Position, PartitionAppendError> {
        let topic_partition = &self.topic_partition;
        if leader_start < 0 || leader_end < 0 {
            return Err(PartitionAppendError::Refused(ErrorCode::OffsetOutOfRange));
        }

        self.follow(leader_epoch, |log| {
            self.gaps().forget_below(leader_start);
            self.gaps().set_caught_up(None);

            match restart(log.log_end_offset(), leader_start, leader_end) {
                Restart::TruncateTo(offset) => {
                    tracing::warn!(
                        "{topic_partition}: the leader's log ends at {offset}, before this one; \
                         truncating to it"
                    );
                    log.truncate_to(offset)?;
                }
                Restart::StartAt(offset) => {
                    tracing::warn!(
                        "{topic_partition}: the leader's log starts at {offset}, after the end of \
                         this one; starting there"
                    );
                    log.truncate_fully_and_start_at(offset)?;
                }
                Restart::Continue => {}
            }

            if log.log_end_offset() > leader_start && has_no_records(log) {
                tracing::info!(
                    "{topic_partition}: this log has no records; copying the leader's from its \
                     start at {leader_start}"
                );
                log.truncate_fully_and_start_at(leader_start)?;
            }

            Ok(())
        })
        .inspect(|_| self.waiters.wake_all())
    }

    /// Changes the log if this broker follows under `leader_epoch`. Returns the new position.
    pub(super) fn follow(
        &self,
        leader_epoch: i32,
        change: impl FnOnce(&L) -> Result<(), AppendError>,
    ) -> Result<Position, PartitionAppendError> {
        let changed = {
            let state = self.state();
            let registration = &state.registration;
            if state.gone
                || registration.leader == self.host.broker_id
                || registration.leader_epoch != leader_epoch
            {
                return Err(PartitionAppendError::Refused(
                    ErrorCode::NotLeaderOrFollower,
                ));
            }

            let log = state
                .log
                .as_ref()
                .ok_or(PartitionAppendError::Refused(ErrorCode::KafkaStorageError))?;

            let changed = change(log);
            if changed.is_ok() && !log.is_online() {
                // The disk may have failed during the write, so do not report the new offset to the
                // leader.
                return Err(PartitionAppendError::Refused(ErrorCode::KafkaStorageError));
            }

            changed.map(|()| Position {
                fetch_offset: self
                    .gaps()
                    .fetch_offset(log.log_start_offset()..log.log_end_offset()),
                last_fetched_epoch: log.latest_epoch().unwrap_or(-1),
                log_start_offset: log.log_start_offset(),
            })
        };

        if let Err(AppendError::Storage(error)) = &changed {
            self.log_failed(error);
        }

        Ok(changed?)
    }
}

/// Returns whether the log is empty, even if truncation inside a gap left it spanning offsets. A
/// log with a leader epoch is not read, because the leader can check it.
fn has_no_records(log: &impl ReplicaLog) -> bool {
    let start = log.log_start_offset();
    let has_no_batch = || {
        let local_start = log.local_log_start_offset();
        log.read(local_start, 1, true, FetchIsolation::LogEnd)
            .is_ok_and(|read| read.records.is_empty())
    };
    start == log.log_end_offset() || (log.latest_epoch().is_none() && has_no_batch())
}
