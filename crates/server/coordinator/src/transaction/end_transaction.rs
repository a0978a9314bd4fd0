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
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::{
    EPOCH_BUMP_VERSION, NO_PRODUCER_ID, ProducerIdAndEpoch, TransactionMetadata, TransactionState,
};
use super::{AfterCommit, Effects, IDS_PER_SWEEP, TimerKey, TransactionShard};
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
        let effects = next.map_or_else(Effects::default, |next| {
            self.step(&request.transactional_id, next)
        });
        Ok((answer, effects))
    }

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

        let asks_after_rotation = metadata.previous_producer_id == producer_id
            && producer_epoch == i16::MAX - 1
            && metadata.producer_epoch == 0;
        let asks_after_bump = i32::from(metadata.producer_epoch) == i32::from(producer_epoch) + 1
            && metadata.client_transaction_version >= EPOCH_BUMP_VERSION;
        let is_retry = asks_after_rotation || asks_after_bump;
        if metadata.producer_id != producer_id && !asks_after_rotation {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }

        let is_complete = matches!(
            metadata.state,
            TransactionState::CompleteCommit | TransactionState::CompleteAbort
        );
        if producer_epoch != metadata.producer_epoch && !(is_complete && is_retry) {
            return Err(ErrorCode::ProducerFenced);
        }

        let was_decided_so = match metadata.state {
            TransactionState::CompleteCommit => request.commit,
            TransactionState::CompleteAbort => !request.commit,
            _ => false,
        };

        let begins_now = match metadata.state {
            TransactionState::Ongoing => false,
            _ if is_complete && is_retry && was_decided_so => {
                return Ok((metadata.producer(), None));
            }
            // An empty transaction cannot be committed, but a client that is unsure may abort it.
            _ if request.commit || is_retry => return Err(invalid_state_error(metadata, request)),
            _ => true,
        };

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
        Ok(metadata.prepared(
            false,
            version,
            self.producer_id_after(metadata)?,
            false,
            now.wall_ms,
        ))
    }

    /// Records when each open transaction began on the monotonic clock. The wall clock may jump, so
    /// a record's start time is read once and its age capped at the time since the last check.
    pub(super) fn track_open_transactions(&mut self, now: Now) {
        let now_ms = i64::try_from(now.monotonic_ms).unwrap_or(i64::MAX);
        let most_ms = self
            .last_check_ms
            .map_or(i64::MAX, |last_ms| now_ms - last_ms);
        let open = self
            .transactions
            .iter()
            .filter(|(_, metadata)| metadata.state == TransactionState::Ongoing);

        let open = open.map(|(id, metadata)| {
            let start_ms = metadata.start_timestamp_ms;
            let age_ms = now.wall_ms.saturating_sub(start_ms).clamp(0, most_ms);
            let known = self
                .open
                .get(id)
                .filter(|(known_ms, _)| *known_ms == start_ms)
                .copied();
            (
                id.clone(),
                known.unwrap_or((start_ms, now_ms.saturating_sub(age_ms))),
            )
        });
        self.open = open.collect_map();
        self.last_check_ms = Some(now_ms);
    }

    /// Aborts the transactions that have exceeded their timeout.
    ///
    /// Differs: Kafka uses the wall clock, so a forward clock jump aborts all transactions.
    pub(super) fn abort_timed_out(&mut self, now: Now) -> Effects {
        self.track_open_transactions(now);
        let now_ms = i64::try_from(now.monotonic_ms).unwrap_or(i64::MAX);
        let timed_out = |id: &str, metadata: &TransactionMetadata| {
            metadata.state == TransactionState::Ongoing
                && !metadata.is_two_phase_commit()
                && self.open.get(id).is_some_and(|(_, since_ms)| {
                    since_ms.saturating_add(i64::from(metadata.timeout_ms)) < now_ms
                })
        };

        let mut effects = Effects {
            replay: true,
            divisible: true,
            ..Effects::default()
        };
        let mut aborted = Vec::new();

        for (id, metadata) in self
            .transactions
            .iter()
            .filter(|(id, metadata)| timed_out(id, metadata))
            .take(IDS_PER_SWEEP)
        {
            match self.fenced(metadata, now) {
                Ok(next) => {
                    tracing::info!(
                        transactional_id = id,
                        timeout_ms = metadata.timeout_ms,
                        "a transaction timed out and is aborted"
                    );
                    effects.records.push(self.record(id, Some(next)));
                    aborted.push(id.clone());
                }
                Err(error) => {
                    tracing::warn!(transactional_id = id, %error, "a transaction that timed out cannot be aborted yet")
                }
            }
        }

        let again_ms = if aborted.len() == IDS_PER_SWEEP {
            0
        } else {
            self.config.abort_timed_out_interval_ms
        };
        self.timers
            .schedule(now, TimerKey::AbortTimedOut, again_ms, ());
        effects.after_commit = (!aborted.is_empty()).then_some(AfterCommit::SendMarkers(aborted));
        effects
    }
}

/// Handles EndTxn for transaction.version < 2, which does not bump the epoch.
fn end_with_same_epoch(
    metadata: &TransactionMetadata,
    now: Now,
    request: &EndTransaction,
) -> Result<(ProducerIdAndEpoch, Option<TransactionMetadata>), ErrorCode> {
    if metadata.producer_id != request.producer.producer_id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if metadata.producer_epoch != request.producer.producer_epoch {
        return Err(ErrorCode::ProducerFenced);
    }

    let none = ProducerIdAndEpoch::NONE;
    match metadata.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            Err(ErrorCode::ConcurrentTransactions)
        }
        TransactionState::Ongoing => Ok((
            none,
            Some(metadata.prepared(request.commit, 0, NO_PRODUCER_ID, false, now.wall_ms)),
        )),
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
