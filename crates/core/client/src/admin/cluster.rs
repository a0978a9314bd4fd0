//! Describes the cluster: its brokers and their log directories.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_wire::protocol::messages::{DescribeClusterRequest, DescribeLogDirsRequest};

use super::{Admin, RequestTarget, Results, authorized_operations};
use crate::cluster::{AutoCreate, Topics};
use crate::error::{ApiError, ClientError};

/// A cluster's id, brokers and controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    pub cluster_id: Option<String>,
    pub controller_id: Option<i32>,
    /// Sorted by id.
    pub brokers: Vec<DescribedBroker>,
    pub authorized_operations: Option<i32>,
}

/// A broker of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedBroker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    /// Whether the broker is registered but does not serve clients.
    pub is_fenced: bool,
}

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// The directory's error, or `None` if it is usable.
    pub error: Option<ApiError>,
    pub replicas: BTreeMap<TopicPartition, ReplicaInfo>,
    /// The size of the directory's volume; `None` if the broker does not report it.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    pub is_cordoned: bool,
}

/// A replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaInfo {
    /// The size of its segments, in bytes.
    pub size: i64,
    pub offset_lag: i64,
    /// Whether this is a copy that will replace the replica in another directory.
    pub is_future: bool,
}

impl Admin {
    /// Returns the cluster's id, brokers and controller. Listing fenced brokers requires Kafka 4.0.
    pub async fn describe_cluster(
        &self,
        include_fenced_brokers: bool,
    ) -> Result<ClusterDescription, ClientError> {
        let call = &self.call();
        call.run_with_retries("describeCluster", || async {
            let connection = call.cluster.any_connection().await?;
            if !connection.served().serves(ApiKey::DescribeCluster) {
                call.cluster
                    .refresh(Topics::None, AutoCreate::Never)
                    .await?;
                let metadata = call.cluster.metadata();
                let brokers = metadata.brokers.values().map(|broker| DescribedBroker {
                    id: broker.id,
                    host: broker.host.clone(),
                    port: broker.port,
                    rack: broker.rack.clone(),
                    is_fenced: false,
                });

                return Ok(ClusterDescription {
                    cluster_id: metadata.cluster_id.clone(),
                    controller_id: metadata.controller_id,
                    brokers: brokers.collect(),
                    authorized_operations: None,
                });
            }

            let version = connection.version_of::<DescribeClusterRequest>()?;
            let request = DescribeClusterRequest {
                include_fenced_brokers: include_fenced_brokers && version >= 2,
                endpoint_type: call.cluster.endpoint_type(),
                ..Default::default()
            };
            let response = connection.send(&request).await?;
            ApiError::check(response.error_code, response.error_message)?;

            let mut brokers: Vec<DescribedBroker> = response
                .brokers
                .into_iter()
                .map(|broker| DescribedBroker {
                    id: broker.broker_id,
                    host: broker.host,
                    port: broker.port,
                    rack: broker.rack,
                    is_fenced: broker.is_fenced,
                })
                .collect();
            brokers.sort_by_key(|broker| broker.id);

            Ok(ClusterDescription {
                cluster_id: Some(response.cluster_id).filter(|id| !id.is_empty()),
                controller_id: (response.controller_id >= 0).then_some(response.controller_id),
                brokers,
                authorized_operations: authorized_operations(
                    response.cluster_authorized_operations,
                ),
            })
        })
        .await
    }

    /// Returns the log directories of brokers, by broker id and path. Each lists its replicas of
    /// `partitions`, or all its replicas if that is `None`.
    pub async fn describe_log_dirs(
        &self,
        brokers: &[i32],
        partitions: Option<&[TopicPartition]>,
    ) -> Results<i32, BTreeMap<String, LogDirDescription>> {
        let call = &self.call();
        let topics = partitions.map(|partitions| {
            let topics = by_topic(
                partitions
                    .iter()
                    .map(|partition| (partition.topic.clone(), partition.partition)),
            );
            let topics = topics
                .into_iter()
                .map(|(topic, partitions)| DescribableLogDirTopic {
                    topic,
                    partitions,
                    ..Default::default()
                });
            topics.collect::<Vec<_>>()
        });

        let request = DescribeLogDirsRequest {
            topics,
            ..Default::default()
        };
        let requests = brokers
            .iter()
            .map(|broker| (*broker, RequestTarget::Broker(*broker), request.clone()));
        let mut results = BTreeMap::new();

        for (broker, outcome) in call
            .call_each_target("describeLogDirs", requests, |_| ErrorCode::None)
            .await
        {
            let outcome = outcome.and_then(|response| {
                ApiError::check(response.error_code, None)?;
                let directories = response.results.into_iter().map(|directory| {
                    let error = match ApiError::check(directory.error_code, None) {
                        Err(ClientError::Api(error)) => Some(error),
                        _ => None,
                    };

                    let replicas = directory.topics.into_iter().flat_map(|topic| {
                        topic.partitions.into_iter().map(move |partition| {
                            let info = ReplicaInfo {
                                size: partition.partition_size,
                                offset_lag: partition.offset_lag,
                                is_future: partition.is_future_key,
                            };
                            (
                                TopicPartition::new(topic.name.clone(), partition.partition_index),
                                info,
                            )
                        })
                    });

                    let description = LogDirDescription {
                        error,
                        replicas: replicas.collect(),
                        total_bytes: (directory.total_bytes >= 0).then_some(directory.total_bytes),
                        usable_bytes: (directory.usable_bytes >= 0)
                            .then_some(directory.usable_bytes),
                        is_cordoned: directory.is_cordoned,
                    };
                    (directory.log_dir, description)
                });

                Ok(directories.collect::<BTreeMap<_, _>>())
            });
            results.insert(broker, outcome);
        }

        results
    }
}

/// Returns a client whose changes fail once the current cluster has been replaced, for a tool that
/// plans with one call and applies with another.
pub fn pin_to_cluster(admin: &Admin) -> Admin {
    Admin::new(admin.cluster().pinned_to(admin.cluster().incarnation()))
}
