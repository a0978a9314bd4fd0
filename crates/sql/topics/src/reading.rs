//! Merges partitions in timestamp order, so that results do not depend on fetch timing. Records
//! without headers need no allocation.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use ottla_client_core::consumer::LentRecord;
use ottla_client_core::{ConsumerRecord, RecordHeader, TopicPartition};
use ottla_sql_formats::Part;
use ottla_wire::protocol::batch::TimestampType;

use crate::cluster::{Cluster, OffsetRanges, POLL_TIMEOUT, count_offsets};
use crate::worker::{Progress, Worker};

/// Replaces a record's key and value by JSON, if the user has chosen their formats.
pub(crate) type Converter = dyn Fn(&mut ConsumerRecord) + Send + Sync;

/// A partition is paused at this many buffered bytes, until the others catch up.
const MAX_WAITING_BYTES: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    pub(crate) topic: &'a Arc<str>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    /// The value before it was converted from a format that the user has chosen.
    pub(crate) stored_value: Option<&'a [u8]>,
    pub(crate) headers: &'a [RecordHeader],
}

impl<'a> Record<'a> {
    pub(crate) fn from_consumer_record(record: &'a ConsumerRecord) -> Record<'a> {
        let ConsumerRecord {
            topic,
            partition,
            offset,
            timestamp,
            key,
            value,
            headers,
            ..
        } = record;
        Record {
            topic,
            partition: *partition,
            offset: *offset,
            timestamp: *timestamp,
            key: key.as_deref(),
            value: value.as_deref(),
            stored_value: value.as_deref(),
            headers,
        }
    }

    pub(crate) fn owned(&self) -> ConsumerRecord {
        ConsumerRecord {
            topic: Arc::clone(self.topic),
            partition: self.partition,
            offset: self.offset,
            leader_epoch: None,
            timestamp: self.timestamp,
            timestamp_type: TimestampType::CreateTime,
            key: self.key.map(Bytes::copy_from_slice),
            value: self.value.map(Bytes::copy_from_slice),
            headers: self.headers.to_vec(),
        }
    }

    pub(crate) fn part(&self, part: Part) -> Option<&'a [u8]> {
        if part == Part::Key {
            self.key
        } else {
            self.value
        }
    }

    pub(crate) fn schema_id_header(&self, part: Part) -> Option<&'a [u8]> {
        self.headers
            .iter()
            .rfind(|header| header.key == part.header().as_bytes())?
            .value
            .as_deref()
    }

    pub(crate) fn size(&self) -> usize {
        self.key.map_or(0, <[u8]>::len) + self.value.map_or(0, <[u8]>::len)
    }

    pub(crate) fn place(&self) -> String {
        format!(
            "{}, partition {}, offset {}",
            self.topic, self.partition, self.offset
        )
    }
}

/// A buffered record, whose key and value are in its partition's byte buffer.
#[derive(Default)]
struct BufferedRecord {
    offset: i64,
    timestamp: i64,
    key_bytes: Option<usize>,
    value_bytes: Option<usize>,
    /// The size of the stored value, which follows a converted one.
    stored_bytes: Option<usize>,
    headers: Vec<RecordHeader>,
}

impl BufferedRecord {
    fn size(&self) -> usize {
        self.key_bytes.unwrap_or(0) + self.value_bytes.unwrap_or(0) + self.stored_bytes.unwrap_or(0)
    }
}

fn header_bytes(headers: &[RecordHeader]) -> usize {
    headers
        .iter()
        .map(|header| {
            size_of::<RecordHeader>()
                + header.key.len()
                + header.value.as_ref().map_or(0, Bytes::len)
        })
        .sum()
}

struct PartitionBuffer {
    partition: TopicPartition,
    topic: Arc<str>,
    span: Range<i64>,
    waiting: VecDeque<BufferedRecord>,
    bytes: Vec<u8>,
    /// The position of the first buffered record in `bytes`.
    front: usize,
    header_bytes: usize,
    position: i64,
    is_paused: bool,
}

impl PartitionBuffer {
    fn is_fetched(&self) -> bool {
        self.position >= self.span.end
    }

    fn is_stalled(&self) -> bool {
        self.waiting.is_empty() && !self.is_fetched()
    }

    fn size(&self) -> usize {
        self.bytes.len() - self.front
            + self.header_bytes
            + self.waiting.len() * size_of::<BufferedRecord>()
    }

    fn record<'a>(&'a self, start: usize, slot: &'a BufferedRecord) -> Record<'a> {
        let (key, rest) = self.bytes[start..].split_at(slot.key_bytes.unwrap_or(0));
        let (value, rest) = rest.split_at(slot.value_bytes.unwrap_or(0));
        let value = slot.value_bytes.map(|_| value);
        Record {
            topic: &self.topic,
            partition: self.partition.partition,
            offset: slot.offset,
            timestamp: slot.timestamp,
            key: slot.key_bytes.map(|_| key),
            value,
            stored_value: slot.stored_bytes.map(|length| &rest[..length]).or(value),
            headers: &slot.headers,
        }
    }

    fn push(&mut self, lent: &LentRecord<'_>, keeps_headers: bool, convert: Option<&Converter>) {
        let record = &lent.record;
        // Reclaim the bytes of consumed records once they exceed a quarter of the buffer.
        if self.front > self.bytes.len() / 4 {
            self.bytes.drain(..std::mem::take(&mut self.front));
        }

        // A header may name the format or the Protobuf message that the converter has to read.
        let is_kept = |name: &[u8]| {
            keeps_headers
                || convert.is_some()
                || [Part::Key, Part::Value]
                    .iter()
                    .any(|part| name == part.header().as_bytes())
        };
        let headers = || {
            let kept = record.headers().filter(|(name, _)| is_kept(name));
            kept.map(|(name, value)| RecordHeader {
                key: Bytes::copy_from_slice(name),
                value: value.map(Bytes::copy_from_slice),
            })
            .collect()
        };

        let headers: Vec<RecordHeader> = if record.header_count() > 0 {
            headers()
        } else {
            Vec::new()
        };
        self.header_bytes += header_bytes(&headers);

        let stored = Record {
            topic: &self.topic,
            partition: self.partition.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key,
            value: record.value,
            stored_value: record.value,
            headers: &headers,
        };
        let converted = convert.map(|convert| {
            let mut owned = stored.owned();
            convert(&mut owned);
            owned
        });
        let parts = match &converted {
            Some(converted) => [
                converted.key.as_deref(),
                converted.value.as_deref(),
                record.value,
            ],
            None => [record.key, record.value, None],
        };

        for bytes in parts.into_iter().flatten() {
            self.bytes.extend_from_slice(bytes);
        }
        let [key_bytes, value_bytes, stored_bytes] = parts.map(|bytes| bytes.map(<[u8]>::len));
        self.waiting.push_back(BufferedRecord {
            offset: record.offset,
            timestamp: record.timestamp,
            key_bytes,
            value_bytes,
            stored_bytes,
            headers,
        });
    }
}

/// A merged scan of partitions. Only one can be active, because scans share the consumer.
pub(crate) struct MergeReader<'a> {
    cluster: &'a Cluster,
    worker: &'a Worker,
    convert: Option<&'a Converter>,
    /// Whether all headers are kept, and not only those with schema ids.
    keeps_headers: bool,
    /// Sorted by partition.
    lanes: Vec<PartitionBuffer>,
    /// Each partition's first timestamp. Empty while an older record may still arrive.
    heads: BinaryHeap<Reverse<(i64, usize)>>,
    /// The current record: its partition buffer, byte position and metadata.
    current: (usize, usize, BufferedRecord),
    total: u64,
    pub(crate) count: u64,
}

impl<'a> MergeReader<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        worker: &'a Worker,
        convert: Option<&'a Converter>,
        spans: &OffsetRanges,
        keeps_headers: bool,
    ) -> anyhow::Result<MergeReader<'a>> {
        let lane = |(partition, span): (&TopicPartition, &Range<i64>)| PartitionBuffer {
            partition: partition.clone(),
            topic: partition.topic.as_str().into(),
            span: span.clone(),
            waiting: VecDeque::new(),
            bytes: Vec::new(),
            front: 0,
            header_bytes: 0,
            position: span.start,
            is_paused: false,
        };

        let lanes: Vec<PartitionBuffer> = spans
            .iter()
            .filter(|(_, span)| !span.is_empty())
            .map(lane)
            .collect();
        cluster.assign(
            lanes
                .iter()
                .map(|lane| (lane.partition.clone(), lane.span.start))
                .collect(),
        )?;

        let (heads, current) = Default::default();
        Ok(MergeReader {
            cluster,
            worker,
            convert,
            keeps_headers,
            lanes,
            heads,
            current,
            total: count_offsets(spans),
            count: 0,
        })
    }

    /// Advances to the next record. Returns false if [`MergeReader::fetch`] must run first.
    pub(crate) fn advance(&mut self) -> bool {
        let Some(mut head) = self.heads.peek_mut() else {
            return false;
        };
        let Reverse((_, index)) = *head;
        let lane = &mut self.lanes[index];
        let slot = lane.waiting.pop_front().unwrap_or_default();
        lane.header_bytes -= header_bytes(&slot.headers);

        let start = lane.front;
        lane.front += slot.size();

        match lane.waiting.front() {
            Some(next) => {
                // Dropping `head` re-sorts the heap by the partition's next timestamp.
                head.0.0 = next.timestamp;
                drop(head);
            }
            None => _ = PeekMut::pop(head),
        }

        if lane.is_stalled() {
            self.heads.clear();
        }

        self.current = (index, start, slot);
        self.count += 1;
        true
    }

    /// Returns the current record, which is valid until the next fetch.
    pub(crate) fn current(&self) -> Record<'_> {
        let (index, start, slot) = &self.current;
        self.lanes[*index].record(*start, slot)
    }

    /// Fetches up to `max_bytes` ahead, and returns the buffered records without consuming them.
    pub(crate) fn read_ahead(
        &mut self,
        max_bytes: usize,
    ) -> anyhow::Result<impl Iterator<Item = Record<'_>>> {
        let worker = self.worker;
        worker.wait(self.fill(max_bytes))?;
        self.heads.clear();
        Ok(self.lanes.iter().flat_map(|lane| {
            lane.waiting.iter().scan(lane.front, move |start, slot| {
                let record = lane.record(*start, slot);
                *start += slot.size();
                Some(record)
            })
        }))
    }

    /// Fetches until the oldest record can be determined. Returns false at the end of the scan.
    pub(crate) fn fetch(&mut self) -> anyhow::Result<bool> {
        let worker = self.worker;
        worker.wait(self.fill(0))?;
        let head = |(index, lane): (usize, &PartitionBuffer)| {
            lane.waiting
                .front()
                .map(|slot| Reverse((slot.timestamp, index)))
        };
        self.heads.clear();
        self.heads
            .extend(self.lanes.iter().enumerate().filter_map(head));

        let passed = |lane: &PartitionBuffer| {
            lane.waiting
                .front()
                .map_or(lane.span.end, |slot| slot.offset)
                .abs_diff(lane.span.start)
        };
        worker.set_progress(self.heads.peek().map(|Reverse((_, index))| Progress {
            topic: Arc::clone(&self.lanes[*index].topic),
            read: self.lanes.iter().map(passed).sum(),
            total: self.total,
        }));
        Ok(!self.heads.is_empty())
    }

    /// Starts a scan of the records after `spans`, which only [`MergeReader::poll_new_records`]
    /// extends.
    pub(crate) fn seek_to_ends(&mut self, spans: &OffsetRanges) -> anyhow::Result<()> {
        let endless = spans
            .iter()
            .map(|(partition, span)| (partition.clone(), span.end..i64::MAX))
            .collect();
        *self = MergeReader::new(
            self.cluster,
            self.worker,
            self.convert,
            &endless,
            self.keeps_headers,
        )?;
        self.lanes
            .iter_mut()
            .for_each(|lane| lane.span.end = lane.span.start);
        Ok(())
    }

    /// Extends the scan by the records that arrive in one poll.
    pub(crate) fn poll_new_records(&mut self) -> anyhow::Result<()> {
        let lanes = &mut self.lanes;
        let cluster = self.cluster;

        let keeps_headers = self.keeps_headers;
        let convert = self.convert;
        let visit = |lent: &LentRecord<'_>| {
            let Ok(index) = lanes.binary_search_by(|lane| lane.partition.cmp(lent.topic_partition))
            else {
                return;
            };
            let lane = &mut lanes[index];
            lane.push(lent, keeps_headers, convert);
            lane.position = lent.record.offset.saturating_add(1);
            lane.span.end = lane.position;
        };

        self.worker.wait(async {
            Ok(cluster
                .consumer
                .poll_visit(POLL_TIMEOUT, visit)
                .await
                .map(drop)?)
        })?;

        self.fetch()?;
        self.worker.set_progress(None);
        Ok(())
    }

    /// Returns each partition's first unprocessed offset. The current record counts as unprocessed.
    pub(crate) fn next_offsets(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        self.lanes.iter().enumerate().map(|(index, lane)| {
            let next = if index == self.current.0 {
                Some(&self.current.2)
            } else {
                lane.waiting.front()
            };
            (
                lane.partition.clone(),
                next.map_or(lane.position.min(lane.span.end), |slot| slot.offset),
            )
        })
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.lanes
            .iter()
            .all(|lane| lane.waiting.is_empty() && lane.is_fetched())
    }

    pub(crate) fn next(&mut self) -> anyhow::Result<Option<Record<'_>>> {
        Ok((self.advance() || self.fetch()? && self.advance()).then(|| self.current()))
    }

    fn is_reading_ahead(&self, max_bytes: usize) -> bool {
        self.lanes.iter().map(PartitionBuffer::size).sum::<usize>() < max_bytes
            && !self.lanes.iter().all(PartitionBuffer::is_fetched)
    }

    async fn fill(&mut self, bytes_ahead: usize) -> anyhow::Result<()> {
        // Measure idleness in polls, not wall time, because a blocked sink also stalls fetches.
        let mut idle = Duration::ZERO;
        let limit = self.cluster.admin.cluster().call_timeout();

        // A partition with a drained buffer may still be paused.
        self.note_positions(bytes_ahead).await?;

        while self.lanes.iter().any(PartitionBuffer::is_stalled)
            || self.is_reading_ahead(bytes_ahead)
        {
            let lanes = &mut self.lanes;
            let keeps_headers = self.keeps_headers;
            let convert = self.convert;
            let mut index = 0;
            let visit = |lent: &LentRecord<'_>| {
                if lanes[index].partition != *lent.topic_partition {
                    let Ok(found) =
                        lanes.binary_search_by(|lane| lane.partition.cmp(lent.topic_partition))
                    else {
                        return;
                    };
                    index = found;
                }
                if lent.record.offset < lanes[index].span.end {
                    lanes[index].push(lent, keeps_headers, convert);
                }
            };

            self.cluster
                .consumer
                .poll_visit(POLL_TIMEOUT, visit)
                .await?;
            idle = if self.note_positions(bytes_ahead).await? {
                Duration::ZERO
            } else {
                idle + POLL_TIMEOUT
            };

            if idle > limit {
                bail!(
                    "the brokers have sent no record for {} ms",
                    limit.as_millis()
                );
            }
        }

        Ok(())
    }

    /// Pauses partitions with full buffers. Returns whether any position advanced.
    async fn note_positions(&mut self, bytes_ahead: usize) -> anyhow::Result<bool> {
        let is_reading_ahead = self.is_reading_ahead(bytes_ahead);
        let consumer = &self.cluster.consumer;
        let mut has_moved = false;
        for lane in self.lanes.iter_mut().filter(|lane| !lane.is_fetched()) {
            let position = consumer.position(&lane.partition).await?;
            has_moved |= lane.position != position;
            lane.position = position;
            let should_pause =
                lane.is_fetched() || lane.size() >= MAX_WAITING_BYTES && !is_reading_ahead;
            match (
                std::mem::replace(&mut lane.is_paused, should_pause),
                should_pause,
            ) {
                (false, true) => consumer.pause(std::slice::from_ref(&lane.partition))?,
                (true, false) => consumer.resume(std::slice::from_ref(&lane.partition))?,
                _ => {}
            }
        }
        Ok(has_moved)
    }
}
