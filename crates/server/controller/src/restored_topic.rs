//! Recreates a deleted topic after its leaders have restored the logs from the backup bucket; see
//! [`ottla_tiered_storage::backup::topic`]. Kafka has no equivalent.

use ottla_log::metadata::image::{PartitionRegistration, directory};
use ottla_tiered_storage::backup::topic::CommitRestoreRequest;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::Controller;
use super::api_error::ApiError;

impl Controller {
    /// Initializes the new partitions to resume the deleted topic, and returns its topic id.
    pub(super) fn resume_deleted_partitions(
        &self,
        commit: &str,
        partitions: &mut [PartitionRegistration],
    ) -> Result<Uuid, ApiError> {
        let Some(commit) = CommitRestoreRequest::parse(commit)
            .filter(|commit| !directory::is_reserved(commit.topic_id))
        else {
            return Err(ApiError::new(
                ErrorCode::InvalidConfig,
                format!(
                    "{} is only for 'ottla restore'.",
                    CommitRestoreRequest::CONFIG
                ),
            ));
        };

        if let Some(topic) = self.image.topics.topic_by_id(commit.topic_id) {
            return Err(ApiError::new(
                ErrorCode::TopicAlreadyExists,
                format!("Topic '{}' already exists.", topic.name),
            ));
        }

        for partition in partitions {
            let id = partition.preferred_replica();
            let epoch = self.image.cluster.broker(id).map(|broker| &broker.epoch);
            if partition.leader != id || epoch != commit.broker_epochs.get(&id) {
                return Err(ApiError::new(
                    ErrorCode::InvalidReplicaAssignment,
                    format!("Broker {id} has stopped since it built its logs."),
                ));
            }
            // A replica that missed the deletion must see these epochs as newer.
            partition.isr = vec![id];
            partition.leader_epoch = commit.leader_epoch;
            partition.partition_epoch = commit.leader_epoch;
        }

        Ok(commit.topic_id)
    }
}
