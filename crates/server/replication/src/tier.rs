//! The tiered storage interface that replication uses. The broker implements it.

use std::pin::Pin;

use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;

use super::partition::Partition;

pub type SegmentEnd<'a> =
    Pin<Box<dyn Future<Output = Result<Option<RemoteEndState>, String>> + Send + 'a>>;
pub type Confirmation<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

/// The remote segments of this broker's partitions.
pub trait RemoteTier: Send + Sync {
    /// Downloads the log state at the end of the uploaded segment with `offset` in `epoch`,
    /// regardless of this replica's epochs. Waits until the remote segment list is loaded.
    fn segment_end<'a>(
        &'a self,
        partition: &'a Partition,
        epoch: i32,
        offset: i64,
    ) -> SegmentEnd<'a>;

    /// Checks that remote storage has all records from `offset` to `end`, in `end`'s epoch lineage.
    fn confirm<'a>(
        &'a self,
        partition: &'a Partition,
        offset: i64,
        end: &'a RemoteEndState,
    ) -> Confirmation<'a>;

    /// Notifies the tiering service that a log was rolled, truncated, rebuilt or moved, has a new
    /// start offset, or has unconfirmed segments. Must not block.
    fn wake(&self, topic_partition: &TopicPartition);
}

/// Returns whether a topic is tiered. Source: `UnifiedLog.isRemoteLogEnabled`.
///
/// Differs: Kafka also checks `cleanup.policy`, so a new default of `compact` drops remote records.
pub fn is_tiered(image: &MetadataImage, topic: &str) -> bool {
    let enable = image
        .configs
        .value(&ConfigResource::topic(topic), "remote.storage.enable");
    enable.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
        && !topic_name::is_internal(topic)
        && !ottla_tiered_storage::records::is_tiering_topic(topic)
}

/// Returns whether tiering may have been disabled: the config required to disable it is set.
pub fn may_be_switched_off(image: &MetadataImage, topic: &str) -> bool {
    image
        .configs
        .value(
            &ConfigResource::topic(topic),
            "remote.log.delete.on.disable",
        )
        .is_some()
}
