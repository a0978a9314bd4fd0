//! SaslHandshake, versions 0-1: rejects the request outside authentication, which the data plane's
//! `net::login` handles. Source: `KafkaApis.handleSaslHandshakeRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

pub(crate) async fn handle(
    _node: &Node,
    _ctx: &RequestContext,
    _request: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        ..Default::default()
    }
}
