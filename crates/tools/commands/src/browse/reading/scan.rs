//! Scans partitions forward or backward, and merges their records by timestamp.
//!
//! Kafka only fetches forward, so a backward scan reads chunks, sized by the bytes per offset.
//!
//! Invariant: each partition's rows stay in offset order, even if timestamps are out of order, and
//! [`Scan::boundary_offsets`] marks exactly where the returned rows end. A scan that resumes there
//! neither repeats nor skips a record.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::ops::Range;

use ottla_client_core::{PeekRequest, PeekedBatches};

use super::row::Row;
use super::source::{FETCH_BYTES, Offsets, Ranges, Source};

pub(super) const MAX_PAGE_ROWS: usize = 200;
/// The initial read-ahead, in rows, across all partitions.
const READ_AHEAD_ROWS: usize = 1000;
/// The size of a partition's first chunk. The next two are the maximums with and without a search.
const FIRST_CHUNK_SIZE: usize = 8 << 10;
const MAX_SEARCH_CHUNK_SIZE: usize = 1 << 20;
const MAX_CHUNK_SIZE: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::browse) enum Direction {
    Older,
    Newer,
}

impl Direction {
    /// Returns a sort key that is larger for timestamps that come earlier in the scan direction.
    fn rank(self, timestamp: i64) -> i64 {
        if self == Direction::Older {
            timestamp
        } else {
            timestamp.saturating_neg()
        }
    }
}

struct PartitionScan {
    partition: i32,
    unread: Range<i64>,
    /// Buffered matching rows, in scan order.
    rows: VecDeque<Row>,
    /// The rank of the last record read. Lower-ranked rows of other partitions must wait.
    frontier: i64,
    /// The maximum number of rows to buffer per read.
    keep: usize,
    chunk_bytes: usize,
    /// The number of offsets in the next chunk.
    span: i64,
    chunk: Option<Chunk>,
}

/// The tail of a partition's unread range, which a backward scan is currently reading.
struct Chunk {
    from: i64,
    /// The offset of the next fetch.
    at: i64,
    bytes: usize,
    first_timestamp: Option<i64>,
    /// The newest rows, with the newest first.
    rows: VecDeque<Row>,
    has_dropped_rows: bool,
}

pub(super) struct Scan {
    direction: Direction,
    lanes: Vec<PartitionScan>,
    /// The size of the largest first batch seen. Brokers omit batches above the fetch size.
    batch_bytes: usize,
    pub(super) bytes_read: usize,
}

impl Scan {
    pub(super) fn new(direction: Direction, ranges: Ranges) -> Scan {
        // The partitions that have records share the read-ahead rows equally.
        let non_empty_count = ranges.values().filter(|range| !range.is_empty()).count();
        let keep = (READ_AHEAD_ROWS / non_empty_count.max(1)).clamp(1, MAX_PAGE_ROWS);

        let lane = |(partition, unread)| PartitionScan {
            partition,
            unread,
            rows: VecDeque::new(),
            frontier: i64::MAX,
            keep,
            chunk_bytes: FIRST_CHUNK_SIZE,
            span: 1,
            chunk: None,
        };

        Scan {
            direction,
            lanes: ranges.into_iter().map(lane).collect(),
            batch_bytes: 0,
            bytes_read: 0,
        }
    }

    /// Returns the number of offsets that remain to be scanned.
    pub(super) fn left(&self) -> i64 {
        self.lanes
            .iter()
            .map(|lane| lane.unread.end - lane.unread.start + lane.rows.len() as i64)
            .sum()
    }

    /// Returns each partition's boundary offset between the returned rows and the rest.
    pub(super) fn boundary_offsets(&self) -> Offsets {
        let boundary_offsets = |lane: &PartitionScan| match self.direction {
            Direction::Older => lane
                .rows
                .front()
                .map_or(lane.unread.end, |row| row.offset + 1),
            Direction::Newer => lane
                .rows
                .front()
                .map_or(lane.unread.start, |row| row.offset),
        };
        self.lanes
            .iter()
            .map(|lane| (lane.partition, boundary_offsets(lane)))
            .collect()
    }

    /// Returns the next row in merge order, or `None` if a partition needs a fetch first.
    pub(super) fn take(&mut self) -> Option<Row> {
        let direction = self.direction;
        let open = self
            .lanes
            .iter_mut()
            .filter(|lane| !lane.rows.is_empty() || !lane.unread.is_empty());
        let turn = |lane: &&mut PartitionScan| {
            let by_time = lane.rows.front().map_or((lane.frontier, false), |row| {
                (direction.rank(row.timestamp), true)
            });
            (by_time, direction.rank(i64::from(lane.partition)))
        };
        open.max_by_key(turn)?.rows.pop_front()
    }

    /// Clamps the scan to the partitions' current offset ranges.
    pub(super) fn confine(&mut self, bounds: &Ranges) {
        for lane in &mut self.lanes {
            let Range { start, end } = bounds.get(&lane.partition).cloned().unwrap_or(0..0);
            lane.unread = lane.unread.start.clamp(start, end)..lane.unread.end.clamp(start, end);
            lane.chunk = None;
        }
    }

    /// Sends one fetch for partitions without buffered rows, prioritizing those blocking the merge.
    pub(super) async fn read(&mut self, source: &mut Source) -> Result<(), String> {
        let mut drained: Vec<&mut PartitionScan> = self
            .lanes
            .iter_mut()
            .filter(|lane| lane.rows.is_empty() && !lane.unread.is_empty())
            .collect();
        drained.sort_by_key(|lane| Reverse(lane.frontier));

        let mut wanted = Vec::new();
        let mut requested_bytes = 0;
        for lane in &drained {
            let offset = match (self.direction, &lane.chunk) {
                (Direction::Newer, _) => lane.unread.start,
                (Direction::Older, Some(chunk)) => chunk.at,
                (Direction::Older, None) => lane.chunk_start(),
            };
            let max_bytes = lane.chunk_bytes + lane.chunk_bytes / 4 + self.batch_bytes;
            wanted.push(PeekRequest {
                partition: lane.partition,
                offset,
                max_bytes,
            });
            requested_bytes += max_bytes;
            if requested_bytes >= FETCH_BYTES {
                break;
            }
        }

        let largest_chunk = if source.scope.search.is_some() {
            MAX_SEARCH_CHUNK_SIZE
        } else {
            MAX_CHUNK_SIZE
        };
        let fetched = source
            .fetch(&wanted)
            .await
            .map_err(|error| source.explain(&error))?;

        for mut peeked in fetched {
            let Some(lane) = drained
                .iter_mut()
                .find(|lane| lane.partition == peeked.partition())
            else {
                continue;
            };
            self.batch_bytes = self.batch_bytes.max(peeked.first_batch_bytes());
            lane.chunk_bytes = (lane.chunk_bytes * 4).min(largest_chunk);
            match self.direction {
                Direction::Older => lane.read_backward(source, &mut peeked).await?,
                Direction::Newer => lane.read_forward(source, &mut peeked).await?,
            }
            self.bytes_read += peeked.bytes_read();
        }

        Ok(())
    }
}

impl PartitionScan {
    fn chunk_start(&self) -> i64 {
        self.unread
            .end
            .saturating_sub(self.span)
            .max(self.unread.start)
    }

    /// Adds the matching records of a response to `rows`, until it holds `keep` rows. Each time
    /// that limit is reached, it grows for the next read.
    async fn read_forward(
        &mut self,
        source: &mut Source,
        peeked: &mut PeekedBatches,
    ) -> Result<(), String> {
        while !self.unread.is_empty() {
            let Some(record) = source
                .next(peeked)?
                .filter(|record| record.offset < self.unread.end)
            else {
                self.unread.start = peeked.position().clamp(self.unread.start, self.unread.end);
                break;
            };

            if record.offset < self.unread.start {
                continue;
            }

            self.unread.start = record.offset + 1;
            self.frontier = Direction::Newer.rank(record.timestamp);

            if source.matches_search(&record).await {
                self.rows
                    .push_back(Row::new_truncated(&record, &source.lens));
            }

            if self.rows.len() >= self.keep {
                self.keep = (self.keep * 4).min(MAX_PAGE_ROWS);
                break;
            }
        }

        Ok(())
    }

    /// Adds the fetched records to the current chunk, keeping its newest `keep` matches. Finishes
    /// the chunk once it reaches the end of the unread range.
    async fn read_backward(
        &mut self,
        source: &mut Source,
        peeked: &mut PeekedBatches,
    ) -> Result<(), String> {
        let from = self.chunk_start();
        let end = self.unread.end;

        // Extend a new chunk back to the start of its first batch, which was fetched anyway.
        let floor = self
            .chunk
            .as_ref()
            .map_or(self.unread.start, |chunk| chunk.at);

        let new = || Chunk {
            from,
            at: from,
            bytes: 0,
            first_timestamp: None,
            rows: VecDeque::new(),
            has_dropped_rows: false,
        };

        let mut chunk = self.chunk.take().unwrap_or_else(new);
        while peeked.position() < end
            && let Some(record) = source.next(peeked)?
        {
            if !(floor..end).contains(&record.offset) {
                continue;
            }
            chunk.from = chunk.from.min(record.offset);
            chunk.first_timestamp.get_or_insert(record.timestamp);
            if source.matches_search(&record).await {
                chunk.has_dropped_rows |= chunk.rows.len() >= self.keep;
                chunk.rows.truncate(self.keep - 1);
                chunk
                    .rows
                    .push_front(Row::new_truncated(&record, &source.lens));
            }
        }

        let advanced = peeked.position() - chunk.at;
        let remaining = end - peeked.position();
        (chunk.at, chunk.bytes) = (peeked.position(), chunk.bytes + peeked.bytes_read());

        if remaining <= 0 {
            self.finish(chunk);
        } else if remaining / 8 > advanced {
            // Shrink the chunk: it was sized for a compaction gap but reached dense records.
            self.span = remaining / 2;
        } else {
            self.chunk = Some(chunk);
        }

        Ok(())
    }

    /// Takes the rows of a chunk of a backward scan, and moves the end of the unread range before
    /// them.
    fn finish(&mut self, chunk: Chunk) {
        // Estimate how many offsets fill the next chunk, growing by a factor of at most 256.
        let covered = (self.unread.end - chunk.from) as f64;
        self.span = ((covered * (self.chunk_bytes as f64 / chunk.bytes.max(1) as f64).min(256.0))
            as i64)
            .max(1);
        match chunk.rows.back().filter(|_| chunk.has_dropped_rows) {
            Some(oldest) => {
                // The dropped rows stay unread.
                self.unread.end = oldest.offset;
                self.frontier = oldest.timestamp;
                self.keep = (self.keep * 4).min(MAX_PAGE_ROWS);
            }
            None => {
                self.unread.end = chunk.from;
                self.frontier = chunk.first_timestamp.unwrap_or(self.frontier);
            }
        }
        self.rows = chunk.rows;
    }
}
