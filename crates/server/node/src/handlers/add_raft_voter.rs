//! AddRaftVoter, versions 0-1: promotes an observer controller to a voter (KIP-853).
//! Sources: `KafkaRaftClient.handleAddVoterRequest`, `AddVoterHandler`.

use ottla_data_plane::context::Node;
use ottla_log::raft::reconfiguration::VoterChange;
use ottla_log::raft::voters::{ReplicaKey, Voter, VoterEndpoint};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    if let Some(response) = node.controller.on_behalf_of(ctx).forward(&request).await {
        return response;
    }
    match add(node, &request).await {
        Ok(()) => AddRaftVoterResponse::default(),
        Err((code, text)) => AddRaftVoterResponse {
            error_code: code.code(),
            error_message: Some(text),
            ..Default::default()
        },
    }
}

/// Rejects a change of voters that names another cluster.
pub(super) fn check_cluster_id(
    node: &Node,
    given: Option<&str>,
) -> Result<(), (ErrorCode, String)> {
    match given {
        Some(id) if id != node.cluster_id => {
            let text = format!(
                "The given id \"{id}\" doesn't match the cluster id \"{}\"",
                node.cluster_id
            );
            Err((ErrorCode::InconsistentClusterId, text))
        }
        _ => Ok(()),
    }
}

async fn add(node: &Node, request: &AddRaftVoterRequest) -> Result<(), (ErrorCode, String)> {
    check_cluster_id(node, request.cluster_id.as_deref())?;
    if request.voter_id < 0 || request.voter_directory_id.is_zero() {
        return Err((
            ErrorCode::InvalidRequest,
            "Add voter request didn't include a valid voter".to_owned(),
        ));
    }

    let Some(quorum) = node.controller.describe_quorum().await else {
        return Err((
            ErrorCode::BrokerNotAvailable,
            ErrorCode::BrokerNotAvailable.message().to_owned(),
        ));
    };

    let default_listener = quorum
        .voters
        .iter()
        .flat_map(|voter| &voter.endpoints)
        .next()
        .map(|endpoint| endpoint.name.clone());
    let default_listener = default_listener.unwrap_or_default();

    let Some(listener) = request
        .listeners
        .iter()
        .find(|listener| listener.name == default_listener)
    else {
        let text = format!(
            "Add voter request didn't include the endpoint for the default listener \
             {default_listener}"
        );
        return Err((ErrorCode::InvalidRequest, text));
    };

    if quorum.kraft_version < 1 {
        let text = format!(
            "Cluster doesn't support adding voter because the kraft.version feature is {}",
            quorum.kraft_version
        );
        return Err((ErrorCode::UnsupportedVersion, text));
    }

    if quorum.voters.get(request.voter_id).is_some() {
        return Err((
            ErrorCode::DuplicateVoter,
            format!(
                "The voter id {} is already part of the set of voters.",
                request.voter_id
            ),
        ));
    }

    let Some(kraft_versions) = node
        .controller
        .supported_kraft_versions((&listener.host, listener.port))
        .await
    else {
        let text = format!(
            "New voter {} is not ready to receive requests",
            request.voter_id
        );
        return Err((ErrorCode::RequestTimedOut, text));
    };

    let (min, max) = kraft_versions;
    if !(min..=max).contains(&quorum.kraft_version) {
        let text = format!(
            "Aborted add voter operation for {} since the kraft.version range (min: {min}, max: \
             {max}) doesn't support the finalized version {}",
            request.voter_id, quorum.kraft_version
        );
        return Err((ErrorCode::InvalidRequest, text));
    }

    let endpoints = request.listeners.iter().map(|listener| VoterEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    });
    let key = ReplicaKey {
        id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    let voter = Voter {
        key,
        endpoints: endpoints.collect(),
        kraft_versions,
    };
    node.controller
        .change_voters(VoterChange::Add(voter), request.ack_when_committed)
        .await
}
