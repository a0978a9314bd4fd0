//! Fetch, versions 4-18, on a controller's listener: replicates the metadata log to another node.
//! Sources: `KafkaRaftClient.handleFetchRequest`, KIP-595, KIP-630 (snapshots), KIP-1166 (the high
//! watermark in the request).
//!
//! Only the quorum leader returns records, including uncommitted ones, and long-polls if there are
//! none. Other nodes redirect to the leader.

use std::time::Instant;

use ottla_control_plane::quorum::METADATA_TOPIC_ID;
use ottla_data_plane::context::Node;
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked, FetchedContent};
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use ottla_wire::protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
    SnapshotId,
};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use ottla_wire::protocol::records::Records;

use crate::quorum_parts::leader_endpoint;

/// The maximum response size, whatever the request allows. A larger first batch is still returned.
const MAX_BYTES: usize = 8 << 20;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: FetchRequest,
) -> FetchResponse {
    let refused = |error: ErrorCode| FetchResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if node.is_other_cluster(request.cluster_id.as_deref()) {
        return refused(ErrorCode::InconsistentClusterId);
    }
    let Some(partition) = partition(&request, ctx.api_version) else {
        return refused(ErrorCode::InvalidRequest);
    };

    let replica_id = if ctx.api_version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    let Ok(max_wait_ms) = u64::try_from(request.max_wait_ms) else {
        return refused(ErrorCode::InvalidRequest);
    };

    if let Some(unknown_tagged_fields) = node
        .controller
        .reject_other_history(replica_id, &request.unknown_tagged_fields)
    {
        return FetchResponse {
            unknown_tagged_fields,
            ..refused(ErrorCode::InconsistentClusterId)
        };
    }

    let asked = FetchAsked {
        from: ReplicaKey {
            id: replica_id,
            directory_id: partition.replica_directory_id,
        },
        epoch: partition.current_leader_epoch,
        fetch_offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        max_bytes: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(MAX_BYTES),
    };

    ctx.connection.set_fetches_as_follower(replica_id >= 0);
    let waiting = node.metrics.requests.waits(ctx.api);
    let began = Instant::now();
    let answered = node
        .controller
        .fetch_metadata_log(asked, partition.high_watermark, max_wait_ms)
        .await;
    ctx.waited.add(began.elapsed());
    drop(waiting);

    let Some(answered) = answered else {
        return refused(ErrorCode::BrokerNotAvailable);
    };

    let leader_id = answered.answer.leader_id.unwrap_or(-1);
    let topic = FetchableTopicResponse {
        topic: CLUSTER_METADATA.to_owned(),
        topic_id: METADATA_TOPIC_ID,
        partitions: vec![partition_data(answered.answer, leader_id)],
        ..Default::default()
    };
    let node_endpoints =
        leader_endpoint!(NodeEndpoint, ctx, since 16, leader_id, answered.leader_address);
    let unknown_tagged_fields = node
        .controller
        .history_fields(&request.unknown_tagged_fields);
    FetchResponse {
        responses: vec![topic],
        node_endpoints,
        unknown_tagged_fields,
        ..Default::default()
    }
}

fn partition_data(answer: FetchAnswer, leader_id: i32) -> PartitionData {
    let mut partition = PartitionData {
        error_code: answer.error.code(),
        high_watermark: answer.high_watermark.unwrap_or(-1),
        current_leader: LeaderIdAndEpoch {
            leader_id,
            leader_epoch: answer.epoch,
            ..Default::default()
        },
        records: Some(Records::default()),
        ..Default::default()
    };

    match answer.content {
        FetchedContent::Records(records) => partition.records = Some(records.into()),
        FetchedContent::Diverging(end) => {
            partition.diverging_epoch = EpochEndOffset {
                epoch: end.last_epoch,
                end_offset: end.end_offset,
                ..Default::default()
            };
        }
        FetchedContent::Snapshot(id) => {
            partition.snapshot_id = SnapshotId {
                end_offset: id.end_offset,
                epoch: id.epoch,
                ..Default::default()
            };
        }
    }

    partition
}

/// Returns the requested partition if the request is for exactly the metadata partition.
fn partition(request: &FetchRequest, version: i16) -> Option<&FetchPartition> {
    let [topic] = &request.topics[..] else {
        return None;
    };
    let is_metadata_log = if version >= 13 {
        topic.topic_id == METADATA_TOPIC_ID
    } else {
        topic.topic == CLUSTER_METADATA
    };
    match &topic.partitions[..] {
        [only] if is_metadata_log && only.partition == 0 => Some(only),
        _ => None,
    }
}
