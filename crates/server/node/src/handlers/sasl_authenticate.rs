//! SaslAuthenticate, versions 0-2: rejects the request outside authentication, which the data
//! plane's `net::login` handles. Source: `KafkaApis.handleSaslAuthenticateRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

pub(crate) async fn handle(
    _node: &Node,
    _ctx: &RequestContext,
    _request: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(
            "SaslAuthenticate request received after successful authentication".to_owned(),
        ),
        ..Default::default()
    }
}
