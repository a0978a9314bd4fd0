//! Decides which member of a share group has which record of a partition (KIP-932). This is the
//! state machine of one group in one partition, without I/O. Source: `SharePartition`.
//!
//! Records before the start offset are delivery-complete, and records after the end offset were
//! never delivered. Each record in between is available, acquired (under an expiring lock),
//! acknowledged, archiving or archived. Changes that must be durable are returned as state batches;
//! the caller persists them and calls [`SharePartition::complete`].
//!
//! Invariants (checked by the model test):
//! - A record is acquired by at most one member at a time.
//! - A record is never redelivered once its acceptance is persisted.
//! - A record's delivery count never exceeds the limit.
//! - Only offsets that hold a record are acquired.
//! - The start offset never decreases, and never passes a record waiting to be dead-lettered.
//!
//! Differs from Kafka only internally and not in the protocol. States are stored for runs of
//! records, not for batches or single offsets. Gaps between persisted batches count as available
//! records that were never delivered. Records below the start offset are removed at once, even if a
//! member has them.

mod archiving;
mod gaps;

use std::sync::Arc;

pub(crate) use self::archiving::DeadRecord;
pub(crate) use self::gaps::LogBatch;
use ottla_coordinator::share::batches::StateBatch;
use ottla_coordinator::share::{ReadState, WriteState};
use ottla_wire::protocol::error_code::ErrorCode;

use super::in_flight::{
    AcquisitionLock, DeadLetterCause, InFlight, RecordRange, RecordState, Transition,
};

/// A share group's dynamic configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareSettings {
    /// `share.record.lock.duration.ms`.
    pub(crate) lock_duration_ms: u64,
    /// `share.delivery.count.limit`.
    pub(crate) max_delivery_count: i16,
    /// `share.partition.max.record.locks`.
    pub(crate) max_in_flight_records: i64,
    /// `share.renew.acknowledge.enable`.
    pub(crate) renew_enabled: bool,
    /// Whether `errors.deadletterqueue.topic.name` is set, and `share.version` allows it.
    pub(crate) has_dead_letter_queue: bool,
}

/// How strictly a fetch's `max_records` limit is enforced (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcquireMode {
    /// The member gets whole batches, so the last one may exceed the limit.
    BatchOptimized,
    /// The member never gets more records than the limit.
    RecordLimit,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct AcquireParams<'a> {
    pub(crate) member_id: &'a Arc<str>,
    pub(crate) mode: AcquireMode,
    /// The minimum size of the batches that new records are split into, at log batch boundaries.
    pub(crate) batch_size: i64,
    pub(crate) max_records: i64,
    /// The offset at which the log was read: [`SharePartition::next_fetch_offset`].
    pub(crate) fetch_offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AcquiredRange {
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) delivery_count: i16,
}

/// An acknowledged offset range, with one acknowledge type for the range or one per offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AcknowledgementBatch {
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) acknowledge_types: Vec<i8>,
}

pub(crate) mod acknowledge_type {
    /// The acknowledge type for an offset that holds no record.
    pub(crate) const GAP: i8 = 0;
    pub(crate) const ACCEPT: i8 = 1;
    pub(crate) const RELEASE: i8 = 2;
    pub(crate) const REJECT: i8 = 3;
    /// The acknowledge type that extends the acquisition lock on a record (KIP-1222).
    pub(crate) const RENEW: i8 = 4;
}

/// Why an acknowledgement was rejected. It had no effect, except possibly to renew locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct AcknowledgeError {
    pub(crate) code: ErrorCode,
    pub(crate) message: &'static str,
}

const fn invalid_state(message: &'static str) -> AcknowledgeError {
    AcknowledgeError {
        code: ErrorCode::InvalidRecordState,
        message,
    }
}

const fn invalid_request(message: &'static str) -> AcknowledgeError {
    AcknowledgeError {
        code: ErrorCode::InvalidRequest,
        message,
    }
}

/// State batches to persist, and the transition to complete after the write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateChange {
    pub(crate) transition: u64,
    pub(crate) state_batches: Vec<StateBatch>,
}

/// The lowest delivery count at which redelivery may be throttled.
const MINIMUM_THROTTLE_DELIVERY_COUNT: i16 = 2;

/// The state of one share group in one partition.
#[derive(Clone, Debug)]
pub(crate) struct SharePartition {
    state_epoch: i32,
    leader_epoch: i32,
    start_offset: i64,
    end_offset: i64,
    in_flight: InFlight,
    next_transition: u64,
}

impl SharePartition {
    /// Restores a share partition from persisted state, or fails if the state is invalid. For a new
    /// group, `start_offset` comes from the offset reset strategy.
    pub(crate) fn new(
        leader_epoch: i32,
        start_offset: i64,
        read: &ReadState,
    ) -> Result<SharePartition, String> {
        let mut partition = SharePartition {
            state_epoch: read.state_epoch,
            leader_epoch,
            start_offset,
            end_offset: start_offset,
            in_flight: InFlight::default(),
            next_transition: 0,
        };

        let mut next_offset = start_offset;
        for batch in &read.state_batches {
            if batch.first_offset < next_offset
                || batch.last_offset < batch.first_offset
                || batch.last_offset == i64::MAX
            {
                return Err(format!(
                    "invalid state batch {}-{} after offset {next_offset}",
                    batch.first_offset, batch.last_offset
                ));
            }

            let state = RecordState::from_code(batch.delivery_state)
                .filter(|&state| state != RecordState::Acquired);
            let state = state.ok_or_else(|| format!("delivery state {}", batch.delivery_state))?;

            if batch.first_offset > next_offset {
                partition.in_flight.insert(
                    next_offset,
                    RecordRange::unlocked(batch.first_offset - 1, RecordState::Available, 0),
                );
            }

            partition.in_flight.insert(
                batch.first_offset,
                RecordRange::unlocked(batch.last_offset, state, batch.delivery_count),
            );
            next_offset = batch.last_offset + 1;
        }

        if let Some(last_offset) = partition.in_flight.last_offset() {
            partition.end_offset = last_offset;
            partition.advance_start_offset();
        }

        Ok(partition)
    }

    #[cfg(test)]
    fn start_offset(&self) -> i64 {
        self.start_offset
    }

    #[cfg(test)]
    fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Counts delivery-complete records at or after the start offset, including pending changes.
    pub(crate) fn delivery_complete_count(&self) -> i32 {
        let done = self
            .in_flight
            .runs()
            .filter(|(_, run)| run.state.is_terminal());
        i32::try_from(
            done.map(|(first, run)| run.last_offset - first + 1)
                .sum::<i64>(),
        )
        .unwrap_or(i32::MAX)
    }

    pub(crate) fn write_state(&self, state_batches: Vec<StateBatch>) -> WriteState {
        WriteState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count(),
            state_batches,
        }
    }

    /// Returns the first available offset, or else the first one never delivered.
    pub(crate) fn next_fetch_offset(&self) -> i64 {
        let available = self.in_flight.runs().find(|(_, run)| run.is_available());
        available.map_or_else(|| self.first_new_offset(), |(first, _)| first)
    }

    /// Returns the first offset that has never been delivered.
    pub(crate) fn first_new_offset(&self) -> i64 {
        if self.in_flight.is_empty() {
            self.end_offset
        } else {
            self.end_offset + 1
        }
    }

    /// Counts the records that `share.partition.max.record.locks` limits.
    fn in_flight_records(&self) -> i64 {
        let records = self.in_flight.runs().filter(|(_, run)| !run.is_gap());
        records
            .map(|(first, run)| run.last_offset - first + 1)
            .sum()
    }

    /// Returns whether the in-flight state allows acquiring more records. Does not check the log.
    pub(crate) fn can_acquire(&self, settings: &ShareSettings) -> bool {
        self.next_fetch_offset() != self.end_offset + 1
            || self.in_flight_records() < settings.max_in_flight_records
    }

    /// Acquires records for a member. `batches` are the log's batches from the fetch offset on.
    /// They must not overlap. The result is sorted.
    pub(crate) fn acquire(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
        params: &AcquireParams<'_>,
        batches: &[LogBatch],
    ) -> Vec<AcquiredRange> {
        let Some(last_offset) = batches.last().map(|batch| batch.last_offset) else {
            return Vec::new();
        };
        let gaps = gaps::find(params.fetch_offset, batches);
        self.archive_gaps(&gaps);

        // If no new records may be acquired, released ones can still be redelivered.
        let free_locks = settings.max_in_flight_records - self.in_flight_records();
        let max_records = if free_locks > 0 {
            params.max_records.min(free_locks)
        } else {
            params.max_records
        };
        let lock = AcquisitionLock {
            member_id: Arc::clone(params.member_id),
            expires_at_ms: now_ms.saturating_add(settings.lock_duration_ms),
        };
        let is_exact = params.mode == AcquireMode::RecordLimit;

        let first_batch = self.in_flight.floor_batch(params.fetch_offset);
        let first_offset = first_batch.map_or(params.fetch_offset, |(first, _)| first);
        let mut acquired = Vec::new();
        let mut count = 0;
        for (first, last) in self.in_flight.batches_between(first_offset, last_offset) {
            let (from, to) = (first.max(params.fetch_offset), last.min(last_offset));
            let throttled = self.is_throttled(settings, from, to);
            if throttled && count > 0 {
                // Isolate failing records, so that others do not fail with them.
                return acquired;
            }

            let limit = is_exact.then_some(max_records - count);
            count += self.acquire_in_flight(
                settings,
                &lock,
                (first, last),
                (from, to),
                limit,
                &mut acquired,
            );
            if count >= max_records || (throttled && count > 0) {
                return acquired;
            }
        }
        if free_locks <= 0 {
            return acquired;
        }

        for batch in self.add_new_batches(params, batches, &gaps, max_records - count) {
            let limit = is_exact.then_some(max_records - count);
            count += self.acquire_in_flight(settings, &lock, batch, batch, limit, &mut acquired);
        }
        acquired
    }

    /// Returns whether the range has records whose high delivery count triggers throttling.
    fn is_throttled(&self, settings: &ShareSettings, first: i64, last: i64) -> bool {
        if first > last {
            return false;
        }
        let available = self
            .in_flight
            .runs_between(first, last)
            .filter(|(_, run)| run.is_available());
        available
            .map(|(_, run)| run.delivery_count)
            .max()
            .unwrap_or(0)
            >= throttle_delivery_count(settings)
    }

    /// Acquires the available records of a batch within `range`, and returns their number.
    fn acquire_in_flight(
        &mut self,
        settings: &ShareSettings,
        lock: &AcquisitionLock,
        batch: (i64, i64),
        range: (i64, i64),
        limit: Option<i64>,
        acquired: &mut Vec<AcquiredRange>,
    ) -> i64 {
        let (first, last) = range;
        if first > last {
            return 0;
        }

        let throttle_at = throttle_delivery_count(settings);
        let max_delivery_count = settings.max_delivery_count;
        let mut taken: Vec<AcquiredRange> = Vec::new();
        let mut count = 0;
        let mut throttle_limit: Option<i64> = None;

        for (begin, run) in self
            .in_flight
            .runs_between(first, last)
            .filter(|(_, run)| run.is_available())
        {
            let begin = begin.max(first);
            let end = run.last_offset.min(last);
            // A record on its last attempt is acquired without the rest of its batch.
            let is_last_attempt =
                max_delivery_count > 2 && run.delivery_count == max_delivery_count - 1;
            if is_last_attempt && count > 0 {
                break;
            }

            // From `throttle_at` on, each delivery halves how much of the batch is acquired.
            if run.delivery_count >= throttle_at && throttle_limit.is_none() {
                let halvings = u32::try_from(run.delivery_count - throttle_at + 1)
                    .unwrap_or(0)
                    .min(62);
                let (batch_first, batch_last) = batch;
                throttle_limit = Some(((batch_last - batch_first + 1) >> halvings).max(1));
            }

            let mut take = end - begin + 1;
            if is_last_attempt {
                take = 1;
            }

            for limit in [limit, throttle_limit].into_iter().flatten() {
                take = take.min(limit - count);
            }

            if take <= 0 {
                break;
            }

            count += take;
            taken.push(AcquiredRange {
                first_offset: begin,
                last_offset: begin + take - 1,
                delivery_count: run.delivery_count.saturating_add(1),
            });
            if is_last_attempt || begin + take - 1 < end {
                break;
            }
        }

        for range in &taken {
            self.in_flight
                .update(range.first_offset, range.last_offset, |_, run| {
                    run.state = RecordState::Acquired;
                    run.delivery_count = run.delivery_count.saturating_add(1);
                    run.lock = Some(lock.clone());
                });
        }

        // Merge adjacent records with the same delivery count into one range, but only within this
        // batch.
        let of_earlier_batches = acquired.len();
        for range in taken {
            match acquired
                .get_mut(of_earlier_batches..)
                .and_then(<[AcquiredRange]>::last_mut)
            {
                Some(left)
                    if left.last_offset + 1 == range.first_offset
                        && left.delivery_count == range.delivery_count =>
                {
                    left.last_offset = range.last_offset;
                }
                _ => acquired.push(range),
            }
        }

        count
    }

    /// Makes records available that have never been delivered, up to the end of the log batch that
    /// reaches `max_records`. Returns the in-flight batches that they form.
    fn add_new_batches(
        &mut self,
        params: &AcquireParams<'_>,
        batches: &[LogBatch],
        gaps: &[(i64, i64)],
        max_records: i64,
    ) -> Vec<(i64, i64)> {
        // `gaps` holds inclusive offset ranges. Skip the one at the first new offset, if any.
        let first_new = self.first_new_offset();
        if let Some(&(_, last)) = gaps.iter().rfind(|&&(first, _)| first <= first_new) {
            self.skip_new_offsets(last);
        }

        let mut added = Vec::new();
        let mut first = self.first_new_offset();
        let mut count = 0;
        let mut count_before_first = 0;
        for (index, batch) in batches.iter().enumerate() {
            count += batch.record_count_from(first);
            let is_last = count >= max_records || index + 1 == batches.len();
            let is_full = params.mode == AcquireMode::BatchOptimized
                && count - count_before_first >= params.batch_size;
            if (is_last || is_full) && batch.last_offset >= first {
                let run = RecordRange::unlocked(batch.last_offset, RecordState::Available, 0);
                self.in_flight.insert(first, run);
                self.end_offset = batch.last_offset;
                added.push((first, batch.last_offset));

                first = batch.last_offset + 1;
                count_before_first = count;
            }
            if is_last {
                break;
            }
        }

        self.archive_gaps(gaps);
        added
    }

    /// Applies a member's acknowledgements. Returns `None` if there is nothing to persist.
    pub(crate) fn acknowledge(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
        member_id: &str,
        batches: &[AcknowledgementBatch],
    ) -> Result<Option<StateChange>, AcknowledgeError> {
        self.next_transition += 1;
        let transition = self.next_transition;
        let mut state_batches = Vec::new();
        for batch in batches {
            if let Err(error) = self.acknowledge_batch(
                now_ms,
                settings,
                member_id,
                batch,
                transition,
                &mut state_batches,
            ) {
                // Roll back the batches that were already applied.
                self.complete(now_ms, settings, transition, false);
                return Err(error);
            }
        }

        Ok((!state_batches.is_empty()).then_some(StateChange {
            transition,
            state_batches,
        }))
    }

    /// Checks that `member_id` holds all records of `batch`, and applies its acknowledge types.
    fn acknowledge_batch(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
        member_id: &str,
        batch: &AcknowledgementBatch,
        transition: u64,
        state_batches: &mut Vec<StateBatch>,
    ) -> Result<(), AcknowledgeError> {
        if batch
            .acknowledge_types
            .iter()
            .any(|kind| !(acknowledge_type::GAP..=acknowledge_type::RENEW).contains(kind))
        {
            return Err(invalid_request("Invalid acknowledge type."));
        }

        if batch.last_offset < self.start_offset {
            // The delivery of these records is complete, so the acknowledgement has no effect.
            return Ok(());
        }

        // The acknowledged offsets must lie within the batches in flight.
        let floor = self.in_flight.floor_batch(batch.first_offset);
        let floor = floor.or_else(|| {
            (batch.first_offset < self.start_offset)
                .then(|| self.in_flight.floor_batch(self.start_offset))
                .flatten()
        });

        let Some((floor, _)) = floor else {
            return Err(invalid_state(
                "Batch record not found. The request batch offsets are not found in the cache.",
            ));
        };

        let last_known = self
            .in_flight
            .floor_batch(batch.last_offset)
            .filter(|&(first, _)| first >= floor)
            .map(|(_, last)| last);

        match last_known {
            Some(last) if last < batch.first_offset => {
                return Err(invalid_request(
                    "Batch record not found. The first offset in request is past acquired records.",
                ));
            }
            Some(last) if last >= batch.last_offset => {}
            _ => {
                return Err(invalid_request(
                    "Batch record not found. The last offset in request is past acquired records.",
                ));
            }
        }

        let first = batch.first_offset.max(self.start_offset);
        let acquired = self.in_flight.runs_between(first, batch.last_offset);
        for (_, run) in acquired {
            if run.transition.is_some() {
                return Err(invalid_state(
                    "The record state is invalid. The acknowledgement of delivery could not be \
                     completed.",
                ));
            }

            match &run.lock {
                Some(lock) if *lock.member_id == *member_id => {}
                Some(_) => return Err(invalid_state("Member is not the owner of batch record")),
                None => {
                    return Err(invalid_state(
                        "The batch cannot be acknowledged. The batch is not in the acquired state.",
                    ));
                }
            }
        }

        // Update consecutive offsets with the same acknowledge type as one range.
        let type_at = |offset: i64| match batch.acknowledge_types.as_slice() {
            [one] => Some(*one),
            many => usize::try_from(offset - batch.first_offset)
                .ok()
                .and_then(|at| many.get(at).copied()),
        };
        let mut begin = first;

        while begin <= batch.last_offset {
            let Some(kind) = type_at(begin) else {
                return Err(invalid_request("An offset without acknowledge type."));
            };

            let mut end = begin;
            if batch.acknowledge_types.len() == 1 {
                end = batch.last_offset;
            } else {
                while end < batch.last_offset && type_at(end + 1) == Some(kind) {
                    end += 1;
                }
            }

            self.acknowledge_range(
                now_ms,
                settings,
                begin,
                end,
                kind,
                transition,
                state_batches,
            )?;
            begin = end + 1;
        }

        Ok(())
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "one step of `acknowledge_batch`, which has these at hand"
    )]
    fn acknowledge_range(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
        first: i64,
        last: i64,
        kind: i8,
        transition: u64,
        state_batches: &mut Vec<StateBatch>,
    ) -> Result<(), AcknowledgeError> {
        if kind == acknowledge_type::RENEW {
            if !settings.renew_enabled {
                return Err(invalid_state(
                    "Renewing acquisition locks is not enabled for the group.",
                ));
            }
            let expires_at_ms = now_ms.saturating_add(settings.lock_duration_ms);
            self.in_flight.update(first, last, |_, run| {
                if let Some(lock) = &mut run.lock {
                    lock.expires_at_ms = expires_at_ms;
                }
            });
            return Ok(());
        }

        let state = match kind {
            acknowledge_type::ACCEPT => RecordState::Acknowledged,
            acknowledge_type::RELEASE => RecordState::Available,
            acknowledge_type::REJECT => undeliverable_state(settings, DeadLetterCause::Rejected),
            _ => RecordState::Archived,
        };
        self.in_flight.update(first, last, |begin, run| {
            begin_transition(settings, run, state, transition);
            state_batches.push(state_batch(begin, run));
        });
        Ok(())
    }

    /// Releases the records of a member that has left. Returns `None` if it had none.
    pub(crate) fn release_acquired(
        &mut self,
        settings: &ShareSettings,
        member_id: &str,
    ) -> Option<StateChange> {
        self.next_transition += 1;
        let transition = self.next_transition;
        let is_held_by_member = |run: &RecordRange| {
            run.transition.is_none()
                && run
                    .lock
                    .as_ref()
                    .is_some_and(|lock| *lock.member_id == *member_id)
        };

        let held: Vec<(i64, i64)> = self
            .in_flight
            .runs()
            .filter(|(_, run)| is_held_by_member(run))
            .map(|(first, run)| (first, run.last_offset))
            .collect();
        let mut state_batches = Vec::with_capacity(held.len());

        for (first, last) in held {
            self.in_flight.update(first, last, |begin, run| {
                begin_transition(settings, run, RecordState::Available, transition);
                state_batches.push(state_batch(begin, run));
            });
        }

        (!state_batches.is_empty()).then_some(StateChange {
            transition,
            state_batches,
        })
    }

    /// Returns the time at which the next lock expires, in monotonic milliseconds.
    pub(crate) fn next_lock_expiry(&self) -> Option<u64> {
        self.in_flight
            .runs()
            .filter_map(|(_, run)| run.lock.as_ref())
            .map(|lock| lock.expires_at_ms)
            .min()
    }

    /// Releases records with expired locks at once. The caller should persist the returned states.
    pub(crate) fn expire_locks(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
    ) -> Vec<StateBatch> {
        let has_expired = |run: &RecordRange| {
            run.lock
                .as_ref()
                .is_some_and(|lock| lock.expires_at_ms <= now_ms)
        };
        let expired: Vec<(i64, i64)> = self
            .in_flight
            .runs()
            .filter(|(_, run)| has_expired(run))
            .map(|(first, run)| (first, run.last_offset))
            .collect();
        let mut state_batches = Vec::with_capacity(expired.len());

        for (first, last) in expired {
            self.in_flight.update(first, last, |begin, run| {
                unlock(settings, run);
                state_batches.push(state_batch(begin, run));
            });
        }

        self.advance_start_offset();
        state_batches
    }

    /// Commits a transition, or rolls its records back to Acquired if the write failed and their
    /// locks have not expired.
    pub(crate) fn complete(
        &mut self,
        now_ms: u64,
        settings: &ShareSettings,
        transition: u64,
        persisted: bool,
    ) {
        let is_part = |run: &RecordRange| {
            run.transition
                .as_ref()
                .is_some_and(|pending| pending.id == transition)
        };
        let parts: Vec<(i64, i64)> = self
            .in_flight
            .runs()
            .filter(|(_, run)| is_part(run))
            .map(|(first, run)| (first, run.last_offset))
            .collect();

        for (first, last) in parts {
            self.in_flight.update(first, last, |_, run| {
                let Some(before) = run.transition.take() else {
                    return;
                };
                if persisted {
                    return;
                }
                run.state = RecordState::Acquired;
                if before.lock.expires_at_ms <= now_ms {
                    unlock(settings, run);
                } else {
                    run.lock = Some(before.lock);
                }
            });
        }

        self.advance_start_offset();
    }

    /// Follows a raised log start offset. In-flight records below it are dropped, except that those
    /// which may still need a dead letter are kept.
    pub(crate) fn advance_log_start_offset(
        &mut self,
        settings: &ShareSettings,
        log_start_offset: i64,
    ) {
        if log_start_offset <= self.start_offset {
            return;
        }
        let may_need_letter = |run: &RecordRange| {
            matches!(run.state, RecordState::Archiving(_))
                || (settings.has_dead_letter_queue && run.lock.is_some())
        };
        if self
            .in_flight
            .runs()
            .any(|(first, run)| first < log_start_offset && may_need_letter(run))
        {
            return self.archive_before(log_start_offset);
        }
        self.in_flight.remove_before(log_start_offset);
        self.start_offset = log_start_offset;
        self.end_offset = self.end_offset.max(log_start_offset);
        self.advance_start_offset();
    }

    /// Advances the start offset past delivery-complete records.
    fn advance_start_offset(&mut self) {
        let mut done_to = None;
        let mut first_unfinished = None;
        for (first, run) in self.in_flight.runs() {
            if !run.is_done() {
                first_unfinished = Some(first);
                break;
            }
            done_to = Some(run.last_offset);
        }

        let Some(done_to) = done_to else { return };
        match first_unfinished {
            Some(first_unfinished) => {
                self.start_offset = self.start_offset.max(first_unfinished);
                self.in_flight.remove_before(first_unfinished);
            }
            None => {
                self.start_offset = self.start_offset.max(done_to + 1);
                self.end_offset = self.start_offset;
                self.in_flight.clear();
            }
        }
    }
}

/// Returns the delivery count at which redelivery is throttled to a few records at a time.
fn throttle_delivery_count(settings: &ShareSettings) -> i16 {
    let half = settings.max_delivery_count / 2 + settings.max_delivery_count % 2;
    half.max(MINIMUM_THROTTLE_DELIVERY_COUNT)
}

fn state_batch(first_offset: i64, run: &RecordRange) -> StateBatch {
    StateBatch {
        first_offset,
        last_offset: run.last_offset,
        delivery_state: run.state.code(),
        delivery_count: run.delivery_count,
    }
}

/// Returns the state of a released record: available, unless it has reached the delivery limit.
fn available_or_archived(settings: &ShareSettings, delivery_count: i16) -> RecordState {
    if delivery_count >= settings.max_delivery_count {
        undeliverable_state(settings, DeadLetterCause::DeliveryCountExceeded)
    } else {
        RecordState::Available
    }
}

fn undeliverable_state(settings: &ShareSettings, cause: DeadLetterCause) -> RecordState {
    if settings.has_dead_letter_queue {
        RecordState::Archiving(Some(cause))
    } else {
        RecordState::Archived
    }
}

fn begin_transition(settings: &ShareSettings, run: &mut RecordRange, state: RecordState, id: u64) {
    let Some(lock) = run.lock.take() else { return };
    run.state = if state == RecordState::Available {
        available_or_archived(settings, run.delivery_count)
    } else {
        state
    };
    run.transition = Some(Transition { id, lock });
}

fn unlock(settings: &ShareSettings, run: &mut RecordRange) {
    run.state = available_or_archived(settings, run.delivery_count);
    run.lock = None;
}

fn archive(run: &mut RecordRange) {
    run.state = RecordState::Archived;
    run.lock = None;
    run.transition = None;
}

#[cfg(test)]
mod tests;
