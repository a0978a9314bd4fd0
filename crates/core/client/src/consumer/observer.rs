//! Lets a tool see the fetch responses that a consumer accepts.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::fetch_response::PartitionData;

use super::Consumer;

/// Calls `observer` with the partition, the fetch offset and the response whenever the consumer
/// accepts records or resets an offset that is out of range. It runs under the consumer's lock, so
/// it must not call the consumer. Only a consumer's first observer counts.
pub fn observe_fetches(
    consumer: &Consumer,
    observer: impl Fn(&TopicPartition, i64, &PartitionData) + Send + Sync + 'static,
) {
    consumer.set_fetch_observer(Box::new(observer));
}
