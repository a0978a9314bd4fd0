//! Finds out where partitions end, for the lag of groups. Only a group's coordinator knows its
//! offsets, and only a partition's leader knows its end, so the coordinator asks the leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::internal::Collect;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::broker::context::Broker;
use crate::broker::inter_broker::Leader;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::ListOffsetsRequest;
use crate::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

/// How long a scrape waits for the leaders, which it asks all at once.
const PATIENCE: Duration = Duration::from_secs(1);
const CONSUMER: i32 = -1;
const LATEST_TIMESTAMP: i64 = -1;

/// Returns the high watermark of each of these partitions, unless nobody tells it. If a leader does
/// not answer, or does not let this broker describe the topic, a replica in sync on this broker does.
pub(super) async fn high_watermarks<'a>(broker: &Broker, wanted: &BTreeSet<(&'a str, i32)>) -> BTreeMap<(&'a str, i32), i64> {
    let told = ask_other_leaders(broker, wanted).await;
    let image = broker.image();
    let here = |topic: &str, partition: i32| {
        image.topics.partition(topic, partition).filter(|registration| registration.isr.contains(&broker.node_id()))?;
        Some(broker.replicas.partition(topic, partition).ok()?.log().ok()?.high_watermark())
    };
    let end = |&(topic, partition): &(&'a str, i32)| {
        let end = told.get(topic).and_then(|ends| ends.get(&partition).copied()).or_else(|| here(topic, partition))?;
        Some(((topic, partition), end))
    };
    wanted.iter().filter_map(end).collect_map()
}

async fn ask_other_leaders(broker: &Broker, wanted: &BTreeSet<(&str, i32)>) -> BTreeMap<String, BTreeMap<i32, i64>> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for &(topic, partition_index) in wanted {
        if let Some(Leader::Other(leader)) = broker.inter_broker.leader(topic, partition_index) {
            let asked =
                ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp: LATEST_TIMESTAMP, ..Default::default() };
            by_leader.entry(leader).or_default().entry(topic).or_default().push(asked);
        }
    }
    let mut calls = JoinSet::new();
    for (leader, topics) in by_leader {
        let topics =
            topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions, ..Default::default() });
        let request = ListOffsetsRequest { replica_id: CONSUMER, topics: topics.collect(), ..Default::default() };
        let brokers = Arc::clone(&broker.inter_broker);
        calls.spawn(async move { timeout(PATIENCE, brokers.call(leader, &request)).await.ok()?.ok() });
    }
    let mut ends: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    while let Some(response) = calls.join_next().await {
        for topic in response.ok().flatten().into_iter().flat_map(|response| response.topics) {
            let found = topic.partitions.iter().filter(|partition| partition.error_code == ErrorCode::None.code());
            ends.entry(topic.name).or_default().extend(found.map(|partition| (partition.partition_index, partition.offset)));
        }
    }
    ends
}
