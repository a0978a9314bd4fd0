//! Finds the transactions that have read what a restore aborts. They must be aborted too, or the
//! next stage of a pipeline would process the rewritten records a second time.
//!
//! Input that is merely lost aborts nothing, because nobody may write it again.

use std::collections::BTreeMap;

use ottla_wire::common::topic_name::CONSUMER_OFFSETS;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::OffsetCommitKey;

use super::groups::{OFFSET_COMMIT, decode_message, split_i16_prefix};
use super::partition::RestoredPartition;
use super::store::{Result, Store, backup_error};

/// By producer id, the time and partition of the first commit that may cover aborted records.
pub(super) type AbortedInputs = BTreeMap<i64, (i64, TopicPartition)>;

/// Reads the offset commits among `partitions`. `aborted_from_ms` has, for each partition, the time
/// from which transactions that write to it are aborted.
pub(super) async fn find_aborted_inputs(
    store: &Store,
    partitions: &[&RestoredPartition],
    aborted_from_ms: &BTreeMap<TopicPartition, i64>,
) -> Result<AbortedInputs> {
    let mut found = AbortedInputs::new();
    let Some(&earliest_ms) = aborted_from_ms.values().min() else {
        return Ok(found);
    };

    for log in partitions {
        let has_transactions = log.topic == CONSUMER_OFFSETS && !log.producers.is_empty();
        let Some(index) = log.index.as_ref().filter(|_| has_transactions) else {
            continue;
        };

        index
            .for_each_batch(store, &mut |batch| {
                let header = batch.header();
                let time_ms = header.max_timestamp;
                if !header.is_transactional() || header.is_control() || time_ms < earliest_ms {
                    return Ok(());
                }

                for record in batch.records() {
                    let key = record.map_err(backup_error)?.key;
                    let Some((OFFSET_COMMIT, key)) = key.map(split_i16_prefix).transpose()? else {
                        continue;
                    };
                    let key: OffsetCommitKey = decode_message(0, key)?;
                    let input = TopicPartition::new(key.topic, key.partition);

                    if aborted_from_ms.get(&input).is_some_and(|ms| time_ms >= *ms)
                        && (found.get(&header.producer_id)).is_none_or(|(ms, _)| time_ms < *ms)
                    {
                        found.insert(header.producer_id, (time_ms, input));
                    }
                }
                Ok(())
            })
            .await?;
    }

    Ok(found)
}
