//! Reads the batches of a segment file without mapping it: headers only, or whole batches.
//!
//! Invariant: a length read from a file is checked against the file size before allocating.
//! Invariant: a bad block fails only reads that need its bytes, not read-ahead.

use std::fs::File;
use std::ops::Range;
use std::path::Path;

use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};

use super::bad_blocks::{BLOCK_BYTES, BadBlocks, block_at, split_into_blocks};
use super::errors::StorageError;
use super::fs;
use super::fs::uncached;

/// The read size for header scans: about the distance between two index entries.
const HEADER_CHUNK_BYTES: usize = 8 * 1024;
/// The read size for scans of whole batches.
const BATCH_CHUNK_BYTES: usize = 256 * 1024;

/// A read buffer over a range of a file.
pub(super) struct ReadWindow<'a> {
    file: &'a File,
    path: &'a Path,
    end: u64,
    /// The file position of the first buffered byte.
    start: u64,
    buffer: Vec<u8>,
    /// The part of `buffer` that holds bytes of the file.
    held: Range<usize>,
    /// The minimum size of a read.
    chunk: usize,
    /// Whether the file was opened for direct I/O with [`uncached::open`].
    is_uncached: bool,
    /// The unreadable range that follows the buffered bytes.
    bad: Option<Range<u64>>,
    known_bad: Option<&'a BadBlocks>,
}

impl<'a> ReadWindow<'a> {
    /// Returns a window on the first `end` bytes, which reads at least `chunk` bytes at a time.
    pub(super) fn new(file: &'a File, path: &'a Path, end: u64, chunk: usize) -> ReadWindow<'a> {
        ReadWindow {
            file,
            path,
            end,
            start: 0,
            buffer: Vec::new(),
            held: 0..0,
            chunk,
            is_uncached: false,
            bad: None,
            known_bad: None,
        }
    }

    /// Makes the window skip the blocks in `known_bad`, and record new ones there.
    pub(super) fn with_bad_blocks(self, known_bad: &'a BadBlocks) -> ReadWindow<'a> {
        ReadWindow {
            known_bad: Some(known_bad),
            ..self
        }
    }

    /// Returns a window sized for a sequential read of about `bytes`.
    pub(super) fn with_read_size(
        file: &'a File,
        path: &'a Path,
        end: u64,
        bytes: u64,
    ) -> ReadWindow<'a> {
        let chunk = bytes.clamp(HEADER_CHUNK_BYTES as u64, BATCH_CHUNK_BYTES as u64) as usize;
        ReadWindow::new(file, path, end, chunk)
    }

    pub(super) fn uncached(file: &'a File, path: &'a Path, end: u64) -> ReadWindow<'a> {
        ReadWindow {
            is_uncached: true,
            ..ReadWindow::new(file, path, end, BATCH_CHUNK_BYTES)
        }
    }

    /// Returns `wanted` bytes from `position` on, fewer only at the end.
    pub(super) fn bytes(&mut self, position: u64, wanted: usize) -> Result<&[u8], StorageError> {
        let path = self.path;
        match self.readable_bytes(position, wanted)? {
            (bytes, None) => Ok(bytes),
            (_, Some(bad)) => Err(StorageError::from_bad_block(path, bad.start)),
        }
    }

    /// Like [`ReadWindow::bytes`], but stops at a bad block and also returns its range.
    pub(super) fn readable_bytes(
        &mut self,
        position: u64,
        wanted: usize,
    ) -> Result<(&[u8], Option<Range<u64>>), StorageError> {
        let available = usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = wanted.min(available);

        let held_end = self.start + (self.held.end - self.held.start) as u64;
        let is_held = position + wanted as u64 <= held_end;
        // Reading again would only stop at the same bad block.
        let stops_at_bad_block = || self.bad.as_ref().is_some_and(|bad| bad.end > position);
        if position < self.start || !(is_held || stops_at_bad_block()) {
            let len = wanted.max(self.chunk).min(available);
            self.read_until_bad_block(position..position + len as u64)?;
        }

        let from = (self.held.start + (position - self.start) as usize).min(self.held.end);
        let bytes = &self.buffer[from..(from + wanted).min(self.held.end)];
        let bad = if bytes.len() < wanted {
            self.bad.clone()
        } else {
            None
        };
        Ok((bytes, bad))
    }

    /// Reads the range `bytes` in chunks, and calls `visit` with each chunk and its position.
    pub(super) fn visit(
        &mut self,
        bytes: Range<u64>,
        mut visit: impl FnMut(&[u8], u64) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let chunk = self.chunk;
        for position in bytes.clone().step_by(chunk) {
            let len = (bytes.end - position).min(chunk as u64) as usize;
            visit(self.bytes(position, len)?, position)?;
        }
        Ok(())
    }

    /// Buffers the range `bytes`, or its part before the first bad block.
    fn read_until_bad_block(&mut self, bytes: Range<u64>) -> Result<(), StorageError> {
        self.bad = None;
        let known_bad = self
            .known_bad
            .and_then(|known| known.first_overlapping(bytes.clone()));
        let end = known_bad
            .as_ref()
            .map_or(bytes.end, |bad| bad.start.max(bytes.start));

        let new_bad = match self.read(bytes.start, (end - bytes.start) as usize) {
            Ok(()) => None,
            Err(error) if error.is_unreadable() => self.read_by_blocks(bytes.start..end)?,
            Err(error) => return Err(error),
        };
        self.bad = new_bad.or(known_bad);
        Ok(())
    }

    /// Buffers the range `bytes` block by block, which locates a bad block and retries transient
    /// errors. Returns the bad range at which it stopped.
    fn read_by_blocks(&mut self, bytes: Range<u64>) -> Result<Option<Range<u64>>, StorageError> {
        let mut content = Vec::new();
        let mut bad = None;
        for block in split_into_blocks(bytes.clone()) {
            match self.read(block.start, (block.end - block.start) as usize) {
                Err(error) if error.is_unreadable() => {
                    bad = Some(match self.known_bad {
                        Some(known) => known.add(block.start),
                        None => block_at(block.start),
                    });
                }
                read => read?,
            }

            // A bad block and the end of the file both leave the content short.
            content.extend_from_slice(&self.buffer[self.held.clone()]);
            if bytes.start + (content.len() as u64) < block.end {
                break;
            }
        }

        self.start = bytes.start;
        self.held = 0..content.len();
        self.buffer = content;
        Ok(bad)
    }

    /// Replaces the buffered bytes by up to `len` bytes from `position` on.
    fn read(&mut self, position: u64, len: usize) -> Result<(), StorageError> {
        self.start = position;
        self.held = 0..0;
        if len == 0 {
            return Ok(());
        }

        if !self.is_uncached {
            self.held.end = if let Some(buffer) = self.buffer.get_mut(..len) {
                fs::read_at(self.file, self.path, buffer, position)?
            } else {
                self.buffer = fs::read_vec_at(self.file, self.path, len, position)?;
                self.buffer.len()
            };
            return Ok(());
        }

        // Direct I/O reads whole blocks, to an address that is aligned to a block too.
        let skipped = (position % BLOCK_BYTES as u64) as usize;
        let aligned_len = (skipped + len).next_multiple_of(BLOCK_BYTES);
        self.buffer.resize(aligned_len + BLOCK_BYTES, 0);
        let aligned_start = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;

        let read = uncached::read_at(
            self.file,
            self.path,
            &mut self.buffer[aligned_start..aligned_start + aligned_len],
            position - skipped as u64,
        )?;
        self.held = aligned_start + skipped..aligned_start + read.clamp(skipped, skipped + len);
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LocatedHeader {
    pub(super) header: BatchHeader,
    pub(super) position: u64,
}

/// The result of reading the next batch header. Valid batches may follow unreadable bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum NextHeader {
    Batch(LocatedHeader),
    End,
    /// The bytes at this position are not a whole batch.
    Unreadable(u64),
}

/// The headers of the batches in `[position, end)`.
pub(super) struct HeaderScanner<'a> {
    window: ReadWindow<'a>,
    position: u64,
}

impl<'a> HeaderScanner<'a> {
    pub(super) fn new(
        file: &'a File,
        path: &'a Path,
        position: u64,
        end: u64,
    ) -> HeaderScanner<'a> {
        HeaderScanner {
            window: ReadWindow::new(file, path, end, HEADER_CHUNK_BYTES),
            position,
        }
    }

    /// As [`ReadWindow::with_bad_blocks`]. A header in a bad block is then
    /// [`NextHeader::Unreadable`] instead of an error.
    pub(super) fn with_bad_blocks(self, known_bad: &'a BadBlocks) -> HeaderScanner<'a> {
        HeaderScanner {
            window: self.window.with_bad_blocks(known_bad),
            ..self
        }
    }

    pub(super) fn peek(&mut self) -> Result<NextHeader, StorageError> {
        let position = self.position;
        let found = self.next();
        self.position = position;
        found
    }

    pub(super) fn next(&mut self) -> Result<NextHeader, StorageError> {
        let position = self.position;
        if position >= self.window.end {
            return Ok(NextHeader::End);
        }

        // If bad blocks are tracked, one gives a short header instead of an error.
        let bytes = match self.window.known_bad {
            Some(_) => self.window.readable_bytes(position, BATCH_OVERHEAD)?.0,
            None => self.window.bytes(position, BATCH_OVERHEAD)?,
        };
        match BatchHeader::parse(bytes) {
            Ok(header) if position + header.size_bytes() as u64 <= self.window.end => {
                self.position += header.size_bytes() as u64;
                Ok(NextHeader::Batch(LocatedHeader { header, position }))
            }
            _ => Ok(NextHeader::Unreadable(position)),
        }
    }

    /// Seeks to the position that `find` locates in the window.
    pub(super) fn seek_with(
        &mut self,
        find: impl FnOnce(&mut ReadWindow<'a>, u64) -> Result<u64, StorageError>,
    ) -> Result<(), StorageError> {
        let end = self.window.end;
        self.position = find(&mut self.window, end)?;
        Ok(())
    }
}

/// The whole batches in `[position, end)`.
pub(super) struct BatchScanner<'a> {
    window: ReadWindow<'a>,
    position: u64,
}

impl<'a> BatchScanner<'a> {
    pub(super) fn new(file: &'a File, path: &'a Path, position: u64, end: u64) -> BatchScanner<'a> {
        BatchScanner {
            window: ReadWindow::new(file, path, end, BATCH_CHUNK_BYTES),
            position,
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch, or `None` at the end. The caller must stop after a batch error.
    pub(super) fn next(
        &mut self,
    ) -> Result<Option<Result<BatchView<'_>, BatchError>>, StorageError> {
        let position = self.position;
        if position >= self.window.end {
            return Ok(None);
        }

        let size = match BatchHeader::parse(self.window.bytes(position, BATCH_OVERHEAD)?) {
            Ok(header) => header.size_bytes(),
            Err(error) => return Ok(Some(Err(error))),
        };
        let batch = BatchView::parse(self.window.bytes(position, size)?);
        if batch.is_ok() {
            self.position += size as u64;
        }
        Ok(Some(batch))
    }
}
