//! Replica-to-directory assignments (KIP-858). Source: Kafka's `ReplicationControlManager`.

use ottla_log::metadata::image::directory::LOST;
use ottla_log::metadata::image::{BrokerRegistration, ConfigResource};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_wire::protocol::messages::*;

use super::config_names::REMOTE_STORAGE_ENABLE;
use super::partition_change::{Election, PartitionChange};
use super::replica_reports::{are_eligible_replicas_recreated, most_complete, unclean_leader};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

/// Returns whether all of a broker's log directories are cordoned.
#[doc(hidden)]
pub fn is_cordoned(broker: &BrokerRegistration) -> bool {
    let cordoned = broker.cordoned_directories.as_deref().unwrap_or_default();
    !broker.directories.is_empty() && broker.directories.iter().all(|id| cordoned.contains(id))
}

impl Controller {
    /// Handles AssignReplicasToDirs, in which a broker reports the directories of its replicas. A
    /// replica in an offline directory stops leading its partition.
    pub fn assign_replicas_to_directories(
        &mut self,
        request: &AssignReplicasToDirsRequest,
    ) -> ControllerResult<AssignReplicasToDirsResponse> {
        let refuse = |code: ErrorCode| {
            ControllerResult::without_records(AssignReplicasToDirsResponse {
                error_code: code.code(),
                ..Default::default()
            })
        };
        if !self.metadata_version().has_directories() {
            return refuse(ErrorCode::UnsupportedVersion);
        }

        let broker = self
            .image
            .cluster
            .broker(request.broker_id)
            .filter(|broker| broker.epoch == request.broker_epoch)
            .cloned();
        let Some(broker) = broker else {
            return refuse(ErrorCode::StaleBrokerEpoch);
        };

        let mut records = Vec::new();
        let directories = request.directories.iter().map(|directory| DirectoryData {
            id: directory.id,
            topics: directory
                .topics
                .iter()
                .map(|topic| TopicData {
                    topic_id: topic.topic_id,
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|partition| PartitionData {
                            partition_index: partition.partition_index,
                            error_code: self
                                .assign_directory(
                                    &broker,
                                    directory.id,
                                    topic.topic_id,
                                    partition,
                                    &mut records,
                                )
                                .err()
                                .unwrap_or(ErrorCode::None)
                                .code(),
                            ..Default::default()
                        })
                        .collect(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });

        let response = AssignReplicasToDirsResponse {
            directories: directories.collect(),
            ..Default::default()
        };
        ControllerResult { records, response }
    }

    fn assign_directory(
        &mut self,
        broker: &BrokerRegistration,
        directory: Uuid,
        topic_id: Uuid,
        reported: &assign_replicas_to_dirs_request::PartitionData,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<(), ErrorCode> {
        let needs_leader = self.store_report(broker, directory, topic_id, reported);
        let index = reported.partition_index;
        let topic = self
            .image
            .topics
            .topic_by_id(topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic
            .partition(index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if records.len() >= MAX_RECORDS_PER_OPERATION {
            return Err(ErrorCode::PolicyViolation);
        }

        let candidates = self.candidates(topic_id, index, partition);
        let successor = if !are_eligible_replicas_recreated(partition, &candidates) {
            self.leader_without_eligible(partition, &candidates)
        } else if self.allows_unclean_election(&topic.name) {
            unclean_leader(&candidates)
        } else {
            most_complete(&candidates)
        };
        // A change sets one directory, so a recreated replica is elected by its own request.
        let is_online = broker.has_online_directory(directory);
        let successor = successor.filter(|it| {
            if it.id == broker.id {
                is_online
            } else {
                it.new_directory.is_none()
            }
        });

        // A survivor that takes over a tiered partition must still see this replica as offline.
        // That makes it look for the records that only the lost disk and remote storage had.
        let is_survivor_recovering = match successor {
            Some(successor) => successor.id != broker.id,
            None => self.awaits_first_fetch(topic_id, partition, reported),
        };
        let stays_offline = is_survivor_recovering
            && !self.has_online_replica(partition, broker.id)
            && self.is_tiered(&topic.name);
        if (needs_leader || stays_offline) && successor.is_none() {
            // Brokers retry the assignment, including Apache Kafka's.
            return Err(ErrorCode::LeaderNotAvailable);
        }

        let acceptable = |id: i32| match successor {
            Some(successor) => id == successor.id,
            None if id == broker.id => is_online && broker.is_active(),
            None => self.image.cluster.is_active(id) && self.has_online_replica(partition, id),
        };
        let default_directory = |id: i32| self.default_directory(id);
        let change = self.partition_change_builder(
            topic,
            index,
            partition,
            &acceptable,
            &default_directory,
            self.min_isr(topic),
        );
        // A replica returns from LOST with its log. Otherwise its broker has registered as unclean.
        let is_recreated = is_online
            && !self.has_online_replica(partition, broker.id)
            && partition.directory(broker.id) != Some(LOST);
        let change = PartitionChange {
            election: if successor.is_some() {
                Election::Unclean
            } else {
                Election::Online
            },
            target_isr: partition
                .isr
                .iter()
                .copied()
                .filter(|&id| is_online || id != broker.id)
                .collect(),
            target_directory: (!stays_offline).then_some((broker.id, directory)),
            // Differs: Kafka keeps a replica in the ELR after it is recreated on a new disk.
            unclean_shutdown: if is_recreated {
                vec![broker.id]
            } else {
                Vec::new()
            },
            ..change
        };
        records.extend(change.build());
        if stays_offline {
            Err(ErrorCode::LeaderNotAvailable)
        } else {
            Ok(())
        }
    }

    fn is_tiered(&self, topic: &str) -> bool {
        let enable = self
            .image
            .configs
            .value(&ConfigResource::topic(topic), REMOTE_STORAGE_ENABLE);
        enable.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }
}
