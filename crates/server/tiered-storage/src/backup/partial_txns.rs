//! Finds transactions that a restore may recover only partially, as partitions upload
//! independently.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use ottla_wire::protocol::messages::{TransactionLogKey, TransactionLogValue};

use super::format::stored;
use super::groups::{decode_message, split_i16_prefix};
use super::logs::{BackupIndex, TxnProducerState};
use super::partition::RestoredPartition;
use super::store::{Result, Store, run_concurrently};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartialTxn {
    pub producer_id: i64,
    pub transactional_id: Option<String>,
    /// The partitions that end inside a committed transaction, with its first offset there.
    pub cut: Vec<(String, i64)>,
    /// The partitions that end inside a transaction with an unknown outcome, which the restore
    /// aborts.
    pub undecided: Vec<(String, i64)>,
    /// The partitions whose backup ends before the producer's last write to another partition.
    pub behind: Vec<String>,
}
stored!(PartialTxn: producer_id, transactional_id, cut, undecided, behind);

/// Maps a producer id to its transactional id and the partitions in its transactions.
type TxnsByProducer = BTreeMap<i64, (String, BTreeSet<(String, i32)>)>;

/// Collects each producer's transactional id and partitions from a backup of `__transaction_state`.
async fn read_txn_state(store: &Store, index: &BackupIndex) -> Result<TxnsByProducer> {
    let mut known = TxnsByProducer::new();
    index
        .for_each_record(store, &mut |record| {
            // Skip tombstones, and keys whose version is not that of `TransactionLogKey`.
            let (Some((0, key)), Some(value)) =
                (record.key.map(split_i16_prefix).transpose()?, record.value)
            else {
                return Ok(());
            };

            let (version, value) = split_i16_prefix(value)?;
            let key: TransactionLogKey = decode_message(0, key)?;
            let value: TransactionLogValue = decode_message(version, value)?;
            let (_, partitions) = known
                .entry(value.producer_id)
                .or_insert_with(|| (key.transactional_id, BTreeSet::new()));

            for topic in value.transaction_partitions.unwrap_or_default() {
                partitions.extend(
                    topic
                        .partition_ids
                        .iter()
                        .map(|&index| (topic.topic.clone(), index)),
                );
            }

            Ok(())
        })
        .await?;

    Ok(known)
}

/// Returns the producers whose last transaction may be incomplete in `partitions`. `states` are the
/// partitions of `__transaction_state`.
pub(super) async fn find_partial_txns(
    store: &Store,
    partitions: &[RestoredPartition],
    states: &[RestoredPartition],
) -> Result<Vec<PartialTxn>> {
    let parts = states
        .iter()
        .filter_map(|state| state.index.as_ref())
        .map(|index| read_txn_state(store, index).boxed())
        .collect();
    let coordinated: TxnsByProducer = run_concurrently(16, parts)
        .await?
        .into_iter()
        .flatten()
        .collect();
    let places: BTreeMap<_, usize> = partitions
        .iter()
        .enumerate()
        .map(|(at, partition)| ((partition.topic.as_str(), partition.partition), at))
        .collect();

    // Each producer's state in each partition, by the position in `partitions`.
    let mut producers: BTreeMap<i64, BTreeMap<usize, TxnProducerState>> = BTreeMap::new();
    for (at, partition) in partitions.iter().enumerate() {
        for producer in &partition.producers {
            producers
                .entry(producer.id)
                .or_default()
                .insert(at, *producer);
        }
    }

    let mut all = Vec::new();
    for (producer_id, mut seen) in producers {
        let mut torn = PartialTxn {
            producer_id,
            ..PartialTxn::default()
        };
        if let Some((transactional_id, used)) = coordinated.get(&producer_id) {
            torn.transactional_id = Some(transactional_id.clone());
            for at in used
                .iter()
                .filter_map(|(topic, index)| places.get(&(topic.as_str(), *index)))
            {
                seen.entry(*at).or_default();
            }
        }

        let last_write_ms = seen
            .values()
            .map(|producer| producer.last_timestamp)
            .max()
            .unwrap_or_default();

        for (at, producer) in seen {
            let name = partitions[at].name().to_string();
            let complete_until_ms = partitions[at]
                .complete_until_ms
                .max(producer.last_timestamp);
            match (producer.open_since, producer.is_aborted) {
                (Some(offset), Some(false)) => torn.cut.push((name, offset)),
                (Some(offset), None) => torn.undecided.push((name, offset)),
                _ if complete_until_ms < last_write_ms => torn.behind.push(name),
                _ => {}
            }
        }

        if torn.cut.len() + torn.undecided.len() + torn.behind.len() > 0 {
            all.push(torn);
        }
    }

    Ok(all)
}
