//! DescribeQuorum, versions 0-2: returns the leader, voters and observers of the metadata log, the
//! only log that has a quorum. Sources: `KafkaRaftClient.handleDescribeQuorumRequest`,
//! `RaftUtil.singletonDescribeQuorumResponse`.

use ottla_control_plane::quorum::{QuorumDescription, ReplicaDescription};
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_quorum_response::{
    self, Listener, PartitionData, ReplicaState, TopicData,
};
use ottla_wire::protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let asks_for_the_log = match &request.topics[..] {
        [topic] => {
            topic.topic_name == topic_name::CLUSTER_METADATA
                && matches!(&topic.partitions[..], [only] if only.partition_index == 0)
        }
        _ => false,
    };
    if !asks_for_the_log {
        return error_response(
            &request,
            ctx.api_version,
            ErrorCode::UnknownTopicOrPartition,
        );
    }

    let Some(quorum) = node.controller.describe_quorum().await else {
        return DescribeQuorumResponse {
            error_code: ErrorCode::BrokerNotAvailable.code(),
            ..Default::default()
        };
    };

    // Only the leader knows the replicas' progress. Without a leader, return the local view.
    if quorum.leader_id >= 0
        && ctx.listener_kind == ListenerKind::Broker
        && let Some(response) = node.controller.on_behalf_of(ctx).forward(&request).await
    {
        return response;
    }

    if quorum.state != "leader" && ctx.listener_kind == ListenerKind::Controller {
        // A forwarding broker rediscovers the active controller only on NOT_CONTROLLER.
        let error = if ctx.forwarded.is_some() {
            ErrorCode::NotController
        } else {
            ErrorCode::NotLeaderOrFollower
        };
        return error_response(&request, ctx.api_version, error);
    }

    describe(&quorum, ctx.api_version)
}

fn error_response(
    request: &DescribeQuorumRequest,
    version: i16,
    error: ErrorCode,
) -> DescribeQuorumResponse {
    let refused = |topic: &describe_quorum_request::TopicData| TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition_index,
                error_code: error.code(),
                error_message: (version >= 2).then(|| error.message().to_owned()),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    DescribeQuorumResponse {
        topics: request.topics.iter().map(refused).collect(),
        ..Default::default()
    }
}

fn describe(quorum: &QuorumDescription, version: i16) -> DescribeQuorumResponse {
    let state = |replica: &ReplicaDescription| ReplicaState {
        replica_id: replica.key.id,
        replica_directory_id: if version >= 2 {
            replica.key.directory_id
        } else {
            Uuid::ZERO
        },
        log_end_offset: replica.log_end_offset,
        last_fetch_timestamp: replica.last_fetch_ms,
        last_caught_up_timestamp: replica.last_caught_up_ms,
        ..Default::default()
    };

    let partition = PartitionData {
        leader_id: quorum.leader_id,
        leader_epoch: quorum.leader_epoch,
        high_watermark: quorum.high_watermark,
        current_voters: quorum.voter_states.iter().map(state).collect(),
        observers: quorum.observer_states.iter().map(state).collect(),
        error_message: Some(String::new()),
        ..Default::default()
    };

    let nodes =
        quorum
            .voters
            .iter()
            .filter(|_| version >= 2)
            .map(|voter| describe_quorum_response::Node {
                node_id: voter.key.id,
                listeners: voter
                    .endpoints
                    .iter()
                    .map(|endpoint| Listener {
                        name: endpoint.name.clone(),
                        host: endpoint.host.clone(),
                        port: endpoint.port,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            });

    let topic = TopicData {
        topic_name: topic_name::CLUSTER_METADATA.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    DescribeQuorumResponse {
        topics: vec![topic],
        nodes: nodes.collect(),
        error_message: Some(String::new()),
        ..Default::default()
    }
}
