//! One partition's data from a Fetch response, decoded lazily one batch at a time.
//!
//! The caller can borrow records instead of owning them, which is cheaper. A compressed batch is
//! decompressed as a whole, because that is faster than streaming. Messages of the formats before
//! Kafka 0.11 are supported too, because upgraded clusters still have them.
//!
//! Invariant: records are returned in offset order, starting at the fetch offset. A batch is
//! decompressed only after the previous batch is consumed.
//!
//! Source: `CompletedFetch` (control batches, trimming).

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{
    BatchError, BatchView, DecompressionLimits, OldMessage, OldMessages, Record, TimestampType,
};
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;

use super::aborted::AbortedFilter;
use super::{ConsumerRecord, LentRecord};
use crate::admin::IsolationLevel;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOptions {
    pub(crate) isolation_level: IsolationLevel,
    pub(crate) check_crcs: bool,
}

pub(super) type RecordVisitor<'a> = dyn FnMut(&LentRecord<'_>) + 'a;

pub(crate) struct CompletedFetch {
    pub(super) partition: TopicPartition,
    pub(super) topic: Arc<str>,
    /// The serial number of the assignment or seek that this fetch belongs to.
    pub(super) serial: u64,
    reading: ReadOptions,
    bytes: Bytes,
    /// The position in `bytes` of the current batch, and of the next one.
    batch_at: usize,
    at: usize,
    /// Whether `at` has already advanced past the current batch.
    is_open: bool,
    next_offset: i64,
    last_epoch: Option<i32>,
    records: VecDeque<Record>,
    /// The unread records of a legacy-format message.
    messages: Option<OldMessages>,
    /// The decompressed bytes of a batch with borrowed records. The memory is reused.
    unpacked: Vec<u8>,
    timestamp_type: TimestampType,
    /// The next offset after all records of the batch have been read.
    batch_end: i64,
    aborted: AbortedFilter,
}

impl CompletedFetch {
    pub(crate) fn new(
        partition: TopicPartition,
        serial: u64,
        fetch_offset: i64,
        bytes: Bytes,
        aborted: Vec<AbortedTransaction>,
        reading: ReadOptions,
    ) -> CompletedFetch {
        CompletedFetch {
            topic: Arc::from(partition.topic.as_str()),
            partition,
            serial,
            reading,
            bytes,
            batch_at: 0,
            at: 0,
            is_open: false,
            next_offset: fetch_offset,
            last_epoch: None,
            records: VecDeque::new(),
            messages: None,
            unpacked: Vec::new(),
            timestamp_type: TimestampType::CreateTime,
            batch_end: fetch_offset,
            aborted: AbortedFilter::new(aborted),
        }
    }

    /// Returns the next fetch offset: the end of the last complete batch, if there is one.
    pub(super) fn end(&self) -> Option<i64> {
        let mut rest = self.bytes.slice(self.at..);
        let mut end = None;
        while let Ok((size, next_offset)) = size_and_next_offset(&rest) {
            rest = rest.slice(size..);
            end = Some(next_offset);
        }
        end
    }

    /// Returns the leader epoch of the last whole batch.
    pub(super) fn end_epoch(&self) -> Option<i32> {
        let mut rest = &self.bytes[self.at..];
        let mut epoch = None;
        while let Ok(batch) = BatchView::parse(rest) {
            epoch = Some(batch.header().partition_leader_epoch).filter(|epoch| *epoch >= 0);
            rest = &rest[batch.bytes().len()..];
        }
        epoch
    }

    /// Returns the size of the batches that were opened so far.
    pub(super) fn bytes_read(&self) -> usize {
        self.at
    }

    /// Returns the size of the first batch, or 0 if it is not whole.
    pub(super) fn first_batch_bytes(&self) -> usize {
        size_and_next_offset(&self.bytes).map_or(0, |(size, _)| size)
    }

    /// Returns the producer id of the current batch, if it has one.
    pub(crate) fn producer_id(&self) -> Option<i64> {
        let batch = BatchView::parse(&self.bytes[self.batch_at..]).ok()?;
        Some(batch.header().producer_id).filter(|id| *id >= 0)
    }

    /// Returns why the response does not start with a whole batch.
    pub(super) fn first_error(&self) -> BatchError {
        let needed = self.bytes.len();
        size_and_next_offset(&self.bytes)
            .err()
            .unwrap_or(BatchError::Truncated {
                position: 0,
                needed,
                available: needed,
            })
    }

    /// Returns the next offset to read, and the leader epoch of the last batch that was read.
    pub(crate) fn position(&self) -> (i64, Option<i32>) {
        (self.next_offset, self.last_epoch)
    }

    /// Returns the next record; `None` if there are no more.
    pub(crate) fn next(&mut self) -> Result<Option<ConsumerRecord>, BatchError> {
        loop {
            while let Some(record) = self.records.pop_front() {
                // Brokers send whole batches, so skip records before the fetch offset.
                if record.offset < self.next_offset {
                    continue;
                }
                self.next_offset = record.offset + 1;
                return Ok(Some(ConsumerRecord {
                    topic: Arc::clone(&self.topic),
                    partition: self.partition.partition,
                    offset: record.offset,
                    leader_epoch: self.last_epoch,
                    timestamp: record.timestamp,
                    timestamp_type: self.timestamp_type,
                    key: record.key,
                    value: record.value,
                    headers: record.headers,
                }));
            }

            // Only messages in a format before Kafka 0.11 take this path.
            if let Some(message) = self.next_message()? {
                if message.offset < self.next_offset {
                    continue;
                }
                self.next_offset = message.offset.saturating_add(1);
                return Ok(Some(ConsumerRecord {
                    topic: Arc::clone(&self.topic),
                    partition: self.partition.partition,
                    offset: message.offset,
                    leader_epoch: None,
                    timestamp: message.timestamp,
                    timestamp_type: self.timestamp_type,
                    key: message.key,
                    value: message.value,
                    headers: Vec::new(),
                }));
            }

            // Compaction may have removed the batch's last records.
            self.next_offset = self.next_offset.max(self.batch_end);
            if !self.next_batch()? {
                return Ok(None);
            }
        }
    }

    /// Returns whether all records of the current batch have been taken.
    pub(crate) fn is_between_batches(&self) -> bool {
        self.records.is_empty() && self.messages.is_none()
    }

    /// Skips the batch that [`CompletedFetch::next`] could not read. Returns the next offset, or
    /// `None` if the batch header is unreadable.
    pub(crate) fn skip_batch(&mut self) -> Option<i64> {
        self.records.clear();
        self.messages = None;
        if !self.is_open {
            let (size, end) = size_and_next_offset(&self.bytes.slice(self.at..)).ok()?;
            self.at += size;
            self.batch_end = end;
        }
        Some(self.batch_end)
    }

    /// Passes the records of the next batch, or the rest of the current one, to `visit` as borrowed
    /// records. Uncompressed records need no allocation and no reference count. Returns their
    /// number; `None` if there are no more.
    pub(super) fn visit_batch(
        &mut self,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<Option<usize>, BatchError> {
        let mut count = 0;
        if !self.records.is_empty() || self.messages.take().is_some() {
            // Already decoded records cannot be borrowed, so reread the batch.
            self.at = self.batch_at;
            self.records.clear();
        }

        let rest = self.bytes.slice(self.at..);
        let Some(batch) = self.open_batch(&rest)? else {
            return Ok(None);
        };

        while let Some(message) = self.next_message()? {
            if message.offset >= self.next_offset {
                self.next_offset = message.offset.saturating_add(1);
                count += 1;
                visit(&LentRecord {
                    topic_partition: &self.partition,
                    leader_epoch: None,
                    timestamp_type: self.timestamp_type,
                    record: message.as_record(),
                });
            }
        }

        if let Some(batch) = batch {
            let CompletedFetch {
                partition,
                next_offset,
                last_epoch,
                timestamp_type,
                unpacked,
                ..
            } = self;
            let unpacked = batch.unpack(DecompressionLimits::default(), unpacked)?;
            batch.visit_unpacked::<BatchError>(unpacked, |record| {
                if record.offset >= *next_offset {
                    *next_offset = record.offset + 1;
                    count += 1;
                    visit(&LentRecord {
                        topic_partition: partition,
                        leader_epoch: *last_epoch,
                        timestamp_type: *timestamp_type,
                        record,
                    });
                }
                Ok(())
            })?;
        }

        // Compaction may have removed the batch's last records, so advance to the batch's end.
        self.next_offset = self.next_offset.max(self.batch_end);
        Ok(Some(count))
    }

    /// Reads the next batch into `records`. Returns false if there is no whole batch.
    fn next_batch(&mut self) -> Result<bool, BatchError> {
        let rest = self.bytes.slice(self.at..);
        let Some(batch) = self.open_batch(&rest)? else {
            return Ok(false);
        };

        if let Some(batch) = batch {
            let mut unpacked = Vec::new();
            let owner = match batch.unpack(DecompressionLimits::default(), &mut unpacked)? {
                // The records of an uncompressed batch keep the whole response in memory.
                plain if std::ptr::eq(plain, batch.payload()) => rest.slice_ref(plain),
                _ => Bytes::from(unpacked),
            };

            let records = &mut self.records;
            batch.visit_unpacked::<BatchError>(&owner, |record| {
                records.push_back(record.to_record_in(&owner));
                Ok(())
            })?;
        }
        Ok(true)
    }

    /// Returns the next record of the current message in an old format.
    fn next_message(&mut self) -> Result<Option<OldMessage>, BatchError> {
        let Some(messages) = &mut self.messages else {
            return Ok(None);
        };
        let next = messages
            .next()
            .transpose()
            .map_err(BatchError::InvalidBatch)?;
        let Some(message) = next else {
            self.messages = None;
            return Ok(None);
        };

        if self.reading.check_crcs {
            message.verify_crc()?;
        }
        Ok(Some(message))
    }

    /// Moves past the old message at the start of `rest`. Returns false if it is incomplete.
    fn open_message(&mut self, rest: &Bytes) -> Result<bool, BatchError> {
        let message = match OldMessage::first_of(rest) {
            Ok(message) => message,
            Err(BatchError::Truncated { .. }) => return Ok(false),
            Err(error) => return Err(error),
        };
        let messages = message.messages().map_err(BatchError::InvalidBatch)?;

        self.batch_at = self.at;
        self.at += message.size_bytes as usize;
        self.is_open = true;
        self.batch_end = message.offset.saturating_add(1);
        self.last_epoch = None;
        self.timestamp_type = message.time();
        self.messages = Some(messages);
        Ok(true)
    }

    /// Moves past the batch at the start of `rest`. Returns `None` if it is incomplete, and
    /// `Some(None)` for a control batch, an aborted batch or a message in an old format.
    fn open_batch<'a>(
        &mut self,
        rest: &'a Bytes,
    ) -> Result<Option<Option<BatchView<'a>>>, BatchError> {
        self.is_open = false;
        let batch = match BatchView::parse(rest) {
            Ok(batch) => batch,
            Err(BatchError::OldMagic { .. }) => {
                return Ok(self.open_message(rest)?.then_some(None));
            }
            // The broker truncates the last batch at the size limit.
            Err(BatchError::Truncated { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        if self.reading.check_crcs {
            batch.verify_crc()?;
        }

        let header = *batch.header();
        self.batch_at = self.at;
        self.at += batch.bytes().len();
        self.is_open = true;
        self.batch_end = header.next_offset();
        self.last_epoch =
            (header.partition_leader_epoch >= 0).then_some(header.partition_leader_epoch);
        self.timestamp_type = header.timestamp_type();

        let is_aborted = self.reading.isolation_level == IsolationLevel::ReadCommitted
            && self.aborted.is_aborted(&batch)?;
        Ok(Some((!is_aborted && !header.is_control()).then_some(batch)))
    }
}

/// Returns the size of the batch or old message at the start of `rest`, and the offset after it.
fn size_and_next_offset(rest: &Bytes) -> Result<(usize, i64), BatchError> {
    match BatchView::parse(rest) {
        Ok(batch) => Ok((batch.bytes().len(), batch.header().next_offset())),
        Err(BatchError::OldMagic { .. }) => {
            let message = OldMessage::first_of(rest)?;
            Ok((
                message.size_bytes as usize,
                message.offset.saturating_add(1),
            ))
        }
        Err(error) => Err(error),
    }
}
