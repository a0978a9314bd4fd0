//! Keeps empty batches out of a consumer's fetch response where they would break the client.
//!
//! Compaction leaves batches without records, and releases up to 0.3.0 left many more of them than
//! Kafka does. These break common clients:
//!
//! - KafkaJS and kafka-go repeat a fetch forever if its response has only empty batches.
//! - kafka-go panics or misreads a record after two empty batches in a row.
//! - kafka-python fails on an empty control batch if it reads committed records.
//!
//! Differs: Kafka sends these in the rarer cases where its log has them. Replicas get
//! every batch here too, because they need the producers' sequence numbers.

use bytes::Bytes;
use ottla_wire::protocol::batch::{BatchView, Batches};

fn whole_batches(records: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(records).map_while(Result::ok)
}

fn is_empty(batch: &BatchView<'_>) -> bool {
    batch.header().record_count == 0
}

/// Returns the offset at which to continue reading if `records` has whole batches and all of them
/// are empty.
pub fn offset_after_empty_batches(records: &[u8]) -> Option<i64> {
    let mut next_offset = None;
    for batch in whole_batches(records) {
        if !is_empty(&batch) {
            return None;
        }
        next_offset = Some(batch.header().next_offset());
    }
    next_offset
}

/// Returns a copy of `records` without empty control batches, and with only the last of each run of
/// empty batches. Returns `None` if there is nothing to remove. The batch that ends at `end_offset`
/// always stays, so that the consumer's position reaches the end.
pub fn remove_empty_batches(records: &[u8], end_offset: i64) -> Option<Bytes> {
    let mut kept = Vec::new();
    let mut position = 0;
    let mut copy_from = 0;

    let mut batches = whole_batches(records).peekable();
    while let Some(batch) = batches.next() {
        let header = batch.header();
        let batch_end = position + batch.bytes().len();
        let breaks_clients =
            is_empty(&batch) && (header.is_control() || batches.peek().is_some_and(is_empty));
        if breaks_clients && header.next_offset() < end_offset {
            kept.extend_from_slice(&records[copy_from..position]);
            copy_from = batch_end;
        }
        position = batch_end;
    }
    if copy_from == 0 {
        return None;
    }

    kept.extend_from_slice(&records[copy_from..]);
    Some(kept.into())
}
