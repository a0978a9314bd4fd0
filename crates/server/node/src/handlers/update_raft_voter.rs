//! UpdateRaftVoter, version 0: updates a voter's endpoints and supported kraft.version range
//! (KIP-853). Sources: `KafkaRaftClient.handleUpdateVoterRequest`, `UpdateVoterHandler`.
//!
//! With kraft.version 0 the leader keeps the update only in memory, for the upgrade to version 1.

use ottla_data_plane::context::Node;
use ottla_log::raft::reconfiguration::VoterChange;
use ottla_log::raft::voters::{ReplicaKey, Voter, VoterEndpoint};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::update_raft_voter_response::CurrentLeader;
use ottla_wire::protocol::messages::{UpdateRaftVoterRequest, UpdateRaftVoterResponse};

pub(crate) async fn handle(
    node: &Node,
    _ctx: &RequestContext,
    request: UpdateRaftVoterRequest,
) -> UpdateRaftVoterResponse {
    if node.is_other_cluster(request.cluster_id.as_deref()) {
        return UpdateRaftVoterResponse {
            error_code: ErrorCode::InconsistentClusterId.code(),
            ..Default::default()
        };
    }

    let error = update(node, &request)
        .await
        .err()
        .unwrap_or(ErrorCode::None);
    let leader = node.controller.leader().borrow().clone();
    let (host, port) = leader.address.unwrap_or_default();
    let current_leader = CurrentLeader {
        leader_id: leader.id,
        leader_epoch: leader.epoch,
        host,
        port: port.into(),
        ..Default::default()
    };

    UpdateRaftVoterResponse {
        error_code: error.code(),
        current_leader,
        ..Default::default()
    }
}

async fn update(node: &Node, request: &UpdateRaftVoterRequest) -> Result<(), ErrorCode> {
    let quorum = node
        .controller
        .describe_quorum()
        .await
        .ok_or(ErrorCode::BrokerNotAvailable)?;

    if request.current_leader_epoch != quorum.leader_epoch {
        let is_old = request.current_leader_epoch < quorum.leader_epoch;
        return Err(if is_old {
            ErrorCode::FencedLeaderEpoch
        } else {
            ErrorCode::UnknownLeaderEpoch
        });
    }

    let min = request.kraft_version_feature.min_supported_version;
    let max = request.kraft_version_feature.max_supported_version;
    let is_valid = request.voter_id >= 0
        && !request.voter_directory_id.is_zero()
        && !request.listeners.is_empty()
        && min >= 0;
    if !is_valid || !(min..=max).contains(&quorum.kraft_version) {
        return Err(ErrorCode::InvalidRequest);
    }

    let endpoints = request.listeners.iter().map(|listener| VoterEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    });
    let mut endpoints: Vec<VoterEndpoint> = endpoints.collect();

    // Nodes connect to a voter's first endpoint, so the quorum's listener must come first.
    if let Some(default) = quorum
        .voters
        .get(quorum.leader_id)
        .and_then(|leader| leader.endpoints.first())
    {
        let at = endpoints
            .iter()
            .position(|endpoint| endpoint.name.eq_ignore_ascii_case(&default.name));
        endpoints.swap(0, at.ok_or(ErrorCode::InvalidRequest)?);
    }

    let key = ReplicaKey {
        id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    let voter = Voter {
        key,
        endpoints,
        kraft_versions: (min, max),
    };
    // `false` responds once the change is in the log, without waiting for its commit.
    node.controller
        .change_voters(VoterChange::Update(voter), false)
        .await
        .map_err(|(code, _)| code)
}
