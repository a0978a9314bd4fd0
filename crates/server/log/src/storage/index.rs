//! The offset index (`.index`), which maps offsets to file positions. Source: `OffsetIndex`.
//!
//! It has 8-byte entries: the last offset of a batch minus the base offset (i32), and the position
//! of that batch (i32). Both increase strictly.

use std::path::PathBuf;

use super::entry_file::EntryFile;
use super::errors::StorageError;

const ENTRY_SIZE: usize = 8;

pub(super) struct OffsetIndex {
    base_offset: i64,
    max_entries: usize,
    pub(super) file: EntryFile<ENTRY_SIZE>,
}

impl OffsetIndex {
    pub(super) fn new(
        path: PathBuf,
        base_offset: i64,
        max_bytes: i32,
        create: bool,
    ) -> Result<OffsetIndex, StorageError> {
        let file = if create {
            EntryFile::create(path)?
        } else {
            EntryFile::from_existing(path)?
        };
        Ok(OffsetIndex {
            base_offset,
            max_entries: max_bytes.max(0) as usize / ENTRY_SIZE,
            file,
        })
    }

    pub(super) fn new_uncreated(path: PathBuf, base_offset: i64, max_bytes: i32) -> OffsetIndex {
        OffsetIndex {
            base_offset,
            max_entries: max_bytes.max(0) as usize / ENTRY_SIZE,
            file: EntryFile::new_uncreated(path),
        }
    }

    /// Returns entry `n` as `(offset, position)`.
    fn entry(&mut self, n: usize) -> Result<(i64, u64), StorageError> {
        let entry = self.file.readable_entry(n)?;
        Ok((
            self.base_offset + relative_offset(&entry),
            file_position(&entry),
        ))
    }

    /// Returns the entry before entry `n`, or `(base_offset, 0)` if there is none.
    fn entry_before(&mut self, n: usize) -> Result<(i64, u64), StorageError> {
        match n {
            0 => Ok((self.base_offset, 0)),
            _ => self.entry(n - 1),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.file.len() >= self.max_entries
    }

    /// Returns the last entry as `(offset, position)`, or `(base_offset, 0)` if there is none.
    pub(super) fn last(&mut self) -> Result<(i64, u64), StorageError> {
        self.entry_before(self.file.len())
    }

    /// Returns where to begin a scan for `offset`: the last entry not above it, or `(base_offset,
    /// 0)`.
    pub(super) fn lookup(&mut self, offset: i64) -> Result<(i64, u64), StorageError> {
        let relative = offset - self.base_offset;
        let after = self
            .file
            .partition_point(|entry| relative_offset(entry) <= relative)?;
        self.entry_before(after)
    }

    /// Returns the offset of the first entry whose position is at least `position`.
    pub(super) fn upper_bound(&mut self, position: u64) -> Result<Option<i64>, StorageError> {
        let n = self
            .file
            .partition_point(|entry| file_position(entry) < position)?;
        if n == self.file.len() {
            return Ok(None);
        }
        let (offset, _) = self.entry(n)?;
        Ok(Some(offset))
    }

    /// Appends an entry, or ignores it if out of order (when reindexing overlapping batches).
    pub(super) fn append(&mut self, offset: i64, position: u64) -> Result<(), StorageError> {
        if self.file.len() > 0 && offset <= self.last()?.0 {
            return Ok(());
        }
        let mut entry = [0; ENTRY_SIZE];
        entry[..4].copy_from_slice(&((offset - self.base_offset) as i32).to_be_bytes());
        entry[4..].copy_from_slice(&(position as u32).to_be_bytes());
        self.file.push(entry)
    }

    /// Removes the entries at or above `offset`.
    pub(super) fn truncate_to(&mut self, offset: i64) -> Result<(), StorageError> {
        let relative = offset - self.base_offset;
        let kept = self
            .file
            .partition_point(|entry| relative_offset(entry) < relative)?;
        self.file.truncate(kept)
    }
}

fn file_position(entry: &[u8; ENTRY_SIZE]) -> u64 {
    u64::from(u32::from_be_bytes(
        entry[4..].try_into().expect("four bytes"),
    ))
}

fn relative_offset(entry: &[u8; ENTRY_SIZE]) -> i64 {
    i64::from(i32::from_be_bytes(
        entry[..4].try_into().expect("four bytes"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_gives_the_floor_entry() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut index =
            OffsetIndex::new(dir.path().join("x.index"), 100, 80, true).expect("created");
        assert_eq!(
            (
                index.lookup(100).expect("found"),
                index.last().expect("read")
            ),
            ((100, 0), (100, 0))
        );

        for n in 1..=10i64 {
            assert!(!index.is_full());
            index
                .append(100 + n * 10, n as u64 * 1000)
                .expect("appended");
        }

        assert!(index.is_full());
        assert_eq!(index.lookup(109).expect("found"), (100, 0));
        assert_eq!(index.lookup(110).expect("found"), (110, 1000));
        assert_eq!(index.lookup(125).expect("found"), (120, 2000));
        assert_eq!(index.last().expect("read"), (200, 10_000));

        index.truncate_to(150).expect("truncated");
        assert_eq!(index.last().expect("read"), (140, 4000));
    }
}
