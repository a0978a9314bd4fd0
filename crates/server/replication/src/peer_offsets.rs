//! Queries another replica's offsets. Errors, except those of `end_of_epoch`, are sentence
//! fragments to which the caller prepends the broker.

use ottla_client_core::conn::Connection;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

const MISSING_PARTITION: &str = "leaves the partition out of its response";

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
    let partition = response
        .topics
        .first()
        .and_then(|topic| topic.partitions.first())
        .ok_or(MISSING_PARTITION)?;
    check_error_code(partition.error_code)?;
    Ok((partition.leader_epoch, partition.offset))
}

fn check_error_code(code: i16) -> Result<(), String> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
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
    replica_id: i32,
    current_leader_epoch: i32,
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
    let request = OffsetForLeaderEpochRequest {
        replica_id,
        topics,
        ..Default::default()
    };

    let response = connection
        .send(&request)
        .await
        .map_err(|error| error.to_string())?;
    let partition = response
        .topics
        .first()
        .and_then(|topic| topic.partitions.first())
        .ok_or_else(|| format!("the leader {MISSING_PARTITION}"))?;
    check_error_code(partition.error_code).map_err(|problem| format!("the leader {problem}"))?;
    Ok((partition.leader_epoch, partition.end_offset))
}
