//! Reads the batches of a segment file without mapping it: headers only, or whole batches.
//!
//! Invariant: a length found in a file is allocated only if the file holds that many bytes.

use std::fs::File;
use std::ops::Range;
use std::path::Path;

use crate::protocol::batch::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};

use super::errors::StorageError;
use super::fs;
use super::fs::uncached::{self, BLOCK_BYTES};

/// The bytes read at a time for headers only: about the distance between two index entries.
const HEADER_CHUNK: usize = 8 * 1024;
/// The bytes read at a time for whole batches.
const BATCH_CHUNK: usize = 256 * 1024;

/// The part of a file that is in memory.
pub(super) struct Window<'a> {
    file: &'a File,
    path: &'a Path,
    end: u64,
    /// The position of the first byte that is `held`.
    start: u64,
    buffer: Vec<u8>,
    held: Range<usize>,
    chunk: usize,
    /// The file is from [`uncached::open`].
    is_uncached: bool,
}

impl<'a> Window<'a> {
    /// Returns a window on the first `end` bytes of a file. It reads `chunk` bytes at a time unless
    /// more are wanted.
    pub(super) fn new(file: &'a File, path: &'a Path, end: u64, chunk: usize) -> Window<'a> {
        Window { file, path, end, start: 0, buffer: Vec::new(), held: 0..0, chunk, is_uncached: false }
    }

    /// Returns a window for reading about so many `bytes` in a row.
    pub(super) fn for_bytes(file: &'a File, path: &'a Path, end: u64, bytes: u64) -> Window<'a> {
        Window::new(file, path, end, usize::try_from(bytes).unwrap_or(BATCH_CHUNK).clamp(HEADER_CHUNK, BATCH_CHUNK))
    }

    pub(super) fn uncached(file: &'a File, path: &'a Path, end: u64) -> Window<'a> {
        Window { is_uncached: true, ..Window::new(file, path, end, BATCH_CHUNK) }
    }

    /// Returns `wanted` bytes from `position` on, fewer only at the end.
    pub(super) fn bytes(&mut self, position: u64, wanted: usize) -> Result<&[u8], StorageError> {
        let available = usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = wanted.min(available);
        if position < self.start || position + wanted as u64 > self.start + (self.held.end - self.held.start) as u64 {
            self.read(position, wanted.max(self.chunk).min(available))?;
        }
        let from = self.held.start + (position - self.start) as usize;
        Ok(&self.buffer[from..(from + wanted).min(self.held.end)])
    }

    fn read(&mut self, position: u64, len: usize) -> Result<(), StorageError> {
        (self.start, self.held) = (position, 0..0);
        if !self.is_uncached {
            self.held.end = if let Some(buffer) = self.buffer.get_mut(..len) {
                fs::read_at(self.file, self.path, buffer, position)?
            } else {
                self.buffer = fs::read_new_at(self.file, self.path, len, position)?;
                self.buffer.len()
            };
            return Ok(());
        }
        let before = (position % BLOCK_BYTES as u64) as usize;
        let blocks = (before + len).next_multiple_of(BLOCK_BYTES);
        self.buffer.resize(blocks + BLOCK_BYTES, 0);
        let first = self.buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        let read = uncached::read_at(self.file, self.path, &mut self.buffer[first..first + blocks], position - before as u64)?;
        self.held = first + before..first + read.clamp(before, before + len);
        Ok(())
    }
}

/// A batch's header and its position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Located {
    pub(super) header: BatchHeader,
    pub(super) position: u64,
}

/// What follows in a segment. No caller may take unreadable bytes for its end, because batches can
/// follow them.
#[derive(Clone, Copy, Debug)]
pub(super) enum Next {
    Batch(Located),
    End,
    /// The bytes at this position are not a whole batch.
    Unreadable(u64),
}

/// The headers of the batches in `[position, end)`.
pub(super) struct Headers<'a> {
    window: Window<'a>,
    position: u64,
}

impl<'a> Headers<'a> {
    pub(super) fn new(file: &'a File, path: &'a Path, position: u64, end: u64) -> Headers<'a> {
        Headers { window: Window::new(file, path, end, HEADER_CHUNK), position }
    }

    /// Returns what follows without moving on.
    pub(super) fn peek(&mut self) -> Result<Next, StorageError> {
        let position = self.position;
        let found = self.next();
        self.position = position;
        found
    }

    pub(super) fn next(&mut self) -> Result<Next, StorageError> {
        let position = self.position;
        if position >= self.window.end {
            return Ok(Next::End);
        }
        match BatchHeader::parse(self.window.bytes(position, BATCH_OVERHEAD)?) {
            Ok(header) if position + header.size_bytes() as u64 <= self.window.end => {
                self.position += header.size_bytes() as u64;
                Ok(Next::Batch(Located { header, position }))
            }
            _ => Ok(Next::Unreadable(position)),
        }
    }

    /// Goes on at the position that `find` returns, which it may look for in the window.
    pub(super) fn go_on(&mut self, find: impl FnOnce(&mut Window<'a>, u64) -> Result<u64, StorageError>) -> Result<(), StorageError> {
        let end = self.window.end;
        self.position = find(&mut self.window, end)?;
        Ok(())
    }
}

/// The whole batches in `[position, end)`.
pub(super) struct WholeBatches<'a> {
    window: Window<'a>,
    position: u64,
}

impl<'a> WholeBatches<'a> {
    pub(super) fn new(file: &'a File, path: &'a Path, position: u64, end: u64) -> WholeBatches<'a> {
        WholeBatches { window: Window::new(file, path, end, BATCH_CHUNK), position }
    }

    /// Returns the position of the next batch.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch, or None at the end. If the next bytes are not a whole batch, it
    /// returns an error, after which the caller must stop.
    pub(super) fn next(&mut self) -> Result<Option<Result<BatchView<'_>, BatchError>>, StorageError> {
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
