//! RenewDelegationToken, versions 1-2: postpones a token's expiry. The controller checks that
//! the client is its owner or a renewer. Source: `KafkaApis.handleRenewTokenRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::delegation_tokens::{NO_TIME, check_login, forward_to_controller};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    match check_login(ctx) {
        Ok(()) => forward_to_controller(node, ctx, request).await,
        Err(code) => RenewDelegationTokenResponse {
            error_code: code.code(),
            expiry_timestamp_ms: NO_TIME,
            ..Default::default()
        },
    }
}
