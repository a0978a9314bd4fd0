//! Writes to a pipe, and finds out how much of the output its reader has taken.
//!
//! Bytes that have left the pipe may still be unprocessed, because most programs read in blocks, as
//! `head` does. So a block counts as taken only when the reader comes back for more. To make it
//! come back at the end of the output too, the last record is written once the pipe is empty.
//!
//! Invariant: the published count never includes a byte that is still in the pipe.

use std::io::{self, Write};
use std::time::Duration;

use ottla_sys::streams::OutputPipe;
use tokio::sync::{mpsc, watch};

/// The largest write to an empty pipe, which holds 64 KiB. Nothing is measured while a write
/// blocks, so writes are sized to fit.
const MAX_WRITE_BYTES: usize = 56 << 10;
/// The size of a write that fits into any pipe that has room.
const MIN_WRITE_BYTES: usize = 4 << 10;
/// The smallest block that a buffered reader asks for.
const MIN_BLOCK_BYTES: u64 = 512;
/// No event tells a writer that a pipe was read, so it is measured at growing intervals.
const MIN_MEASURE_INTERVAL: Duration = Duration::from_micros(100);
const MAX_MEASURE_INTERVAL: Duration = Duration::from_millis(20);

/// Formatted records.
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    /// The ascending positions in `bytes` at which records begin. Only a pipe needs them.
    pub(super) record_starts: Vec<usize>,
}

/// The reader's progress. All fields count bytes from the start of the output.
#[derive(Default)]
struct ReaderPosition {
    written: u64,
    last_write_start: u64,
    /// Whether the last write is known to be a single record.
    wrote_one_record: bool,
    /// What had left the pipe at the last measurement.
    read: u64,
    /// The part of `read` that is not in the reader's buffer.
    taken: u64,
}

impl ReaderPosition {
    fn add_write(&mut self, bytes: usize, is_one_record: bool) {
        self.last_write_start = self.written;
        self.wrote_one_record = is_one_record;
        self.written += bytes as u64;
    }

    fn update(&mut self, unread_bytes: u64) {
        let read = self.written.saturating_sub(unread_bytes);
        if read <= self.read {
            return;
        }

        // A buffered reader gets less than a block only if the pipe has no more.
        let is_unbuffered = read - self.read < MIN_BLOCK_BYTES
            && read != self.written
            && read != self.last_write_start;
        let is_last_record =
            self.wrote_one_record && self.read >= self.last_write_start && read == self.written;

        self.taken = if is_unbuffered || is_last_record {
            read
        } else {
            self.read
        };
        self.read = read;
    }
}

pub(super) struct PipeWriter {
    pipe: OutputPipe,
    position: ReaderPosition,
    /// Publishes the number of bytes that the reader has taken.
    taken: watch::Sender<u64>,
}

impl PipeWriter {
    pub(super) fn new(pipe: OutputPipe, taken: watch::Sender<u64>) -> PipeWriter {
        PipeWriter {
            pipe,
            position: ReaderPosition::default(),
            taken,
        }
    }

    /// Writes `output`, and then follows the reader until it has taken all or `queue` has more.
    /// Once `queue` is closed, it stops at the end of a record.
    pub(super) fn write(
        &mut self,
        out: &mut dyn Write,
        output: &Output,
        queue: &mpsc::Receiver<Output>,
    ) -> io::Result<()> {
        let last_start = output.record_starts.last().copied().unwrap_or(0);
        let (earlier, last) = output.bytes.split_at(last_start);

        self.write_records(out, earlier, &output.record_starts, queue)?;
        self.wait_until_empty(queue)?;
        self.write_records(out, last, &[], queue)?;
        self.wait_until_empty(queue)
    }

    /// Writes `bytes` in pieces that end at `boundaries`. Without any, it is a single record.
    fn write_records(
        &mut self,
        out: &mut dyn Write,
        bytes: &[u8],
        boundaries: &[usize],
        queue: &mpsc::Receiver<Output>,
    ) -> io::Result<()> {
        let mut start = 0;
        while start < bytes.len() && !queue.is_closed() {
            let has_room = self.pipe.wait_for_room(MAX_MEASURE_INTERVAL);
            let unread_bytes = self.measure();
            if !has_room? {
                continue;
            }

            // The pages of a pipe may be only half full.
            let room = MAX_WRITE_BYTES.saturating_sub(unread_bytes.saturating_mul(2));
            let end =
                piece_end(boundaries, start, room.max(MIN_WRITE_BYTES)).unwrap_or(bytes.len());
            out.write_all(&bytes[start..end])?;
            out.flush()?;
            self.position.add_write(end - start, boundaries.is_empty());
            start = end;
        }
        Ok(())
    }

    /// Returns early if there is more to write, or if `queue` is closed.
    fn wait_until_empty(&mut self, queue: &mpsc::Receiver<Output>) -> io::Result<()> {
        let mut interval = MIN_MEASURE_INTERVAL;
        while queue.is_empty() && !queue.is_closed() {
            // A reader may close the pipe after it has taken everything, which is no error.
            let is_open = self.pipe.wait_for_room(Duration::ZERO);
            if self.measure() == 0 {
                break;
            }
            is_open?;

            // The sender of the next buffer unparks this thread.
            std::thread::park_timeout(interval);
            interval = (interval * 2).min(MAX_MEASURE_INTERVAL);
        }
        Ok(())
    }

    /// Publishes the reader's progress, and returns the number of bytes that it has not read.
    fn measure(&mut self) -> usize {
        let position = &mut self.position;
        if let Some(unread_bytes) = self.pipe.unread_bytes() {
            position.update(unread_bytes);
        }

        self.taken
            .send_if_modified(|taken| std::mem::replace(taken, position.taken) != position.taken);
        usize::try_from(position.written - position.read).unwrap_or(usize::MAX)
    }
}

/// Returns the last boundary that is within `room` after `start`, or else the first after `start`.
fn piece_end(boundaries: &[usize], start: usize, room: usize) -> Option<usize> {
    let later = &boundaries[boundaries.partition_point(|boundary| *boundary <= start)..];
    let fitting = later.partition_point(|boundary| *boundary <= start + room);
    later.get(fitting.saturating_sub(1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_counts_once_the_reader_comes_back() {
        let mut position = ReaderPosition::default();
        position.add_write(10_000, false);
        for (unread_bytes, taken) in [(9_990, 10), (1_798, 10), (1_798, 10), (0, 8_202)] {
            position.update(unread_bytes);
            assert_eq!(position.taken, taken, "{unread_bytes}");
        }

        position.add_write(2_000, true);
        position.update(0);
        assert_eq!(position.taken, 12_000);
    }

    #[test]
    fn a_short_read_of_all_that_was_written_may_be_a_block() {
        let mut position = ReaderPosition::default();
        position.add_write(20, false);
        position.add_write(10, true);
        position.update(10);
        assert_eq!(position.taken, 0);
    }
}
