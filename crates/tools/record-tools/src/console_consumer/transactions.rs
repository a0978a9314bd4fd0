//! Counts the printed records that belong to aborted or open transactions.
//!
//! With `read_uncommitted` a broker does not list aborted transactions, so this follows the batch
//! headers and markers in the fetch responses. A committed transaction is forgotten at its marker.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::{Cluster, PeekRequest, control_type, peek};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchView, ControlRecordType};
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use parking_lot::{Mutex, MutexGuard};

use crate::to_print::PrintableRecord;

/// The maximum number of batches tracked per partition. Beyond it, the counts may be too low.
const MAX_BATCHES: usize = 1 << 18;

/// The transactional batches observed in fetch responses.
#[derive(Default)]
pub(super) struct FetchedBatches {
    has_transactions: AtomicBool,
    partitions: Mutex<BTreeMap<TopicPartition, Partition>>,
}

#[derive(Default)]
struct Partition {
    /// The batches of aborted and unfinished transactions, by base offset.
    batches: BTreeMap<i64, Batch>,
    /// The base offsets of the batches without a marker, by producer id.
    unfinished: HashMap<i64, BTreeSet<i64>>,
    next_offset: i64,
    last_stable_offset: i64,
    printed_aborted: u64,
}

struct Batch {
    end: i64,
    producer_id: i64,
    is_aborted: bool,
    /// The records that were printed while the outcome was unknown.
    printed: u64,
}

impl FetchedBatches {
    fn partitions(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Partition>> {
        self.partitions.lock()
    }

    /// Records the transactional batches and the markers in one partition's fetch response.
    pub(super) fn add(&self, partition: &TopicPartition, fetch_offset: i64, data: &PartitionData) {
        let Some(bytes) = data.records.as_ref().and_then(|records| records.as_bytes()) else {
            return;
        };

        let mut partitions = self.partitions();
        let state = partitions.entry(partition.clone()).or_default();
        if fetch_offset > state.next_offset {
            // Stop tracking open transactions, since their markers may have been skipped.
            state.unfinished.clear();
        }
        state.last_stable_offset = data.last_stable_offset;

        let mut rest = &bytes[..];
        while let Ok(batch) = BatchView::parse(rest) {
            let header = *batch.header();
            rest = &rest[batch.bytes().len()..];
            state.next_offset = header.next_offset();

            if header.is_control() {
                let is_abort = control_type(&batch) == Ok(Some(ControlRecordType::Abort));
                state.end_transaction(header.producer_id, header.base_offset, is_abort);
            } else if header.is_transactional() {
                self.has_transactions.store(true, Ordering::Relaxed);
                state.add_batch(header.producer_id, header.base_offset..header.next_offset());
            }
        }
    }
}

impl Partition {
    /// Tracks a batch of an open transaction. Beyond `MAX_BATCHES`, the oldest batch is forgotten.
    fn add_batch(&mut self, producer_id: i64, offsets: Range<i64>) {
        self.batches.entry(offsets.start).or_insert(Batch {
            end: offsets.end,
            producer_id,
            is_aborted: false,
            printed: 0,
        });
        self.unfinished
            .entry(producer_id)
            .or_default()
            .insert(offsets.start);

        if self.batches.len() > MAX_BATCHES
            && let Some((base, oldest)) = self.batches.pop_first()
            && let Some(bases) = self.unfinished.get_mut(&oldest.producer_id)
        {
            bases.remove(&base);
        }
    }

    fn end_transaction(&mut self, producer_id: i64, marker_offset: i64, is_abort: bool) {
        let Some(mut bases) = self.unfinished.remove(&producer_id) else {
            return;
        };

        // Exclude batches after the marker, which may already be known after a backward seek.
        let later = bases.split_off(&marker_offset);
        if !later.is_empty() {
            self.unfinished.insert(producer_id, later);
        }

        // The batches of a committed transaction are forgotten.
        for base in bases {
            if let Some(mut batch) = self.batches.remove(&base)
                && is_abort
            {
                self.printed_aborted += std::mem::take(&mut batch.printed);
                batch.is_aborted = true;
                self.batches.insert(base, batch);
            }
        }
    }

    /// Counts these printed offsets towards the transactional batches that contain them.
    fn add_printed(&mut self, offsets: &Range<i64>) {
        let overlapping = self
            .batches
            .range_mut(..offsets.end)
            .rev()
            .take_while(|(_, batch)| batch.end > offsets.start);

        for (base, batch) in overlapping {
            let start = offsets.start.max(*base);
            let end = offsets.end.min(batch.end);
            if batch.is_aborted {
                self.printed_aborted += end.abs_diff(start);
            } else {
                batch.printed += end.abs_diff(start);
            }
        }
    }
}

/// Numbers of printed records, by the state of their transaction.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) aborted: u64,
    pub(super) open: u64,
}

#[derive(Default)]
pub(super) struct TransactionTracker {
    pub(super) fetched: Arc<FetchedBatches>,
    /// The latest range of consecutive printed offsets, batched to avoid locking per record.
    run: Option<(TopicPartition, Range<i64>)>,
}

impl TransactionTracker {
    #[inline]
    pub(super) fn exist(&self) -> bool {
        self.fetched.has_transactions.load(Ordering::Relaxed)
    }

    /// Notes a printed record. Consecutive offsets of one partition are collected in a run.
    pub(super) fn add_printed(&mut self, record: &PrintableRecord<'_>) {
        let end = record.offset.saturating_add(1);
        match &mut self.run {
            Some((current, offsets))
                if offsets.end == record.offset
                    && current.partition == record.partition
                    && current.topic == record.topic =>
            {
                offsets.end = end
            }
            _ => {
                self.end_run();
                let partition = TopicPartition::new(record.topic, record.partition);
                self.run = Some((partition, record.offset..end));
            }
        }
    }

    fn end_run(&mut self) {
        if let Some((partition, offsets)) = self.run.take() {
            self.fetched
                .partitions()
                .entry(partition)
                .or_default()
                .add_printed(&offsets);
        }
    }

    /// Returns how many printed records are known to be aborted.
    pub(super) fn aborted(&mut self) -> u64 {
        self.end_run();
        self.fetched
            .partitions()
            .values()
            .map(|state| state.printed_aborted)
            .sum()
    }

    /// Computes the final counts, using a `read_committed` fetch to resolve transactions whose
    /// marker was not reached. If cancelled, only those transactions are missing from `counts`.
    pub(super) async fn count(&mut self, cluster: &Cluster, counts: &mut Counts) {
        self.end_run();
        let partitions = std::mem::take(&mut *self.fetched.partitions());

        let mut unknown = Vec::new();
        for (partition, state) in &partitions {
            counts.aborted += state.printed_aborted;
            for bases in state.unfinished.values() {
                let printed = || {
                    bases
                        .iter()
                        .filter_map(|base| state.batches.get(base))
                        .filter(|batch| batch.printed > 0)
                };
                let count: u64 = printed().map(|batch| batch.printed).sum();
                match printed().next() {
                    Some(batch) if batch.end > state.last_stable_offset => counts.open += count,
                    Some(batch) => unknown.push((partition, batch.end - 1, count)),
                    None => {}
                }
            }
        }

        // A transaction was aborted if a `read_committed` fetch skips its record.
        for (TopicPartition { topic, partition }, offset, count) in unknown {
            let wanted = [PeekRequest {
                partition: *partition,
                offset,
                max_bytes: 1,
            }];
            let peeked = peek(cluster, topic, &wanted, 1, IsolationLevel::ReadCommitted).await;
            if let Ok(mut peeked) = peeked
                && let Some(Ok(first)) = peeked.pop().map(|mut records| records.next_record())
                && first.is_none_or(|record| record.offset > offset)
            {
                counts.aborted += count;
            }
        }
    }
}
