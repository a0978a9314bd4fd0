//! InitProducerId with a transactional id. The last caller becomes the producer, and all earlier
//! ones are fenced. Source: `TransactionCoordinator.handleInitProducerId`, KIP-360.

use ottla_wire::protocol::error_code::ErrorCode;

use super::config::TransactionCoordinatorConfig;
use super::metadata::{
    NO_PRODUCER_EPOCH, ProducerIdAndEpoch, TransactionMetadata, TransactionState,
    is_epoch_exhausted,
};
use super::{Effects, TransactionShard};
use crate::timers::Now;

/// A transactional producer's request for a producer id and epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitProducerId {
    pub transactional_id: String,
    pub timeout_ms: i32,
    /// An external coordinator decides the transaction, without a timeout (KIP-939).
    pub enable_two_phase_commit: bool,
    pub keep_prepared_transaction: bool,
    /// The producer's current id and epoch, if it is re-initializing (KIP-360).
    pub expected: Option<ProducerIdAndEpoch>,
}

/// Performs the request validation that does not depend on transaction state.
pub fn validate_init_producer_id(
    config: &TransactionCoordinatorConfig,
    request: &InitProducerId,
) -> Result<(), ErrorCode> {
    if request.transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    if request.enable_two_phase_commit && !config.two_phase_commit_enable {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if request.keep_prepared_transaction {
        return Err(ErrorCode::UnsupportedVersion);
    }
    if !request.enable_two_phase_commit
        && !(1..=config.max_timeout_ms).contains(&request.timeout_ms)
    {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    Ok(())
}

impl TransactionShard {
    /// Assigns a producer id and epoch. If the previous producer has an open transaction, starts
    /// aborting it and responds with CONCURRENT_TRANSACTIONS so that the client retries.
    /// The inner error is the response to send after the effects; the outer one has no effects.
    pub fn init_producer_id(
        &mut self,
        now: Now,
        request: &InitProducerId,
    ) -> Result<(Result<ProducerIdAndEpoch, ErrorCode>, Effects), ErrorCode> {
        let id = request.transactional_id.as_str();
        let timeout_ms = if request.enable_two_phase_commit {
            i32::MAX
        } else {
            request.timeout_ms
        };

        let created;
        let metadata = match self.transactions.get(id) {
            Some(metadata) => metadata,
            None => {
                let producer_id = self.environment.next_producer_id()?;
                created = TransactionMetadata::new(producer_id, timeout_ms, now.wall_ms);
                &created
            }
        };
        if metadata.state.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }

        if let Some(expected) = request.expected {
            if self.is_retry_of_replacement(id, metadata, expected) {
                return Ok((Ok(metadata.producer()), Effects::default()));
            }
            if !is_valid_producer_id(metadata, expected) {
                return Err(ErrorCode::ProducerFenced);
            }
        }

        if metadata.state == TransactionState::Ongoing {
            let aborted = self.fenced(metadata, now)?;
            let effects = self.write_transition(id, aborted);
            return Ok((Err(ErrorCode::ConcurrentTransactions), effects));
        }

        let expected_epoch = request.expected.map(|expected| expected.producer_epoch);
        let next = self.next_producer(id, metadata, timeout_ms, expected_epoch, now.wall_ms)?;
        Ok((Ok(next.producer()), self.write_transition(id, next)))
    }

    /// Returns the state of an id without a transaction after a new producer has taken it over.
    pub(super) fn next_producer(
        &self,
        transactional_id: &str,
        metadata: &TransactionMetadata,
        timeout_ms: i32,
        expected_epoch: Option<i16>,
        now_ms: i64,
    ) -> Result<TransactionMetadata, ErrorCode> {
        if metadata.is_epoch_exhausted() {
            // As in Kafka, fail if the producer's epoch is not the latest.
            if expected_epoch.is_some_and(|epoch| epoch != metadata.producer_epoch) {
                return Err(ErrorCode::UnknownServerError);
            }

            let producer_id = self.environment.next_producer_id()?;
            let keep_last_epoch = expected_epoch.is_some();
            return Ok(metadata.with_new_producer_id(
                producer_id,
                timeout_ms,
                keep_last_epoch,
                now_ms,
            ));
        }

        let mut next = metadata
            .with_next_epoch(timeout_ms, expected_epoch, now_ms)
            .ok_or(ErrorCode::ProducerFenced)?;
        // The epoch continues, because Flink takes epoch 0 for an id that was never used.
        if self.needs_new_producer_id(transactional_id) {
            next.producer_id = self.environment.next_producer_id()?;
        }
        Ok(next)
    }
}

/// Validates the producer id of a re-initializing producer. The epoch is validated when bumped.
fn is_valid_producer_id(metadata: &TransactionMetadata, expected: ProducerIdAndEpoch) -> bool {
    // The transactional id expired and was recreated, so its producer may get a new id.
    let is_recreated = metadata.producer_epoch == NO_PRODUCER_EPOCH;
    // A retry of the request that rotated the producer id after its epochs were exhausted.
    let is_retry_after_rotation = expected.producer_id == metadata.previous_producer_id
        && is_epoch_exhausted(expected.producer_epoch);

    expected.producer_id == metadata.producer_id || is_recreated || is_retry_after_rotation
}
