//! Reads individual log files for `kafka-dump-log` and `ottla check`.
//!
//! Everything here only reads, takes no lock and trusts nothing, so it works on damaged files and
//! on directories that a broker is using. Each file is read up to its size when it was opened.
//! Sources: `FileLogInputStream`, `OffsetIndex`, `TimeIndex`, `TransactionIndex`; the texts of
//! [`InspectError::Corrupt`] are theirs.
//!
//! Invariant: memory is limited to the largest batch that is read.

mod indexes;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::path::{Path, PathBuf};

use bytes::Bytes;

pub use ottla_wire::protocol::batch::OldMessage;
use ottla_wire::protocol::batch::{
    BATCH_OVERHEAD, BatchError, BatchHeader, BatchView, HEADER_SIZE_UP_TO_MAGIC, LOG_OVERHEAD,
};

use super::errors::StorageError;
use super::fs;
use super::padding::may_be_padding;
pub use super::producer_state::{
    SnapshotProblem, SnapshotProducer, snapshot_entries, snapshot_producers,
};
use super::scan::ReadWindow;
pub use indexes::{
    AbortedTransaction, IndexEntry, IndexFile, OffsetIndexFile, OffsetPosition, TimeIndexFile,
    TimestampOffset, TxnIndexFile,
};

const READ_CHUNK_BYTES: usize = 256 * 1024;
/// The smallest valid length field of any message format.
const MIN_MESSAGE_LENGTH: i32 = 14;
const LENGTH_FIELD: std::ops::Range<usize> = 8..12;
const MAGIC_POSITION: usize = 16;
/// The first byte that a batch's checksum covers.
const CRC_START_POSITION: u64 = 21;

/// Why a file cannot be read any further.
#[derive(Clone, Debug, thiserror::Error)]
pub enum InspectError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{0}")]
    Corrupt(String),
    #[error("{path} at position {position}: {source}", path = path.display())]
    Batch {
        path: PathBuf,
        position: u64,
        source: BatchError,
    },
}

/// A `.log` or `.checkpoint` file.
pub struct LogFile {
    path: PathBuf,
    file: File,
    size: u64,
}

impl LogFile {
    pub fn open(path: &Path) -> Result<LogFile, StorageError> {
        let file = fs::open(path)?;
        let size = file
            .metadata()
            .map_err(|error| StorageError::new(path, error))?
            .len();
        Ok(LogFile {
            path: path.to_owned(),
            file,
            size,
        })
    }

    /// Returns the size of the file when it was opened.
    pub fn size_bytes(&self) -> u64 {
        self.size
    }

    /// Returns the batches that lie completely within `[from, end)`.
    pub fn batches(&self, from: u64, end: u64) -> LogBatches<'_> {
        let end = end.min(self.size);
        LogBatches {
            path: &self.path,
            window: ReadWindow::new(&self.file, &self.path, end, READ_CHUNK_BYTES),
            position: from,
            end,
        }
    }
}

/// Reads a log file batch by batch.
pub struct LogBatches<'a> {
    path: &'a Path,
    window: ReadWindow<'a>,
    position: u64,
    end: u64,
}

/// A batch's header and position. Only its length was checked against the file size.
#[derive(Clone, Copy, Debug)]
pub struct LogBatch {
    pub position: u64,
    /// The size of the whole batch in bytes.
    pub size_bytes: u64,
    pub magic: i8,
    pub header: BatchHeader,
}

/// An entry of a log file.
pub enum LogEntry {
    Batch(LogBatch),
    /// A message of a format from before Kafka 0.11.
    Message(OldMessage),
}

impl LogBatches<'_> {
    /// Returns the position of the next batch, or the end of the readable data.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch, or None if no whole batch follows. An error leaves the position
    /// unchanged. A message of an old format is an error.
    pub fn next_batch(&mut self) -> Result<Option<LogBatch>, InspectError> {
        let position = self.position;
        match self.next_entry()? {
            Some(LogEntry::Batch(batch)) => Ok(Some(batch)),
            Some(LogEntry::Message(message)) => {
                self.position = position;
                let source = BatchError::OldMagic {
                    position: 0,
                    magic: message.magic,
                };
                Err(InspectError::Batch {
                    path: self.path.to_owned(),
                    position,
                    source,
                })
            }
            None => Ok(None),
        }
    }

    /// As [`LogBatches::next_batch`], but also returns messages of old formats.
    pub fn next_entry(&mut self) -> Result<Option<LogEntry>, InspectError> {
        let position = self.position;
        if position + HEADER_SIZE_UP_TO_MAGIC as u64 >= self.end {
            return Ok(None);
        }

        let bytes = self.window.bytes(position, HEADER_SIZE_UP_TO_MAGIC)?;
        let Some(prefix) = bytes.first_chunk::<HEADER_SIZE_UP_TO_MAGIC>() else {
            // The file is shorter than when it was opened, because it is being truncated.
            return Ok(None);
        };

        let length = i32::from_be_bytes(prefix[LENGTH_FIELD].try_into().expect("four bytes"));
        if length < MIN_MESSAGE_LENGTH {
            return Err(InspectError::Corrupt(format!(
                "Found record size {length} smaller than minimum record overhead \
                 ({MIN_MESSAGE_LENGTH}) in file {}.",
                self.path.display()
            )));
        }

        let size_bytes = LOG_OVERHEAD as u64 + length as u64;
        if position + size_bytes > self.end {
            return Ok(None);
        }

        let magic = prefix[MAGIC_POSITION] as i8;
        if magic < 2 {
            let size = usize::try_from(size_bytes).unwrap_or(usize::MAX);
            let bytes = Bytes::copy_from_slice(self.window.bytes(position, size)?);
            let message = OldMessage::parse(&bytes).map_err(|reason| {
                InspectError::Corrupt(format!(
                    "the message at position {position} of {} is invalid: {reason}",
                    self.path.display()
                ))
            })?;
            self.position += size_bytes;
            return Ok(Some(LogEntry::Message(message)));
        }

        let header = self.read_header(length)?;
        self.position += size_bytes;
        Ok(Some(LogEntry::Batch(LogBatch {
            position,
            size_bytes,
            magic,
            header,
        })))
    }

    /// Reads the header of the batch at the current position, whose length field is `length`.
    fn read_header(&mut self, length: i32) -> Result<BatchHeader, InspectError> {
        let position = self.position;
        let bytes = self.window.bytes(position, BATCH_OVERHEAD)?;
        let Some(mut bytes) = bytes.first_chunk::<BATCH_OVERHEAD>().copied() else {
            return Err(InspectError::Corrupt(format!(
                "Failed to load record batch header at position {position} of {}",
                self.path.display()
            )));
        };

        // Force magic 2, so that a header with a bad magic or length can still be displayed.
        bytes[MAGIC_POSITION] = 2;
        let parsable_length = length.max((BATCH_OVERHEAD - LOG_OVERHEAD) as i32);
        bytes[LENGTH_FIELD].copy_from_slice(&parsable_length.to_be_bytes());

        let mut header = BatchHeader::parse(&bytes).map_err(|source| InspectError::Batch {
            path: self.path.to_owned(),
            position,
            source,
        })?;
        header.length = length;
        Ok(header)
    }

    /// Returns whether the rest of the file is empty or the padding of an active segment.
    pub fn is_at_padding(&mut self) -> Result<bool, StorageError> {
        if self.position >= self.end {
            return Ok(true);
        }
        if !may_be_padding(self.position, self.end) {
            return Ok(false);
        }

        let rest = self
            .window
            .bytes(self.position, (self.end - self.position) as usize)?;
        Ok(rest.iter().all(|&byte| byte == 0))
    }

    /// Returns whether the batch is long enough and its checksum matches.
    pub fn is_valid(&mut self, batch: &LogBatch) -> Result<bool, StorageError> {
        if batch.size_bytes < BATCH_OVERHEAD as u64 {
            return Ok(false);
        }

        let end = batch.position + batch.size_bytes;
        let mut position = batch.position + CRC_START_POSITION;
        let mut crc = 0;
        while position < end {
            let len = (end - position).min(READ_CHUNK_BYTES as u64) as usize;
            let piece = self.window.bytes(position, len)?;
            if piece.is_empty() {
                return Ok(false);
            }
            crc = crc32c::crc32c_append(crc, piece);
            position += piece.len() as u64;
        }

        Ok(crc == batch.header.crc)
    }

    /// Returns the bytes of a batch, with its magic byte forced to 2.
    pub fn bytes(&mut self, batch: &LogBatch) -> Result<Vec<u8>, InspectError> {
        let failed = |source| InspectError::Batch {
            path: self.path.to_owned(),
            position: batch.position,
            source,
        };
        let too_large = || {
            failed(BatchError::TooLarge {
                limit: isize::MAX as u64,
            })
        };

        let size = usize::try_from(batch.size_bytes).map_err(|_| too_large())?;
        let mut bytes = self.window.bytes(batch.position, size)?.to_vec();
        if let Some(magic) = bytes.get_mut(MAGIC_POSITION) {
            *magic = 2;
        }
        BatchView::parse(&bytes).map_err(failed)?;
        Ok(bytes)
    }
}
