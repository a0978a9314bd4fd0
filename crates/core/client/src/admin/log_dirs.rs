//! Finds replicas in a broker's log directories, and moves them. Source: `KafkaAdminClient`;
//! KIP-113.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::AlterReplicaLogDirsRequest;
use ottla_wire::protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};

use super::{Admin, RequestTarget, Results, per_item_results};
use crate::error::{ApiError, ClientError};

/// The replica of a partition on one broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartitionReplica {
    pub topic_partition: TopicPartition,
    pub broker_id: i32,
}

/// The log directory that holds a replica, and the one to which it is being moved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLogDirInfo {
    /// `None` if the broker has no such replica.
    pub current_log_dir: Option<String>,
    pub current_offset_lag: i64,
    pub future_log_dir: Option<String>,
    pub future_offset_lag: i64,
}

impl Admin {
    /// Starts to move replicas to other log directories of their brokers. The brokers copy them in
    /// the background; [`Admin::describe_replica_log_dirs`] shows the progress.
    pub async fn alter_replica_log_dirs(
        &self,
        assignment: &BTreeMap<TopicPartitionReplica, String>,
    ) -> Results<TopicPartitionReplica, ()> {
        let call = &self.call();
        let mut by_broker: BTreeMap<i32, BTreeMap<&str, Vec<TopicPartition>>> = BTreeMap::new();
        for (replica, path) in assignment {
            let directories = by_broker.entry(replica.broker_id).or_default();
            directories
                .entry(path)
                .or_default()
                .push(replica.topic_partition.clone());
        }

        let requests = by_broker.into_iter().map(|(broker_id, directories)| {
            let replicas: Vec<TopicPartitionReplica> = directories
                .values()
                .flatten()
                .map(|partition| TopicPartitionReplica {
                    topic_partition: partition.clone(),
                    broker_id,
                })
                .collect();

            let dirs = directories.into_iter().map(|(path, partitions)| {
                let topics = by_topic(
                    partitions
                        .into_iter()
                        .map(|partition| (partition.topic, partition.partition)),
                );
                let topics = topics
                    .into_iter()
                    .map(|(name, partitions)| AlterReplicaLogDirTopic {
                        name,
                        partitions,
                        ..Default::default()
                    });
                AlterReplicaLogDir {
                    path: path.to_owned(),
                    topics: topics.collect(),
                    ..Default::default()
                }
            });

            let request = AlterReplicaLogDirsRequest {
                dirs: dirs.collect(),
                ..Default::default()
            };
            (
                (broker_id, replicas),
                RequestTarget::Broker(broker_id),
                request,
            )
        });

        let mut results = BTreeMap::new();
        for ((broker_id, replicas), outcome) in call
            .call_each_target("alterReplicaLogDirs", requests, |_| ErrorCode::None)
            .await
        {
            let outcome = outcome.map(|response| {
                let answered = response.results.into_iter().flat_map(|topic| {
                    topic.partitions.into_iter().map(move |result| {
                        let topic_partition =
                            TopicPartition::new(topic.topic_name.clone(), result.partition_index);
                        (
                            TopicPartitionReplica {
                                topic_partition,
                                broker_id,
                            },
                            ApiError::check(result.error_code, None),
                        )
                    })
                });
                answered.collect::<BTreeMap<_, _>>()
            });
            results.extend(per_item_results(replicas, outcome));
        }

        results
    }

    /// Returns the log directories of replicas.
    pub async fn describe_replica_log_dirs(
        &self,
        replicas: &[TopicPartitionReplica],
    ) -> Results<TopicPartitionReplica, ReplicaLogDirInfo> {
        let call = &self.call();
        let mut by_broker: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
        for replica in replicas {
            by_broker
                .entry(replica.broker_id)
                .or_default()
                .insert(replica.topic_partition.clone());
        }

        let brokers: Vec<i32> = by_broker.keys().copied().collect();
        let all: BTreeSet<&TopicPartition> = replicas
            .iter()
            .map(|replica| &replica.topic_partition)
            .collect();
        let all: Vec<TopicPartition> = all.into_iter().cloned().collect();
        let mut described = call.describe_log_dirs(&brokers, Some(&all)).await;
        let mut results = BTreeMap::new();

        for (broker_id, wanted) in by_broker {
            let directories = described.remove(&broker_id);
            for topic_partition in wanted {
                let outcome = match &directories {
                    Some(Err(error)) => Err(error.clone()),
                    Some(Ok(directories)) => {
                        let mut info = ReplicaLogDirInfo::default();
                        for (path, directory) in directories
                            .iter()
                            .filter(|(_, directory)| directory.error.is_none())
                        {
                            match directory.replicas.get(&topic_partition) {
                                Some(replica) if replica.is_future => {
                                    info.future_log_dir = Some(path.clone());
                                    info.future_offset_lag = replica.offset_lag;
                                }
                                Some(replica) => {
                                    info.current_log_dir = Some(path.clone());
                                    info.current_offset_lag = replica.offset_lag;
                                }
                                None => {}
                            }
                        }

                        Ok(info)
                    }
                    None => Err(ClientError::from(ErrorCode::UnknownServerError)),
                };

                results.insert(
                    TopicPartitionReplica {
                        topic_partition,
                        broker_id,
                    },
                    outcome,
                );
            }
        }

        results
    }
}
