//! Aborts the transactions that a restore recovers only in part, as partitions upload
//! independently.
//!
//! The backup of `__transaction_state` lists each transaction's partitions. The first one whose
//! marker is missing in one of them is aborted, and so are all later ones of its transactional id,
//! including those that the backup does not list yet, and those that have read their records. The
//! restore turns their commit markers into abort markers, so no other record is lost or changes its
//! offset.
//!
//! With `transaction.version=2`, each transaction's markers have their own producer epoch. Those of
//! older clients differ only in their timestamps, which come from the brokers' clocks.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::{TransactionLogKey, TransactionLogValue};

use super::aborted_inputs::{AbortedInputs, find_aborted_inputs};
use super::completeness::{Completeness, MAX_CLOCK_SKEW_MS};
use super::ends::TxnCutoff;
use super::format::stored;
use super::groups::{decode_message, split_i16_prefix};
use super::logs::TxnProducerState;
use super::partition::RestoredPartition;
use super::store::{Result, Store, run_concurrently};

// The states in `__transaction_state`.
const EMPTY: i8 = 0;
const ONGOING: i8 = 1;
const PREPARE_COMMIT: i8 = 2;
const PREPARE_ABORT: i8 = 3;

/// A producer whose last transactions are aborted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartialTxn {
    pub producer_id: i64,
    pub transactional_id: Option<String>,
    /// The partitions that end inside a committed transaction, with its first offset there.
    pub cut: Vec<(String, i64)>,
    /// The partitions that end inside a transaction with an unknown outcome.
    pub undecided: Vec<(String, i64)>,
    /// The partitions that lack the end of the first aborted transaction, or its input.
    pub behind: Vec<String>,
    /// The partitions in which transactions are aborted.
    pub aborted: Vec<String>,
}
stored!(PartialTxn: producer_id, transactional_id, cut, undecided, behind; 0 => aborted);

/// The restored partitions by name, each with the time until which it is complete.
type PartitionsByName<'a> = BTreeMap<(&'a str, i32), (&'a RestoredPartition, i64)>;

/// What the records of one transactional id have shown so far.
#[derive(Default)]
struct TxnHistory {
    /// The cutoff of each producer id that the transactional id has had.
    cutoffs: BTreeMap<i64, TxnCutoff>,
    /// The PrepareCommit record of a transaction that has not completed yet.
    committing: Option<TransactionLogValue>,
    /// When the previous transaction completed.
    completed_ms: Option<i64>,
    /// The partitions that lack the first torn transaction. The cutoffs are final once it has any.
    behind: Vec<String>,
    /// When the first aborted transaction began to commit, or may have.
    aborted_from_ms: i64,
    /// The partitions of all its transactions.
    outputs: BTreeSet<TopicPartition>,
}

type TxnHistories = Vec<BTreeMap<String, TxnHistory>>;

struct TxnStateReader<'a> {
    partitions: &'a PartitionsByName<'a>,
    aborted_inputs: &'a AbortedInputs,
    floor_ms: i64,
    /// Transactions after this time may be missing from the state.
    known_until_ms: i64,
}

impl TxnStateReader<'_> {
    /// Returns the history of each transactional id in a partition of `__transaction_state`.
    async fn read(
        self,
        store: &Store,
        state: &RestoredPartition,
    ) -> Result<BTreeMap<String, TxnHistory>> {
        let mut histories = BTreeMap::new();
        state
            .for_each_record(store, &mut |record, _| {
                // Skip tombstones, and keys whose version is not that of `TransactionLogKey`.
                if let (Some((0, key)), Some(value)) =
                    (record.key.map(split_i16_prefix).transpose()?, record.value)
                {
                    let (version, value) = split_i16_prefix(value)?;
                    let key: TransactionLogKey = decode_message(0, key)?;
                    let history = histories.entry(key.transactional_id).or_default();
                    self.replay(history, decode_message(version, value)?, record.timestamp);
                }
                Ok(())
            })
            .await?;

        Ok(histories)
    }

    /// Moves the cutoff before a transaction when it begins to commit, and past it if it is whole.
    fn replay(&self, history: &mut TxnHistory, value: TransactionLogValue, time_ms: i64) {
        let status = value.transaction_status;
        if status == PREPARE_COMMIT {
            for topic in value.transaction_partitions.iter().flatten() {
                let name = |&index: &i32| TopicPartition::new(&*topic.topic, index);
                history.outputs.extend(topic.partition_ids.iter().map(name));
            }
        }

        if ![ONGOING, PREPARE_COMMIT, PREPARE_ABORT].contains(&status) {
            history.completed_ms = Some(time_ms);
            if let Some(txn) = history.committing.take()
                && let Some(cutoff) = history.cutoffs.get_mut(&txn.producer_id)
            {
                history.behind = self.partitions_without(&txn, *cutoff, time_ms);
                if let Some((read_ms, input)) = self.aborted_inputs.get(&txn.producer_id)
                    && history.aborted_from_ms >= *read_ms
                {
                    history.behind.push(input.to_string());
                }
                if history.behind.is_empty() {
                    // The producer id changes here if its epochs are used up.
                    cutoff.after_ms = i64::MAX;
                }
            }
        }

        let producer_id = value.producer_id;
        let earliest_ms = time_ms.saturating_sub(MAX_CLOCK_SKEW_MS);
        if !history.behind.is_empty() {
            let all = TxnCutoff::of_all_epochs(producer_id, earliest_ms);
            history.cutoffs.entry(producer_id).or_insert(all);
            return;
        }

        let has_own_epoch = value.client_transaction_version >= 2 && status != EMPTY;
        let epoch = value.producer_epoch;
        let unknown_ms = self.known_until_ms.max(time_ms);
        let previous_ms = history
            .completed_ms
            .unwrap_or(value.transaction_start_timestamp_ms);

        let (epoch, after_ms) = match (status, has_own_epoch) {
            (PREPARE_COMMIT, true) => (epoch, earliest_ms),
            // The middle between two transactions tolerates the most clock skew.
            (PREPARE_COMMIT, false) => (epoch, previous_ms.midpoint(time_ms).max(earliest_ms)),
            (_, true) => (
                epoch.saturating_add(1),
                unknown_ms.saturating_sub(MAX_CLOCK_SKEW_MS),
            ),
            (_, false) => (epoch, unknown_ms),
        };
        let cutoff = TxnCutoff {
            producer_id,
            epoch,
            after_ms,
        };

        history.cutoffs.insert(producer_id, cutoff);
        history.aborted_from_ms = match status {
            PREPARE_COMMIT => time_ms,
            _ => unknown_ms,
        };
        history.committing = (status == PREPARE_COMMIT).then_some(value);
    }

    /// Returns the partitions that may lack a transaction's marker, which `cutoff` precedes.
    fn partitions_without(
        &self,
        txn: &TransactionLogValue,
        cutoff: TxnCutoff,
        completed_ms: i64,
    ) -> Vec<String> {
        // An open transaction proves the marker too, if its epoch shows that it is a later one.
        let next_epoch = i32::from(cutoff.epoch) + i32::from(txn.client_transaction_version < 2);
        let has_marker = |producer: &TxnProducerState| {
            ends_with_marker_after(producer, cutoff)
                || (producer.id == cutoff.producer_id && i32::from(producer.epoch) >= next_epoch)
        };

        let mut behind = Vec::new();
        for topic in txn.transaction_partitions.iter().flatten() {
            for &index in &topic.partition_ids {
                if let Some((partition, until_ms)) = self.partitions.get(&(&*topic.topic, index))
                    && completed_ms > self.floor_ms.max(*until_ms)
                    && !partition.producers.iter().any(has_marker)
                {
                    behind.push(partition.name().to_string());
                }
            }
        }
        behind
    }
}

/// Returns whether a producer's last batch in a partition is a marker after `cutoff`.
fn ends_with_marker_after(producer: &TxnProducerState, cutoff: TxnCutoff) -> bool {
    producer.open_since.is_none()
        && cutoff.precedes(producer.id, producer.epoch, producer.last_timestamp)
}

/// Reads `states` until the aborts have reached the last stage of each pipeline.
async fn read_histories(
    store: &Store,
    partitions: &[&RestoredPartition],
    states: &[RestoredPartition],
    completeness: &Completeness,
) -> Result<TxnHistories> {
    let floor_ms = completeness.floor_ms;
    let by_name: PartitionsByName<'_> = partitions
        .iter()
        .filter(|partition| !partition.is_purged_repartition())
        .map(|partition| {
            let name = (partition.topic.as_str(), partition.partition);
            (name, (*partition, completeness.of(partition)))
        })
        .collect();

    let mut aborted_inputs = AbortedInputs::new();
    let mut aborted_from_ms = BTreeMap::new();
    loop {
        let readers = states.iter().map(|state| {
            let reader = TxnStateReader {
                partitions: &by_name,
                aborted_inputs: &aborted_inputs,
                floor_ms,
                known_until_ms: completeness.of(state).max(floor_ms),
            };
            reader.read(store, state).boxed()
        });
        let histories = run_concurrently(16, readers.collect()).await?;

        // The times only move back, so the loop ends.
        for history in histories.iter().flat_map(BTreeMap::values) {
            for output in &history.outputs {
                let from_ms = aborted_from_ms.entry(output.clone()).or_insert(i64::MAX);
                *from_ms = history.aborted_from_ms.max(floor_ms).min(*from_ms);
            }
        }

        let found = find_aborted_inputs(store, partitions, &aborted_from_ms).await?;
        if found == aborted_inputs {
            return Ok(histories);
        }
        aborted_inputs = found;
    }
}

/// Gives `partitions` the cutoffs that abort torn transactions, and returns their producers.
/// `states` are the partitions of `__transaction_state`.
pub(super) async fn abort_partial_txns(
    store: &Store,
    mut partitions: Vec<&mut RestoredPartition>,
    states: &[RestoredPartition],
    completeness: &Completeness,
) -> Result<Vec<PartialTxn>> {
    let floor_ms = completeness.floor_ms;
    let all = Vec::from_iter(partitions.iter().map(|partition| &**partition));
    let histories = read_histories(store, &all, states, completeness).await?;

    let mut known = BTreeMap::new();
    for (transactional_id, history) in histories.iter().flatten() {
        for (producer_id, cutoff) in &history.cutoffs {
            known.insert(*producer_id, (*cutoff, transactional_id, &history.behind));
        }
    }

    // An unknown producer is new, or else so old that nothing of it follows this time.
    let new_since_ms = states.iter().map(|state| completeness.of(state)).min();
    let new_since_ms = new_since_ms.unwrap_or(i64::MAX).max(floor_ms);

    let mut torn = BTreeMap::new();
    for partition in &mut partitions {
        let name = partition.name().to_string();
        for producer in &partition.producers {
            let known = known.get(&producer.id);
            let new = TxnCutoff::of_all_epochs(producer.id, new_since_ms);
            let cutoff = known.map_or(new, |(cutoff, ..)| *cutoff);
            if producer.open_since.is_none() && !ends_with_marker_after(producer, cutoff) {
                continue;
            }
            partition.cutoffs.push(cutoff);

            let behind = known.map_or_else(Vec::new, |(.., behind)| Vec::clone(behind));
            if producer.is_aborted == Some(true) && behind.is_empty() {
                continue;
            }

            let txn = torn.entry(producer.id).or_insert_with(|| PartialTxn {
                producer_id: producer.id,
                transactional_id: known.map(|(_, id, _)| String::clone(id)),
                behind,
                ..PartialTxn::default()
            });
            txn.aborted.push(name.clone());
            match (producer.open_since, producer.is_aborted) {
                (Some(offset), Some(false)) => txn.cut.push((name.clone(), offset)),
                (Some(offset), None) => txn.undecided.push((name.clone(), offset)),
                _ => {}
            }
        }
    }

    Ok(torn.into_values().collect())
}
