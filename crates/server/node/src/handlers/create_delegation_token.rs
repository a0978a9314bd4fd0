//! CreateDelegationToken, versions 1-3: creates a token for the client, or for a user on whom it
//! has CREATE_TOKENS. Source: `KafkaApis.handleCreateTokenRequest`.

use ottla_controller::refusal::Refuse;
use ottla_controller::tokens;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Node;
use ottla_security::principal::Principal;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{CreateDelegationTokenRequest, CreateDelegationTokenResponse};

use crate::delegation_tokens::{NO_TIME, check_login, forward_to_controller};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: CreateDelegationTokenRequest,
) -> CreateDelegationTokenResponse {
    let owner = tokens::owner(&request, &ctx.principal);
    let mut response = match check(node, ctx, &request, &owner) {
        Ok(()) => forward_to_controller(node, ctx, request).await,
        Err(code) => CreateDelegationTokenResponse {
            issue_timestamp_ms: NO_TIME,
            expiry_timestamp_ms: NO_TIME,
            max_timestamp_ms: NO_TIME,
            ..request.refuse(code)
        },
    };
    // The token requester fields were added in version 3.
    if ctx.api_version >= 3 {
        response.token_requester_principal_type = ctx.principal.principal_type.clone();
        response.token_requester_principal_name = ctx.principal.name.clone();
    }
    CreateDelegationTokenResponse {
        principal_type: owner.principal_type,
        principal_name: owner.name,
        ..response
    }
}

fn check(
    node: &Node,
    ctx: &RequestContext,
    request: &CreateDelegationTokenRequest,
    owner: &Principal,
) -> Result<(), ErrorCode> {
    check_login(ctx)?;
    if *owner != *ctx.principal
        && !node.access(ctx).may(
            AclOperation::CreateTokens,
            Resource::user(&owner.to_string()),
        )
    {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if request
        .renewers
        .iter()
        .any(|renewer| renewer.principal_type != "User")
    {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    Ok(())
}
