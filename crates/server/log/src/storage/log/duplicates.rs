//! Detects duplicate batches that are no longer in the producer state.
//!
//! A producer may retry its last five batches, but a snapshot holds only the last. After a clean
//! stop or truncation, Kafka rejects the other four, and they are duplicated under a new epoch.
//! Here the log is searched before rejecting. A batch that compaction has removed is rejected.

use super::{Log, WriterState};
use crate::storage::errors::StorageError;
use crate::storage::producer_state::{BatchMetadata, ProducerBatch};

/// The byte limit of a duplicate search, which blocks appends.
const MAX_SEARCHED_BYTES: usize = 32 << 20;

impl Log {
    /// Searches the log for a duplicate of a batch that the producer state rejects.
    #[cold]
    pub(super) fn search_duplicate(
        &self,
        writer: &WriterState,
        batch: &ProducerBatch,
    ) -> Result<Option<BatchMetadata>, StorageError> {
        let Some(mut end) = writer.producers.uncached_batches_end_offset(batch) else {
            return Ok(None);
        };
        let (mut offsets, mut searched_bytes) = (64, 0);
        while end > self.log_start_offset() && searched_bytes < MAX_SEARCHED_BYTES {
            let Some(segment) = self
                .segments()
                .range(..end)
                .next_back()
                .map(|(_, segment)| segment.clone())
            else {
                break;
            };
            let start = (end - offsets).max(segment.base_offset());
            let (mut found, mut is_passed) = (None, false);
            if let Some(from) = segment.position_of(start)? {
                segment.visit_headers(from, |header, _| {
                    searched_bytes += header.size_bytes();
                    if header.base_offset < end
                        && header.producer_id == batch.producer_id
                        && !header.is_control()
                    {
                        let is_of_epoch = header.producer_epoch == batch.producer_epoch;
                        is_passed |= !is_of_epoch || header.base_sequence <= batch.base_sequence;
                        if is_of_epoch
                            && (header.base_sequence, header.last_sequence())
                                == (batch.base_sequence, batch.last_sequence)
                        {
                            let (last_offset, offset_delta) =
                                (header.last_offset(), header.last_offset_delta);
                            let (last_sequence, timestamp) =
                                (batch.last_sequence, header.max_timestamp);
                            found = Some(BatchMetadata {
                                last_sequence,
                                last_offset,
                                offset_delta,
                                timestamp,
                            });
                        }
                    }
                    Ok(header.next_offset() < end && searched_bytes < MAX_SEARCHED_BYTES)
                })?;
            }
            if is_passed {
                return Ok(found);
            }
            (end, offsets) = (start, (offsets * 2).min(1 << 30));
        }
        Ok(None)
    }
}
