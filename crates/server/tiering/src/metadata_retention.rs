//! Deletes the oldest records of `__remote_log_metadata` once their segments are deleted. The topic
//! has no keys, so it cannot be compacted. In Kafka it grows forever.
//!
//! Invariant: all records of a listed segment stay, so every reader still builds the same lists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::log::Log;
use ottla_tiered_storage::SegmentMetadata;
use ottla_tiered_storage::records::SegmentState::{
    CopyFinished, CopyStarted, DeleteFinished, DeleteStarted,
};
use ottla_tiered_storage::records::{Event, METADATA_TOPIC};

use super::internal_topics::Cursor;
use super::{Key, Tiering, TieringError};

/// Deletes the obsolete records of each partition once per sweep interval.
pub(super) async fn run(tiering: Arc<Tiering>) {
    loop {
        tokio::time::sleep(
            Duration::from_millis(tiering.setting("remote.log.sweep.interval.ms"))
                .max(tiering.interval()),
        )
        .await;
        let Ok(topic) = tiering.metadata_topic.topic(METADATA_TOPIC) else {
            continue;
        };
        for index in 0..topic.partition_count() as i32 {
            if let Err(cause) = delete_obsolete_records(&tiering, index).await {
                tracing::info!(
                    "{METADATA_TOPIC}-{index} keeps its obsolete records until the next sweep: \
                     {cause}"
                );
            }
        }
    }
}

/// Deletes the obsolete prefix of partition `index`, if this broker leads it and the prefix is long
/// enough.
async fn delete_obsolete_records(tiering: &Arc<Tiering>, index: i32) -> Result<(), TieringError> {
    let Some(partition) = tiering
        .replicas
        .partition(METADATA_TOPIC, index)
        .ok()
        .filter(|partition| !partition.is_stalled())
    else {
        return Ok(());
    };

    let leader_epoch = partition.leader_epoch();
    let Ok(log) = partition.leader_log(leader_epoch) else {
        return Ok(());
    };

    let start = log.log_start_offset();
    let end = tiering.tier.lists.loaded_until(index);
    let this = Arc::clone(tiering);

    // Each deletion makes all brokers reload the partition, so it must remove at least this many
    // records, and a third of the partition.
    let min_obsolete = tiering.setting("remote.log.metadata.min.obsolete.records") as i64;
    if end - start < min_obsolete || log.config().cleanup_policy.compact {
        return Ok(());
    }

    let (first_needed, last_deleted) = tiering
        .limits
        .on_disk(move || find_obsolete_records(&this, &log, end))
        .await?;

    // Each of `last_deleted` is written again below, with one record per state.
    let states = [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished];
    let rewritten = (states.len() * last_deleted.len()) as i64;
    if first_needed - start - rewritten < min_obsolete.max((end - start) / 3) {
        return Ok(());
    }

    // A leader that has lost records finds the end of a partition without segments in these events.
    for segment in last_deleted.into_values() {
        tiering
            .write(states.map(|state| Event::new(&segment, state)).to_vec())
            .await?;
    }

    tiering
        .limits
        .on_disk(move || {
            partition
                .expire_before(leader_epoch, first_needed)
                .map_err(TieringError::from)
        })
        .await
}

/// Returns the offset of the first record that is needed, at most `end`, and from the records
/// before it the last deleted segment of each partition that has none left. Blocks.
fn find_obsolete_records(
    tiering: &Tiering,
    log: &Log,
    end: i64,
) -> Result<(i64, BTreeMap<Key, SegmentMetadata>), TieringError> {
    let mut cursor = Cursor::new(log.topic_partition().partition, log.log_start_offset());
    let image = tiering.replicas.image();
    let mut last_deleted = BTreeMap::new();
    loop {
        let mut records = Vec::new();
        let bytes = log.read_verified(cursor.next_offset, 1 << 20)?;
        cursor.advance(&bytes, &mut |record| records.push(record))?;
        if records.is_empty() {
            return Ok((cursor.next_offset.min(end), last_deleted));
        }

        for record in records {
            // Keep a record that this version cannot decode.
            let event = record
                .value
                .and_then(|value| Event::decode(value).ok()?)
                .filter(|_| record.offset < end);

            let Some(Event {
                segment, is_update, ..
            }) = event
            else {
                return Ok((record.offset, last_deleted));
            };

            let key = (segment.topic_id, segment.partition);
            let (is_listed, is_last) = tiering.tier.lists.with(key, |list| {
                (
                    list.state(segment.id).is_some(),
                    list.last_finished().is_none()
                        && list.deletion_end_offset() == segment.end_offset + 1,
                )
            })?;
            if is_listed {
                return Ok((record.offset, last_deleted));
            }

            if is_last && !is_update && image.topics.topic_by_id(key.0).is_some() {
                last_deleted.insert(key, segment);
            }
        }
    }
}
