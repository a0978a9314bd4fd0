//! CreatePartitions, versions 0-3: adds partitions. Source: `ControllerApis.createPartitions`.

use ottla_controller::topics::find_duplicates;
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Alter;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_wire::protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

/// The first version in which exceeding the mutation quota fails the request (KIP-599).
const STRICT_QUOTA_SINCE: i16 = 3;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let denied = take_denied(node.access(ctx), &mut request);
    let quota = node.quotas.partition_changes(ctx, STRICT_QUOTA_SINCE);
    let mut response = node
        .controller
        .on_behalf_of(ctx)
        .create_partitions(request, quota)
        .await;
    response.results.splice(..0, denied);
    response
}

/// Removes unauthorized topics and returns their errors. Duplicates are left for the controller to
/// reject.
fn take_denied(
    access: Access<'_>,
    request: &mut CreatePartitionsRequest,
) -> Vec<CreatePartitionsTopicResult> {
    if !access.is_restricted() {
        return Vec::new();
    }
    let repeated = find_duplicates(request.topics.iter().map(|topic| topic.name.clone()));
    let denied = request.topics.extract_if(.., |topic| {
        !repeated.contains(&topic.name) && !access.may(Alter, Resource::topic(&topic.name))
    });
    let error_code = ErrorCode::TopicAuthorizationFailed.code();
    denied
        .map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code,
            ..Default::default()
        })
        .collect()
}
