//! FetchSnapshot, versions 0-1: returns a part of a snapshot of the metadata log. Sources:
//! `KafkaRaftClient.handleFetchSnapshotRequest`, KIP-630.

use std::sync::Arc;

use ottla_data_plane::context::Node;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_snapshot_request::PartitionSnapshot as AskedPartition;
use ottla_wire::protocol::messages::fetch_snapshot_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, SnapshotId as SnapshotIdData, TopicSnapshot,
};
use ottla_wire::protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use ottla_wire::protocol::records::Records;

use crate::quorum_parts::leader_endpoint;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    let refused = |error: ErrorCode| FetchSnapshotResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if node.is_other_cluster(request.cluster_id.as_deref()) {
        return refused(ErrorCode::InconsistentClusterId);
    }

    let [topic] = &request.topics[..] else {
        return refused(ErrorCode::InvalidRequest);
    };
    let Some(asked) = topic.partitions.first() else {
        return refused(ErrorCode::InvalidRequest);
    };

    let from = ReplicaKey {
        id: request.replica_id,
        directory_id: asked.replica_directory_id,
    };
    let Some(answered) = node
        .controller
        .fetch_snapshot(from, asked.current_leader_epoch)
        .await
    else {
        return refused(ErrorCode::BrokerNotAvailable);
    };

    let is_metadata_log = topic.name == CLUSTER_METADATA && asked.partition == 0;
    let id = SnapshotId {
        end_offset: asked.snapshot_id.end_offset,
        epoch: asked.snapshot_id.epoch,
    };

    let part = match answered.answer.error {
        _ if !is_metadata_log => Err(ErrorCode::UnknownTopicOrPartition),
        // Differs: Kafka sends a corrupt snapshot, which the other node refetches for ever. This
        // error makes that node look up the latest snapshot again.
        ErrorCode::None
            if asked.position == 0 && node.controller.is_snapshot_damaged(Some(id)).await =>
        {
            Err(ErrorCode::SnapshotNotFound)
        }
        ErrorCode::None => read_snapshot_chunk(node, id, asked, request.max_bytes).await,
        error => Err(error),
    };

    let mut partition = part.unwrap_or_else(|error| PartitionSnapshot {
        error_code: error.code(),
        ..Default::default()
    });
    let leader_id = answered.answer.leader_id.unwrap_or(-1);
    partition.index = asked.partition;
    partition.current_leader = LeaderIdAndEpoch {
        leader_id,
        leader_epoch: answered.answer.epoch,
        ..Default::default()
    };

    let node_endpoints =
        leader_endpoint!(NodeEndpoint, ctx, since 1, leader_id, answered.leader_address);
    FetchSnapshotResponse {
        topics: vec![TopicSnapshot {
            name: topic.name.clone(),
            partitions: vec![partition],
            ..Default::default()
        }],
        node_endpoints,
        ..Default::default()
    }
}

async fn read_snapshot_chunk(
    node: &Node,
    id: SnapshotId,
    asked: &AskedPartition,
    max_bytes: i32,
) -> Result<PartitionSnapshot, ErrorCode> {
    // Never serve the bootstrap snapshot (offset 0): the first leader copied it to the log.
    let opened = if id.end_offset > 0 {
        // A hung disk must not block the cluster runtime.
        let controller = node.controller.clone();
        let opening = spawn_blocking(move || controller.open_snapshot(id));
        opening.await.unwrap_or(Ok(None))
    } else {
        Ok(None)
    };

    let opened = opened.map_err(|error| {
        tracing::error!(%error, "a metadata snapshot cannot be read");
        ErrorCode::UnknownServerError
    });
    let (file, size_bytes) = opened?.ok_or(ErrorCode::SnapshotNotFound)?;
    let position = u64::try_from(asked.position)
        .ok()
        .filter(|&position| position < size_bytes)
        .ok_or(ErrorCode::PositionOutOfRange)?;
    let len = usize::try_from(size_bytes - position)
        .unwrap_or(usize::MAX)
        .min(usize::try_from(max_bytes).unwrap_or(0));

    Ok(PartitionSnapshot {
        snapshot_id: SnapshotIdData {
            end_offset: id.end_offset,
            epoch: id.epoch,
            ..Default::default()
        },
        size: i64::try_from(size_bytes).unwrap_or(i64::MAX),
        position: asked.position,
        unaligned_records: Records::File(FileSlice {
            file: Arc::new(file),
            position,
            len,
        }),
        ..Default::default()
    })
}
