//! Moves replicas between brokers.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_wire::protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use ottla_wire::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use super::{Admin, Results, per_item_results};
use crate::error::{ApiError, ClientError};

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReassignment {
    /// All current replicas, including those being added or removed.
    pub replicas: Vec<i32>,
    pub adding_replicas: Vec<i32>,
    pub removing_replicas: Vec<i32>,
}

impl Admin {
    /// Returns the reassignments in progress for `partitions`, or all of them if that is `None`.
    pub async fn list_partition_reassignments(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, PartitionReassignment>, ClientError> {
        let call = &self.call();
        let topics = partitions.map(|partitions| {
            let topics = by_topic(
                partitions
                    .iter()
                    .map(|partition| (partition.topic.clone(), partition.partition)),
            );
            let topics = topics.into_iter().map(|(name, partition_indexes)| {
                ListPartitionReassignmentsTopics {
                    name,
                    partition_indexes,
                    ..Default::default()
                }
            });
            topics.collect::<Vec<_>>()
        });

        let build = |_, timeout_ms| {
            Ok(ListPartitionReassignmentsRequest {
                timeout_ms,
                topics: topics.clone(),
                ..Default::default()
            })
        };

        let code = |response: &ListPartitionReassignmentsResponse| {
            ErrorCode::from_code(response.error_code)
        };
        let response = call
            .call_controller("listPartitionReassignments", build, code)
            .await?;
        ApiError::check(response.error_code, response.error_message)?;

        let reassignments = response.topics.into_iter().flat_map(|topic| {
            topic.partitions.into_iter().map(move |partition| {
                let reassignment = PartitionReassignment {
                    replicas: partition.replicas,
                    adding_replicas: partition.adding_replicas,
                    removing_replicas: partition.removing_replicas,
                };
                (
                    TopicPartition::new(topic.name.clone(), partition.partition_index),
                    reassignment,
                )
            })
        });
        Ok(reassignments.collect::<BTreeMap<_, _>>())
    }

    /// Starts reassigning partitions to the given brokers. `None` cancels a reassignment.
    pub async fn alter_partition_reassignments(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    ) -> Results<TopicPartition, ()> {
        self.alter_partition_reassignments_with(targets, true).await
    }

    /// As [`Admin::alter_partition_reassignments`]. Without `allow_replication_factor_change` the
    /// controller refuses a partition that would get more or fewer replicas than it has.
    pub async fn alter_partition_reassignments_with(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        allow_replication_factor_change: bool,
    ) -> Results<TopicPartition, ()> {
        let call = &self.call();
        let topics = by_topic(targets.iter().map(|(partition, replicas)| {
            let partition_index = partition.partition;
            let replicas = replicas.clone();
            (
                partition.topic.clone(),
                ReassignablePartition {
                    partition_index,
                    replicas,
                    ..Default::default()
                },
            )
        }));

        let topics = topics
            .into_iter()
            .map(|(name, partitions)| ReassignableTopic {
                name,
                partitions,
                ..Default::default()
            });

        let topics: Vec<ReassignableTopic> = topics.collect();
        let build = |_, timeout_ms| {
            let topics = topics.clone();
            Ok(AlterPartitionReassignmentsRequest {
                timeout_ms,
                allow_replication_factor_change,
                topics,
                ..Default::default()
            })
        };

        let code = |response: &AlterPartitionReassignmentsResponse| {
            ErrorCode::from_code(response.error_code)
        };
        let outcome = call
            .call_controller("alterPartitionReassignments", build, code)
            .await
            .and_then(|response| {
                ApiError::check(response.error_code, response.error_message)?;
                let results = response.responses.into_iter().flat_map(|topic| {
                    topic.partitions.into_iter().map(move |partition| {
                        let outcome =
                            ApiError::check(partition.error_code, partition.error_message);
                        (
                            TopicPartition::new(topic.name.clone(), partition.partition_index),
                            outcome,
                        )
                    })
                });
                Ok(results.collect::<BTreeMap<_, _>>())
            });

        per_item_results(targets.keys().cloned(), outcome)
    }
}

/// Returns a topic's replication factor, without the replicas that a reassignment is adding.
pub async fn replication_factor(admin: &Admin, topic: &super::TopicDescription) -> usize {
    const LIST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

    // A reassignment ends once all replicas are in sync. Otherwise the smallest partition is the
    // best estimate for a user who may not list reassignments.
    let settled = topic
        .partitions
        .iter()
        .find(|partition| partition.isr.len() == partition.replicas.len());

    let Some(partition) = settled.or_else(|| {
        topic
            .partitions
            .iter()
            .min_by_key(|partition| partition.replicas.len())
    }) else {
        return 0;
    };

    let wanted = [TopicPartition::new(
        topic.name.as_str(),
        partition.partition,
    )];
    if settled.is_none()
        && let Ok(Ok(moves)) = tokio::time::timeout(
            LIST_TIMEOUT,
            admin.list_partition_reassignments(Some(&wanted)),
        )
        .await
        && let Some(moving) = moves.get(&wanted[0])
    {
        return moving
            .replicas
            .len()
            .saturating_sub(moving.adding_replicas.len());
    }

    partition.replicas.len()
}
