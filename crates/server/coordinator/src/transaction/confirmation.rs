//! Refusals that a coordinator may give only if it still leads its partition.
//!
//! A coordinator that is cut off does not learn of its successor, and clients may still reach it.
//! With transaction.version 2 the partitions' leaders begin a transaction, at the successor. The
//! producer then sends its commit to the old coordinator, which has never heard of the transaction.
//!
//! Differs: Kafka answers INVALID_TXN_STATE from memory, which ends the producer. Here the
//! coordinator first writes the id's state again. If that fails, the producer gets an error that
//! makes it look for its coordinator.

use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::ProducerIdAndEpoch;
use super::{Effects, TransactionShard};

/// Returns a request's outcome. If it is a refusal that a successor might not give, it comes with a
/// record that must be committed first.
pub fn confirmed<T>(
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
        // Epochs only grow, so a lower one is fenced at every successor too.
        ErrorCode::ProducerFenced => producer.producer_epoch > metadata.producer_epoch,
        _ => false,
    };
    if !may_be_outdated {
        return Err(error);
    }
    let records = vec![shard.record(transactional_id, Some(metadata.clone()))];
    Ok((Err(error), Effects { records, replay: true, ..Effects::default() }))
}
