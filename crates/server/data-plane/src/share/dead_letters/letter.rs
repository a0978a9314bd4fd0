//! The records of a dead letter queue: their headers, and the copies of keys and values. Sources:
//! `ShareGroupDLQStateManager.headers`, `ShareGroupDLQRecordFetcher`.
//!
//! Differs: if the original record cannot be copied, an extra header gives the reason.

use bytes::Bytes;
use ottla_log::storage::log::Log;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{
    BatchBuilder, BatchError, Batches, DecompressionLimits, RecordHeader,
};
use ottla_wire::protocol::compression::Compression;

use crate::share::in_flight::DeadLetterCause;
use crate::share::share_partition::DeadRecord;

/// The maximum bytes to read, copy and send at a time. A single batch or record may exceed it.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
const NO_RECORD: &str = "the topic has no record at this offset";

/// How much of the original record a dead-letter record carries.
pub(super) enum CopiedContent {
    /// The group has record copying disabled.
    HeadersOnly,
    Copied {
        key: Option<Bytes>,
        value: Option<Bytes>,
    },
    /// The key and value could not be copied, for this reason.
    Uncopied(String),
}

pub(super) struct DeadLetter {
    pub(super) record: DeadRecord,
    pub(super) content: CopiedContent,
}

impl DeadLetter {
    fn headers_only(record: DeadRecord, reason: &str) -> DeadLetter {
        DeadLetter {
            record,
            content: CopiedContent::Uncopied(reason.to_owned()),
        }
    }

    fn headers(&self, group_id: &str, source: &TopicPartition) -> Vec<RecordHeader> {
        let header = |key: &'static str, value: String| RecordHeader {
            key: key.into(),
            value: Some(value.into()),
        };
        let message = match self.record.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryCountExceeded => {
                "Offset delivery count exceeded the threshold."
            }
        };

        let mut headers = vec![
            header("__dlq.errors.topic", source.topic.clone()),
            header("__dlq.errors.partition", source.partition.to_string()),
            header("__dlq.errors.offset", self.record.offset.to_string()),
            header("__dlq.errors.group", group_id.to_owned()),
            header(
                "__dlq.errors.delivery.count",
                self.record.delivery_count.to_string(),
            ),
            header("__dlq.errors.message", message.to_owned()),
        ];

        if let CopiedContent::Uncopied(reason) = &self.content {
            headers.push(header("ottla.dlq.copy.error", reason.clone()));
        }

        headers
    }
}

/// Batches as many dead-letter records as fit `max_bytes`, at least one. Also returns their count.
pub(super) fn build_batch(
    letters: &[DeadLetter],
    group_id: &str,
    source: &TopicPartition,
    now_ms: i64,
    max_bytes: usize,
) -> Result<(Bytes, usize), BatchError> {
    let mut builder = BatchBuilder::new(Compression::None);
    let mut count = 0;
    for letter in letters {
        let (key, value) = match &letter.content {
            CopiedContent::Copied { key, value } => (key.as_deref(), value.as_deref()),
            CopiedContent::HeadersOnly | CopiedContent::Uncopied(_) => (None, None),
        };
        let headers = letter.headers(group_id, source);
        if !builder.has_room_for(max_bytes.min(CHUNK_BYTES), now_ms, key, value, &headers) {
            break;
        }
        builder.append(now_ms, key, value, &headers)?;
        count += 1;
    }
    Ok((builder.finish()?, count))
}

/// Builds dead-letter records for a non-empty prefix of the sorted `records`, with one log read.
/// Records above `max_bytes` are not copied. `remote` holds batches that are not on disk.
pub(super) fn copy_records(
    log: &Log,
    remote: Option<&Bytes>,
    records: &[DeadRecord],
    max_bytes: usize,
) -> Result<Vec<DeadLetter>, String> {
    let mut copier = Copier {
        records,
        letters: Vec::new(),
        copied_bytes: 0,
        max_bytes,
    };
    copier.skip_to(
        log.log_start_offset(),
        "the record was deleted from its topic",
    );

    let Some(first) = copier.wanted() else {
        return Ok(copier.letters);
    };
    let bytes = match remote {
        Some(bytes) => bytes.clone(),
        None if first.offset < log.log_end_offset() => log
            .read_verified(first.offset, CHUNK_BYTES)
            .map_err(|error| format!("offset {} cannot be read: {error}", first.offset))?,
        // The log was truncated by an unclean leader election.
        None => Bytes::new(),
    };

    if bytes.is_empty() {
        copier.skip_to(i64::MAX, NO_RECORD);
    }

    for batch in Batches::new(&bytes).map_while(Result::ok) {
        let (Some(wanted), header) = (copier.wanted(), batch.header()) else {
            break;
        };
        let end = header.last_offset().saturating_add(1);
        if wanted.offset < end && !header.is_control() {
            // `Err(None)` stops early, so that the rest of the batch is not decompressed.
            let visited = batch.visit_records::<Option<BatchError>>(
                DecompressionLimits::default(),
                |record| {
                    copier.offer(record.offset, record.key, record.value);
                    if copier.wanted().is_some() {
                        Ok(())
                    } else {
                        Err(None)
                    }
                },
            );
            if let Err(Some(error)) = visited {
                copier.skip_to(end, &format!("the record cannot be read: {error}"));
            }
        }

        copier.skip_to(end, NO_RECORD);
    }

    Ok(copier.letters)
}

/// Matches undeliverable offsets with the log's records, in offset order.
struct Copier<'a> {
    records: &'a [DeadRecord],
    letters: Vec<DeadLetter>,
    copied_bytes: usize,
    max_bytes: usize,
}

impl Copier<'_> {
    /// Returns the next record to copy, or `None` once enough has been copied.
    fn wanted(&self) -> Option<DeadRecord> {
        self.records
            .get(self.letters.len())
            .copied()
            .filter(|_| self.copied_bytes < CHUNK_BYTES)
    }

    /// Adds headers-only dead-letter records for the offsets before `offset`.
    fn skip_to(&mut self, offset: i64, reason: &str) {
        while let Some(record) = self.wanted().filter(|record| record.offset < offset) {
            self.letters.push(DeadLetter::headers_only(record, reason));
        }
    }

    /// Copies a record from the log if it is the next dead record. Dead records before `offset` are
    /// missing from the log, and get headers only.
    fn offer(&mut self, offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.skip_to(offset, NO_RECORD);
        let Some(record) = self.wanted().filter(|record| record.offset == offset) else {
            return;
        };
        let size_bytes = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        if size_bytes > self.max_bytes {
            self.letters.push(DeadLetter::headers_only(
                record,
                &format!("its {size_bytes} bytes exceed the queue's max.message.bytes"),
            ));
        } else {
            self.copied_bytes += size_bytes;
            let content = CopiedContent::Copied {
                key: key.map(Bytes::copy_from_slice),
                value: value.map(Bytes::copy_from_slice),
            };
            self.letters.push(DeadLetter { record, content });
        }
    }
}
