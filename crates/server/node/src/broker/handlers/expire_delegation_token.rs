//! ExpireDelegationToken, versions 1-2: ends a token, now or later. The controller checks that
//! the client is its owner or a renewer. Source: `KafkaApis.handleExpireTokenRequest`.

use ottla_wire::protocol::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::broker::context::Node;
use crate::broker::delegation_tokens::{NO_TIME, ask_controller, check_login};
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: ExpireDelegationTokenRequest) -> ExpireDelegationTokenResponse {
    match check_login(ctx) {
        Ok(()) => ask_controller(node, ctx, request).await,
        Err(code) => ExpireDelegationTokenResponse { error_code: code.code(), expiry_timestamp_ms: NO_TIME, ..Default::default() },
    }
}
