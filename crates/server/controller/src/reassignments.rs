//! Partition reassignment.
//!
//! A reassignment first adds the new replicas to the old ones. When the new ones are in sync,
//! [`super::partition_change`] removes the old ones. If only the order changes or replicas are only
//! removed, this happens at once. Sources: Kafka's `ReplicationControlManager`,
//! `PartitionReassignmentReplicas`, `PartitionReassignmentRevert`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{MetadataImage, TopicImage};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use ottla_wire::protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_wire::protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_wire::protocol::messages::*;

use super::api_error::{ApiError, to_api_error};
use super::partition_change::{Election, PartitionChange};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

impl Controller {
    /// Handles AlterPartitionReassignments, which starts or cancels reassignments.
    pub fn alter_partition_reassignments(
        &mut self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> ControllerResult<AlterPartitionReassignmentsResponse> {
        let mut records = Vec::new();
        let conflicts = conflicting_partitions(request);
        let mut apply = |topic: &str, wanted: &ReassignablePartition| {
            let record = self.reassign(topic, wanted, request.allow_replication_factor_change)?;
            if conflicts.contains(&(topic, wanted.partition_index)) {
                let text = "The request has conflicting replica assignments for this partition.";
                return Err(ApiError::new(ErrorCode::InvalidRequest, text));
            }
            if records.len() >= MAX_RECORDS_PER_OPERATION {
                return Err(ApiError::too_large());
            }
            records.extend(record);
            Ok(())
        };

        let responses = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let error = to_api_error(apply(&topic.name, partition));
                ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: error.code.code(),
                    error_message: error.message,
                    ..Default::default()
                }
            });
            ReassignableTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            }
        });

        let response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            responses: responses.collect(),
            error_message: request.topics.is_empty().then(String::new),
            ..Default::default()
        };
        ControllerResult { records, response }
    }

    fn reassign(
        &self,
        name: &str,
        wanted: &ReassignablePartition,
        allow_replication_factor_change: bool,
    ) -> Result<Option<VersionedRecord>, ApiError> {
        let unknown = |text: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let topic = self
            .image
            .topics
            .topic(name)
            .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
        let index = wanted.partition_index;
        let partition = topic
            .partition(index)
            .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;

        let acceptable = |id: i32| self.can_lead(partition, id);
        let default_directory = |id: i32| self.default_directory(id);
        let change = self.partition_change_builder(
            topic,
            index,
            partition,
            &acceptable,
            &default_directory,
            self.min_isr(topic),
        );

        match &wanted.replicas {
            None => self.cancel(topic, change),
            Some(replicas) => {
                self.validate_assignment(replicas, None)?;
                self.change_replicas(name, replicas, allow_replication_factor_change, change)
            }
        }
    }

    /// Cancels a reassignment by reverting to the original replicas.
    fn cancel(
        &self,
        topic: &TopicImage,
        change: PartitionChange<'_>,
    ) -> Result<Option<VersionedRecord>, ApiError> {
        let partition = change.partition;
        if !partition.is_reassigning() {
            return Err(ApiError::bare(ErrorCode::NoReassignmentInProgress));
        }

        let stays = |id: &i32| !partition.adding_replicas.contains(id);
        let replicas: Vec<i32> = partition.replicas.iter().copied().filter(stays).collect();
        let mut isr: Vec<i32> = partition.isr.iter().copied().filter(stays).collect();
        let unclean = self.allows_unclean_election(&topic.name);
        if isr.is_empty() {
            if !unclean {
                let text = format!(
                    "Unable to revert partition assignment for {}:{} because it would require an \
                     unclean leader election.",
                    topic.name, change.partition_id
                );
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
            }
            isr.extend(replicas.first());
        }

        let change = PartitionChange {
            election: Election::for_topic(unclean),
            target_isr: isr,
            target_replicas: replicas,
            target_removing: Vec::new(),
            target_adding: Vec::new(),
            ..change
        };
        Ok(change.build())
    }

    /// Starts a reassignment to `replicas`, which replaces any that is in progress.
    pub(super) fn change_replicas(
        &self,
        topic: &str,
        replicas: &[i32],
        allow_replication_factor_change: bool,
        change: PartitionChange<'_>,
    ) -> Result<Option<VersionedRecord>, ApiError> {
        let partition = change.partition;
        let current_factor = partition
            .replicas
            .iter()
            .filter(|id| !partition.removing_replicas.contains(id))
            .count();
        if !allow_replication_factor_change && current_factor != replicas.len() {
            let text = format!(
                "The replication factor is changed from {current_factor} to {}",
                replicas.len()
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }

        if replicas.len() < current_factor {
            self.topic_policy.check_replicas(topic, replicas.len())?;
        }

        self.check_policy_of_brokers(topic, &partition.replicas, replicas)?;

        let mut removing = partition.replicas.clone();
        removing.retain(|id| !replicas.contains(id));
        removing.sort_unstable();

        let mut adding = replicas.to_vec();
        adding.retain(|id| {
            !partition.replicas.contains(id) || partition.adding_replicas.contains(id)
        });
        adding.sort_unstable();

        let target_and_removing = replicas.iter().chain(&removing).copied().collect();

        // Differs: if this change adds or removes nothing, Kafka keeps the list of an earlier
        // reassignment. A replica can then be in both lists, and the reassignment never ends.
        let change = PartitionChange {
            target_replicas: target_and_removing,
            target_removing: removing,
            target_adding: adding,
            ..change
        };
        Ok(change.build())
    }
}

/// Returns the partitions that a request lists with several targets. Differs: Kafka writes a record
/// for each target, which together can leave fewer replicas than any target has.
fn conflicting_partitions(request: &AlterPartitionReassignmentsRequest) -> BTreeSet<(&str, i32)> {
    let mut targets = BTreeMap::new();
    let mut conflicts = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let name = (topic.name.as_str(), partition.partition_index);
            let earlier = targets.insert(name, &partition.replicas);
            if earlier.is_some_and(|other| *other != partition.replicas) {
                conflicts.insert(name);
            }
        }
    }
    conflicts
}

/// Handles ListPartitionReassignments, for the requested partitions or for all.
pub fn list_partition_reassignments(
    image: &MetadataImage,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics = match &request.topics {
        None => image
            .topics
            .iter()
            .filter_map(|topic| ongoing_reassignments(topic, topic.partitions.keys().copied()))
            .collect(),
        Some(topics) => topics
            .iter()
            .filter_map(|wanted| {
                let topic = image.topics.topic(&wanted.name)?;
                ongoing_reassignments(topic, wanted.partition_indexes.iter().copied())
            })
            .collect(),
    };

    ListPartitionReassignmentsResponse {
        topics,
        error_message: None,
        ..Default::default()
    }
}

/// Returns the reassignments in progress among a topic's partitions `indexes`, if there are any.
fn ongoing_reassignments(
    topic: &TopicImage,
    indexes: impl Iterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let partitions = indexes.filter_map(|index| {
        let partition = topic
            .partition(index)
            .filter(|partition| partition.is_reassigning())?;
        Some(OngoingPartitionReassignment {
            partition_index: index,
            replicas: partition.replicas.clone(),
            adding_replicas: partition.adding_replicas.clone(),
            removing_replicas: partition.removing_replicas.clone(),
            ..Default::default()
        })
    });

    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment {
        name: topic.name.clone(),
        partitions,
        ..Default::default()
    })
}
