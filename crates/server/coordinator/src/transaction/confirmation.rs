//! Confirms that the coordinator still leads its partition before it returns a fatal error.
//!
//! A network-partitioned coordinator does not know that it was replaced, and clients may still
//! reach it. With transaction.version 2, partition leaders begin a transaction at the new
//! coordinator, while the producer may send its commit to the old one.
//!
//! Differs: Kafka returns INVALID_TXN_STATE from memory, which is fatal for the producer. Here the
//! coordinator first rewrites the id's state. If that fails, the producer gets an error that makes
//! it rediscover its coordinator.

use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::ProducerIdAndEpoch;
use super::{Effects, TransactionShard};

/// Passes a request's result through. If an error could be due to stale state, adds a record that
/// must commit before the response is sent, which proves leadership.
pub fn confirm_leadership_on_error<T>(
    shard: &TransactionShard,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    outcome: Result<(T, Effects), ErrorCode>,
) -> Result<(Result<T, ErrorCode>, Effects), ErrorCode> {
    let error = match outcome {
        Ok((answer, effects)) => return Ok((Ok(answer), effects)),
        Err(error) => error,
    };

    let metadata = shard.transaction(transactional_id).ok_or(error)?;
    let may_be_outdated = match error {
        ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerIdMapping => true,
        // A lower epoch needs no confirmation, since any newer coordinator would also fence it.
        ErrorCode::ProducerFenced => producer.producer_epoch > metadata.producer_epoch,
        _ => false,
    };
    if !may_be_outdated {
        return Err(error);
    }

    let records = vec![shard.record(transactional_id, Some(metadata.clone()))];
    Ok((Err(error), Effects::replaying(records)))
}
