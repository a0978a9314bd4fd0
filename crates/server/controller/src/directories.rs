//! Replica-to-directory assignments (KIP-858). Source: Kafka's `ReplicationControlManager`.

use ottla_log::metadata::image::BrokerRegistration;
use ottla_log::metadata::image::directory::LOST;
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use ottla_wire::protocol::messages::*;

use super::partition_change::PartitionChange;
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
            ControllerResult::without_records(AssignReplicasToDirsResponse { error_code: code.code(), ..Default::default() })
        };
        if !self.metadata_version().has_directories() {
            return refuse(ErrorCode::UnsupportedVersion);
        }
        let broker = self.image.cluster.broker(request.broker_id).filter(|broker| broker.epoch == request.broker_epoch).cloned();
        let Some(broker) = broker else { return refuse(ErrorCode::StaleBrokerEpoch) };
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
                                .assign_directory(&broker, directory.id, topic.topic_id, partition.partition_index, &mut records)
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
        let response = AssignReplicasToDirsResponse { directories: directories.collect(), ..Default::default() };
        ControllerResult { records, response }
    }

    fn assign_directory(
        &self,
        broker: &BrokerRegistration,
        directory: Uuid,
        topic_id: Uuid,
        index: i32,
        records: &mut Vec<VersionedRecord>,
    ) -> Result<(), ErrorCode> {
        let topic = self.image.topics.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !partition.replicas.contains(&broker.id) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if records.len() >= MAX_RECORDS_PER_OPERATION {
            return Err(ErrorCode::PolicyViolation);
        }
        let is_online = broker.has_online_directory(directory);
        let acceptable = |id: i32| match id == broker.id {
            true => is_online && broker.is_active(),
            false => self.image.cluster.is_active(id) && self.has_online_replica(partition, id),
        };
        let default_directory = |id: i32| self.default_directory(id);
        let change = self.partition_change_builder(topic, index, partition, &acceptable, &default_directory, self.min_isr(topic));
        // A replica returns from LOST with its log. Otherwise its broker has registered as unclean.
        let is_recreated = is_online && !self.has_online_replica(partition, broker.id) && partition.directory(broker.id) != Some(LOST);
        let change = PartitionChange {
            target_isr: partition.isr.iter().copied().filter(|&id| is_online || id != broker.id).collect(),
            target_directory: Some((broker.id, directory)),
            // Differs: Kafka keeps a replica in the ELR after it is recreated on a new disk.
            unclean_shutdown: if is_recreated { vec![broker.id] } else { Vec::new() },
            ..change
        };
        records.extend(change.build());
        Ok(())
    }
}
