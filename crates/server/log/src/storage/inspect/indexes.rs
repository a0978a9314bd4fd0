//! Reads offset, time and transaction indexes.

use std::fs::File;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use super::{InspectError, LogFile};
use crate::storage::errors::StorageError;
use crate::storage::fs;

/// A file of fixed-size entries, for sequential and random reads.
struct EntryReader<const SIZE: usize> {
    path: PathBuf,
    file: File,
    size: u64,
    /// The index of the first entry in `buffer`.
    first: u64,
    buffer: Vec<u8>,
}

impl<const SIZE: usize> EntryReader<SIZE> {
    fn open(path: &Path) -> Result<EntryReader<SIZE>, StorageError> {
        let LogFile { path, file, size } = LogFile::open(path)?;
        Ok(EntryReader {
            path,
            file,
            size,
            first: 0,
            buffer: Vec::new(),
        })
    }

    fn len(&self) -> u64 {
        self.size / SIZE as u64
    }

    /// Returns entry `n`, or zeroes if the file has become shorter.
    fn entry(&mut self, n: u64) -> Result<[u8; SIZE], StorageError> {
        let buffered = self.first..self.first + (self.buffer.len() / SIZE) as u64;
        if !buffered.contains(&n) {
            self.fill_buffer(n)?;
        }

        let at = (n - self.first) as usize * SIZE;
        Ok(self.buffer[at..at + SIZE]
            .try_into()
            .expect("a whole entry"))
    }

    /// Reads up to 1024 entries from entry `first` on. The buffer always gets at least one.
    fn fill_buffer(&mut self, first: u64) -> Result<(), StorageError> {
        let position = first * SIZE as u64;
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        self.buffer.resize(left.clamp(SIZE, SIZE * 1024), 0);

        let read = fs::read_at(&self.file, &self.path, &mut self.buffer, position)?;
        self.buffer.truncate((read - read % SIZE).max(SIZE));
        if read < SIZE {
            self.buffer.fill(0);
        }
        self.first = first;
        Ok(())
    }

    fn trim_padding(&mut self) -> Result<(), StorageError> {
        let is_padding = |entry: &[u8; SIZE]| *entry == [0; SIZE];
        if let Some(last) = self.len().checked_sub(1)
            && is_padding(&self.entry(last)?)
        {
            self.size = self.partition_point(|entry| !is_padding(entry))? * SIZE as u64;
        }
        Ok(())
    }

    /// Like [`slice::partition_point`], over the entries.
    fn partition_point(&mut self, pred: impl Fn(&[u8; SIZE]) -> bool) -> Result<u64, StorageError> {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low + (high - low) / 2;
            if pred(&self.entry(middle)?) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        Ok(low)
    }
}

fn i32_at(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn i64_at(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

fn absolute_path(path: &Path) -> String {
    std::path::absolute(path)
        .unwrap_or_else(|_| path.to_owned())
        .display()
        .to_string()
}

/// An `.index` file.
pub type OffsetIndexFile = IndexFile<OffsetPosition, 8>;

/// A `.timeindex` file.
pub type TimeIndexFile = IndexFile<TimestampOffset, 12>;

/// An index whose entries contain offsets relative to the base offset of its segment.
pub struct IndexFile<E, const SIZE: usize> {
    base_offset: i64,
    entries: EntryReader<SIZE>,
    entry: PhantomData<E>,
}

/// An entry of an [`IndexFile`].
pub trait IndexEntry<const SIZE: usize>: Sized {
    /// The name of the index in Kafka's messages about its size.
    const INDEX_NAME: &'static str;

    fn parse(bytes: &[u8; SIZE], base_offset: i64) -> Self;

    /// Checks the first and the last entry of an index. `path` is for the message.
    fn check(first: &Self, last: &Self, base_offset: i64, path: &str) -> Result<(), String>;
}

impl<E: IndexEntry<SIZE>, const SIZE: usize> IndexFile<E, SIZE> {
    pub fn open(path: &Path, base_offset: i64) -> Result<IndexFile<E, SIZE>, StorageError> {
        Ok(IndexFile {
            base_offset,
            entries: EntryReader::open(path)?,
            entry: PhantomData,
        })
    }

    /// Ignores the trailing zeroes of a preallocated index, which remain if Kafka is killed.
    pub fn trim_padding(&mut self) -> Result<(), StorageError> {
        self.entries.trim_padding()
    }

    pub fn len(&self) -> u64 {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns entry `n`, which must be below [`IndexFile::len`].
    pub fn entry(&mut self, n: u64) -> Result<E, StorageError> {
        Ok(E::parse(&self.entries.entry(n)?, self.base_offset))
    }

    /// Runs the broker's index sanity checks. Fails with [`InspectError::Corrupt`].
    pub fn sanity_check(&mut self) -> Result<(), InspectError> {
        let path = absolute_path(&self.entries.path);
        if let Some(last) = self.len().checked_sub(1) {
            E::check(&self.entry(0)?, &self.entry(last)?, self.base_offset, &path)
                .map_err(InspectError::Corrupt)?;
        }

        let size = self.entries.size;
        if size.is_multiple_of(SIZE as u64) {
            return Ok(());
        }
        let name = E::INDEX_NAME;
        Err(InspectError::Corrupt(format!(
            "{name} {path} is corrupt, found {size} bytes which is neither positive nor a multiple \
             of {SIZE}"
        )))
    }
}

/// An entry of an offset index: the last offset of a batch and the batch's position in the log
/// file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetPosition {
    pub offset: i64,
    /// Negative only if the file is damaged.
    pub position: i32,
}

impl IndexEntry<8> for OffsetPosition {
    const INDEX_NAME: &'static str = "Index file";

    fn parse(bytes: &[u8; 8], base_offset: i64) -> OffsetPosition {
        OffsetPosition {
            offset: base_offset.wrapping_add(i64::from(i32_at(bytes, 0))),
            position: i32_at(bytes, 4),
        }
    }

    fn check(
        _first: &OffsetPosition,
        last: &OffsetPosition,
        base_offset: i64,
        path: &str,
    ) -> Result<(), String> {
        if last.offset >= base_offset {
            return Ok(());
        }
        Err(format!(
            "Corrupt index found, index file {path} has non-zero size but the last offset is {} \
             which is less than the base offset {base_offset}",
            last.offset
        ))
    }
}

impl OffsetIndexFile {
    /// Returns the last entry that is not above `offset`, or the beginning of the log if there is
    /// none.
    pub fn lookup(&mut self, offset: i64) -> Result<OffsetPosition, StorageError> {
        let base = self.base_offset;
        let after = self
            .entries
            .partition_point(|entry| OffsetPosition::parse(entry, base).offset <= offset)?;
        match after {
            0 => Ok(OffsetPosition {
                offset: base,
                position: 0,
            }),
            n => self.entry(n - 1),
        }
    }
}

/// An entry of a time index: the largest timestamp so far, and the last offset of the batch that
/// has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// Milliseconds since 1970.
    pub timestamp: i64,
    pub offset: i64,
}

impl IndexEntry<12> for TimestampOffset {
    const INDEX_NAME: &'static str = "Time index file";

    fn parse(bytes: &[u8; 12], base_offset: i64) -> TimestampOffset {
        TimestampOffset {
            timestamp: i64_at(bytes, 0),
            offset: base_offset.wrapping_add(i64::from(i32_at(bytes, 8))),
        }
    }

    fn check(
        first: &TimestampOffset,
        last: &TimestampOffset,
        base_offset: i64,
        path: &str,
    ) -> Result<(), String> {
        let problem = if last.timestamp < first.timestamp {
            format!(
                "timestamp is {} which is less than the first timestamp {}",
                last.timestamp, first.timestamp
            )
        } else if last.offset < base_offset {
            format!(
                "offset is {} which is less than the first offset {base_offset}",
                last.offset
            )
        } else {
            return Ok(());
        };
        Err(format!(
            "Corrupt time index found, time index file ({path}) has non-zero size but the last \
             {problem}"
        ))
    }
}

/// A `.txnindex` file.
pub struct TxnIndexFile {
    entries: EntryReader<34>,
}

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub version: i16,
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the abort marker.
    pub last_offset: i64,
    /// The log's last stable offset when the marker was appended.
    pub last_stable_offset: i64,
}

impl TxnIndexFile {
    pub fn open(path: &Path) -> Result<TxnIndexFile, StorageError> {
        Ok(TxnIndexFile {
            entries: EntryReader::open(path)?,
        })
    }

    pub fn len(&self) -> u64 {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of bytes after the last whole entry.
    pub fn trailing_bytes(&self) -> u64 {
        self.entries.size % 34
    }

    /// Returns entry `n`, which must be below [`TxnIndexFile::len`].
    pub fn entry(&mut self, n: u64) -> Result<AbortedTransaction, InspectError> {
        let bytes = self.entries.entry(n)?;
        let version = i16::from_be_bytes([bytes[0], bytes[1]]);
        if version > 0 {
            return Err(InspectError::Corrupt(format!(
                "Unexpected aborted transaction version {version} in transaction index {}, current \
                 version is 0",
                absolute_path(&self.entries.path)
            )));
        }
        Ok(AbortedTransaction {
            version,
            producer_id: i64_at(&bytes, 2),
            first_offset: i64_at(&bytes, 10),
            last_offset: i64_at(&bytes, 18),
            last_stable_offset: i64_at(&bytes, 26),
        })
    }
}
