//! The time index (`.timeindex`), which maps timestamps to offsets. Source: `TimeIndex`.
//!
//! It has 12-byte entries: the largest timestamp so far (i64), and the offset that has it minus the
//! base offset (i32). Timestamps increase strictly.

use std::path::PathBuf;

use super::entry_file::EntryFile;
use super::errors::StorageError;

const ENTRY_SIZE: usize = 12;

/// The largest timestamp of a segment, -1 for none, and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimestampOffset {
    pub(super) timestamp: i64,
    pub(super) offset: i64,
}

pub(super) struct TimeIndex {
    base_offset: i64,
    max_entries: usize,
    last: Option<TimestampOffset>,
    pub(super) file: EntryFile<ENTRY_SIZE>,
}

impl TimeIndex {
    pub(super) fn new(
        path: PathBuf,
        base_offset: i64,
        max_bytes: i32,
        create: bool,
    ) -> Result<TimeIndex, StorageError> {
        let file = if create {
            EntryFile::create(path)?
        } else {
            EntryFile::from_existing(path)?
        };
        Ok(TimeIndex {
            base_offset,
            max_entries: max_bytes.max(0) as usize / ENTRY_SIZE,
            last: None,
            file,
        })
    }

    pub(super) fn new_uncreated(path: PathBuf, base_offset: i64, max_bytes: i32) -> TimeIndex {
        let max_entries = max_bytes.max(0) as usize / ENTRY_SIZE;
        TimeIndex {
            base_offset,
            max_entries,
            last: None,
            file: EntryFile::new_uncreated(path),
        }
    }

    /// Returns the entry before entry `n`, or timestamp -1 at the base offset if there is none.
    fn entry_before(&mut self, n: usize) -> Result<TimestampOffset, StorageError> {
        if n == 0 {
            return Ok(TimestampOffset {
                timestamp: -1,
                offset: self.base_offset,
            });
        }

        let entry = self.file.readable_entry(n - 1)?;
        Ok(TimestampOffset {
            timestamp: timestamp(&entry),
            offset: self.base_offset + relative_offset(&entry),
        })
    }

    /// Returns whether the index is full, reserving one slot for the entry added at a roll.
    pub(super) fn is_full(&self) -> bool {
        self.file.len() + 1 >= self.max_entries
    }

    /// Returns the last entry, or timestamp -1 at the base offset if there is none.
    pub(super) fn last(&mut self) -> Result<TimestampOffset, StorageError> {
        if let Some(last) = self.last {
            return Ok(last);
        }
        let last = self.entry_before(self.file.len())?;
        self.last = Some(last);
        Ok(last)
    }

    /// Returns the last entry whose timestamp is at most `target`, or timestamp -1 at the base
    /// offset if there is none.
    pub(super) fn lookup(&mut self, target: i64) -> Result<TimestampOffset, StorageError> {
        let after = self
            .file
            .partition_point(|entry| timestamp(entry) <= target)?;
        self.entry_before(after)
    }

    /// Appends an entry if its timestamp is greater than the last entry's.
    pub(super) fn maybe_append(&mut self, new: TimestampOffset) -> Result<(), StorageError> {
        if new.timestamp <= self.last()?.timestamp {
            return Ok(());
        }
        let mut entry = [0; ENTRY_SIZE];
        entry[..8].copy_from_slice(&new.timestamp.to_be_bytes());
        entry[8..].copy_from_slice(&((new.offset - self.base_offset) as i32).to_be_bytes());
        self.last = Some(new);
        self.file.push(entry)
    }

    /// Removes the entries at or above `offset`.
    pub(super) fn truncate_to(&mut self, offset: i64) -> Result<(), StorageError> {
        let relative = offset - self.base_offset;
        let kept = self
            .file
            .partition_point(|entry| relative_offset(entry) < relative)?;
        self.last = None;
        self.file.truncate(kept)
    }

    pub(super) fn reset(&mut self) -> Result<(), StorageError> {
        self.last = None;
        self.file.reset()
    }
}

fn relative_offset(entry: &[u8; ENTRY_SIZE]) -> i64 {
    i64::from(i32::from_be_bytes(
        entry[8..].try_into().expect("four bytes"),
    ))
}

fn timestamp(entry: &[u8; ENTRY_SIZE]) -> i64 {
    i64::from_be_bytes(entry[..8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index_entry(timestamp: i64, offset: i64) -> TimestampOffset {
        TimestampOffset { timestamp, offset }
    }

    #[test]
    fn only_increasing_timestamps_are_indexed() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut index =
            TimeIndex::new(dir.path().join("x.timeindex"), 10, 1200, true).expect("created");
        assert_eq!(index.last().expect("read"), index_entry(-1, 10));
        for entry in [
            index_entry(100, 12),
            index_entry(100, 14),
            index_entry(90, 15),
            index_entry(200, 16),
        ] {
            index.maybe_append(entry).expect("appended");
        }
        assert_eq!(index.file.len(), 2);
        assert_eq!(index.lookup(99).expect("found"), index_entry(-1, 10));
        assert_eq!(index.lookup(199).expect("found"), index_entry(100, 12));
        assert_eq!(index.lookup(200).expect("found"), index_entry(200, 16));
        index.truncate_to(16).expect("truncated");
        assert_eq!(index.last().expect("read"), index_entry(100, 12));
    }
}
