//! Replica-to-directory assignments (KIP-858). Source: Kafka's `ReplicationControlManager`.

use ottla_log::metadata::image::directory::LOST;
use ottla_log::metadata::image::{
    BrokerRegistration, ConfigResource, PartitionRegistration, TopicImage,
};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::assign_replicas_to_dirs_response::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_wire::protocol::messages::*;

use super::config_names::REMOTE_STORAGE_ENABLE;
use super::partition_change::Election;
use super::replica_reports::{
    Candidate, are_eligible_replicas_recreated, most_complete, unclean_leader,
};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

/// Returns whether all of a broker's log directories are cordoned.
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

        let broker = self.broker_with_epoch(request.broker_id, request.broker_epoch);
        let Some(broker) = broker.cloned() else {
            return refuse(ErrorCode::StaleBrokerEpoch);
        };

        let mut records = Vec::new();
        let mut response = AssignReplicasToDirsResponse::default();
        for directory in &request.directories {
            let mut topics = Vec::new();
            for topic in &directory.topics {
                let topic_id = topic.topic_id;
                let partitions = topic.partitions.iter().map(|reported| {
                    let assigned = self.assign_directory(
                        &broker,
                        directory.id,
                        topic_id,
                        reported,
                        &mut records,
                    );
                    PartitionData {
                        partition_index: reported.partition_index,
                        error_code: assigned.err().unwrap_or(ErrorCode::None).code(),
                        ..Default::default()
                    }
                });
                topics.push(TopicData {
                    topic_id,
                    partitions: partitions.collect(),
                    ..Default::default()
                });
            }
            response.directories.push(DirectoryData {
                id: directory.id,
                topics,
                ..Default::default()
            });
        }

        ControllerResult { records, response }
    }

    /// Adds the record that stores one replica's directory, and elects a leader if its report
    /// allows that.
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

        // A change sets one directory, so a recreated replica is elected by its own request.
        let is_online = broker.has_online_directory(directory);
        let successor = self
            .choose_successor(topic, index, partition)
            .filter(|candidate| {
                if candidate.id == broker.id {
                    is_online
                } else {
                    candidate.new_directory.is_none()
                }
            });

        // A survivor that takes over a tiered partition must still see this replica as offline.
        // That makes it look for the records that only the lost disk and remote storage had.
        let is_survivor_recovering = match successor {
            Some(successor) => successor.id != broker.id,
            None => self.awaits_first_fetch(topic_id, partition, reported),
        };
        let was_offline = !self.has_online_replica(partition, broker.id);
        let stays_offline = is_survivor_recovering && was_offline && self.is_tiered(&topic.name);
        if (needs_leader || stays_offline) && successor.is_none() {
            // Brokers retry the assignment, including Apache Kafka's.
            return Err(ErrorCode::LeaderNotAvailable);
        }

        let acceptable = |id: i32| match successor {
            Some(successor) => id == successor.id,
            None if id == broker.id => is_online && broker.is_active(),
            None => self.can_lead(partition, id),
        };
        let default_directory = |id: i32| self.default_directory(id);
        let mut change = self.partition_change_builder(
            topic,
            index,
            partition,
            &acceptable,
            &default_directory,
            self.min_isr(topic),
        );

        if successor.is_some() {
            change.election = Election::Unclean;
        }
        if !is_online {
            change.target_isr.retain(|&id| id != broker.id);
        }
        if !stays_offline {
            change.target_directory = Some((broker.id, directory));
        }

        // A replica returns from LOST with its log. Otherwise its broker has registered as unclean.
        let is_recreated = is_online && was_offline && partition.directory(broker.id) != Some(LOST);
        if is_recreated {
            // Differs: Kafka keeps a replica in the ELR after it is recreated on a new disk.
            change.unclean_shutdown.push(broker.id);
        }

        records.extend(change.build());
        if stays_offline {
            Err(ErrorCode::LeaderNotAvailable)
        } else {
            Ok(())
        }
    }

    /// Returns the replica that should lead according to the reported logs, if a regular election
    /// cannot choose one.
    fn choose_successor(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<Candidate<'_>> {
        let candidates = self.candidates(topic.id, index, partition);
        if !are_eligible_replicas_recreated(partition, &candidates) {
            self.leader_without_eligible(partition, &candidates)
        } else if self.allows_unclean_election(&topic.name) {
            unclean_leader(&candidates)
        } else {
            most_complete(&candidates)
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
