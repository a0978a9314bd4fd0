//! SaslAuthenticate, versions 0-2: refuses the request, because no login is due. `net::login` answers
//! it during one. Source: `KafkaApis.handleSaslAuthenticateRequest`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(_node: &Node, _ctx: &RequestContext, _request: SaslAuthenticateRequest) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some("SaslAuthenticate request received after successful authentication".to_owned()),
        ..Default::default()
    }
}
