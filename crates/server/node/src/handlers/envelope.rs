//! Envelope, version 0: wraps a client request that a broker forwards to the controller.
//! Sources: `ControllerApis.handleEnvelopeRequest`, `RequestChannel.Request.buildResponseSend`.

use ottla_control_plane::controller_link::envelope;
use ottla_data_plane::context::Node;
use ottla_data_plane::dispatch::{self, ListenerApis};
use ottla_data_plane::reply::{DispatchError, Reply};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{EnvelopeRequest, EnvelopeResponse};

pub(crate) async fn handle(
    node: &Node,
    apis: &ListenerApis,
    ctx: &RequestContext,
    request: EnvelopeRequest,
) -> EnvelopeResponse {
    match handle_inner_request(node, apis, ctx, request).await {
        Ok(response) => response,
        Err(code) => EnvelopeResponse {
            error_code: code.code(),
            ..Default::default()
        },
    }
}

async fn handle_inner_request(
    node: &Node,
    apis: &ListenerApis,
    ctx: &RequestContext,
    request: EnvelopeRequest,
) -> Result<EnvelopeResponse, ErrorCode> {
    let client = envelope::original_client(ctx, &request)?;

    // Until its ACLs are loaded this node cannot be the active controller, so request a retry.
    if node
        .access_control
        .as_ref()
        .is_some_and(|control| !control.is_loaded())
    {
        return Err(ErrorCode::NotController);
    }

    let reply = dispatch::handle_forwarded(node, apis, &client, request.request_data)
        .await
        .map_err(|error| {
            tracing::warn!("failed to handle a request forwarded by a broker: {error}");
            match error {
                DispatchError::Unencodable { .. } => ErrorCode::UnknownServerError,
                _ => ErrorCode::UnsupportedVersion,
            }
        })?;

    match reply.ok_or(ErrorCode::NotController)? {
        // Strip the frame's length prefix.
        Reply::Frame(frame) => Ok(EnvelopeResponse {
            response_data: Some(frame.to_bytes().slice(4..)),
            ..Default::default()
        }),
        Reply::Nothing | Reply::Close(_) => Err(ErrorCode::UnknownServerError),
    }
}
