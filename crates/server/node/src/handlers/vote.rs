//! Vote, versions 0-2: grants or denies a vote or pre-vote for quorum leader. Sources:
//! `KafkaRaftClient.handleVoteRequest`, KIP-595, KIP-996 (pre-votes).

use ottla_data_plane::context::Node;
use ottla_log::raft::election::VoteAsked;
use ottla_log::raft::engine::LogEnd;
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::vote_response::{NodeEndpoint, PartitionData, TopicData};
use ottla_wire::protocol::messages::{VoteRequest, VoteResponse};

use crate::quorum_parts::{leader_endpoint, metadata_partition};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: VoteRequest,
) -> VoteResponse {
    let refused = |error: ErrorCode| VoteResponse {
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
        .reject_other_history(partition.replica_id, &request.unknown_tagged_fields)
    {
        return VoteResponse {
            unknown_tagged_fields,
            ..refused(ErrorCode::InconsistentClusterId)
        };
    }

    let asked = VoteAsked {
        epoch: partition.replica_epoch,
        candidate: ReplicaKey {
            id: partition.replica_id,
            directory_id: partition.replica_directory_id,
        },
        voter: (request.voter_id >= 0).then_some(ReplicaKey {
            id: request.voter_id,
            directory_id: partition.voter_directory_id,
        }),
        log_end: LogEnd {
            last_epoch: partition.last_offset_epoch,
            end_offset: partition.last_offset,
        },
        pre_vote: partition.pre_vote,
    };
    let Some(answered) = node.controller.vote(asked).await else {
        return refused(ErrorCode::BrokerNotAvailable);
    };

    let leader_id = answered.answer.leader_id.unwrap_or(-1);
    let partition = PartitionData {
        error_code: answered.answer.error.code(),
        leader_id,
        leader_epoch: answered.answer.epoch,
        vote_granted: answered.answer.granted,
        ..Default::default()
    };

    let node_endpoints =
        leader_endpoint!(NodeEndpoint, ctx, since 1, leader_id, answered.leader_address);
    VoteResponse {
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
