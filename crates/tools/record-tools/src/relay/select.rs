//! Extracts the committed records in an offset range from a fetch response.

use std::ops::Range;

use bytes::Bytes;
use ottla_client_core::AbortedFilter;
use ottla_wire::protocol::batch::{
    BatchBuilder, BatchError, BatchView, DecompressionLimits, OldMessage,
};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;

/// A consecutive range of batches from one partition.
#[derive(Debug)]
pub(super) struct PartitionChunk {
    pub(super) partition: i32,
    /// The v2 batches to copy in full, with their source offsets and verified CRCs.
    pub(super) batches: Vec<Bytes>,
    /// The offset at which the next chunk begins.
    pub(super) next: i64,
    /// The offsets in this chunk that the source deleted before they were copied.
    pub(super) lost: Vec<Range<i64>>,
}

impl PartitionChunk {
    pub(super) fn empty(partition: i32, next: i64) -> PartitionChunk {
        PartitionChunk {
            partition,
            batches: Vec::new(),
            next,
            lost: Vec::new(),
        }
    }
}

/// Returns the committed batches from `wanted.start`. The last batch in `bytes` may be incomplete.
pub(super) fn select_committed(
    partition: i32,
    bytes: &Bytes,
    aborted: Vec<AbortedTransaction>,
    wanted: Range<i64>,
) -> Result<PartitionChunk, BatchError> {
    let mut filter = AbortedFilter::new(aborted);
    let mut piece = PartitionChunk::empty(partition, wanted.start);
    let mut at = 0;

    while piece.next < wanted.end {
        let batch = match BatchView::parse(&bytes[at..]) {
            Err(BatchError::Truncated { .. }) => break,
            Err(BatchError::OldMagic { .. }) => match OldMessage::first_of(&bytes.slice(at..)) {
                Err(BatchError::Truncated { .. }) => break,
                message => {
                    let message = message?;
                    at += message.size_bytes as usize;
                    add_legacy_message(&mut piece, &message, wanted.end)?;
                    continue;
                }
            },
            batch => batch?,
        };
        batch.verify_crc()?;

        let header = batch.header();
        let whole = bytes.slice(at..at + batch.bytes().len());
        at += whole.len();

        let is_committed = !filter.is_aborted(&batch)? && !header.is_control();
        if is_committed && header.record_count > 0 && header.next_offset() > piece.next {
            let is_within = header.base_offset >= piece.next && header.next_offset() <= wanted.end;
            piece.batches.extend(if is_within {
                Some(whole)
            } else {
                trim_batch(&batch, piece.next..wanted.end)?
            });
        }

        piece.next = header.next_offset().clamp(piece.next, wanted.end);
    }

    Ok(piece)
}

/// Rebuilds `batch` with only the records in `wanted`. Returns `None` if there are none.
fn trim_batch(batch: &BatchView<'_>, wanted: Range<i64>) -> Result<Option<Bytes>, BatchError> {
    let mut builder = BatchBuilder::new(batch.header().compression()?);
    batch.visit_records(DecompressionLimits::default(), |record| {
        if !wanted.contains(&record.offset) {
            return Ok(());
        }
        if builder.is_empty() {
            builder = BatchBuilder::new(builder.compression()).base_offset(record.offset);
        }
        builder.append_record_ref(&record)
    })?;
    Ok(Some(builder.finish()?).filter(|batch| !batch.is_empty()))
}

/// Converts a pre-0.11 message to a v2 batch and adds it to the chunk.
fn add_legacy_message(
    piece: &mut PartitionChunk,
    message: &OldMessage,
    end: i64,
) -> Result<(), BatchError> {
    message.verify_crc()?;
    let compression = message.compression().unwrap_or(Compression::None);
    let mut builder = None;
    for inner in message.messages().map_err(BatchError::InvalidBatch)? {
        let inner = inner.map_err(BatchError::InvalidBatch)?;
        if (piece.next..end).contains(&inner.offset) {
            builder
                .get_or_insert_with(|| BatchBuilder::new(compression).base_offset(inner.offset))
                .append_record_ref(&inner.as_record())?;
        }
        piece.next = inner.offset.saturating_add(1).clamp(piece.next, end);
    }
    piece
        .batches
        .extend(builder.map(BatchBuilder::finish).transpose()?);
    Ok(())
}
