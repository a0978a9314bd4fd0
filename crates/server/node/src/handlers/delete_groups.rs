//! DeleteGroups, versions 0-3: deletes groups that have no members, with their offsets (KIP-229).
//! Source: `KafkaApis.handleDeleteGroupsRequest`.
//!
//! A share group is deleted only after the share coordinator has deleted all of its state.
//!
//! Version 3 adds an error message, which Kafka sets only if its plugin fails to delete a streams
//! group's topology description.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::share::groups;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Delete;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_wire::protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut seen = HashSet::new();
    request
        .groups_names
        .retain(|group| seen.insert(group.clone()));
    let denied = broker
        .access(ctx)
        .take_denied(Delete, &mut request.groups_names, |id| Resource::group(id));

    let mut results = Vec::new();
    let mut groups = Vec::new();
    let prepare = |group_id: String| async move {
        (groups::prepare_deletion(broker, &group_id).await, group_id)
    };

    for (prepared, group_id) in run_concurrently(request.groups_names, prepare).await {
        match prepared {
            Ok(()) => groups.push(group_id),
            Err(error) => results.push(DeletableGroupResult {
                group_id,
                error_code: error.code(),
                ..Default::default()
            }),
        }
    }

    results.extend(broker.groups.delete_groups(groups).await);
    let error_code = ErrorCode::GroupAuthorizationFailed.code();
    results.extend(denied.into_iter().map(|group_id| DeletableGroupResult {
        group_id,
        error_code,
        ..Default::default()
    }));
    DeleteGroupsResponse {
        results,
        ..Default::default()
    }
}
