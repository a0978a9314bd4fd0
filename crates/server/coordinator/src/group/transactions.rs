//! Offsets that are committed within a producer's transaction (KIP-98, KIP-447). Source:
//! `OffsetMetadataManager.commitTransactionalOffset`.
//!
//! Their records are appended within the transaction and stay pending until its marker arrives; see
//! [`super::Offsets`].

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_wire::protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::consumer::CommitPermission;
use super::offsets::CommitTarget;
use super::{Effects, GroupShard, OffsetAndMetadata};
use crate::timers::Now;

/// Before this version, an unknown group or stale epoch is reported as ILLEGAL_GENERATION.
const PRECISE_ERRORS_VERSION: i16 = 6;

impl GroupShard {
    /// Handles a TxnOffsetCommit whose topics and partitions exist. The caller must append the
    /// records within the producer's transaction. `api_version` is that of the request.
    pub fn commit_transactional_offsets(
        &mut self,
        now: Now,
        api_version: i16,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(TxnOffsetCommitResponse, Effects), ErrorCode> {
        let permission = self.validate_transactional_offset_commit(api_version, request)?;
        let mut response = TxnOffsetCommitResponse::default();
        let mut effects = Effects::replaying(Vec::new());

        for topic in &request.topics {
            // Older versions name topics only, but a consumer group tracks its partitions by id.
            let topic_id = if topic.topic_id.is_zero() {
                self.topics
                    .topic(&topic.name)
                    .map_or(Uuid::ZERO, |topic| topic.id)
            } else {
                topic.topic_id
            };

            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let offset = OffsetAndMetadata {
                    record_offset: -1,
                    committed_offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.clone().unwrap_or_default(),
                    commit_timestamp_ms: now.wall_ms,
                    expire_timestamp_ms: None,
                    topic_id: topic.topic_id,
                };

                let target = CommitTarget {
                    topic: &topic.name,
                    topic_id,
                    partition: partition.partition_index,
                };
                let committed = self.commit_offset(
                    &permission,
                    &request.group_id,
                    target,
                    &offset,
                    &mut effects.records,
                );

                let error = committed.map_err(|error| error_for_version(api_version, error))?;
                partitions.push(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..TxnOffsetCommitResponsePartition::default()
                });
            }

            response.topics.push(TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
                ..TxnOffsetCommitResponseTopic::default()
            });
        }

        Ok((response, effects))
    }

    fn validate_transactional_offset_commit(
        &self,
        api_version: i16,
        request: &TxnOffsetCommitRequest,
    ) -> Result<CommitPermission, ErrorCode> {
        let member_id = request.member_id.as_str();
        let instance = request.group_instance_id.as_deref();
        match self.groups.get(&request.group_id) {
            // The producer is not a member of the group, and its commit creates the group.
            None if request.generation_id < 0 => Ok(CommitPermission::Everything),
            None if api_version >= PRECISE_ERRORS_VERSION => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
            Some(group) => group
                .validate_offset_commit(
                    member_id,
                    instance,
                    request.generation_id,
                    true,
                    api_version,
                )
                .map_err(|error| error_for_version(api_version, error)),
        }
    }
}

/// Maps an error code to an equivalent that `api_version` supports.
fn error_for_version(api_version: i16, error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::StaleMemberEpoch && api_version < PRECISE_ERRORS_VERSION {
        ErrorCode::IllegalGeneration
    } else {
        error
    }
}
