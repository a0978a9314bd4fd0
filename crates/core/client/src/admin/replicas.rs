//! Reads the records of one replica, even a follower, so that replicas can be compared.
//!
//! Source: `ReplicaVerificationTool.ReplicaFetcher`, `FetchRequest.DEBUGGING_CONSUMER_ID`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use ottla_wire::protocol::records::Records;

use super::{Admin, Results, fail_all_items, per_item_results, wire_millis};
use crate::error::{ApiError, ClientError};
use crate::pool::Use;

/// The special replica id that lets a client fetch all records, even from a follower.
const DEBUGGING_CONSUMER: i32 = -2;
/// The last version that identifies topics by name.
const MAX_TOPIC_NAME_VERSION: i16 = 12;

/// The parameters for fetching from the replicas on one broker.
#[derive(Clone, Debug, Default)]
pub struct ReplicaFetch {
    /// The first offset to read in each partition.
    pub offsets: BTreeMap<TopicPartition, i64>,
    pub max_partition_bytes: i32,
    /// How long the broker may wait if there are no records.
    pub max_wait: Duration,
}

/// The records that were read from a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaRecords {
    pub high_watermark: i64,
    /// Record batches. The last one may be incomplete.
    pub records: Bytes,
}

impl Admin {
    /// Sends one fetch for the replicas of one broker.
    pub async fn fetch_replicas(
        &self,
        broker: i32,
        fetch: &ReplicaFetch,
    ) -> Results<TopicPartition, ReplicaRecords> {
        match self.call().try_fetch_replicas(broker, fetch).await {
            Ok(results) => per_item_results(fetch.offsets.keys().cloned(), Ok(results)),
            Err(error) => fail_all_items(fetch.offsets.keys().cloned(), &error),
        }
    }

    async fn try_fetch_replicas(
        &self,
        broker: i32,
        fetch: &ReplicaFetch,
    ) -> Result<Results<TopicPartition, ReplicaRecords>, ClientError> {
        let metadata = self.cluster.metadata();
        let id = |topic: &str| metadata.topic(topic).map_or(Uuid::ZERO, |topic| topic.id);
        let by_name = fetch
            .offsets
            .keys()
            .any(|partition| id(&partition.topic).is_zero());
        let connection = self.cluster.connection(broker, Use::Fetch).await?;
        let version = connection.version_up_to::<FetchRequest>(if by_name {
            MAX_TOPIC_NAME_VERSION
        } else {
            i16::MAX
        })?;

        let partitions = fetch.offsets.iter().map(|(partition, offset)| {
            let wanted = FetchPartition {
                partition: partition.partition,
                current_leader_epoch: -1,
                fetch_offset: *offset,
                partition_max_bytes: fetch.max_partition_bytes,
                ..Default::default()
            };
            (partition.topic.clone(), wanted)
        });

        let uses_ids = version > MAX_TOPIC_NAME_VERSION;
        let topic = |(topic, partitions): (String, Vec<FetchPartition>)| match uses_ids {
            true => FetchTopic {
                topic_id: id(&topic),
                partitions,
                ..Default::default()
            },
            false => FetchTopic {
                topic,
                partitions,
                ..Default::default()
            },
        };

        let mut request = FetchRequest {
            max_wait_ms: wire_millis(fetch.max_wait),
            min_bytes: 1,
            max_bytes: i32::MAX,
            session_epoch: -1,
            topics: by_topic(partitions).into_iter().map(topic).collect(),
            ..Default::default()
        };

        // Version 15 moved the replica id into `replica_state`.
        if version >= 15 {
            request.replica_state.replica_id = DEBUGGING_CONSUMER;
        } else {
            request.replica_id = DEBUGGING_CONSUMER;
        }

        let limit = self
            .cluster
            .request_timeout()
            .max(fetch.max_wait + Duration::from_secs(5));
        let response = connection
            .start_at(&request, version, limit, true)?
            .long_poll(fetch.max_wait)
            .answer()
            .await?;
        ApiError::check(response.error_code, None)?;
        Ok(read(response, |id| {
            metadata.topic_by_id(id).map(|topic| topic.name.clone())
        }))
    }
}

/// Extracts the records of each partition. `topic_name` resolves a topic id, and topics that it
/// does not know are left out.
fn read(
    response: FetchResponse,
    topic_name: impl Fn(Uuid) -> Option<String>,
) -> Results<TopicPartition, ReplicaRecords> {
    let mut results = BTreeMap::new();
    for topic in response.responses {
        let name = if topic.topic_id.is_zero() {
            Some(topic.topic)
        } else {
            topic_name(topic.topic_id)
        };
        let Some(name) = name else { continue };

        for partition in topic.partitions {
            let outcome = match ErrorCode::from_code(partition.error_code) {
                ErrorCode::None => {
                    let records = partition
                        .records
                        .as_ref()
                        .and_then(Records::as_bytes)
                        .cloned()
                        .unwrap_or_default();
                    Ok(ReplicaRecords {
                        high_watermark: partition.high_watermark,
                        records,
                    })
                }
                code => Err(code.into()),
            };

            results.insert(
                TopicPartition::new(name.clone(), partition.partition_index),
                outcome,
            );
        }
    }

    results
}
