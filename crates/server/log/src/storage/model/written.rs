//! Everything that was ever written at each offset, and how the transactions ended.

use std::collections::BTreeMap;

/// A record, or a transaction's marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordKind {
    Data { key: String, value: Option<String> },
    Marker { commit: bool },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WrittenRecord {
    pub(super) timestamp: i64,
    /// The broker's time at the append.
    pub(super) at_ms: i64,
    pub(super) producer_id: i64,
    pub(super) sequence: i32,
    pub(super) transactional: bool,
    pub(super) begins_batch: bool,
    pub(super) what: RecordKind,
}

impl WrittenRecord {
    pub(super) fn key_and_value(&self) -> Option<(&str, Option<&str>)> {
        match &self.what {
            RecordKind::Data { key, value } => Some((key, value.as_deref())),
            RecordKind::Marker { .. } => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FoundRecord {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) producer_id: i64,
    pub(super) transactional: bool,
    pub(super) what: RecordKind,
}

impl FoundRecord {
    pub(super) fn is(&self, written: &WrittenRecord) -> bool {
        self.timestamp == written.timestamp
            && self.producer_id == written.producer_id
            && self.transactional == written.transactional
            && self.what == written.what
    }
}

#[derive(Default)]
pub(super) struct WriteHistory {
    /// All records ever written at each offset, oldest first. The last is the current record.
    records: BTreeMap<i64, Vec<WrittenRecord>>,
}

impl WriteHistory {
    pub(super) fn add(&mut self, offset: i64, record: WrittenRecord) {
        self.records.entry(offset).or_default().push(record);
    }

    pub(super) fn last(&self, offset: i64) -> Option<&WrittenRecord> {
        self.records.get(&offset)?.last()
    }

    /// Returns the valid records in `[from, end)`.
    pub(super) fn range(
        &self,
        from: i64,
        end: i64,
    ) -> impl DoubleEndedIterator<Item = (i64, &WrittenRecord)> {
        self.records
            .range(from..end.max(from))
            .filter_map(|(offset, all)| Some((*offset, all.last()?)))
    }

    /// Returns whether the producer ever wrote data after `offset`, including lost data.
    pub(super) fn ever_wrote_after(&self, producer_id: i64, offset: i64) -> bool {
        self.records
            .range(offset + 1..)
            .flat_map(|(_, all)| all)
            .any(|record| record.producer_id == producer_id && record.sequence >= 0)
    }

    pub(super) fn was_ever_written(&self, found: &FoundRecord) -> bool {
        self.records
            .get(&found.offset)
            .is_some_and(|all| all.iter().any(|written| found.is(written)))
    }

    /// Makes `found` the valid record at its offset.
    pub(super) fn settle(&mut self, found: &FoundRecord) {
        if let Some(all) = self.records.get_mut(&found.offset)
            && let Some(at) = all.iter().rposition(|written| found.is(written))
        {
            let record = all.remove(at);
            all.push(record);
        }
    }

    pub(super) fn batch_start_offset(&self, from: i64, to: i64) -> Option<i64> {
        self.range(from, to + 1)
            .rfind(|(_, record)| record.begins_batch)
            .map(|(offset, _)| offset)
    }

    pub(super) fn has_marker(&self, from: i64, end: i64) -> bool {
        self.range(from, end)
            .any(|(_, record)| matches!(record.what, RecordKind::Marker { .. }))
    }

    /// Returns the transactions of a log that ends at `end`.
    pub(super) fn transactions(&self, end: i64) -> Transactions {
        let mut all: Vec<Transaction> = Vec::new();
        let mut open: BTreeMap<i64, usize> = BTreeMap::new();
        for (offset, record) in self.range(0, end) {
            match record.what {
                RecordKind::Data { .. } if record.transactional => {
                    let at = *open.entry(record.producer_id).or_insert_with(|| {
                        all.push(Transaction {
                            producer_id: record.producer_id,
                            offsets: Vec::new(),
                            marker: None,
                        });
                        all.len() - 1
                    });
                    all[at].offsets.push(offset);
                }
                RecordKind::Marker { commit } => {
                    if let Some(at) = open.remove(&record.producer_id) {
                        all[at].marker = Some((offset, commit));
                    }
                }
                RecordKind::Data { .. } => {}
            }
        }

        let mut undecided_or_aborted = Vec::new();
        for transaction in all
            .iter()
            .filter(|transaction| transaction.marker.is_none_or(|(_, commit)| !commit))
        {
            undecided_or_aborted.extend(&transaction.offsets);
        }

        undecided_or_aborted.sort_unstable();
        Transactions {
            all,
            undecided_or_aborted,
        }
    }
}

pub(super) struct Transaction {
    pub(super) producer_id: i64,
    pub(super) offsets: Vec<i64>,
    /// The offset of its marker, and whether it committed.
    pub(super) marker: Option<(i64, bool)>,
}

pub(super) struct Transactions {
    pub(super) all: Vec<Transaction>,
    undecided_or_aborted: Vec<i64>,
}

impl Transactions {
    /// Returns the producers with an open transaction.
    pub(super) fn open(&self) -> Vec<i64> {
        self.all
            .iter()
            .filter(|transaction| transaction.marker.is_none())
            .map(|transaction| transaction.producer_id)
            .collect()
    }

    /// Returns whether the record is non-transactional or in a committed transaction.
    pub(super) fn is_committed(&self, offset: i64) -> bool {
        self.undecided_or_aborted.binary_search(&offset).is_err()
    }
}
