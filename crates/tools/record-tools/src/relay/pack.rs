//! Turns a source's batches into batches that a broker accepts from a producer.
//!
//! A batch is passed through undecoded, unless it has offset gaps, LogAppendTime or a delete
//! horizon, is too large for the target, or is small enough to be worth merging.

use std::ops::Range;

use anyhow::ensure;
use ottla_cli::exit::Failure;
use ottla_wire::protocol::batch::{BatchBuilder, BatchView, DecompressionLimits, TimestampType};
use ottla_wire::protocol::compression::Compression;

use super::select::PartitionChunk;

/// A compressed batch below this size is merged with its neighbours.
const MERGE_COMPRESSED_BELOW_BYTES: usize = 4 << 10;
/// The merge threshold for uncompressed batches, which are cheaper to merge.
const MERGE_PLAIN_BELOW_BYTES: usize = 64 << 10;
/// The maximum uncompressed size of a rebuilt batch.
const MAX_REBUILT_BATCH_BYTES: usize = 512 << 10;
/// How much a record can grow when rebatched, since its offset and timestamp are deltas.
const MAX_RECORD_GROWTH_BYTES: usize = 16;

#[derive(Default)]
pub(super) struct PackedBatches {
    /// The batches, which still have the source's producer id.
    pub(super) batches: Vec<Vec<u8>>,
    /// The source offsets of the batches' records, in order.
    pub(super) offsets: Vec<Range<i64>>,
    open: Option<BatchBuilder>,
}

/// Appends a range, merging it with the last one if they are contiguous.
pub(super) fn push_range(ranges: &mut Vec<Range<i64>>, offsets: Range<i64>) {
    match ranges.last_mut() {
        _ if offsets.is_empty() => {}
        Some(last) if last.end == offsets.start => last.end = offsets.end,
        _ => ranges.push(offsets),
    }
}

pub(super) fn pack(
    piece: &PartitionChunk,
    max_batch_bytes: usize,
) -> anyhow::Result<PackedBatches> {
    // Retry unmerged: brokers accept records that the builder rejects, such as pre-1970 ones.
    build(piece, max_batch_bytes, piece.batches.len() > 1)
        .or_else(|_| build(piece, max_batch_bytes, false))
}

/// Passes batches through where possible, and rebuilds the others. With `merges`, small batches are
/// combined.
fn build(
    piece: &PartitionChunk,
    max_batch_bytes: usize,
    merges: bool,
) -> anyhow::Result<PackedBatches> {
    // Leave headroom, since compression can make data larger.
    let room = MAX_REBUILT_BATCH_BYTES.min(max_batch_bytes - max_batch_bytes / 4);
    let expected_bytes = room.min(piece.batches.iter().map(|bytes| bytes.len()).sum());
    let mut packed = PackedBatches::default();
    for bytes in &piece.batches {
        let batch = BatchView::parse(bytes)?;
        let header = batch.header();
        let is_as_produced = i64::from(header.record_count) == header.count_from_offsets()
            && header.timestamp_type() == TimestampType::CreateTime
            && header.delete_horizon_ms().is_none();
        let compression = header.compression()?;
        let merge_below_bytes = if compression == Compression::None {
            MERGE_PLAIN_BELOW_BYTES
        } else {
            MERGE_COMPRESSED_BELOW_BYTES
        };
        let is_merged = merges && bytes.len() < merge_below_bytes.min(room / 2);

        if is_as_produced && bytes.len() <= max_batch_bytes && !is_merged {
            packed.close(piece.partition, max_batch_bytes)?;
            packed.note(header.base_offset..header.next_offset(), piece.next)?;
            packed.batches.push(bytes.to_vec());
            continue;
        }

        batch.visit_records(DecompressionLimits::default(), |mut record| {
            let needed = record.size_bytes + MAX_RECORD_GROWTH_BYTES;
            if packed.open.as_ref().is_some_and(|open| {
                open.compression() != compression || open.uncompressed_size_bytes() + needed > room
            }) {
                packed.close(piece.partition, max_batch_bytes)?;
            }
            packed.note(record.offset..record.offset.saturating_add(1), piece.next)?;
            let open = packed
                .open
                .get_or_insert_with(|| BatchBuilder::new(compression).reserve(expected_bytes));
            record.offset = open.next_offset();
            anyhow::Ok(open.append_record_ref(&record)?)
        })?;
    }

    packed.close(piece.partition, max_batch_bytes)?;
    Ok(packed)
}

impl PackedBatches {
    fn end(&self) -> i64 {
        self.offsets.last().map_or(0, |last| last.end)
    }

    fn note(&mut self, offsets: Range<i64>, next: i64) -> anyhow::Result<()> {
        ensure!(
            offsets.start >= self.end() && !offsets.is_empty() && offsets.end <= next,
            "offset {} is out of order",
            offsets.start
        );
        push_range(&mut self.offsets, offsets);
        Ok(())
    }

    /// Finishes the batch being built, if any. Fails if it is too large for the target.
    fn close(&mut self, partition: i32, max_batch_bytes: usize) -> anyhow::Result<()> {
        let Some(open) = self.open.take() else {
            return Ok(());
        };
        let batch = open.finish_vec()?;
        if batch.len() > max_batch_bytes {
            let offset = self.end() - 1;
            let size = batch.len();
            let text = format!(
                "the record at offset {offset} of partition {partition} needs {size} bytes, but \
                 the target's limit is {max_batch_bytes}"
            );
            return Err(Failure::new(text)
                .advise(
                    "raise the target's max.message.bytes or its client's max.request.size, and \
                     run this again",
                )
                .into());
        }
        self.batches.push(batch);
        Ok(())
    }
}
