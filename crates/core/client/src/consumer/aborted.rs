//! Decides which batches of a `read_committed` fetch belong to aborted transactions.
//!
//! A broker lists the producer and the first offset of each aborted transaction that overlaps the
//! response. The transaction lasts until that producer's next abort marker.
//!
//! Source: the aborted transaction filtering in `CompletedFetch`.

use std::cmp::Reverse;
use std::collections::HashSet;

use ottla_wire::protocol::batch::{BatchError, BatchView, ControlRecordType, DecompressionLimits};
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;

/// A marker has a few bytes, so a control batch that inflates beyond this is damaged.
const MARKER_LIMITS: DecompressionLimits = DecompressionLimits {
    max_record_bytes: 1 << 20,
    max_batch_bytes: 1 << 20,
};

/// Follows the aborted transactions through one partition's batches in one response.
pub struct AbortedFilter {
    /// The transactions that have not begun yet, with the earliest last.
    upcoming: Vec<AbortedTransaction>,
    /// The producers that are inside an aborted transaction at the current batch.
    aborting: HashSet<i64>,
}

impl AbortedFilter {
    /// Takes the list of a Fetch response, which may be in any order.
    pub fn new(mut aborted: Vec<AbortedTransaction>) -> AbortedFilter {
        aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
        AbortedFilter {
            upcoming: aborted,
            aborting: HashSet::new(),
        }
    }

    /// Returns whether `batch` holds records of an aborted transaction, which a marker does not.
    /// Fails if it is a marker that cannot be read.
    ///
    /// The caller must pass every batch in offset order, including the markers. It may repeat one.
    pub fn is_aborted(&mut self, batch: &BatchView<'_>) -> Result<bool, BatchError> {
        let header = batch.header();
        if !header.has_producer_id() {
            return Ok(false);
        }

        while let Some(begun) = self
            .upcoming
            .pop_if(|transaction| transaction.first_offset <= header.last_offset())
        {
            self.aborting.insert(begun.producer_id);
        }

        if !header.is_control() {
            return Ok(header.is_transactional() && self.aborting.contains(&header.producer_id));
        }
        if control_type(batch)? == Some(ControlRecordType::Abort) {
            self.aborting.remove(&header.producer_id);
        }
        Ok(false)
    }
}

/// Returns the type of a control batch's record. Returns `None` for a batch of data, for a marker
/// that compaction has emptied, and for a type of a later version.
pub fn control_type(batch: &BatchView<'_>) -> Result<Option<ControlRecordType>, BatchError> {
    if !batch.header().is_control() {
        return Ok(None);
    }

    let mut first = None;
    batch.visit_records::<BatchError>(MARKER_LIMITS, |record| {
        first.get_or_insert_with(|| record.key.and_then(ControlRecordType::parse));
        Ok(())
    })?;
    Ok(first.flatten())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use ottla_wire::common::random::Random;
    use ottla_wire::common::topic_partition::TopicPartition;
    use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord, empty_batch};
    use ottla_wire::protocol::compression::Compression;

    use super::*;
    use crate::admin::IsolationLevel;
    use crate::consumer::fetched::{CompletedFetch, ReadOptions};

    struct Transaction {
        producer_id: i64,
        first_offset: i64,
        marker_offset: i64,
        is_aborted: bool,
    }

    struct Entry {
        bytes: Bytes,
        /// The offsets of the data records.
        offsets: Vec<i64>,
        /// The index of the transaction that wrote the data records.
        transaction: Option<usize>,
    }

    /// A log that knows which transaction wrote each batch, and so needs no markers to tell.
    #[derive(Default)]
    struct Model {
        entries: Vec<Entry>,
        transactions: Vec<Transaction>,
        /// The index of each producer's open transaction.
        open: BTreeMap<i64, usize>,
        end: i64,
    }

    impl Model {
        fn random(random: &mut Random) -> Model {
            let mut model = Model::default();
            for _ in 0..random.below(60) {
                let producer_id = random.below(4) as i64;
                match random.below(8) {
                    0 => model.write(random, -1, false),
                    1 => model.write(random, producer_id, false),
                    2 | 3 => model.end_transaction(random, producer_id),
                    _ => model.write(random, producer_id, true),
                }
            }
            for producer_id in 0..4 {
                model.end_transaction(random, producer_id);
            }
            model
        }

        fn write(&mut self, random: &mut Random, producer_id: i64, is_transactional: bool) {
            let transaction = is_transactional.then(|| {
                *self.open.entry(producer_id).or_insert_with(|| {
                    self.transactions.push(Transaction {
                        producer_id,
                        first_offset: self.end,
                        marker_offset: i64::MAX,
                        is_aborted: false,
                    });
                    self.transactions.len() - 1
                })
            });

            let mut builder = BatchBuilder::new(Compression::None).base_offset(self.end);
            if producer_id >= 0 {
                builder = builder
                    .producer(producer_id, 0, 0)
                    .transactional(is_transactional);
            }
            let offsets = Vec::from_iter(self.end..=self.end + random.below(3) as i64);
            for &offset in &offsets {
                builder
                    .append_with_offset(offset, 0, None, None, &[])
                    .unwrap();
                self.end = offset + 1;
            }

            // Compaction may remove any batch of data, even the first one of a transaction.
            if !random.one_in(6) {
                self.entries.push(Entry {
                    bytes: builder.finish().unwrap(),
                    offsets,
                    transaction,
                });
            }
        }

        /// Writes a marker. A coordinator also writes one for a transaction without records.
        fn end_transaction(&mut self, random: &mut Random, producer_id: i64) {
            let is_aborted = random.one_in(2);
            let open = self.open.remove(&producer_id);
            if let Some(index) = open {
                self.transactions[index].marker_offset = self.end;
                self.transactions[index].is_aborted = is_aborted;
            }

            let mut bytes = marker(self.end, producer_id, is_aborted);
            if open.is_none() && random.one_in(2) {
                bytes = empty_batch(BatchView::parse(&bytes).unwrap().header());
            }
            self.entries.push(Entry {
                bytes,
                offsets: Vec::new(),
                transaction: None,
            });
            self.end += 1;
        }

        fn is_aborted(&self, entry: &Entry) -> bool {
            entry
                .transaction
                .is_some_and(|index| self.transactions[index].is_aborted)
        }

        /// Returns the list that a broker sends with the batches from `offset` on.
        fn aborted_from(&self, offset: i64) -> Vec<AbortedTransaction> {
            self.transactions
                .iter()
                .filter(|transaction| transaction.is_aborted && transaction.marker_offset >= offset)
                .map(|transaction| listed(transaction.producer_id, transaction.first_offset))
                .collect()
        }
    }

    fn listed(producer_id: i64, first_offset: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer_id,
            first_offset,
            ..Default::default()
        }
    }

    fn marker(offset: i64, producer_id: i64, is_aborted: bool) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None)
            .base_offset(offset)
            .producer(producer_id, 0, -1)
            .transactional(true)
            .control(true);
        builder
            .append_control(0, &ControlRecord::end_transaction(!is_aborted, 0))
            .unwrap();
        builder.finish().unwrap()
    }

    #[test]
    fn exactly_the_batches_of_aborted_transactions_are_filtered_from_any_offset() {
        let mut aborted_batches = 0;
        for seed in 0..2000 {
            let mut random = Random::new(seed);
            let model = Model::random(&mut random);
            let fetched = &model.entries[random.below(model.entries.len() as u64) as usize..];
            let first = BatchView::parse(&fetched[0].bytes).unwrap();
            let offset = first.header().base_offset;
            let mut list = model.aborted_from(offset);
            random.shuffle(&mut list);

            let mut filter = AbortedFilter::new(list.clone());
            for entry in fetched {
                let batch = BatchView::parse(&entry.bytes).unwrap();
                let expected = model.is_aborted(entry);
                for _ in 0..=random.below(2) {
                    assert_eq!(filter.is_aborted(&batch), Ok(expected), "seed {seed}");
                }
                aborted_batches += usize::from(expected);
            }

            // The consumer must pass every batch to the filter.
            let bytes = fetched.iter().flat_map(|entry| entry.bytes.to_vec());
            let reading = ReadOptions {
                isolation_level: IsolationLevel::ReadCommitted,
                check_crcs: true,
            };
            let partition = TopicPartition::new("t", 0);
            let mut fetch =
                CompletedFetch::new(partition, 0, offset, bytes.collect(), list, reading);
            let read = std::iter::from_fn(|| Some(fetch.next().unwrap()?.offset));
            let committed = fetched.iter().filter(|entry| !model.is_aborted(entry));
            assert_eq!(
                Vec::from_iter(read),
                Vec::from_iter(committed.flat_map(|entry| entry.offsets.clone())),
                "seed {seed}"
            );
        }
        assert!(aborted_batches > 1000, "{aborted_batches}");
    }

    #[test]
    fn only_a_readable_abort_marker_ends_an_aborted_transaction() {
        let mut data = BatchBuilder::new(Compression::None)
            .base_offset(9)
            .producer(7, 0, 0)
            .transactional(true);
        data.append_with_offset(9, 0, None, None, &[]).unwrap();
        let data = data.finish().unwrap();

        let abort = marker(1, 7, true);
        let emptied = empty_batch(BatchView::parse(&abort).unwrap().header());
        let mut damaged = abort.to_vec();
        damaged[emptied.len()..].fill(0xff);

        for (marker, is_readable, is_ended) in [
            (&abort[..], true, true),
            (&marker(1, 8, true)[..], true, false),
            (&marker(1, 7, false)[..], true, false),
            (&emptied[..], true, false),
            (&damaged[..], false, false),
        ] {
            let mut filter = AbortedFilter::new(vec![listed(7, 0)]);
            let mut pass = |bytes: &[u8]| filter.is_aborted(&BatchView::parse(bytes).unwrap());
            assert_eq!(pass(marker).is_ok(), is_readable);
            assert_eq!(pass(&data), Ok(!is_ended));
        }
    }
}
