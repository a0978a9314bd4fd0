//! Heartbeat, versions 0-4: a member of a group says that it is alive. Source:
//! `KafkaApis.handleHeartbeatRequest`.

use std::sync::Arc;

use crate::broker::access::Resource;
use crate::broker::context::Broker;
use crate::broker::request_context::RequestContext;
use crate::protocol::acls::AclOperation::Read;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::{HeartbeatRequest, HeartbeatResponse};

pub(crate) async fn handle(broker: &Arc<Broker>, ctx: &RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    if let Err(error) = broker.access(ctx).check(Read, Resource::group(&request.group_id)) {
        return HeartbeatResponse { error_code: error.code(), ..Default::default() };
    }
    let error = broker.groups.heartbeat(request).await.err().unwrap_or(ErrorCode::None);
    HeartbeatResponse { error_code: error.code(), ..Default::default() }
}
