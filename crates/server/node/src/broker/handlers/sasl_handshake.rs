//! SaslHandshake, versions 0-1: refuses the request, because no login is due. `net::login` answers
//! it during one. Source: `KafkaApis.handleSaslHandshakeRequest`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(_node: &Node, _ctx: &RequestContext, _request: SaslHandshakeRequest) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::IllegalSaslState.code(), ..Default::default() }
}
