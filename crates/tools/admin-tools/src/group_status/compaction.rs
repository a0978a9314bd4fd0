//! Finds out whether compaction has removed the records that a group would have read next.
//!
//! A dead consumer of a compacted topic seems to keep up, because newer records replace its unread
//! ones. Transaction markers and aborted records also separate a committed offset from the next
//! record, but they remain in the log, so the batch headers tell the two cases apart.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::admin::{Admin, IsolationLevel};
use ottla_client::internal::lag::{Fetcher, NextRecord};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use tokio::time::Instant;

use super::group::GroupStatus;

const FETCH_BYTES: i32 = 1 << 20;

/// Sets `compacted` in the partitions of a group whose next records are known.
pub(crate) async fn count_compacted(admin: &Admin, group: &mut GroupStatus) {
    let mut gaps = BTreeMap::new();
    let mut wanted = Vec::new();
    for (partition, status) in &mut group.partitions {
        // A gap of one offset is not worth a request: every transaction leaves one.
        if let NextRecord::Readable(next) = status.position.next
            && let Some(first) = status.position.first_unread()
            && next.offset - first > 1
        {
            let fetch = FetchPartition {
                partition: partition.partition,
                fetch_offset: first,
                partition_max_bytes: FETCH_BYTES,
                ..Default::default()
            };
            wanted.push((partition.topic.clone(), fetch));
            gaps.insert(&*partition, (first..next.offset, &mut status.compacted));
        }
    }

    let cluster = admin.cluster();
    let deadline = Instant::now() + cluster.call_timeout();
    for topic in cluster
        .fetch(wanted, IsolationLevel::ReadUncommitted, deadline)
        .await
    {
        for data in topic.partitions {
            let partition = TopicPartition::new(&topic.topic, data.partition_index);
            if let Some((gap, compacted)) = gaps.get_mut(&partition)
                && let Some(bytes) = data.records.as_ref().and_then(|records| records.as_bytes())
                && lacks_offsets(bytes, gap)
            {
                **compacted = gap.end - gap.start;
            }
        }
    }
}

/// Returns whether the batches, which were fetched from the start of `gap`, omit offsets in it.
fn lacks_offsets(batches: &[u8], gap: &Range<i64>) -> bool {
    let mut expected = gap.start;
    for batch in Batches::new(batches).flatten() {
        let header = batch.header();
        if expected >= gap.end {
            break;
        }
        if header.base_offset > expected || header.count_from_offsets() > header.record_count.into()
        {
            return true;
        }
        expected = header.next_offset();
    }
    false
}
