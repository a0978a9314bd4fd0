//! CreateTopics, versions 2-7. The controller does all validation, including rejecting duplicate
//! names and the metadata topic's name. Source: `ControllerApis.createTopics`.
//!
//! The response is sent only after this broker can serve the new partitions that it leads.

use ottla_controller::api_error::ApiError;
use ottla_controller::topics::{failed, find_duplicates};
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_tiered_storage::backup::topic::CommitRestoreRequest;
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::acls::AclOperation::{Alter, Create, DescribeConfigs};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_wire::protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

/// The first version in which exceeding the mutation quota fails the request (KIP-599).
const STRICT_QUOTA_SINCE: i16 = 6;

/// Returns whether this is a restore by topic id, which could expose any deleted topic's data.
pub(super) fn is_restore(topic: &CreatableTopic) -> bool {
    topic
        .configs
        .iter()
        .any(|config| config.name == CommitRestoreRequest::CONFIG)
}

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    mut request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let access = node.access(ctx);
    let mut denied = take_denied(access.with_cluster_override(Create), &mut request);
    let restores = request.topics.extract_if(.., |topic| {
        is_restore(topic) && !access.may(Alter, Resource::CLUSTER)
    });
    denied.extend(restores.map(|topic| {
        failed(
            &topic.name,
            ApiError::generic(ErrorCode::ClusterAuthorizationFailed),
        )
    }));

    let quota = node.quotas.partition_changes(ctx, STRICT_QUOTA_SINCE);
    let mut response = node
        .controller
        .on_behalf_of(ctx)
        .create_topics(request, quota)
        .await;

    for topic in response
        .topics
        .iter_mut()
        .filter(|topic| topic.error_code == ErrorCode::None.code())
    {
        if let Err(error) = access
            .without_denial_log()
            .check(DescribeConfigs, Resource::topic(&topic.name))
        {
            topic.topic_config_error_code = error.code();
            topic.num_partitions = -1;
            topic.replication_factor = -1;
            topic.configs = Some(Vec::new());
        }
    }

    response.topics.extend(denied);
    response
}

/// Removes unauthorized topics and returns their errors. Keeps names the controller always rejects.
fn take_denied(access: Access<'_>, request: &mut CreateTopicsRequest) -> Vec<CreatableTopicResult> {
    if !access.is_restricted() {
        return Vec::new();
    }

    let repeated = find_duplicates(request.topics.iter().map(|topic| topic.name.clone()));
    let is_denied = |name: &str| {
        !repeated.contains(name)
            && name != CLUSTER_METADATA
            && !access.may(Create, Resource::topic(name))
    };
    let denied = request
        .topics
        .extract_if(.., |topic| is_denied(&topic.name));

    denied
        .map(|topic| {
            failed(
                &topic.name,
                ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed."),
            )
        })
        .collect()
}
