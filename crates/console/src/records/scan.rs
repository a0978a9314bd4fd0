//! Fetches and matches the records that a scan needs, from all leaders concurrently.
//!
//! Invariant: a cursor is exactly after the returned rows, so resuming repeats and skips nothing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{Admin, ClientError, ConsumerRecord, ErrorCode, TopicPartition};
use ottla_operations::scan::{self, Direction, FIRST_CHUNK_BYTES, Limits, Wait};
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::fetch::{FetchSpec, FetchedPartition, OffsetBounds, TxnOutcome, fetch};
use super::matcher::Matcher;
use crate::fields::{invalid_field, long_as_string};
use crate::problem::{Cause, Problem, Result, single_result};

/// The total fetch size per round, over all partitions.
const ROUND_BYTES: usize = 8 << 20;
const MAX_CHUNK_BYTES: usize = 512 << 10;
const MAX_ROWS_PER_FETCH: usize = 10_000;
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

/// What is needed to fetch a partition, and to write it into a cursor.
struct PartitionState {
    /// The scan's full offset range, including offsets covered by earlier requests.
    whole: Range<i64>,
    stable: i64,
    /// The fetch size that this partition's batches need. A broker omits a batch that does not fit.
    batch_bytes: usize,
    readings: u32,
    failures: u8,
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
    rows: scan::Scan<Row>,
    limits: Limits,
    partitions: BTreeMap<i32, PartitionState>,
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
        let direction = if is_backward {
            Direction::Older
        } else {
            Direction::Newer
        };
        let limits = Limits {
            rows: limit.clamp(1, MAX_ROWS_PER_FETCH),
            row_bytes: MAX_BYTES_PER_FETCH,
            chunk_bytes: MAX_CHUNK_BYTES,
        };

        let mut ranges = BTreeMap::new();
        let mut partitions = BTreeMap::new();
        for (partition, OffsetBounds { offsets, stable }) in bounds {
            ranges.insert(partition, offsets.clone());
            let state = PartitionState {
                whole: offsets,
                stable,
                batch_bytes: FIRST_CHUNK_BYTES,
                readings: 0,
                failures: 0,
            };
            partitions.insert(partition, state);
        }

        Scan {
            admin,
            topic,
            rows: scan::Scan::new(direction, ranges, limits),
            limits,
            partitions,
            scanned: 0,
            notes: Vec::new(),
        }
    }

    /// Returns the cursor for [`Scan::resume`], or `None` if the scan is complete.
    pub(crate) fn cursor(&self) -> Option<String> {
        let places = self.rows.boundaries().into_iter().map(|(partition, edge)| {
            let whole = &self.partitions[&partition].whole;
            (partition, [whole.start, edge, whole.end])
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

        let direction = self.rows.direction();
        let mut ranges = BTreeMap::new();
        let mut partitions = BTreeMap::new();
        for (partition, [start, edge, end]) in places {
            // If the partition were skipped, the next cursor would treat its records as scanned.
            let mut state = self.partitions.remove(&partition).ok_or_else(|| {
                Cause::Unreachable.because(format!("partition {partition} cannot be read now"))
            })?;
            let unread = match direction {
                Direction::Older => start..edge,
                Direction::Newer => edge..end,
            };

            // Clamp the end in case the log was truncated. The first fetch handles retention.
            let unread_end = unread.end.min(state.whole.end).max(unread.start);
            ranges.insert(partition, unread.start..unread_end);
            state.whole = start..end;
            partitions.insert(partition, state);
        }

        self.rows = scan::Scan::new(direction, ranges, self.limits);
        self.partitions = partitions;
        Ok(())
    }

    /// Returns the number of offsets that remain to be scanned.
    pub(crate) fn left(&self) -> i64 {
        self.rows.left()
    }

    pub(crate) fn covered(&self) -> Value {
        let covered = |(partition, edge): (i32, i64)| {
            let whole = &self.partitions[&partition].whole;
            let (from, to) = match self.rows.direction() {
                Direction::Older => (edge, whole.end),
                Direction::Newer => (whole.start, edge),
            };
            json!({"partition": partition, "from": long_as_string(from), "to": long_as_string(to)})
        };
        self.rows.boundaries().into_iter().map(covered).collect()
    }

    pub(crate) fn is_over(&self) -> bool {
        self.rows.is_over()
    }

    /// Takes the next row by timestamp. With `in_order`, returns `None` if a partition needs a
    /// fetch.
    pub(crate) fn take(&mut self, in_order: bool) -> Option<Row> {
        self.rows
            .take(if in_order { Wait::Always } else { Wait::Never })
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
        let mut pending = self.rows.pending();
        pending.sort_by_key(|next| self.partitions[&next.partition].readings);

        let mut wanted = Vec::new();
        let mut requested_bytes = 0;
        for next in pending {
            let state = &self.partitions[&next.partition];
            let max_bytes = next.max_bytes + state.batch_bytes;
            wanted.push(FetchSpec {
                partition: next.partition,
                offset: next.offset,
                max_bytes,
                is_stable: next.offset < state.stable,
            });
            requested_bytes += max_bytes;
            if requested_bytes >= ROUND_BYTES {
                break;
            }
        }

        let mut has_failed = false;
        for (partition, answer) in fetch(self.admin.cluster(), &self.topic.name, &wanted).await {
            match answer {
                Ok(fetched) => {
                    self.process_fetch(partition, &fetched, matcher, &mut observer)
                        .await
                }
                Err(error) => {
                    has_failed = true;
                    self.handle_error(partition, error).await?;
                }
            }
        }

        if has_failed {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }

        if self.rows.buffered_bytes() > MAX_BUFFERED_BYTES {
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
    async fn handle_error(&mut self, partition: i32, error: ClientError) -> Result<()> {
        let mut log_start = 0;
        if error.is(ErrorCode::OffsetOutOfRange) {
            let spec = [(
                TopicPartition::new(&self.topic.name, partition),
                OffsetSpec::Earliest,
            )]
            .into();
            log_start = single_result(
                self.admin
                    .list_offsets(&spec, IsolationLevel::ReadUncommitted)
                    .await,
            )?
            .offset;
        }

        let were_deleted = self.rows.confine(partition, log_start..i64::MAX);
        if were_deleted {
            self.note(format!(
                "Records of partition {partition} were deleted before they were read."
            ));
        }

        let problem = Problem::from(error);
        if matches!(problem.cause, Cause::Denied | Cause::NotFound) {
            return Err(problem);
        }

        let Some(state) = self.partitions.get_mut(&partition) else {
            return Ok(());
        };
        state.failures = if were_deleted { 0 } else { state.failures + 1 };
        if state.failures >= MAX_ATTEMPTS {
            self.rows.abandon(partition);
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
        partition: i32,
        fetched: &FetchedPartition,
        matcher: &mut Matcher,
        observer: &mut Option<Observer<'_>>,
    ) {
        let (Some(state), Some(mut found)) = (
            self.partitions.get_mut(&partition),
            self.rows.collector(partition),
        ) else {
            return;
        };

        let batches = fetched.batches();
        let Some(first) = batches.first() else {
            // No batch fit the fetch size, so ask for more next time.
            state.batch_bytes = (state.batch_bytes * 8).min(ROUND_BYTES);
            return;
        };
        state.readings += 1;
        state.failures = 0;
        state.batch_bytes = first.bytes.max(FIRST_CHUNK_BYTES);

        let mut position = found.fetch_offset();
        let mut bytes = 0;
        let mut effort = 0;
        for batch in &batches {
            for record in batch.records() {
                let record = match record {
                    Ok(record) if found.is_done(record.offset) => break,
                    Ok(record) if found.visit(record.offset, record.timestamp) => record,
                    Ok(_) => continue,
                    Err(error) => {
                        self.note(format!(
                            "A batch before offset {} was left out: {error}.",
                            batch.next_offset
                        ));
                        break;
                    }
                };
                let record_bytes = record_memory_bytes(&record);

                effort += 1 + record_bytes / 256;
                if effort > YIELD_AFTER_RECORDS {
                    effort = 0;
                    tokio::task::yield_now().await;
                }

                self.scanned += 1;
                let is_hit = matcher.matches_search(&record, batch.txn_outcome).await;
                if let Some(observe) = observer {
                    observe(&record, batch.txn_outcome, is_hit);
                } else if is_hit {
                    found.push((record, batch.txn_outcome), record_bytes);
                }
            }

            position = position.max(batch.next_offset);
            bytes += batch.bytes;
            if found.is_done(position) {
                break;
            }
        }

        let has_advanced = position > found.fetch_offset();
        let render = async |(record, txn_outcome): (ConsumerRecord, TxnOutcome)| {
            let text = matcher.row(&record, txn_outcome).await;
            let text_bytes = text.len();
            let row = Row {
                partition,
                offset: record.offset,
                time: record.timestamp,
                text,
            };
            (row, text_bytes)
        };
        let rows = found.map(render).await;
        self.rows.add(rows, position, bytes);

        if !has_advanced {
            self.rows.abandon(partition);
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
