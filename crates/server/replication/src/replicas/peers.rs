//! Queries another replica for records, its offsets, and whether it relies on remote storage.

use std::time::Duration;

use bytes::Bytes;
use ottla_log::storage::log::{EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};

use super::Replicas;
use crate::leader_session::DEBUGGING_REPLICA;
use crate::peer_offsets::{PeerOffsets, list_offset};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Extracts the error code, log start offset and records from a debugging fetch response.
pub fn fetched(response: FetchResponse) -> (ErrorCode, i64, Bytes) {
    let Some(data) = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
    else {
        return (ErrorCode::from_code(response.error_code), -1, Bytes::new());
    };

    let error = ErrorCode::from_code(data.error_code);
    let records = data.records.and_then(|records| records.as_bytes().cloned());
    (error, data.log_start_offset, records.unwrap_or_default())
}

impl Replicas {
    /// Builds a debugging-replica Fetch, which any replica serves without affecting the ISR.
    pub fn debug_replica_request(
        &self,
        topic_id: Uuid,
        partition: i32,
        fetch_offset: i64,
        max_bytes: i32,
    ) -> FetchRequest {
        let partition = FetchPartition {
            partition,
            fetch_offset,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };

        // The epoch identifies a broker to ottla, so that CLUSTER_ACTION is sufficient.
        let replica_epoch = self.host.broker_epoch();
        FetchRequest {
            replica_state: ReplicaState {
                replica_id: DEBUGGING_REPLICA,
                replica_epoch,
                ..Default::default()
            },
            max_bytes,
            topics: vec![FetchTopic {
                topic_id,
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// Queries the offsets of a leader or follower replica. The error names the broker.
    pub async fn fetch_peer_offsets(
        &self,
        broker_id: i32,
        name: &TopicPartition,
    ) -> Result<PeerOffsets, String> {
        let query = async {
            let is_running = self
                .image()
                .cluster
                .broker(broker_id)
                .is_some_and(|broker| !broker.fenced);
            let fetchers = self.fetchers().filter(|_| is_running).ok_or("is down")?;
            let connection = fetchers
                .spare_connection(broker_id)
                .await
                .map_err(|error| format!("does not answer: {error}"))?;
            let ask = |timestamp| list_offset(&connection, name, DEBUGGING_REPLICA, -1, timestamp);

            // Query the local log start first, so that concurrent retention is not mistaken for
            // tiering.
            let (_, local_log_start_offset) = ask(EARLIEST_LOCAL_TIMESTAMP).await?;
            let (_, log_start_offset) = ask(EARLIEST_TIMESTAMP).await?;
            let (_, log_end_offset) = ask(LATEST_TIMESTAMP).await?;
            Ok::<_, String>(PeerOffsets {
                local_log_start_offset,
                log_end_offset,
                relies_on_store: log_start_offset < local_log_start_offset,
            })
        };

        let found = tokio::time::timeout(REQUEST_TIMEOUT, query)
            .await
            .unwrap_or_else(|_| Err("does not answer".to_owned()));
        found.map_err(|problem| format!("broker {broker_id} {problem}"))
    }
}
