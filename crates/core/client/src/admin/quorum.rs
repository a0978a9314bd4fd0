//! Describes the controllers' quorum, and unregisters nodes. Source: `KafkaAdminClient`; KIP-500,
//! KIP-595, KIP-853.

use std::collections::BTreeMap;
use std::fmt;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_wire::protocol::messages::describe_quorum_response::ReplicaState;
use ottla_wire::protocol::messages::{
    DescribeQuorumRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UnregisterControllerResponse,
};

use super::Admin;
use crate::config::bootstrap::host_and_port;
use crate::error::{ApiError, ClientError};

const METADATA_TOPIC: &str = "__cluster_metadata";

/// The state of the metadata log's quorum, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumInfo {
    pub leader_id: i32,
    pub leader_epoch: i64,
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
    /// The listeners of the voters, by node id.
    pub nodes: BTreeMap<i32, Vec<QuorumListener>>,
}

/// A replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    pub replica_id: i32,
    /// Zero if the broker does not report it.
    pub replica_directory_id: Uuid,
    pub log_end_offset: i64,
    /// Milliseconds since the epoch.
    pub last_fetch_timestamp: Option<i64>,
    /// Milliseconds since the epoch.
    pub last_caught_up_timestamp: Option<i64>,
}

/// An address at which a voter listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumListener {
    pub name: String,
    pub host: String,
    pub port: u16,
}

impl fmt::Display for QuorumListener {
    /// Writes the form `CONTROLLER://host:9093`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let QuorumListener { name, host, port } = self;
        write!(f, "{name}://{}", host_and_port(host, port))
    }
}

fn replica(state: ReplicaState) -> QuorumReplica {
    QuorumReplica {
        replica_id: state.replica_id,
        replica_directory_id: state.replica_directory_id,
        log_end_offset: state.log_end_offset,
        last_fetch_timestamp: (state.last_fetch_timestamp >= 0)
            .then_some(state.last_fetch_timestamp),
        last_caught_up_timestamp: (state.last_caught_up_timestamp >= 0)
            .then_some(state.last_caught_up_timestamp),
    }
}

impl Admin {
    /// Describes the quorum of the metadata log.
    pub async fn describe_metadata_quorum(&self) -> Result<QuorumInfo, ClientError> {
        let call = &self.call();
        let topic = TopicData {
            topic_name: METADATA_TOPIC.to_owned(),
            partitions: vec![PartitionData {
                partition_index: 0,
                ..Default::default()
            }],
            ..Default::default()
        };

        let request = DescribeQuorumRequest {
            topics: vec![topic],
            ..Default::default()
        };
        call.run_with_retries("describeMetadataQuorum", || async {
            let response = call.cluster.send_to_controller(&request).await?;
            ApiError::check(response.error_code, response.error_message)?;
            let unexpected = |what: &str| {
                ClientError::Api(ApiError::new(
                    ErrorCode::UnknownServerError,
                    Some(what.to_owned()),
                ))
            };
            let mut partitions = response
                .topics
                .into_iter()
                .filter(|topic| topic.topic_name == METADATA_TOPIC)
                .flat_map(|topic| topic.partitions);
            let partition = partitions
                .next()
                .ok_or_else(|| unexpected("the response does not describe the metadata log"))?;
            ApiError::check(partition.error_code, partition.error_message)?;

            let nodes = response.nodes.into_iter().map(|node| {
                let listeners = node.listeners.into_iter();
                (
                    node.node_id,
                    listeners
                        .map(|listener| QuorumListener {
                            name: listener.name,
                            host: listener.host,
                            port: listener.port,
                        })
                        .collect(),
                )
            });

            Ok(QuorumInfo {
                leader_id: partition.leader_id,
                leader_epoch: i64::from(partition.leader_epoch),
                high_watermark: partition.high_watermark,
                voters: partition.current_voters.into_iter().map(replica).collect(),
                observers: partition.observers.into_iter().map(replica).collect(),
                nodes: nodes.collect(),
            })
        })
        .await
    }

    /// Unregisters a decommissioned controller. It needs metadata.version 4.4-IV2, and does not
    /// change the voters.
    pub async fn unregister_controller(&self, controller_id: i32) -> Result<(), ClientError> {
        let call = &self.call();
        let build = |_, _| {
            Ok(UnregisterControllerRequest {
                controller_id,
                ..Default::default()
            })
        };
        let code =
            |response: &UnregisterControllerResponse| ErrorCode::from_code(response.error_code);
        let response = call
            .call_controller("unregisterController", build, code)
            .await?;
        ApiError::check(response.error_code, response.error_message)
    }

    /// Unregisters a decommissioned broker.
    pub async fn unregister_broker(&self, broker_id: i32) -> Result<(), ClientError> {
        let call = &self.call();
        let request = UnregisterBrokerRequest {
            broker_id,
            ..Default::default()
        };
        call.run_with_retries("unregisterBroker", || async {
            let response = call.cluster.send_to_controller(&request).await?;
            ApiError::check(response.error_code, response.error_message)
        })
        .await
    }
}
