//! Helpers for the delegation token handlers, and the task that removes expired tokens.
//! Sources: `KafkaApis.allowTokenRequests`, `ControllerApis.allowTokenRequests`.

use std::sync::Arc;
use std::time::Duration;

use ottla_controller::operation::{Operation, OperationResponse};
use ottla_controller::refusal::Refuse;
use ottla_controller::tokens::TokenOperation;
use ottla_data_plane::context::Node;
use ottla_security::delegation_token::TokenKey;
use ottla_security::principal::Principal;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::is_stopping;
use ottla_wire::protocol::error_code::ErrorCode;

/// The timestamp value in error responses.
pub(super) const NO_TIME: i64 = -1;

/// Rejects unauthenticated and token-authenticated clients. Otherwise a single delegation token
/// could be used to obtain new tokens indefinitely.
pub(super) fn check_login(ctx: &RequestContext) -> Result<(), ErrorCode> {
    let is_authenticated = match ctx.security_protocol {
        // The forwarding broker has already checked how the client authenticated.
        _ if ctx.forwarded.is_some() => true,
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => *ctx.principal != Principal::anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    };
    if is_authenticated && !ctx.token_authenticated {
        Ok(())
    } else {
        Err(ErrorCode::DelegationTokenRequestNotAllowed)
    }
}

/// Returns the delegation token secret key, or `None` if tokens are disabled.
pub(super) fn key(node: &Node) -> Option<TokenKey> {
    node.config()
        .value("delegation.token.secret.key")
        .as_str()
        .and_then(TokenKey::new)
}

pub(super) async fn forward_to_controller<Q>(
    node: &Node,
    ctx: &RequestContext,
    request: Q,
) -> Q::Response
where
    Q: Refuse<Response: TryFrom<OperationResponse>>,
    Operation: From<TokenOperation<Q>>,
{
    let config = node.config();
    let operation = |request| {
        Operation::from(TokenOperation {
            request,
            requester: Principal::clone(&ctx.principal),
            now_ms: node.clock.now_ms(),
            key: key(node),
            max_lifetime_ms: config.long("delegation.token.max.lifetime.ms"),
            renew_period_ms: config.long("delegation.token.expiry.time.ms"),
        })
    };
    node.controller
        .on_behalf_of(ctx)
        .change(request, None, operation)
        .await
}

/// Removes expired tokens regularly while this node is the active controller.
pub(super) async fn remove_expired(node: Arc<Node>) {
    let interval_ms = node
        .config()
        .long("delegation.token.expiry.check.interval.ms");
    let interval = Duration::from_millis(interval_ms.unsigned_abs());

    let mut shutdown = node.shutdown_signal();
    while tokio::time::timeout(interval, shutdown.wait_for(is_stopping))
        .await
        .is_err()
    {
        while let count @ 1.. = node.controller.sweep_tokens().await {
            tracing::info!(count, "removed expired delegation tokens");
        }
    }
}
