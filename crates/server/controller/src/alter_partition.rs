//! Handles ISR changes from leaders. Source: Kafka's `ReplicationControlManager.alterPartition`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration, TopicImage};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::replay;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use ottla_wire::protocol::messages::*;

use super::partition_change::{Election, PartitionChange};
use super::{Controller, ControllerResult};

impl Controller {
    pub fn alter_partition(
        &mut self,
        request: &AlterPartitionRequest,
    ) -> ControllerResult<AlterPartitionResponse> {
        let broker_id = request.broker_id;
        if self
            .broker_with_epoch(broker_id, request.broker_epoch)
            .is_none()
        {
            let error_code = ErrorCode::StaleBrokerEpoch.code();
            return ControllerResult::without_records(AlterPartitionResponse {
                error_code,
                ..Default::default()
            });
        }

        let mut records = Vec::new();
        let topics = request.topics.iter().map(|wanted| {
            let topic = self.image.topics.topic_by_id(wanted.topic_id);
            let partitions = wanted.partitions.iter().map(|partition| {
                let altered = match topic {
                    Some(topic) => self.alter_isr(broker_id, topic, partition, &mut records),
                    None => Err(ErrorCode::UnknownTopicId),
                };
                to_partition_result(partition.partition_index, altered)
            });
            alter_partition_response::TopicData {
                topic_id: wanted.topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }
        });

        let response = AlterPartitionResponse {
            topics: topics.collect(),
            ..Default::default()
        };
        log_rejections(broker_id, &response);
        ControllerResult { records, response }
    }

    /// Adds the change record for one partition, and returns the resulting partition state.
    fn alter_isr(
        &self,
        broker_id: i32,
        topic: &Arc<TopicImage>,
        wanted: &PartitionData,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<PartitionRegistration, ErrorCode> {
        let index = wanted.partition_index;
        let partition = topic
            .partition(index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let (isr, recovery_state) = self
            .validate_isr(broker_id, partition, wanted)
            .inspect_err(|code| {
                tracing::debug!(
                    broker_id,
                    topic = topic.name,
                    index,
                    ?wanted,
                    ?partition,
                    "AlterPartition refused: {}",
                    code.name()
                );
            })?;

        let acceptable = |id: i32| self.can_lead(partition, id);
        let default_directory = |id: i32| self.default_directory(id);
        let change = PartitionChange {
            election: Election::for_topic(self.allows_unclean_election(&topic.name)),
            target_isr: isr,
            target_recovery_state: recovery_state,
            ..self.partition_change_builder(
                topic,
                index,
                partition,
                &acceptable,
                &default_directory,
                self.min_isr(topic),
            )
        };
        let Some(record) = change.build() else {
            return Ok(PartitionRegistration::clone(partition));
        };

        let MetadataRecord::PartitionChange(change) = &record.record else {
            return Err(ErrorCode::UnknownServerError);
        };
        let changed =
            replay::merge(partition, change).map_err(|_| ErrorCode::UnknownServerError)?;
        records.push(record);

        // If the change completes a reassignment that removes the leader, it is still applied. The
        // error makes the old leader wait for the new metadata.
        if changed.leader == broker_id {
            Ok(changed)
        } else {
            Err(ErrorCode::NewLeaderElected)
        }
    }

    /// Validates the requested ISR and recovery state, and returns them.
    fn validate_isr(
        &self,
        broker_id: i32,
        partition: &PartitionRegistration,
        wanted: &PartitionData,
    ) -> Result<(Vec<i32>, LeaderRecoveryState), ErrorCode> {
        // The leader knows newer metadata, so this node is probably not the active controller any
        // more.
        if wanted.leader_epoch > partition.leader_epoch
            || wanted.partition_epoch > partition.partition_epoch
        {
            return Err(ErrorCode::NotController);
        }

        if wanted.leader_epoch < partition.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if broker_id != partition.leader {
            return Err(ErrorCode::InvalidRequest);
        }
        if wanted.partition_epoch < partition.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }

        let members = requested_isr(wanted);
        let isr: Vec<i32> = members.iter().map(|member| member.broker_id).collect();
        let is_subset = isr.iter().all(|id| partition.replicas.contains(id));
        let is_distinct = isr.iter().collect::<BTreeSet<_>>().len() == isr.len();
        if !is_subset || !is_distinct || !isr.contains(&partition.leader) {
            return Err(ErrorCode::InvalidRequest);
        }

        let recovery_state = LeaderRecoveryState::from_code(wanted.leader_recovery_state)
            .ok_or(ErrorCode::InvalidRequest)?;
        // A recovering leader must be alone in the ISR, and cannot have recovered before.
        if recovery_state == LeaderRecoveryState::Recovering
            && (isr.len() > 1 || partition.leader_recovery_state == LeaderRecoveryState::Recovered)
        {
            return Err(ErrorCode::InvalidRequest);
        }

        // Differs: Kafka adds a replica whose directory has failed since its last fetch.
        let is_offline = |id: &i32| {
            !partition.isr.contains(id)
                && partition.directory(*id).is_some()
                && !self.has_online_replica(partition, *id)
        };
        if !members.iter().all(|member| self.is_isr_eligible(member)) || isr.iter().any(is_offline)
        {
            return Err(ErrorCode::IneligibleReplica);
        }

        Ok((isr, recovery_state))
    }

    /// Returns whether the broker's epoch is current and it is unfenced and not shutting down.
    fn is_isr_eligible(&self, member: &BrokerState) -> bool {
        let broker = self.image.cluster.broker(member.broker_id);
        broker.is_some_and(|broker| {
            broker.is_active() && (member.broker_epoch == -1 || member.broker_epoch == broker.epoch)
        })
    }
}

/// Logs one line for all rejected ISR changes.
fn log_rejections(broker_id: i32, response: &AlterPartitionResponse) {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let codes = partitions.map(|partition| ErrorCode::from_code(partition.error_code));
    let mut refusals =
        codes.filter(|code| !matches!(code, ErrorCode::None | ErrorCode::NewLeaderElected));
    if let Some(first) = refusals.next() {
        let partitions = 1 + refusals.count();
        tracing::info!(
            cause = first.name(),
            partitions,
            "rejected ISR changes requested by broker {broker_id}"
        );
    }
}

/// Returns the requested ISR. Version 2 of the request has no broker epochs.
fn requested_isr(wanted: &PartitionData) -> Vec<BrokerState> {
    if !wanted.new_isr_with_epochs.is_empty() {
        return wanted.new_isr_with_epochs.clone();
    }
    wanted
        .new_isr
        .iter()
        .map(|&broker_id| BrokerState {
            broker_id,
            broker_epoch: -1,
            ..Default::default()
        })
        .collect()
}

fn to_partition_result(
    partition_index: i32,
    altered: Result<PartitionRegistration, ErrorCode>,
) -> alter_partition_response::PartitionData {
    match altered {
        Ok(partition) => alter_partition_response::PartitionData {
            partition_index,
            leader_id: partition.leader,
            leader_epoch: partition.leader_epoch,
            isr: partition.isr,
            leader_recovery_state: partition.leader_recovery_state.code(),
            partition_epoch: partition.partition_epoch,
            ..Default::default()
        },
        Err(code) => alter_partition_response::PartitionData {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        },
    }
}
