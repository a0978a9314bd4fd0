//! The buffer between an input and its parser. It keeps the bytes of the current record, limits
//! their size, counts lines, and queues the finished records for the sender.
//!
//! Invariant: queued records are passed on before each read, so a slow pipe delays none of them.

use std::io::{self, Read};

use ottla_wire::common::text::{DecodeError, Encoding};
use tokio::sync::mpsc;

/// The size of one read, and the approximate maximum size of a batch, in bytes.
const CHUNK_BYTES: usize = 64 << 10;

pub(crate) enum Item {
    /// A parsed record. `number` is its 1-based starting line or file index.
    Record {
        number: u64,
        key: Option<Vec<u8>>,
        value: Vec<u8>,
    },
    Warning(String),
    Failed(anyhow::Error),
}

pub(super) struct Stream {
    input: Box<dyn Read>,
    is_at_end: bool,
    buffer: Vec<u8>,
    /// Where the current record starts in the buffer.
    start: usize,
    /// How many bytes after `start` were returned by [`Read::read`].
    pub(super) cursor: usize,
    /// The line at `start`, counted from 1.
    pub(super) line: u64,
    /// Whether the last consumed byte was `\r`, so that a following `\n` starts no further line.
    is_after_return: bool,
    max_record_bytes: usize,
    /// What to suggest if a record exceeds the limit.
    pub(super) size_advice: &'static str,
    pub(super) encoding: Encoding,
    batch: Vec<Item>,
    batch_bytes: usize,
    sender: mpsc::Sender<Vec<Item>>,
}

impl Stream {
    pub(super) fn new(
        input: Box<dyn Read>,
        encoding: Encoding,
        max_record_bytes: usize,
        sender: mpsc::Sender<Vec<Item>>,
    ) -> Stream {
        Stream {
            input,
            is_at_end: false,
            buffer: Vec::new(),
            start: 0,
            cursor: 0,
            line: 1,
            is_after_return: false,
            max_record_bytes,
            size_advice: "raise the limit with --command-property",
            encoding,
            batch: Vec::new(),
            batch_bytes: 0,
            sender,
        }
    }

    /// Returns the bytes that were read and not consumed yet.
    pub(super) fn pending(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    pub(super) fn is_full(&self) -> bool {
        self.pending().len() > self.max_record_bytes
    }

    /// Reads more bytes. Returns false at the end of the input.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        if self.is_full() {
            return Err(io::Error::other(format!(
                "the record on line {} is larger than max.request.size; {}",
                self.line, self.size_advice
            )));
        }

        self.flush();
        self.buffer.drain(..std::mem::take(&mut self.start));

        let length = self.buffer.len();
        while !self.is_at_end && self.buffer.len() == length {
            self.buffer.resize(length + CHUNK_BYTES, 0);
            let read = self.input.read(&mut self.buffer[length..]);
            self.buffer.truncate(length + read.as_ref().unwrap_or(&0));
            match read {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => self.is_at_end = read? == 0,
            }
        }
        Ok(!self.is_at_end)
    }

    /// Returns the pending byte at this position, or `None` after the end of the input.
    pub(super) fn peek(&mut self, at: usize) -> io::Result<Option<u8>> {
        while self.pending().len() <= at && self.fill()? {}
        Ok(self.pending().get(at).copied())
    }

    /// Drops the first `count` pending bytes, and counts the lines that end in them.
    pub(super) fn consume(&mut self, count: usize) {
        for &byte in &self.buffer[self.start..self.start + count] {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && !self.is_after_return));
            self.is_after_return = byte == b'\r';
        }

        self.start += count;
        self.cursor = self.cursor.saturating_sub(count);
    }

    /// Returns the next `length` bytes, which must be UTF-8.
    pub(super) fn text(&self, length: usize) -> Result<&str, DecodeError> {
        self.encoding.validate(&self.pending()[..length], self.line)
    }

    pub(super) fn push(&mut self, item: Item) {
        if let Item::Record { value, .. } = &item {
            self.batch_bytes += value.len();
        }
        self.batch.push(item);
        if self.batch_bytes > CHUNK_BYTES {
            self.flush();
        }
    }

    /// Drops the records that were queued since the last read, which turned out to be misread.
    pub(super) fn discard_queued(&mut self) {
        self.batch.clear();
    }

    /// Returns whether the next line with text can be parsed without another read.
    pub(super) fn has_whole_line(&self) -> bool {
        memchr::memchr2(b'\r', b'\n', self.pending().trim_ascii_start()).is_some()
    }

    pub(super) fn flush(&mut self) {
        self.batch_bytes = 0;
        if !self.batch.is_empty() {
            // Treat a dropped receiver as EOF, since the tool is exiting.
            let sent = self.sender.blocking_send(std::mem::take(&mut self.batch));
            self.is_at_end |= sent.is_err();
        }
    }
}

/// Reading does not consume: the bytes stay pending until the parser calls [`Stream::consume`].
impl Read for Stream {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.cursor == self.pending().len() {
            self.fill()?;
        }
        let count = (&self.pending()[self.cursor..]).read(out)?;
        self.cursor += count;
        Ok(count)
    }
}
