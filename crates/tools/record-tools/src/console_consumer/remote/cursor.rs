//! Iterates over a partition's remote batches in the order a consumer would see them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_tiered_storage::{AbortedTxn, History, RemoteError, RemoteStorage};
use ottla_wire::protocol::batch::{BatchHeader, BatchView, Batches};

const READ_SIZE: usize = 1 << 20;

/// A contiguous series of remote segments, and its readable offsets.
pub(super) struct SegmentRun {
    pub(super) history: History,
    pub(super) offsets: Range<i64>,
}

pub(super) struct Cursor<'a> {
    storage: &'a RemoteStorage,
    /// The remaining segment runs, and the index of the current segment in the first run.
    runs: &'a [SegmentRun],
    segment: usize,
    offsets: Range<i64>,
    only_committed: bool,
    /// The aborted transactions of the current segment, once loaded.
    aborted: Option<Vec<AbortedTxn>>,
    batches: VecDeque<Batch<'a>>,
}

pub(super) struct Batch<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) bytes: Bytes,
    /// The requested offsets. The batch may extend beyond them at both ends.
    pub(super) wanted: Range<i64>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(
        storage: &'a RemoteStorage,
        runs: &'a [SegmentRun],
        offsets: Range<i64>,
        only_committed: bool,
    ) -> Cursor<'a> {
        Cursor {
            storage,
            runs,
            segment: 0,
            offsets,
            only_committed,
            aborted: None,
            batches: VecDeque::new(),
        }
    }

    /// Returns the next batch that is neither a marker nor hidden by the isolation level.
    pub(super) async fn next(&mut self) -> Result<Option<Batch<'a>>, RemoteError> {
        while self.batches.is_empty() && !self.offsets.is_empty() {
            let Some((run, later)) = self.runs.split_first() else {
                break;
            };

            if self.segment == run.history.segments.len() {
                self.runs = later;
                self.segment = 0;
                continue;
            }

            let is_segment_done = !self.read(run).await?;
            if is_segment_done {
                self.segment += 1;
                self.aborted = None;
            }
        }
        Ok(self.batches.pop_front())
    }

    /// Reads more of the current segment. Returns false at its end.
    async fn read(&mut self, run: &'a SegmentRun) -> Result<bool, RemoteError> {
        let history = &run.history;
        let segment = &history.segments[self.segment];
        let usable = history.offsets_of(segment);
        let start = self.offsets.start.max(usable.start);
        let end = self.offsets.end.min(usable.end).min(run.offsets.end);
        let wanted = start..end;
        if wanted.is_empty() {
            return Ok(false);
        }

        let read = self
            .storage
            .read(segment, wanted.start, wanted.end, READ_SIZE, true)
            .await?;
        let Some(read) = read.filter(|read| !read.records.is_empty()) else {
            return Ok(false);
        };

        if read.is_near_end {
            let following = history.segments[self.segment + 1..]
                .iter()
                .take_while(|next| next.start_offset < self.offsets.end);
            self.storage.prefetch(&mut following.cloned());
        }

        for batch in Batches::new(&read.records).flatten() {
            let header = batch.header();
            if !header.is_control() && !self.is_hidden(history, header).await? {
                let bytes = read.records.slice_ref(batch.bytes());
                self.batches.push_back(Batch {
                    topic: &history.topic,
                    partition: history.partition,
                    bytes,
                    wanted: wanted.clone(),
                });
            }
        }

        self.offsets.start = read.next_offset.min(wanted.end);
        Ok(true)
    }

    /// Returns whether `read_committed` hides this batch, because its transaction was aborted.
    async fn is_hidden(
        &mut self,
        history: &History,
        header: &BatchHeader,
    ) -> Result<bool, RemoteError> {
        if !self.only_committed || !header.is_transactional() {
            return Ok(false);
        }

        if self.aborted.is_none() {
            self.aborted = Some(self.storage.aborted_txns_in(history, self.segment).await?);
        }
        let aborted = self.aborted.as_deref().unwrap_or_default();

        // Only the producer's last transaction that began at or before the batch can contain it.
        let begun = aborted.partition_point(|txn| {
            (txn.producer_id, txn.first_offset) <= (header.producer_id, header.base_offset)
        });
        Ok(aborted[..begun].last().is_some_and(|txn| {
            txn.producer_id == header.producer_id && txn.last_offset > header.base_offset
        }))
    }
}

impl Batch<'_> {
    /// Decompresses the wanted records one by one.
    pub(super) fn records(&self) -> impl Iterator<Item = anyhow::Result<ConsumerRecord>> {
        let view = BatchView::parse(&self.bytes).expect("the cursor has parsed the batch");
        let header = *view.header();
        let partition = self.partition;
        let topic: Arc<str> = self.topic.into();

        let records = view.records().filter(|record| match record {
            Ok(record) => self.wanted.contains(&record.offset),
            Err(_) => true,
        });
        records.map(move |record| match record {
            Ok(record) => Ok(ConsumerRecord {
                topic: topic.clone(),
                partition,
                offset: record.offset,
                leader_epoch: Some(header.partition_leader_epoch).filter(|epoch| *epoch >= 0),
                timestamp: record.timestamp,
                timestamp_type: header.timestamp_type(),
                key: record.key,
                value: record.value,
                headers: record.headers,
            }),
            Err(error) => Err(anyhow::anyhow!(
                "the batch at offset {} of {topic}-{partition} cannot be read: {error}",
                header.base_offset
            )),
        })
    }
}
