//! BeginQuorumEpoch, versions 0-1: announces a new quorum leader.
//! Source: `KafkaRaftClient.handleBeginQuorumEpochRequest`.

use ottla_control_plane::quorum::QuorumEpochRequest;
use ottla_data_plane::context::Node;
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::begin_quorum_epoch_response::{
    NodeEndpoint, PartitionData, TopicData,
};
use ottla_wire::protocol::messages::{BeginQuorumEpochRequest, BeginQuorumEpochResponse};

use crate::quorum_parts::{leader_endpoint, metadata_partition};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: BeginQuorumEpochRequest,
) -> BeginQuorumEpochResponse {
    let refused = |error: ErrorCode| BeginQuorumEpochResponse {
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
        // A sole voter must see the request, which tells it that it was formatted by mistake.
        let is_sole_voter = node
            .controller
            .describe_quorum()
            .await
            .is_some_and(|quorum| {
                quorum.voters.len() == 1 && quorum.voters.get(node.node_id()).is_some()
            });
        if !is_sole_voter {
            return BeginQuorumEpochResponse {
                unknown_tagged_fields,
                ..refused(ErrorCode::InconsistentClusterId)
            };
        }
    }

    let announcement = QuorumEpochRequest {
        leader_id: partition.leader_id,
        epoch: partition.leader_epoch,
        address: request
            .leader_endpoints
            .first()
            .map(|endpoint| (endpoint.host.clone(), endpoint.port)),
        voter: (request.voter_id >= 0).then_some(ReplicaKey {
            id: request.voter_id,
            directory_id: partition.voter_directory_id,
        }),
    };

    let answered = node
        .controller
        .handle_begin_quorum_epoch(announcement)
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
    BeginQuorumEpochResponse {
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
