//! Queries another replica's offsets. Errors, except those of `end_of_epoch`, are sentence
//! fragments to which the caller prepends the broker.

use ottla_client::conn::Connection;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

pub struct PeerOffsets {
    pub local_log_start_offset: i64,
    pub log_end_offset: i64,
    /// Whether the peer's oldest records exist only in remote storage.
    pub relies_on_store: bool,
}

/// Sends ListOffsets for a sentinel timestamp, and returns the leader epoch and offset.
pub(super) async fn list_offset(
    connection: &Connection,
    name: &TopicPartition,
    replica_id: i32,
    current_leader_epoch: i32,
    timestamp: i64,
) -> Result<(i32, i64), String> {
    let asked = ListOffsetsPartition {
        partition_index: name.partition,
        current_leader_epoch,
        timestamp,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic {
        name: name.topic.clone(),
        partitions: vec![asked],
        ..Default::default()
    }];
    let request = ListOffsetsRequest {
        replica_id,
        topics,
        ..Default::default()
    };
    let response = connection
        .send(&request)
        .await
        .map_err(|error| format!("does not answer: {error}"))?;
    to_epoch_and_offset(
        response
            .topics
            .first()
            .and_then(|it| it.partitions.first())
            .map(|it| (it.error_code, it.leader_epoch, it.offset)),
    )
}

pub(super) fn to_epoch_and_offset(found: Option<(i16, i32, i64)>) -> Result<(i32, i64), String> {
    let (code, epoch, offset) = found.ok_or("leaves the partition out of its response")?;
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok((epoch, offset)),
        ErrorCode::TopicAuthorizationFailed => {
            Err("did not return its offsets; give the brokers Describe on the topic".to_owned())
        }
        error => Err(format!("responds with {}", error.name())),
    }
}

/// Returns the leader's largest epoch up to `leader_epoch`, and that epoch's end offset.
pub(super) async fn end_of_epoch(
    connection: &Connection,
    name: &TopicPartition,
    (replica_id, current_leader_epoch): (i32, i32),
    leader_epoch: i32,
) -> Result<(i32, i64), String> {
    let asked = OffsetForLeaderPartition {
        partition: name.partition,
        current_leader_epoch,
        leader_epoch,
        ..Default::default()
    };
    let topics = vec![OffsetForLeaderTopic {
        topic: name.topic.clone(),
        partitions: vec![asked],
        ..Default::default()
    }];
    let response = connection
        .send(&OffsetForLeaderEpochRequest {
            replica_id,
            topics,
            ..Default::default()
        })
        .await;

    let response = response.map_err(|error| error.to_string())?;
    let found = response.topics.first().and_then(|it| it.partitions.first());
    to_epoch_and_offset(found.map(|it| (it.error_code, it.leader_epoch, it.end_offset)))
        .map_err(|problem| format!("the leader {problem}"))
}
