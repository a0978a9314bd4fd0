//! LeaveGroup, versions 0-5: members leave their group, or an operator removes them. Source:
//! `KafkaApis.handleLeaveGroupRequest`.
//!
//! - Up to version 2, a request has one member, whose error becomes the top-level error.
//! - Since version 3, a request may list many members, also by instance id alone (KIP-345).

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    if let Err(error) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return LeaveGroupResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    if ctx.api_version >= 3 {
        return broker.groups.leave_group(request).await;
    }

    let member_id = std::mem::take(&mut request.member_id);
    request.members = vec![MemberIdentity {
        member_id,
        ..Default::default()
    }];

    let response = broker.groups.leave_group(request).await;
    let member_error = response
        .members
        .first()
        .map_or(0, |member| member.error_code);
    let error_code = if response.error_code != 0 {
        response.error_code
    } else {
        member_error
    };
    LeaveGroupResponse {
        error_code,
        ..Default::default()
    }
}
