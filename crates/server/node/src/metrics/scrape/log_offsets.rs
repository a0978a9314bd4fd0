//! Fetches log offsets from partition leaders, so that the group coordinator can compute lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::lag::LogOffsets;
use ottla_data_plane::context::Broker;
use ottla_data_plane::inter_broker::LeaderLocation;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ListOffsetsRequest;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The timeout for a scrape's concurrent ListOffsets requests to partition leaders.
const TIMEOUT: Duration = Duration::from_secs(1);
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Selects the field that stores a lookup's result.
type Field = fn(&mut LogOffsets) -> &mut Option<i64>;

/// The ListOffsets parameters for the high watermark, last stable offset and log start offset.
const LOOKUPS: [(i64, IsolationLevel, Field); 3] = [
    (LATEST, IsolationLevel::ReadUncommitted, |log| &mut log.end),
    (LATEST, IsolationLevel::ReadCommitted, |log| &mut log.stable),
    (EARLIEST, IsolationLevel::ReadUncommitted, |log| {
        &mut log.start
    }),
];

/// Fetches partitions' log offsets, omitting unavailable ones. Falls back to a local in-sync
/// replica if the leader does not respond or denies DESCRIBE.
pub(super) async fn fetch_log_offsets<'a>(
    broker: &Broker,
    wanted: &BTreeSet<(&'a str, i32)>,
) -> BTreeMap<(&'a str, i32), LogOffsets> {
    let listed = ask_other_leaders(broker, wanted).await;
    let image = broker.image();
    let local = |topic: &str, partition: i32| {
        image
            .topics
            .partition(topic, partition)
            .filter(|registration| registration.isr.contains(&broker.node_id()))?;

        let partition = broker.replicas.partition(topic, partition).ok()?;
        let log = partition.log().ok()?;
        Some(LogOffsets {
            end: Some(log.high_watermark()),
            stable: Some(log.last_stable_offset()),
            start: Some(log.log_start_offset()),
        })
    };

    let offsets = |&(topic, partition): &(&'a str, i32)| {
        let listed = listed
            .get(topic)
            .and_then(|partitions| partitions.get(&partition).copied())
            .filter(|offsets| offsets.end.is_some());
        let offsets = listed.or_else(|| local(topic, partition))?;
        Some(((topic, partition), offsets))
    };
    wanted.iter().filter_map(offsets).collect()
}

/// Returns the results of [`LOOKUPS`] by topic and partition.
async fn ask_other_leaders(
    broker: &Broker,
    wanted: &BTreeSet<(&str, i32)>,
) -> BTreeMap<String, BTreeMap<i32, LogOffsets>> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for &(topic, partition_index) in wanted {
        if let Some(LeaderLocation::Other(leader)) =
            broker.inter_broker.leader(topic, partition_index)
        {
            let asked = ListOffsetsPartition {
                partition_index,
                current_leader_epoch: -1,
                ..Default::default()
            };
            by_leader
                .entry(leader)
                .or_default()
                .entry(topic)
                .or_default()
                .push(asked);
        }
    }

    let mut calls = JoinSet::new();
    let deadline = Instant::now() + TIMEOUT;
    for (leader, topics) in by_leader {
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| ListOffsetsTopic {
                name: name.to_owned(),
                partitions,
                ..Default::default()
            });

        let mut request = ListOffsetsRequest {
            replica_id: CONSUMER,
            topics: topics.collect(),
            ..Default::default()
        };
        let brokers = Arc::clone(&broker.inter_broker);

        calls.spawn(async move {
            let mut responses = Vec::new();
            for (timestamp, isolation, field) in LOOKUPS {
                request.isolation_level = isolation as i8;
                for topic in &mut request.topics {
                    for partition in &mut topic.partitions {
                        partition.timestamp = timestamp;
                    }
                }
                let Ok(Ok(response)) = timeout_at(deadline, brokers.call(leader, &request)).await
                else {
                    break;
                };
                responses.push((field, response));
            }

            responses
        });
    }

    let mut offsets: BTreeMap<String, BTreeMap<i32, LogOffsets>> = BTreeMap::new();
    while let Some(responses) = calls.join_next().await {
        for (field, response) in responses.unwrap_or_default() {
            for topic in response.topics {
                let partitions = offsets.entry(topic.name).or_default();
                for listed in &topic.partitions {
                    if listed.error_code == ErrorCode::None.code() {
                        let log = partitions.entry(listed.partition_index).or_default();
                        *field(log) = Some(listed.offset);
                    }
                }
            }
        }
    }

    offsets
}
