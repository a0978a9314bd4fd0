//! RemoveRaftVoter, version 0: removes a controller from the voters (KIP-853). The only voter of a
//! quorum cannot be removed. Sources: `KafkaRaftClient.handleRemoveVoterRequest`,
//! `RemoveVoterHandler`.

use ottla_data_plane::context::Node;
use ottla_log::raft::reconfiguration::VoterChange;
use ottla_log::raft::voters::ReplicaKey;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    if let Some(response) = node.controller.on_behalf_of(ctx).forward(&request).await {
        return response;
    }
    match remove(node, &request).await {
        Ok(()) => RemoveRaftVoterResponse::default(),
        Err((code, text)) => RemoveRaftVoterResponse {
            error_code: code.code(),
            error_message: Some(text),
            ..Default::default()
        },
    }
}

async fn remove(node: &Node, request: &RemoveRaftVoterRequest) -> Result<(), (ErrorCode, String)> {
    super::add_raft_voter::check_cluster_id(node, request.cluster_id.as_deref())?;
    if request.voter_id < 0 || request.voter_directory_id.is_zero() {
        return Err((
            ErrorCode::InvalidRequest,
            "Remove voter request didn't include a valid voter".to_owned(),
        ));
    }

    let Some(quorum) = node.controller.describe_quorum().await else {
        return Err((
            ErrorCode::BrokerNotAvailable,
            ErrorCode::BrokerNotAvailable.message().to_owned(),
        ));
    };

    if quorum.kraft_version < 1 {
        let text = format!(
            "Cluster doesn't support removing voter because the kraft.version feature is {}",
            quorum.kraft_version
        );
        return Err((ErrorCode::UnsupportedVersion, text));
    }

    let key =
        |id: i32, directory_id: Uuid| format!("ReplicaKey(id={id}, directoryId={directory_id})");
    let voters: Vec<String> = quorum
        .voters
        .iter()
        .map(|voter| key(voter.key.id, voter.key.directory_id))
        .collect();
    let wanted = key(request.voter_id, request.voter_directory_id);

    if !voters.contains(&wanted) {
        let text = format!(
            "Cannot remove voter {wanted} from the set of voters [{}]",
            voters.join(", ")
        );
        return Err((ErrorCode::VoterNotFound, text));
    }

    if quorum.voters.len() == 1 {
        return Err((
            ErrorCode::InvalidRequest,
            "The only voter of a quorum cannot be removed".to_owned(),
        ));
    }

    let key = ReplicaKey {
        id: request.voter_id,
        directory_id: request.voter_directory_id,
    };
    // `true` waits until the change is committed.
    node.controller
        .change_voters(VoterChange::Remove(key), true)
        .await
}
