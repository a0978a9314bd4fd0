//! SyncGroup, versions 0-5: the group leader submits the assignment, and each member receives its
//! own. Source: `KafkaApis.handleSyncGroupRequest`.
//!
//! - Since version 5, the protocol type and protocol name are required.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SyncGroupRequest, SyncGroupResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    if ctx.api_version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none())
    {
        return SyncGroupResponse {
            error_code: ErrorCode::InconsistentGroupProtocol.code(),
            ..Default::default()
        };
    }
    if let Err(error) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return SyncGroupResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }
    broker.groups.sync_group(request).await
}
