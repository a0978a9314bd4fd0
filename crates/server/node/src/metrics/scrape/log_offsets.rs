//! Gets the offsets of partitions, for the lag of groups. Only a group's coordinator knows its commits,
//! and only a partition's leader knows its log, so the coordinator asks the leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::IsolationLevel;
use ottla_client::internal::lag::LogOffsets;
use ottla_data_plane::context::Broker;
use ottla_data_plane::inter_broker::LeaderLocation;
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ListOffsetsRequest;
use ottla_wire::protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// How long a scrape waits for the leaders, which it asks all at once.
const TIMEOUT: Duration = Duration::from_secs(1);
const CONSUMER: i32 = -1;
/// The timestamps and isolation levels that request the end, the last stable offset and the start.
const LOOKUPS: [(i64, IsolationLevel); 3] =
    [(-1, IsolationLevel::ReadUncommitted), (-1, IsolationLevel::ReadCommitted), (-2, IsolationLevel::ReadUncommitted)];

/// Returns the offsets of those partitions for which they are known. If a leader does not respond, or
/// does not let this broker describe the topic, they come from an in-sync replica on this broker.
pub(super) async fn fetch_log_offsets<'a>(broker: &Broker, wanted: &BTreeSet<(&'a str, i32)>) -> BTreeMap<(&'a str, i32), LogOffsets> {
    let listed = ask_other_leaders(broker, wanted).await;
    let image = broker.image();
    let local = |topic: &str, partition: i32| {
        image.topics.partition(topic, partition).filter(|registration| registration.isr.contains(&broker.node_id()))?;
        let partition = broker.replicas.partition(topic, partition).ok()?;
        let log = partition.log().ok()?;
        Some([log.high_watermark(), log.last_stable_offset(), log.log_start_offset()].map(Some))
    };
    let offsets = |&(topic, partition): &(&'a str, i32)| {
        let listed = listed.get(topic).and_then(|partitions| partitions.get(&partition).copied()).filter(|[end, ..]| end.is_some());
        let [end, stable, start] = listed.or_else(|| local(topic, partition))?;
        Some(((topic, partition), LogOffsets { start, stable, end }))
    };
    wanted.iter().filter_map(offsets).collect_map()
}

/// Returns the results of [`LOOKUPS`] by topic and partition.
async fn ask_other_leaders(broker: &Broker, wanted: &BTreeSet<(&str, i32)>) -> BTreeMap<String, BTreeMap<i32, [Option<i64>; 3]>> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for &(topic, partition_index) in wanted {
        if let Some(LeaderLocation::Other(leader)) = broker.inter_broker.leader(topic, partition_index) {
            let asked = ListOffsetsPartition { partition_index, current_leader_epoch: -1, ..Default::default() };
            by_leader.entry(leader).or_default().entry(topic).or_default().push(asked);
        }
    }
    let (mut calls, deadline) = (JoinSet::new(), Instant::now() + TIMEOUT);
    for (leader, topics) in by_leader {
        let topics =
            topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions, ..Default::default() });
        let mut request = ListOffsetsRequest { replica_id: CONSUMER, topics: topics.collect(), ..Default::default() };
        let brokers = Arc::clone(&broker.inter_broker);
        calls.spawn(async move {
            let mut responses = Vec::new();
            for (timestamp, isolation) in LOOKUPS {
                request.isolation_level = isolation as i8;
                request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|partition| partition.timestamp = timestamp);
                let Ok(Ok(response)) = timeout_at(deadline, brokers.call(leader, &request)).await else { break };
                responses.push(response);
            }
            responses
        });
    }
    let mut offsets: BTreeMap<String, BTreeMap<i32, [Option<i64>; 3]>> = BTreeMap::new();
    while let Some(responses) = calls.join_next().await {
        for (lookup, response) in responses.unwrap_or_default().into_iter().enumerate() {
            for topic in response.topics {
                let partitions = offsets.entry(topic.name).or_default();
                for listed in topic.partitions.iter().filter(|partition| partition.error_code == ErrorCode::None.code()) {
                    partitions.entry(listed.partition_index).or_default()[lookup] = Some(listed.offset);
                }
            }
        }
    }
    offsets
}
