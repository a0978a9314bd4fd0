//! EndQuorumEpoch, versions 0-1: announces that the quorum leader has resigned.
//! Source: `KafkaRaftClient.handleEndQuorumEpochRequest`.

use ottla_control_plane::quorum::QuorumEpochRequest;
use ottla_data_plane::context::Node;
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::end_quorum_epoch_response::{
    NodeEndpoint, PartitionData, TopicData,
};
use ottla_wire::protocol::messages::{EndQuorumEpochRequest, EndQuorumEpochResponse};

use crate::quorum_parts::{leader_endpoint, metadata_partition};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: EndQuorumEpochRequest,
) -> EndQuorumEpochResponse {
    let refused = |error: ErrorCode| EndQuorumEpochResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if node.is_other_cluster(request.cluster_id.as_deref()) {
        return refused(ErrorCode::InconsistentClusterId);
    }
    let Some(partition) = metadata_partition!(request) else {
        return refused(ErrorCode::InvalidRequest);
    };

    if let Some(unknown_tagged_fields) = node
        .controller
        .reject_other_history(partition.leader_id, &request.unknown_tagged_fields)
    {
        return EndQuorumEpochResponse {
            unknown_tagged_fields,
            ..refused(ErrorCode::InconsistentClusterId)
        };
    }

    let announcement = QuorumEpochRequest {
        leader_id: partition.leader_id,
        epoch: partition.leader_epoch,
        address: request
            .leader_endpoints
            .first()
            .map(|endpoint| (endpoint.host.clone(), endpoint.port)),
        voter: None,
    };

    // Version 0 lists the preferred successors without directory ids.
    let mut successors: Vec<ReplicaKey> = partition
        .preferred_candidates
        .iter()
        .map(|candidate| ReplicaKey {
            id: candidate.candidate_id,
            directory_id: candidate.candidate_directory_id,
        })
        .collect();

    if ctx.api_version == 0 {
        successors = partition
            .preferred_successors
            .iter()
            .map(|&id| ReplicaKey {
                id,
                directory_id: Uuid::ZERO,
            })
            .collect();
    }

    let answered = node
        .controller
        .leader_resigned(announcement, successors)
        .await;
    let Some(answered) = answered else {
        return refused(ErrorCode::BrokerNotAvailable);
    };

    let leader_id = answered.answer.leader_id.unwrap_or(-1);
    let partition = PartitionData {
        error_code: answered.answer.error.code(),
        leader_id,
        leader_epoch: answered.answer.epoch,
        ..Default::default()
    };

    let node_endpoints =
        leader_endpoint!(NodeEndpoint, ctx, since 1, leader_id, answered.leader_address);
    EndQuorumEpochResponse {
        topics: vec![TopicData {
            topic_name: CLUSTER_METADATA.to_owned(),
            partitions: vec![partition],
            ..Default::default()
        }],
        node_endpoints,
        unknown_tagged_fields: node
            .controller
            .history_fields(&request.unknown_tagged_fields),
        ..Default::default()
    }
}
