//! Scans the partitions of a topic forward or backward, and merges their rows by timestamp.
//!
//! Kafka only fetches forward, so a backward scan reads chunks, sized by the bytes per offset so
//! far. A [`Scan`] sends no request itself. Its caller fetches what [`Scan::pending`] lists, passes
//! the records of each response to a [`Fetched`], and returns that with [`Scan::add`]. The caller
//! thus decides what a row is, how to treat errors, and when to stop.
//!
//! [`Newest`] is for callers that read forward anyway, and want only the last records.
//!
//! Invariant: each partition's rows stay in offset order, even if timestamps are out of order, and
//! [`Scan::boundaries`] marks exactly where the returned rows end. A scan that resumes there
//! neither repeats nor skips a record.

mod newest;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

pub use newest::Newest;

/// The initial read-ahead, in rows, across all partitions.
const READ_AHEAD_ROWS: usize = 1000;
/// The size of a partition's first chunk.
pub const FIRST_CHUNK_BYTES: usize = 8 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Older,
    Newer,
}

impl Direction {
    /// Returns a sort key that is larger for values that come earlier in this direction.
    fn rank(self, value: i64) -> i64 {
        match self {
            Direction::Older => value,
            Direction::Newer => value.saturating_neg(),
        }
    }
}

/// When a partition that needs a fetch holds back the rows of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Always, so that the order does not depend on the sizes of the fetches.
    Always,
    /// Until it has been read as far as the row's timestamp, so that a search shows rows early.
    UntilCaughtUp,
    Never,
}

/// What a scan may hold and request for each partition.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub rows: usize,
    /// The size of the buffered rows. A single row may be larger.
    pub row_bytes: usize,
    pub chunk_bytes: usize,
}

/// A fetch that a scan needs.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    pub partition: i32,
    pub offset: i64,
    /// The size to fetch. The caller adds room for a batch, as brokers omit one that does not fit.
    pub max_bytes: usize,
    /// Larger for a partition that holds back more of the other partitions' rows.
    pub urgency: i64,
}

struct Row<T> {
    offset: i64,
    timestamp: i64,
    bytes: usize,
    value: T,
}

/// Rows in offset order, with their total size.
struct Rows<T> {
    rows: VecDeque<Row<T>>,
    bytes: usize,
    /// Whether older rows were dropped to stay within the limits.
    has_dropped: bool,
}

impl<T> Rows<T> {
    fn new() -> Rows<T> {
        Rows {
            rows: VecDeque::new(),
            bytes: 0,
            has_dropped: false,
        }
    }

    fn push(&mut self, row: Row<T>) {
        self.bytes += row.bytes;
        self.rows.push_back(row);
    }

    /// Drops the oldest rows until the rest fit the limits, but never the last one.
    fn keep_newest(&mut self, max_rows: usize, max_bytes: usize) {
        while self.rows.len() > 1 && (self.rows.len() > max_rows || self.bytes > max_bytes) {
            self.bytes -= self.rows.pop_front().map_or(0, |row| row.bytes);
            self.has_dropped = true;
        }
    }
}

/// The end of a partition's unread range, which a backward scan is reading.
struct Chunk<T> {
    from: i64,
    /// The offset of the next fetch.
    at: i64,
    bytes: usize,
    first_timestamp: Option<i64>,
    rows: Rows<T>,
}

struct PartitionScan<T> {
    unread: Range<i64>,
    /// The rows that have not been returned yet, in the order of the scan.
    rows: VecDeque<Row<T>>,
    /// The rank of the timestamp that the scan has reached.
    frontier: i64,
    /// The number of rows to buffer. It grows whenever it is reached.
    keep: usize,
    chunk_bytes: usize,
    /// The number of offsets in the next chunk.
    span: i64,
    chunk: Option<Chunk<T>>,
    is_abandoned: bool,
}

impl<T> PartitionScan<T> {
    fn needs_fetch(&self) -> bool {
        self.rows.is_empty() && !self.unread.is_empty() && !self.is_abandoned
    }

    fn fetch_offset(&self, direction: Direction) -> i64 {
        let Range { start, end } = self.unread;
        match (&self.chunk, direction) {
            (Some(chunk), _) => chunk.at,
            (None, Direction::Older) => end.saturating_sub(self.span).max(start),
            (None, Direction::Newer) => start,
        }
    }

    fn add_forward(&mut self, fetched: Fetched<T>, mut position: i64) {
        if let Some((offset, timestamp)) = fetched.last {
            self.frontier = Direction::Newer.rank(timestamp);
            if fetched.is_full {
                position = offset + 1;
                self.keep = self.keep.saturating_mul(4);
            }
        }

        self.unread.start = position.min(self.unread.end);
        self.rows = fetched.rows.rows;
    }

    /// Adds a response to the current chunk, and finishes that at the end of the unread range.
    fn add_backward(&mut self, fetched: Fetched<T>, position: i64, bytes: usize) {
        let mut chunk = self.chunk.take().unwrap_or_else(|| Chunk {
            from: fetched.fetch_offset,
            at: fetched.fetch_offset,
            bytes: 0,
            first_timestamp: None,
            rows: Rows::new(),
        });

        if let Some((offset, timestamp)) = fetched.first {
            chunk.from = chunk.from.min(offset);
            chunk.first_timestamp.get_or_insert(timestamp);
        }
        if fetched.rows.has_dropped {
            // The chunk's earlier rows are not adjacent to these.
            chunk.rows = fetched.rows;
        } else {
            for row in fetched.rows.rows {
                chunk.rows.push(row);
            }
        }
        chunk.rows.keep_newest(self.keep, fetched.max_bytes);

        let advanced = position - chunk.at;
        let remaining = self.unread.end - position;
        chunk.at = position;
        chunk.bytes += bytes;

        if remaining <= 0 {
            self.finish(chunk);
        } else if remaining / 8 > advanced {
            // Shrink the chunk: it was sized for a compaction gap, but has reached dense records.
            self.span = remaining / 2;
        } else {
            self.chunk = Some(chunk);
        }
    }

    /// Takes the rows of a complete chunk, and moves the end of the unread range before them.
    fn finish(&mut self, chunk: Chunk<T>) {
        // Estimate how many offsets fill the next chunk.
        let growth = (self.chunk_bytes as f64 / chunk.bytes.max(1) as f64).min(256.0);
        self.span = (((self.unread.end - chunk.from) as f64 * growth) as i64).max(1);

        match chunk.rows.rows.front().filter(|_| chunk.rows.has_dropped) {
            Some(oldest) => {
                // The dropped rows stay unread, so that a later chunk finds them again.
                self.unread.end = oldest.offset;
                self.frontier = oldest.timestamp;
                self.keep = self.keep.saturating_mul(4);
            }
            None => {
                self.unread.end = chunk.from;
                self.frontier = chunk.first_timestamp.unwrap_or(self.frontier);
            }
        }
        self.rows = chunk.rows.rows.into_iter().rev().collect();
    }
}

/// Collects the rows of one partition's response, within the limits of the scan.
pub struct Fetched<T> {
    partition: i32,
    direction: Direction,
    fetch_offset: i64,
    /// The offsets to visit.
    offsets: Range<i64>,
    max_rows: usize,
    max_bytes: usize,
    /// The offsets and timestamps of the first and the last visited record.
    first: Option<(i64, i64)>,
    last: Option<(i64, i64)>,
    rows: Rows<T>,
    is_full: bool,
}

impl<T> Fetched<T> {
    pub fn fetch_offset(&self) -> i64 {
        self.fetch_offset
    }

    /// Returns whether the rest of the response, which starts at `position`, can be left unread.
    pub fn is_done(&self, position: i64) -> bool {
        self.is_full || position >= self.offsets.end
    }

    /// Notes the response's next record. Returns false if it is outside of the unread offsets.
    pub fn visit(&mut self, offset: i64, timestamp: i64) -> bool {
        let is_unread = self.offsets.contains(&offset);
        if is_unread {
            self.first.get_or_insert((offset, timestamp));
            self.last = Some((offset, timestamp));
        }
        is_unread
    }

    /// Adds a row for the record that was just visited. `bytes` counts towards
    /// [`Limits::row_bytes`].
    pub fn push(&mut self, value: T, bytes: usize) {
        let (offset, timestamp) = self.last.expect("a record was visited");
        self.rows.push(Row {
            offset,
            timestamp,
            bytes,
            value,
        });

        match self.direction {
            Direction::Older => self.rows.keep_newest(self.max_rows, self.max_bytes),
            Direction::Newer => {
                self.is_full =
                    self.rows.rows.len() >= self.max_rows || self.rows.bytes > self.max_bytes;
            }
        }
    }

    /// Replaces each row, and its size. A backward scan drops most rows of a large response, so
    /// costly rendering belongs here.
    pub async fn map<U>(self, mut convert: impl AsyncFnMut(T) -> (U, usize)) -> Fetched<U> {
        let mut rows = Rows::new();
        rows.has_dropped = self.rows.has_dropped;
        for row in self.rows.rows {
            let (value, bytes) = convert(row.value).await;
            rows.push(Row {
                offset: row.offset,
                timestamp: row.timestamp,
                bytes,
                value,
            });
        }

        Fetched {
            partition: self.partition,
            direction: self.direction,
            fetch_offset: self.fetch_offset,
            offsets: self.offsets,
            max_rows: self.max_rows,
            max_bytes: self.max_bytes,
            first: self.first,
            last: self.last,
            rows,
            is_full: self.is_full,
        }
    }
}

/// A scan whose rows have the type `T`.
pub struct Scan<T> {
    direction: Direction,
    limits: Limits,
    partitions: BTreeMap<i32, PartitionScan<T>>,
}

impl<T> Scan<T> {
    /// Starts a scan of these offsets of each partition.
    pub fn new(direction: Direction, ranges: BTreeMap<i32, Range<i64>>, limits: Limits) -> Scan<T> {
        // The partitions that have records share the read-ahead equally.
        let non_empty_count = ranges.values().filter(|range| !range.is_empty()).count();
        let keep = (READ_AHEAD_ROWS / non_empty_count.max(1))
            .min(limits.rows)
            .max(1);

        let start = |unread| PartitionScan {
            unread,
            rows: VecDeque::new(),
            frontier: i64::MAX,
            keep,
            chunk_bytes: FIRST_CHUNK_BYTES,
            span: 1,
            chunk: None,
            is_abandoned: false,
        };
        Scan {
            direction,
            limits,
            partitions: ranges
                .into_iter()
                .map(|(partition, unread)| (partition, start(unread)))
                .collect(),
        }
    }

    pub fn direction(&self) -> Direction {
        self.direction
    }

    /// Returns the number of unread offsets and of rows that have not been returned.
    pub fn left(&self) -> i64 {
        self.partitions.values().fold(0, |sum, scan| {
            sum.saturating_add(scan.unread.end - scan.unread.start)
                .saturating_add(scan.rows.len() as i64)
        })
    }

    /// Returns whether there is nothing more to take or to fetch.
    pub fn is_over(&self) -> bool {
        self.partitions
            .values()
            .all(|scan| scan.rows.is_empty() && !scan.needs_fetch())
    }

    /// Returns the size of the rows that are ready to be taken.
    pub fn buffered_bytes(&self) -> usize {
        let rows = self.partitions.values().flat_map(|scan| &scan.rows);
        rows.map(|row| row.bytes).sum()
    }

    /// Returns the offset in each partition that separates the returned rows from the rest.
    pub fn boundaries(&self) -> BTreeMap<i32, i64> {
        let boundary = |scan: &PartitionScan<T>| match (self.direction, scan.rows.front()) {
            (Direction::Older, Some(next)) => next.offset + 1,
            (Direction::Older, None) => scan.unread.end,
            (Direction::Newer, Some(next)) => next.offset,
            (Direction::Newer, None) => scan.unread.start,
        };
        self.partitions
            .iter()
            .map(|(partition, scan)| (*partition, boundary(scan)))
            .collect()
    }

    /// Returns the next row by timestamp, or `None` if there is none without a fetch.
    pub fn take(&mut self, wait: Wait) -> Option<T> {
        let direction = self.direction;
        let turns = self.partitions.iter_mut().filter_map(|(partition, scan)| {
            // At the same timestamp a row goes before a fetch, except with `Wait::Always`.
            let turn = match (scan.rows.front(), wait) {
                (Some(row), _) => (direction.rank(row.timestamp), 1),
                (None, Wait::Always) if scan.needs_fetch() => (i64::MAX, 2),
                (None, Wait::UntilCaughtUp) if scan.needs_fetch() => (scan.frontier, 0),
                (None, _) => return None,
            };
            Some(((turn, direction.rank(i64::from(*partition))), scan))
        });

        let (_, next) = turns.max_by_key(|(turn, _)| *turn)?;
        next.rows.pop_front().map(|row| row.value)
    }

    /// Lists a fetch for each partition that has unread offsets and no buffered rows.
    pub fn pending(&self) -> Vec<Pending> {
        self.partitions
            .iter()
            .filter(|(_, scan)| scan.needs_fetch())
            .map(|(&partition, scan)| Pending {
                partition,
                offset: scan.fetch_offset(self.direction),
                max_bytes: scan.chunk_bytes + scan.chunk_bytes / 4,
                urgency: scan.frontier,
            })
            .collect()
    }

    /// Returns the collector for a response, or `None` if no fetch is pending for the partition.
    pub fn collector<U>(&self, partition: i32) -> Option<Fetched<U>> {
        let scan = self.partitions.get(&partition)?;

        // A new chunk extends back to the start of its first batch, which was fetched anyway.
        let start = scan
            .chunk
            .as_ref()
            .map_or(scan.unread.start, |chunk| chunk.at);
        scan.needs_fetch().then(|| Fetched {
            partition,
            direction: self.direction,
            fetch_offset: scan.fetch_offset(self.direction),
            offsets: start..scan.unread.end,
            max_rows: scan.keep,
            max_bytes: self.limits.row_bytes,
            first: None,
            last: None,
            rows: Rows::new(),
            is_full: false,
        })
    }

    /// Advances a partition. `position` is the offset up to which the response was read, and
    /// `bytes` the size of the batches that were opened for that.
    pub fn add(&mut self, fetched: Fetched<T>, position: i64, bytes: usize) {
        let Some(scan) = self.partitions.get_mut(&fetched.partition) else {
            return;
        };

        let position = position.max(fetched.fetch_offset);
        scan.chunk_bytes = (scan.chunk_bytes * 4).min(self.limits.chunk_bytes);
        match self.direction {
            Direction::Older => scan.add_backward(fetched, position, bytes),
            Direction::Newer => scan.add_forward(fetched, position),
        }
        scan.keep = scan.keep.min(self.limits.rows).max(1);
    }

    /// Restricts a partition to the offsets that still exist, and forgets its unfinished chunk.
    /// Returns whether that removed unread offsets.
    pub fn confine(&mut self, partition: i32, existing: Range<i64>) -> bool {
        let Some(scan) = self.partitions.get_mut(&partition) else {
            return false;
        };

        let end = scan.unread.end.min(existing.end);
        let confined = scan.unread.start.max(existing.start).min(end)..end;
        let has_shrunk = confined.end - confined.start < scan.unread.end - scan.unread.start;
        scan.unread = confined;
        scan.chunk = None;
        has_shrunk
    }

    /// Stops fetching a partition. Its unread offsets still count in [`Scan::left`].
    pub fn abandon(&mut self, partition: i32) {
        if let Some(scan) = self.partitions.get_mut(&partition) {
            scan.is_abandoned = true;
        }
    }
}
