//! Tracks which transactions were aborted, and whether any of their data is left, while the cleaner
//! reads a log. Source: `CleanedTransactionMetadata`.
//!
//! The tracker does no I/O, and must be given all batches in log order.
//!
//! Invariant: a marker is removed only after all data batches of its transaction are gone.

use std::collections::{BTreeMap, HashMap, HashSet};

use ottla_wire::protocol::batch::{BatchHeader, BatchView, ControlRecordType};

use crate::storage::txn_index::AbortedTxn;

struct OngoingAbortedTxn {
    txn: AbortedTxn,
    /// The log still has a data batch of the transaction.
    has_data: bool,
}

#[derive(Default)]
pub(super) struct AbortedTxnTracker {
    /// The producers whose current transaction is not aborted.
    committed: HashSet<i64>,
    /// Aborted transactions that have begun and whose marker has not been reached, by producer.
    aborted: HashMap<i64, OngoingAbortedTxn>,
    /// Aborted transactions that have not begun yet, by first offset and producer id.
    upcoming: BTreeMap<(i64, i64), AbortedTxn>,
    /// Aborted transactions whose marker was reached and that still have data. They are the entries
    /// of the new transaction index.
    retained: Vec<AbortedTxn>,
}

impl AbortedTxnTracker {
    /// Creates a tracker. `aborted` must list every aborted transaction in the range to clean.
    pub(super) fn new(aborted: Vec<AbortedTxn>) -> AbortedTxnTracker {
        let upcoming = aborted
            .into_iter()
            .map(|txn| ((txn.first_offset, txn.producer_id), txn))
            .collect();
        AbortedTxnTracker {
            upcoming,
            ..AbortedTxnTracker::default()
        }
    }

    fn open_txns_up_to(&mut self, offset: i64) {
        while let Some(entry) = self
            .upcoming
            .first_entry()
            .filter(|entry| entry.key().0 <= offset)
        {
            let txn = entry.remove();
            // An existing entry is stale: earlier rounds removed its data and its marker.
            self.aborted.insert(
                txn.producer_id,
                OngoingAbortedTxn {
                    txn,
                    has_data: false,
                },
            );
        }
    }

    /// Tracks a data batch, and returns whether it belongs to an aborted transaction.
    pub(super) fn is_aborted(&mut self, header: &BatchHeader) -> bool {
        self.open_txns_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(ongoing) if header.base_offset <= ongoing.txn.last_offset => {
                ongoing.has_data = true;
                true
            }
            _ => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Tracks a control batch, and returns whether it can be discarded: it is empty, or it is a
    /// transaction marker with no remaining data. Other control records are always kept.
    pub(super) fn is_discardable_marker(&mut self, batch: &BatchView<'_>) -> bool {
        let header = batch.header();
        self.open_txns_up_to(header.last_offset());
        let Some(Ok(record)) = batch.records().next() else {
            return true;
        };

        match record.key.as_deref().and_then(ControlRecordType::parse) {
            Some(ControlRecordType::Abort) => match self.aborted.remove(&header.producer_id) {
                Some(OngoingAbortedTxn {
                    txn,
                    has_data: true,
                }) => {
                    self.retained.push(txn);
                    false
                }
                _ => true,
            },
            Some(ControlRecordType::Commit) => !self.committed.remove(&header.producer_id),
            _ => false,
        }
    }

    /// Returns the aborted transactions that were completed since the last call, in the order of
    /// their markers.
    pub(super) fn take_retained(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.retained)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord};
    use ottla_wire::protocol::compression::Compression;

    fn data_batch(producer_id: i64, base_offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None)
            .base_offset(base_offset)
            .producer(producer_id, 0, 0)
            .transactional(true);
        builder
            .append(0, Some(b"k"), Some(b"v"), &[])
            .expect("appended");
        builder.finish_vec().expect("finished")
    }

    fn marker(producer_id: i64, base_offset: i64, commit: bool) -> Vec<u8> {
        let builder = BatchBuilder::new(Compression::None).base_offset(base_offset);
        let mut builder = builder
            .producer(producer_id, 0, -1)
            .transactional(true)
            .control(true);
        builder
            .append_control(0, &ControlRecord::end_transaction(commit, 0))
            .expect("appended");
        builder.finish_vec().expect("finished")
    }

    fn view(bytes: &[u8]) -> BatchView<'_> {
        BatchView::parse(bytes).expect("a batch")
    }

    fn aborted(producer_id: i64, first_offset: i64, last_offset: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: last_offset + 1,
        }
    }

    #[test]
    fn only_batches_of_aborted_transactions_are_aborted() {
        let mut transactions = AbortedTxnTracker::new(vec![aborted(1, 0, 2)]);
        assert!(transactions.is_aborted(view(&data_batch(1, 0)).header()));
        assert!(!transactions.is_aborted(view(&data_batch(2, 1)).header()));
        assert!(!transactions.is_discardable_marker(&view(&marker(1, 2, false))));
        assert_eq!(transactions.take_retained(), [aborted(1, 0, 2)]);
        // The next transaction of the same producer commits.
        assert!(!transactions.is_aborted(view(&data_batch(1, 3)).header()));
        assert!(!transactions.is_discardable_marker(&view(&marker(1, 4, true))));
        assert!(!transactions.is_discardable_marker(&view(&marker(2, 5, true))));
    }

    #[test]
    fn a_marker_without_data_is_discardable() {
        let mut transactions = AbortedTxnTracker::new(vec![aborted(1, 0, 5)]);
        assert!(transactions.is_discardable_marker(&view(&marker(1, 5, false))));
        assert!(transactions.is_discardable_marker(&view(&marker(2, 6, true))));
        assert_eq!(transactions.take_retained(), []);
    }

    #[test]
    fn a_batch_after_an_aborted_transaction_is_not_aborted() {
        let mut transactions = AbortedTxnTracker::new(vec![aborted(1, 0, 5)]);
        assert!(!transactions.is_aborted(view(&data_batch(1, 7)).header()));
    }
}
