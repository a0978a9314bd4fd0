//! `.txnindex`: the aborted transactions that end in a segment. Sources: `TransactionIndex`,
//! `AbortedTxn`.
//!
//! It has 34-byte entries in the order of their markers: version i16 = 0, producer id i64, first
//! offset i64, offset of the abort marker i64, last stable offset at that moment i64. The file is
//! created with its first entry.

use std::path::PathBuf;

use super::entry_file::EntryFile;
use super::errors::StorageError;
use super::fs;

const ENTRY_SIZE: usize = 34;

/// One aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    pub last_offset: i64,
    pub last_stable_offset: i64,
}

impl AbortedTxn {
    pub(super) fn to_bytes(self) -> [u8; ENTRY_SIZE] {
        let mut entry = [0; ENTRY_SIZE];
        let fields = [
            self.producer_id,
            self.first_offset,
            self.last_offset,
            self.last_stable_offset,
        ];
        let (slots, _) = entry[2..].as_chunks_mut();
        for (slot, field) in slots.iter_mut().zip(fields) {
            *slot = field.to_be_bytes();
        }
        entry
    }

    fn parse(entry: &[u8; ENTRY_SIZE]) -> AbortedTxn {
        let field = |n: usize| {
            i64::from_be_bytes(
                entry[2 + n * 8..10 + n * 8]
                    .try_into()
                    .expect("eight bytes"),
            )
        };
        AbortedTxn {
            producer_id: field(0),
            first_offset: field(1),
            last_offset: field(2),
            last_stable_offset: field(3),
        }
    }
}

pub(super) struct TxnIndex {
    base_offset: i64,
    /// The file is new and its directory entry has not been synced yet.
    has_new_name: bool,
    pub(super) file: EntryFile<ENTRY_SIZE>,
}

impl TxnIndex {
    pub(super) fn new(path: PathBuf, base_offset: i64) -> Result<TxnIndex, StorageError> {
        Ok(TxnIndex {
            base_offset,
            has_new_name: false,
            file: EntryFile::from_existing(path)?,
        })
    }

    pub(super) fn new_uncreated(path: PathBuf, base_offset: i64) -> TxnIndex {
        TxnIndex {
            base_offset,
            has_new_name: false,
            file: EntryFile::new_uncreated(path),
        }
    }

    pub(super) fn append(&mut self, txn: AbortedTxn) -> Result<(), StorageError> {
        self.has_new_name |= self.file.len() == 0;
        self.file.push(txn.to_bytes())?;
        // Write immediately: unlike the other indexes, this one must never lack an entry.
        self.file.write_out_if_there_is_space()
    }

    /// Returns whether the file was created since the last call.
    pub(super) fn take_needs_dir_sync(&mut self) -> bool {
        std::mem::take(&mut self.has_new_name)
    }

    pub(super) fn entry(&mut self, n: usize) -> Result<AbortedTxn, StorageError> {
        self.file.entry(n).map(|entry| AbortedTxn::parse(&entry))
    }

    pub(super) fn entries(&self) -> Result<Vec<AbortedTxn>, StorageError> {
        let bytes = self.file.bytes()?;
        let (entries, _) = bytes.as_chunks();
        Ok(entries.iter().map(AbortedTxn::parse).collect())
    }

    /// Returns the number of transactions whose marker is below `offset`.
    ///
    /// [`EntryFile::partition_point`] skips unreadable entries, which would hide their aborts.
    fn count_below(&mut self, offset: i64) -> Result<usize, StorageError> {
        let mut low = 0;
        let mut high = self.file.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.entry(middle)?.last_offset < offset {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Adds the transactions that overlap `[from, to)` to `found`. Returns true if later segments
    /// need not be searched.
    pub(super) fn collect(
        &mut self,
        from: i64,
        to: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, StorageError> {
        for n in self.count_below(from)?..self.file.len() {
            let txn = self.entry(n)?;
            if txn.first_offset < to {
                found.push(txn);
            }
            if txn.last_stable_offset >= to {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the transactions whose marker is at or above `offset`.
    pub(super) fn truncate_to(&mut self, offset: i64) -> Result<(), StorageError> {
        let kept = self.count_below(offset)?;
        self.file.truncate(kept)
    }

    pub(super) fn reset(&mut self) -> Result<(), StorageError> {
        if fs::exists(self.file.path()) {
            self.file.reset()
        } else {
            Ok(())
        }
    }

    /// Returns whether the entries can belong to this segment and to each other: no transaction may
    /// begin below the last stable offset of an earlier entry.
    pub(super) fn is_sane(&mut self) -> Result<bool, StorageError> {
        let mut last_stable_offset = i64::MIN;
        for n in 0..self.file.len() {
            let version = self.file.entry(n).map(|entry| [entry[0], entry[1]])?;
            let txn = self.entry(n)?;

            let ends_in_segment = txn.last_offset >= self.base_offset;
            let has_valid_start =
                (last_stable_offset.max(0)..txn.last_offset).contains(&txn.first_offset);
            let has_valid_stable_offset =
                (last_stable_offset..=txn.last_offset + 1).contains(&txn.last_stable_offset);
            if version != [0, 0] || !ends_in_segment || !has_valid_start || !has_valid_stable_offset
            {
                return Ok(false);
            }
            last_stable_offset = txn.last_stable_offset;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(
        producer_id: i64,
        first_offset: i64,
        last_offset: i64,
        last_stable_offset: i64,
    ) -> AbortedTxn {
        AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset,
        }
    }

    #[test]
    fn an_entry_has_kafkas_bytes() {
        let expected = "000000000000000003e8000000000000000600000000000000080000000000000009";
        let bytes = txn(1000, 6, 8, 9).to_bytes();
        assert_eq!(
            bytes.iter().map(|b| format!("{b:02x}")).collect::<String>(),
            expected
        );
        assert_eq!(AbortedTxn::parse(&bytes), txn(1000, 6, 8, 9));
    }

    #[test]
    fn overlapping_transactions_are_collected() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut index = TxnIndex::new(dir.path().join("x.txnindex"), 0).expect("opened");
        for entry in [txn(1, 0, 10, 2), txn(2, 2, 13, 14), txn(3, 14, 20, 21)] {
            index.append(entry).expect("appended");
        }
        let mut found = Vec::new();
        assert!(index.collect(11, 14, &mut found).expect("searched"));
        assert_eq!(found, [txn(2, 2, 13, 14)]);
        index.truncate_to(13).expect("truncated");
        assert_eq!(index.file.len(), 1);
        assert!(index.is_sane().expect("read"));
    }

    #[test]
    fn a_lookup_reads_only_a_few_entries_and_fails_at_an_unreadable_one() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("x.txnindex");
        let aborted = |n: i64| txn(n, 2 * n, 2 * n + 1, 2 * n + 2);
        let bytes: Vec<u8> = (0..5000).flat_map(|n| aborted(n).to_bytes()).collect();
        fs::write(&path, &bytes).expect("written");
        let mut index = TxnIndex::new(path.clone(), 0).expect("opened");
        let mut collect = |n: i64| {
            let mut found = Vec::new();
            index.collect(2 * n, 2 * n + 1, &mut found).map(|_| found)
        };

        for n in [0, 1, 2499, 2500, 4999] {
            assert_eq!(collect(n).expect("searched"), [aborted(n)]);
        }
        assert_eq!(collect(5000).expect("searched"), []);

        let _bad = fs::faults::BadSector::new(&path, 0);
        assert_eq!(collect(4000).expect("searched"), [aborted(4000)]);
        assert!(collect(5).is_err());
    }
}
