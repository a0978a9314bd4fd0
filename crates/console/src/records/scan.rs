//! Scans all partitions of a topic concurrently, forward or backward.
//!
//! Kafka only reads forward, so a backward scan reads chunks, sized by the bytes per offset so far.
//!
//! Invariant: a cursor is exactly after the returned rows, so resuming repeats and skips nothing.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{Admin, ClientError, ConsumerRecord, ErrorCode, TopicPartition};
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::fetch::{FetchSpec, FetchedPartition, OffsetBounds, TxnOutcome, fetch};
use super::matcher::Matcher;
use crate::fields::{invalid_field, long_as_string};
use crate::problem::{Cause, Problem, Result, single_result};

/// The total fetch size per round, over all partitions.
const ROUND_BYTES: usize = 8 << 20;
const FIRST_CHUNK_SIZE: usize = 8 << 10;
const MAX_CHUNK_SIZE: usize = 512 << 10;
/// The initial number of rows to read ahead, across all partitions.
const READ_AHEAD_ROWS: usize = 1000;
/// The maximum bytes kept from one partition fetch, and the maximum bytes of buffered rows.
const MAX_BYTES_PER_FETCH: usize = 8 << 20;
const MAX_BUFFERED_BYTES: usize = 64 << 20;
/// A scan checks for cancellation after this many records, or 256 times as many bytes.
const YIELD_AFTER_RECORDS: usize = 16 << 10;
const MAX_ATTEMPTS: u8 = 3;
const MAX_NOTES: usize = 10;

pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) time: i64,
    pub(crate) text: String,
}

/// A callback for each record of a forward scan, with whether it matches the filter.
pub(crate) type Observer<'a> = &'a mut dyn FnMut(&ConsumerRecord, TxnOutcome, bool);

struct PartitionScan {
    /// The scan's full offset range, including offsets covered by earlier requests.
    whole: Range<i64>,
    unread: Range<i64>,
    stable: i64,
    /// The matching rows that have not been returned yet, in output order.
    rows: VecDeque<Row>,
    /// The maximum number of rows kept from one fetch.
    keep: usize,
    chunk_bytes: usize,
    /// The fetch size that this partition's batches need. A broker omits a batch that does not fit.
    batch_bytes: usize,
    /// The number of offsets in the next chunk.
    span: i64,
    chunk: Option<Chunk>,
    readings: u32,
    failures: u8,
}

/// The offset range that a backward scan is reading: the end of a partition's unread range.
struct Chunk {
    from: i64,
    /// The offset of the next fetch.
    at: i64,
    bytes: usize,
    /// The newest rows, with the newest first.
    rows: VecDeque<Row>,
    has_dropped_rows: bool,
}

impl PartitionScan {
    fn needs_fetch(&self) -> bool {
        self.rows.is_empty() && !self.unread.is_empty() && self.failures < MAX_ATTEMPTS
    }

    fn next_offset(&self, is_backward: bool) -> i64 {
        match &self.chunk {
            Some(chunk) => chunk.at,
            None if is_backward => self
                .unread
                .end
                .saturating_sub(self.span)
                .max(self.unread.start),
            None => self.unread.start,
        }
    }

    /// Returns the resume offset, which separates the returned rows from the rest.
    fn edge(&self, is_backward: bool) -> i64 {
        match is_backward {
            true => self
                .rows
                .front()
                .map_or(self.unread.end, |row| row.offset + 1),
            false => self
                .rows
                .front()
                .map_or(self.unread.start, |row| row.offset),
        }
    }

    /// Adds fetched rows to the current chunk of a backward scan, and finishes the chunk if
    /// complete.
    fn add_backward(&mut self, reading: FetchedRows) {
        let from = self.next_offset(true);
        let mut chunk = self.chunk.take().unwrap_or(Chunk {
            from,
            at: from,
            bytes: 0,
            rows: VecDeque::new(),
            has_dropped_rows: false,
        });

        if reading.has_dropped_rows {
            chunk.rows.clear();
        }

        reading
            .rows
            .into_iter()
            .for_each(|row| chunk.rows.push_front(row));

        let mut fitting = 0;
        let mut bytes = 0;
        while fitting < chunk.rows.len().min(self.keep) && bytes < MAX_BYTES_PER_FETCH {
            bytes += chunk.rows[fitting].text.len();
            fitting += 1;
        }

        chunk.has_dropped_rows |= reading.has_dropped_rows || fitting < chunk.rows.len();
        chunk.rows.truncate(fitting);
        let advanced = reading.position - chunk.at;
        let remaining = self.unread.end - reading.position;
        chunk.from = chunk.from.min(reading.first_offset);
        chunk.at = reading.position;
        chunk.bytes += reading.bytes;

        if remaining <= 0 {
            // The chunk is complete. Size the next one to hold about `chunk_bytes`.
            let growth = (self.chunk_bytes as f64 / chunk.bytes.max(1) as f64).min(256.0);
            self.span = (((self.unread.end - chunk.from) as f64 * growth) as i64).max(1);
            // Dropped rows stay unread, so that a later chunk finds them again.
            self.unread.end = chunk
                .rows
                .back()
                .filter(|_| chunk.has_dropped_rows)
                .map_or(chunk.from, |oldest| oldest.offset);
            self.keep *= if chunk.has_dropped_rows { 4 } else { 1 };
            self.rows = chunk.rows;
        } else if remaining / 8 > advanced {
            // Shrink the chunk: it was sized for a compaction gap, but extends into dense records.
            self.span = remaining / 2;
        } else {
            self.chunk = Some(chunk);
        }
    }
}

struct FetchedRows {
    /// The rows in offset order.
    rows: Vec<Row>,
    has_dropped_rows: bool,
    first_offset: i64,
    /// The next offset to read.
    position: i64,
    bytes: usize,
}

/// Estimates a record's memory use, including the overhead of each header.
fn record_memory_bytes(record: &ConsumerRecord) -> usize {
    let length = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers: usize = record
        .headers
        .iter()
        .map(|header| size_of_val(header) + header.key.len() + length(&header.value))
        .sum();
    length(&record.key) + length(&record.value) + headers
}

pub(crate) struct Scan<'a> {
    admin: &'a Admin,
    topic: &'a TopicMetadata,
    is_backward: bool,
    lanes: BTreeMap<i32, PartitionScan>,
    max_kept: usize,
    pub(crate) scanned: i64,
    /// User-facing notes on why records may be missing from the results.
    pub(crate) notes: Vec<String>,
}

impl<'a> Scan<'a> {
    /// Creates a scan for up to `limit` rows.
    pub(crate) fn new(
        admin: &'a Admin,
        topic: &'a TopicMetadata,
        is_backward: bool,
        bounds: BTreeMap<i32, OffsetBounds>,
        limit: usize,
    ) -> Scan<'a> {
        let max_kept = limit.clamp(1, 10 * READ_AHEAD_ROWS);
        let nonempty_partitions = bounds
            .values()
            .filter(|range| !range.offsets.is_empty())
            .count();
        let keep = (READ_AHEAD_ROWS / nonempty_partitions.max(1)).clamp(1, max_kept);

        let lane = |OffsetBounds { offsets, stable }| PartitionScan {
            whole: offsets.clone(),
            unread: offsets,
            stable,
            rows: VecDeque::new(),
            keep,
            chunk_bytes: FIRST_CHUNK_SIZE,
            batch_bytes: FIRST_CHUNK_SIZE,
            span: 1,
            chunk: None,
            readings: 0,
            failures: 0,
        };

        let lanes = bounds
            .into_iter()
            .map(|(partition, bounds)| (partition, lane(bounds)))
            .collect();
        Scan {
            admin,
            topic,
            is_backward,
            lanes,
            max_kept,
            scanned: 0,
            notes: Vec::new(),
        }
    }

    /// Returns the cursor for [`Scan::resume`], or `None` if the scan is complete.
    pub(crate) fn cursor(&self) -> Option<String> {
        let places = self.lanes.iter().map(|(partition, lane)| {
            (
                *partition,
                [
                    lane.whole.start,
                    lane.edge(self.is_backward),
                    lane.whole.end,
                ],
            )
        });
        (self.left() > 0).then(|| {
            Cursor {
                topic_id: self.topic.id.to_string(),
                places: places.collect(),
            }
            .to_string()
        })
    }

    /// Restricts the scan to the offsets that an earlier scan's `cursor` left unread.
    pub(crate) fn resume(&mut self, cursor: &str) -> Result<()> {
        let Cursor { topic_id, places } = Cursor::parse(cursor)
            .ok_or_else(|| invalid_field("cursor", "a cursor from an earlier event"))?;
        if topic_id != self.topic.id.to_string() {
            return Err(Cause::NotFound
                .because("the cursor belongs to another topic, or the topic was recreated")
                .advise("start a new search"));
        }

        let mut lanes = BTreeMap::new();
        for (partition, [start, edge, end]) in places {
            // If the partition were skipped, the next cursor would treat its records as scanned.
            let lane = self.lanes.remove(&partition);
            let mut lane = lane.ok_or_else(|| {
                Cause::Unreachable.because(format!("partition {partition} cannot be read now"))
            })?;
            let unread = if self.is_backward {
                start..edge
            } else {
                edge..end
            };

            // Clamp the end in case the log was truncated. The first fetch handles retention.
            lane.unread = unread.start..unread.end.min(lane.whole.end).max(unread.start);
            lane.whole = start..end;
            lanes.insert(partition, lane);
        }

        self.lanes = lanes;
        Ok(())
    }

    /// Returns the number of offsets that remain to be scanned.
    pub(crate) fn left(&self) -> i64 {
        self.lanes.values().fold(0, |sum, lane| {
            sum.saturating_add(lane.unread.end - lane.unread.start)
                .saturating_add(lane.rows.len() as i64)
        })
    }

    pub(crate) fn covered(&self) -> Value {
        let covered = |(partition, lane): (&i32, &PartitionScan)| {
            let edge = lane.edge(self.is_backward);
            let (from, to) = if self.is_backward {
                (edge, lane.whole.end)
            } else {
                (lane.whole.start, edge)
            };
            json!({"partition": partition, "from": long_as_string(from), "to": long_as_string(to)})
        };
        self.lanes.iter().map(covered).collect()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.lanes
            .values()
            .all(|lane| lane.rows.is_empty() && !lane.needs_fetch())
    }

    /// Takes the next row by timestamp. With `in_order`, returns `None` if a partition needs a
    /// fetch.
    pub(crate) fn take(&mut self, in_order: bool) -> Option<Row> {
        if in_order && self.lanes.values().any(PartitionScan::needs_fetch) {
            return None;
        }
        let lanes = self.lanes.values_mut().filter(|lane| !lane.rows.is_empty());
        let time = |lane: &&mut PartitionScan| lane.rows[0].time;
        if self.is_backward {
            lanes.max_by_key(time)
        } else {
            lanes.min_by_key(time)
        }?
        .rows
        .pop_front()
    }

    fn note(&mut self, note: String) {
        if self.notes.len() < MAX_NOTES && !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Fetches once for the partitions without buffered rows, least-read first.
    pub(crate) async fn read(
        &mut self,
        matcher: &mut Matcher,
        mut observer: Option<Observer<'_>>,
    ) -> Result<()> {
        let mut to_fetch: Vec<(&i32, &PartitionScan)> = self
            .lanes
            .iter()
            .filter(|(_, lane)| lane.needs_fetch())
            .collect();
        to_fetch.sort_by_key(|(_, lane)| lane.readings);

        let mut wanted = Vec::new();
        let mut requested_bytes = 0;
        for (&partition, lane) in to_fetch {
            let offset = lane.next_offset(self.is_backward);
            let max_bytes = lane.chunk_bytes + lane.chunk_bytes / 4 + lane.batch_bytes;
            wanted.push(FetchSpec {
                partition,
                offset,
                max_bytes,
                is_stable: offset < lane.stable,
            });
            requested_bytes += max_bytes;
            if requested_bytes >= ROUND_BYTES {
                break;
            }
        }

        let mut has_failed = false;
        for (partition, answer) in fetch(self.admin.cluster(), &self.topic.name, &wanted).await {
            let Some(mut lane) = self.lanes.remove(&partition) else {
                continue;
            };
            match answer {
                Ok(fetched) => {
                    self.process_fetch(&mut lane, &fetched, matcher, &mut observer)
                        .await
                }
                Err(error) => {
                    has_failed = true;
                    self.handle_error(partition, &mut lane, error).await?;
                }
            }
            self.lanes.insert(partition, lane);
        }

        if has_failed {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }

        if self
            .lanes
            .values()
            .flat_map(|lane| &lane.rows)
            .map(|row| row.text.len())
            .sum::<usize>()
            > MAX_BUFFERED_BYTES
        {
            return Err(Cause::Limit
                .because("the records of all partitions together are too large")
                .advise("choose one partition"));
        }

        matcher
            .incomplete_reason()
            .into_iter()
            .for_each(|note| self.note(note));
        matcher.check()
    }

    /// Counts a failed fetch, and skips records that were deleted meanwhile. A denial or a missing
    /// topic or partition ends the scan.
    async fn handle_error(
        &mut self,
        partition: i32,
        lane: &mut PartitionScan,
        error: ClientError,
    ) -> Result<()> {
        lane.failures += 1;
        lane.chunk = None;

        if error.is(ErrorCode::OffsetOutOfRange) {
            let spec = [(
                TopicPartition::new(&self.topic.name, partition),
                OffsetSpec::Earliest,
            )]
            .into();
            let start = single_result(
                self.admin
                    .list_offsets(&spec, IsolationLevel::ReadUncommitted)
                    .await,
            )?
            .offset;

            if start > lane.unread.start {
                lane.unread.start = start.min(lane.unread.end);
                lane.failures = 0;
                self.note(format!(
                    "Records of partition {partition} were deleted before they were read."
                ));
            }
        }

        let problem = Problem::from(error);
        if matches!(problem.cause, Cause::Denied | Cause::NotFound) {
            return Err(problem);
        }

        if lane.failures >= MAX_ATTEMPTS {
            self.note(format!(
                "Partition {partition} was not read to its end. {}",
                problem.message
            ));
        }

        Ok(())
    }

    /// Matches one partition's fetched records, and advances its scan. With an `observer`, records
    /// go to it instead of becoming rows.
    async fn process_fetch(
        &mut self,
        lane: &mut PartitionScan,
        fetched: &FetchedPartition,
        matcher: &mut Matcher,
        observer: &mut Option<Observer<'_>>,
    ) {
        let batches = fetched.batches();
        let Some(first) = batches.first() else {
            // No batch fit the fetch size, so ask for more next time.
            lane.batch_bytes = (lane.batch_bytes * 8).min(ROUND_BYTES);
            return;
        };

        lane.readings += 1;
        lane.failures = 0;
        lane.batch_bytes = first.bytes.max(FIRST_CHUNK_SIZE);
        lane.keep = lane.keep.min(self.max_kept);
        let offset = lane.next_offset(self.is_backward);

        // Extend a new chunk back to the start of its first batch, which was fetched anyway.
        let offsets = if self.is_backward && lane.chunk.is_none() {
            lane.unread.start
        } else {
            offset
        }..lane.unread.end;
        let mut reading = FetchedRows {
            rows: Vec::new(),
            has_dropped_rows: false,
            first_offset: offset,
            position: offset,
            bytes: 0,
        };

        let mut found = VecDeque::<(ConsumerRecord, TxnOutcome)>::new();
        let mut found_bytes = 0;
        let mut effort = 0;
        'batches: for batch in &batches {
            for record in batch.records() {
                let record = match record {
                    Ok(record) if record.offset >= offsets.end => break,
                    Ok(record) if record.offset < offsets.start => continue,
                    Ok(record) => record,
                    Err(error) => {
                        self.note(format!(
                            "A batch before offset {} was left out: {error}.",
                            batch.next_offset
                        ));
                        break;
                    }
                };
                effort += 1 + record_memory_bytes(&record) / 256;

                if effort > YIELD_AFTER_RECORDS {
                    effort = 0;
                    tokio::task::yield_now().await;
                }

                self.scanned += 1;
                reading.first_offset = reading.first_offset.min(record.offset);

                let is_hit = matcher.matches_search(&record, batch.txn_outcome).await;
                if let Some(observe) = observer {
                    observe(&record, batch.txn_outcome, is_hit);
                } else if is_hit {
                    let next = record.offset + 1;
                    found_bytes += record_memory_bytes(&record);
                    found.push_back((record, batch.txn_outcome));

                    if !self.is_backward
                        && (found.len() >= lane.keep || found_bytes > MAX_BYTES_PER_FETCH)
                    {
                        reading.position = next;
                        lane.keep *= 4;
                        break 'batches;
                    }

                    // A backward scan keeps only the newest matches.
                    while found.len() > lane.keep
                        || (found_bytes > MAX_BYTES_PER_FETCH && found.len() > 1)
                    {
                        found_bytes -= found
                            .pop_front()
                            .map_or(0, |(record, _)| record_memory_bytes(&record));
                        reading.has_dropped_rows = true;
                    }
                }
            }

            reading.position = batch.next_offset.max(reading.position);
            reading.bytes += batch.bytes;
            if reading.position >= offsets.end {
                break;
            }
        }

        for (record, txn_outcome) in found {
            let text = matcher.row(&record, txn_outcome).await;
            reading.rows.push(Row {
                partition: record.partition,
                offset: record.offset,
                time: record.timestamp,
                text,
            });
        }

        // Give up on a partition whose fetch makes no progress.
        lane.failures = if reading.position > offset {
            0
        } else {
            MAX_ATTEMPTS
        };
        lane.chunk_bytes = (lane.chunk_bytes * 4).min(MAX_CHUNK_SIZE);

        if self.is_backward {
            lane.add_backward(reading);
        } else {
            lane.unread.start = reading.position.min(lane.unread.end);
            lane.rows = reading.rows.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_client_core::RecordHeader;
    use ottla_wire::protocol::batch::TimestampType;

    use super::*;

    #[test]
    fn headers_count_towards_the_bytes_that_a_scan_keeps() {
        let with = |headers: Vec<RecordHeader>| ConsumerRecord {
            topic: "t".into(),
            partition: 0,
            offset: 0,
            leader_epoch: None,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers,
        };

        let header = |bytes: usize| RecordHeader {
            key: Bytes::new(),
            value: Some(Bytes::from(vec![0_u8; bytes])),
        };
        assert!(
            record_memory_bytes(&with(vec![header(MAX_BYTES_PER_FETCH)])) > MAX_BYTES_PER_FETCH
        );
        assert!(
            record_memory_bytes(&with(vec![header(0); MAX_BYTES_PER_FETCH / 16]))
                > MAX_BYTES_PER_FETCH
        );
    }
}
