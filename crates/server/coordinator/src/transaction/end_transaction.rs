//! EndTxn, and coordinator-initiated aborts after a timeout or when a producer is fenced. Source:
//! `TransactionCoordinator.endTransaction`, `endTransactionWithTV1`, KIP-890.
//!
//! With transaction.version 2, every EndTxn bumps the epoch, so each transaction has its own. A
//! request with the previous epoch is a retry; a request with the current epoch ends the next
//! transaction:
//!
//! | state          | abort again | abort      | commit again | commit |
//! |----------------|-------------|------------|--------------|--------|
//! | Empty          | fenced      | next epoch | fenced       | wrong  |
//! | CompleteAbort  | as before   | next epoch | wrong        | wrong  |
//! | CompleteCommit | wrong       | next epoch | as before    | wrong  |
//!
//! Differs: the previous epoch counts as a retry only if the current one came from ending a
//! transaction with an epoch bump. In Kafka, a zombie producer on the new protocol can obtain the
//! id and epoch of a successor on the old protocol.
use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;

use super::add_partitions::check_producer;
use super::metadata::{
    EPOCH_BUMP_VERSION, NO_PRODUCER_ID, ProducerIdAndEpoch, TransactionMetadata, TransactionState,
};
use super::{AfterCommit, Effects, IDS_PER_SWEEP, StartTime, TimerKey, TransactionShard};
use crate::timers::Now;

/// An EndTxn request: a producer commits or aborts its transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    pub transactional_id: String,
    pub producer: ProducerIdAndEpoch,
    pub commit: bool,
    /// The transaction.version that the client uses.
    pub client_version: i16,
}

impl TransactionShard {
    /// Commits or aborts a transaction. With transaction.version 2, returns the producer id and
    /// epoch for the next one.
    pub fn end_transaction(
        &mut self,
        now: Now,
        request: &EndTransaction,
    ) -> Result<(ProducerIdAndEpoch, Effects), ErrorCode> {
        let metadata = self.find(&request.transactional_id, request.producer)?;
        let (answer, next) = match request.client_version {
            EPOCH_BUMP_VERSION.. => self.end_with_epoch_bump(metadata, now, request)?,
            _ => end_with_same_epoch(metadata, now, request)?,
        };

        let effects = match next {
            Some(next) => self.write_transition(&request.transactional_id, next),
            None => Effects::default(),
        };
        Ok((answer, effects))
    }

    /// Handles EndTxn for transaction.version 2. Returns the producer's next id and epoch, and the
    /// new state unless the request is a retry.
    fn end_with_epoch_bump(
        &self,
        metadata: &TransactionMetadata,
        now: Now,
        request: &EndTransaction,
    ) -> Result<(ProducerIdAndEpoch, Option<TransactionMetadata>), ErrorCode> {
        let ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        } = request.producer;

        if metadata.state.is_prepared() {
            // Check the state before the producer id, which a completing transaction may be
            // rotating.
            return Err(ErrorCode::ConcurrentTransactions);
        }

        // A retry has the id and epoch from before its first attempt ended the transaction.
        let is_retry_after_rotation = metadata.previous_producer_id == producer_id
            && producer_epoch == i16::MAX - 1
            && metadata.producer_epoch == 0;
        let is_retry_after_bump = producer_epoch.checked_add(1) == Some(metadata.producer_epoch)
            && metadata.client_transaction_version >= EPOCH_BUMP_VERSION;
        let is_retry = is_retry_after_rotation || is_retry_after_bump;
        if metadata.producer_id != producer_id && !is_retry_after_rotation {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }

        let is_complete = matches!(
            metadata.state,
            TransactionState::CompleteCommit | TransactionState::CompleteAbort
        );
        if producer_epoch != metadata.producer_epoch && !(is_complete && is_retry) {
            return Err(ErrorCode::ProducerFenced);
        }

        let has_same_outcome = match metadata.state {
            TransactionState::CompleteCommit => request.commit,
            TransactionState::CompleteAbort => !request.commit,
            _ => false,
        };
        if is_retry && has_same_outcome {
            return Ok((metadata.producer(), None));
        }

        // An empty transaction cannot be committed, but a client that is unsure may abort it.
        let begins_now = metadata.state != TransactionState::Ongoing;
        if begins_now && (request.commit || is_retry) {
            return Err(invalid_state_error(metadata, request));
        }

        let next_producer_id = self.producer_id_after(metadata)?;
        let next = metadata.prepared(
            request.commit,
            request.client_version,
            next_producer_id,
            begins_now,
            now.wall_ms,
        );
        Ok((next.completed(now.wall_ms).producer(), Some(next)))
    }

    /// Allocates a new producer id if the epoch bump would exhaust the current id's epochs.
    fn producer_id_after(&self, metadata: &TransactionMetadata) -> Result<i64, ErrorCode> {
        if metadata.is_epoch_exhausted() {
            self.environment.next_producer_id()
        } else {
            Ok(NO_PRODUCER_ID)
        }
    }

    /// Returns the metadata for a coordinator-initiated abort, which fences the producer.
    pub(super) fn fenced(
        &self,
        metadata: &TransactionMetadata,
        now: Now,
    ) -> Result<TransactionMetadata, ErrorCode> {
        let version = self.environment.transaction_version();
        if version < EPOCH_BUMP_VERSION {
            return Ok(metadata.fenced_and_prepared(now.wall_ms));
        }

        let next_producer_id = self.producer_id_after(metadata)?;
        Ok(metadata.prepared(false, version, next_producer_id, false, now.wall_ms))
    }

    /// Records when each open transaction began on the monotonic clock. The wall clock may jump, so
    /// a record's start time is read once and its age capped at the time since the last check.
    pub(super) fn track_open_transactions(&mut self, now: Now) {
        let now_ms = i64::try_from(now.monotonic_ms).unwrap_or(i64::MAX);
        let max_age_ms = self
            .last_check_ms
            .map_or(i64::MAX, |last_ms| now_ms - last_ms);
        let open = self
            .transactions
            .iter()
            .filter(|(_, metadata)| metadata.state == TransactionState::Ongoing);

        let open = open.map(|(id, metadata)| {
            let wall_ms = metadata.start_timestamp_ms;
            let start = match self.start_times.get(id) {
                Some(&known) if known.wall_ms == wall_ms => known,
                _ => {
                    let age_ms = now.wall_ms.saturating_sub(wall_ms).clamp(0, max_age_ms);
                    let monotonic_ms = now_ms.saturating_sub(age_ms);
                    StartTime {
                        wall_ms,
                        monotonic_ms,
                    }
                }
            };
            (id.clone(), start)
        });
        self.start_times = open.collect::<BTreeMap<_, _>>();
        self.last_check_ms = Some(now_ms);
    }

    /// Aborts the transactions that have exceeded their timeout.
    ///
    /// Differs: Kafka uses the wall clock, so a forward clock jump aborts all transactions.
    pub(super) fn abort_timed_out(&mut self, now: Now) -> Effects {
        self.track_open_transactions(now);
        let now_ms = i64::try_from(now.monotonic_ms).unwrap_or(i64::MAX);
        let has_timed_out = |id: &str, metadata: &TransactionMetadata| {
            metadata.state == TransactionState::Ongoing
                && !metadata.is_two_phase_commit()
                && self.start_times.get(id).is_some_and(|start| {
                    let timeout_ms = i64::from(metadata.timeout_ms);
                    start.monotonic_ms.saturating_add(timeout_ms) < now_ms
                })
        };

        let mut effects = Effects {
            replay: true,
            divisible: true,
            ..Effects::default()
        };
        let mut aborted = Vec::new();
        let timed_out = self
            .transactions
            .iter()
            .filter(|(id, metadata)| has_timed_out(id, metadata));
        for (id, metadata) in timed_out.take(IDS_PER_SWEEP) {
            match self.fenced(metadata, now) {
                Ok(next) => {
                    effects.records.push(self.record(id, Some(next)));
                    aborted.push(id.clone());
                }
                Err(error) => {
                    tracing::warn!(
                        transactional_id = id,
                        %error,
                        "a transaction that timed out cannot be aborted yet"
                    )
                }
            }
        }

        let interval_ms = self.config.abort_timed_out_interval_ms;
        self.timers
            .schedule(now, TimerKey::AbortTimedOut, interval_ms, ());
        effects.after_commit = (!aborted.is_empty()).then_some(AfterCommit::AbortTimedOut(aborted));
        effects
    }
}

/// Handles EndTxn for transaction.version < 2, which does not bump the epoch.
fn end_with_same_epoch(
    metadata: &TransactionMetadata,
    now: Now,
    request: &EndTransaction,
) -> Result<(ProducerIdAndEpoch, Option<TransactionMetadata>), ErrorCode> {
    check_producer(metadata, request.producer)?;

    // The response has no producer id and epoch in these versions.
    let none = ProducerIdAndEpoch::NONE;
    match metadata.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            Err(ErrorCode::ConcurrentTransactions)
        }
        TransactionState::Ongoing => {
            let next = metadata.prepared(request.commit, 0, NO_PRODUCER_ID, false, now.wall_ms);
            Ok((none, Some(next)))
        }
        TransactionState::CompleteCommit if request.commit => Ok((none, None)),
        TransactionState::CompleteAbort if !request.commit => Ok((none, None)),
        TransactionState::CompleteCommit
        | TransactionState::CompleteAbort
        | TransactionState::Empty => Err(invalid_state_error(metadata, request)),
    }
}

fn invalid_state_error(metadata: &TransactionMetadata, request: &EndTransaction) -> ErrorCode {
    let transactional_id = &request.transactional_id;
    let state = metadata.state.name();
    tracing::warn!(
        transactional_id,
        state,
        commit = request.commit,
        "EndTxn is invalid in the transaction's current state"
    );
    ErrorCode::InvalidTxnState
}
