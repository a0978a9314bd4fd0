//! Reads the upload progress of tiered partitions, using only Kafka's protocol.

use std::collections::BTreeMap;

use ottla_client_core::conn::Connection;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::messages::ListOffsetsRequest;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use tokio::task::JoinSet;

use super::facts::{DataGap, Fetched, Snapshot, Upload};
use super::request::{MAX_ITEMS_PER_REQUEST, check_error_code, send_once, topic_configs};

/// The ListOffsets sentinels for earliest local, latest tiered and latest offset.
const TIMESTAMPS: [i64; 3] = [-4, -5, -1];

/// Returns the upload state of tiered partitions, and why the list may be incomplete. `sizes` has
/// the bytes on each broker's disks.
pub(super) async fn find(
    source: &Connection,
    connections: &BTreeMap<i32, Connection>,
    facts: &Snapshot,
    sizes: &BTreeMap<i32, BTreeMap<TopicPartition, i64>>,
) -> (Vec<Upload>, Option<DataGap>) {
    const KEYS: [&str; 3] = [
        "remote.storage.enable",
        "remote.log.copy.disable",
        "segment.bytes",
    ];

    let names: Vec<&str> = facts
        .topics
        .iter()
        .map(|topic| topic.name.as_str())
        .collect();
    let mut by_leader = BTreeMap::<i32, Vec<Upload>>::new();
    let mut gap = None;

    for (topic, configs) in facts
        .topics
        .iter()
        .zip(topic_configs(source, &names, &KEYS).await)
    {
        let configs = match configs {
            Ok(configs) => configs,
            Err(reason) => {
                gap = Some(reason);
                continue;
            }
        };
        let [enable, disable, segment_bytes] = KEYS.map(|key| {
            configs
                .iter()
                .find(|entry| entry.name == key)
                .and_then(|entry| entry.value.as_deref())
        });
        if enable != Some("true") || disable == Some("true") {
            continue;
        }

        for info in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), info.partition_index);
            let leader = info.leader_id;
            let local_bytes = sizes
                .get(&leader)
                .and_then(|sizes| sizes.get(&partition))
                .copied()
                .unwrap_or(0);
            let segment_bytes = segment_bytes
                .and_then(|text| text.parse().ok())
                .unwrap_or(i64::MAX);

            by_leader.entry(leader).or_default().push(Upload {
                partition,
                leader,
                segment_bytes,
                local_bytes,
                local: 0,
                pending: 0,
            });
        }
    }

    let mut tasks = JoinSet::new();
    let mut uploads = Vec::new();

    for (leader, led) in by_leader {
        match connections.get(&leader) {
            Some(connection) => _ = tasks.spawn(query_leader(connection.clone(), led)),
            None => {
                gap = Some(DataGap::transient(
                    "some partitions have no leader that answers",
                ))
            }
        }
    }

    for answer in tasks.join_all().await {
        match answer {
            Ok(found) => uploads.extend(found),
            Err(reason) => gap = Some(reason),
        }
    }

    uploads.sort_by(|a, b| a.partition.cmp(&b.partition));
    (uploads, gap)
}

/// Fills in each upload's count of local offsets, and of those not uploaded yet, from its leader.
async fn query_leader(leader: Connection, mut uploads: Vec<Upload>) -> Fetched<Vec<Upload>> {
    if !leader
        .version_of::<ListOffsetsRequest>()
        .is_ok_and(|version| version >= 9)
    {
        return Err(DataGap::unserved(
            "Kafka before 3.9 does not tell what it has uploaded",
        ));
    }

    for batch in uploads.chunks_mut(MAX_ITEMS_PER_REQUEST) {
        let mut offsets = BTreeMap::<TopicPartition, [i64; 3]>::new();
        for (at, timestamp) in TIMESTAMPS.into_iter().enumerate() {
            let request = request(batch, timestamp);
            for topic in send_once(&leader, &request).await?.topics {
                for result in topic.partitions {
                    check_error_code(result.error_code, "Describe on some topics")?;
                    offsets
                        .entry(TopicPartition::new(
                            topic.name.as_str(),
                            result.partition_index,
                        ))
                        .or_default()[at] = result.offset;
                }
            }
        }

        for upload in batch {
            let [local_start, highest_remote, end] =
                offsets.get(&upload.partition).copied().unwrap_or_default();
            upload.local = end.saturating_sub(local_start).max(0);
            upload.pending = end
                .saturating_sub(highest_remote.saturating_add(1))
                .clamp(0, upload.local);
        }
    }

    Ok(uploads)
}

fn request(uploads: &[Upload], timestamp: i64) -> ListOffsetsRequest {
    let wanted = |partition_index| ListOffsetsPartition {
        partition_index,
        timestamp,
        ..Default::default()
    };
    let topics = by_topic(uploads.iter().map(|upload| {
        (
            upload.partition.topic.clone(),
            wanted(upload.partition.partition),
        )
    }));
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic {
            name,
            partitions,
            ..Default::default()
        });

    ListOffsetsRequest {
        replica_id: -1,
        topics: topics.collect(),
        ..Default::default()
    }
}
