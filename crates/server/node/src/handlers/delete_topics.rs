//! DeleteTopics, versions 1-6: deletes topics by name or, since version 6, by id. Requires
//! `delete.topic.enable`. Source: `ControllerApis.deleteTopics`.
//!
//! Differs: with backups, a broker first has the last records uploaded; see [`before_deletion`].

use std::sync::Arc;

use ottla_controller::refusal::{Refuse, text};
use ottla_controller::topics::find_duplicates;
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::{Broker, Node};
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::{Delete, Describe};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_wire::protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::backup::before_deletion;

/// The first version in which exceeding the mutation quota fails the request (KIP-599).
const STRICT_QUOTA_SINCE: i16 = 5;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    delete(broker, Some(broker), ctx, request).await
}

pub(super) async fn delete(
    node: &Node,
    broker: Option<&Arc<Broker>>,
    ctx: &RequestContext,
    mut request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    if !node.config().delete_topic_enable {
        // TOPIC_DELETION_DISABLED was added in version 3.
        return request.refuse(if ctx.api_version < 3 {
            ErrorCode::InvalidRequest
        } else {
            ErrorCode::TopicDeletionDisabled
        });
    }

    let denied = take_denied(
        node.access(ctx).with_cluster_override(Delete),
        &node.image(),
        &mut request,
    );
    if let Some(broker) = broker {
        before_deletion::upload_topics(broker, &request).await;
    }

    let quota = node.quotas.partition_changes(ctx, STRICT_QUOTA_SINCE);
    let mut response = node
        .controller
        .on_behalf_of(ctx)
        .delete_topics(request, quota)
        .await;
    response.responses.extend(denied);
    response
}

/// Removes the topics that the client may not delete, and returns their errors.
fn take_denied(
    access: Access<'_>,
    image: &MetadataImage,
    request: &mut DeleteTopicsRequest,
) -> Vec<DeletableTopicResult> {
    let mut denied = Vec::new();
    if !access.is_restricted() {
        return denied;
    }

    let by_name = request
        .topic_names
        .iter()
        .map(|name| (Some(name.clone()), Uuid::ZERO));
    let by_name_or_id = request
        .topics
        .iter()
        .map(|topic| (topic.name.clone(), topic.topic_id));
    let repeated = find_duplicates(by_name.chain(by_name_or_id));

    let mut keep_or_deny = |name: Option<String>, topic_id: Uuid| {
        let is_unique = !repeated.contains(&(name.clone(), topic_id));
        let allowed = match name {
            Some(name) if is_unique && topic_id.is_zero() => {
                check_name(access, image, &name).map_err(|error| (Some(name), error))
            }
            None if is_unique && !topic_id.is_zero() => check_id(access, image, topic_id),
            // The controller rejects these regardless of permissions.
            _ => Ok(()),
        };
        let Err((name, error)) = allowed else {
            return true;
        };

        denied.push(DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            error_message: text(error),
            ..Default::default()
        });

        false
    };

    request
        .topic_names
        .retain(|name| keep_or_deny(Some(name.clone()), Uuid::ZERO));
    request
        .topics
        .retain(|topic| keep_or_deny(topic.name.clone(), topic.topic_id));
    denied
}

/// Authorizes deletion by name. Reveals that a topic is missing only to clients with DESCRIBE.
fn check_name(access: Access<'_>, image: &MetadataImage, name: &str) -> Result<(), ErrorCode> {
    let visible = access.check(Describe, Resource::topic(name));
    let deletable = access.check(Delete, Resource::topic(name));
    visible?;
    deletable.map_err(|error| {
        if image.topics.topic(name).is_some() {
            error
        } else {
            ErrorCode::UnknownTopicOrPartition
        }
    })
}

/// Authorizes deletion by id. The error includes the topic name if the client has DESCRIBE. Unknown
/// ids are rejected, because a controller with newer metadata would delete them unchecked.
fn check_id(
    access: Access<'_>,
    image: &MetadataImage,
    id: Uuid,
) -> Result<(), (Option<String>, ErrorCode)> {
    let name = &image
        .topics
        .topic_by_id(id)
        .ok_or((None, ErrorCode::UnknownTopicId))?
        .name;
    let shown = access
        .may(Describe, Resource::topic(name))
        .then(|| name.clone());
    access
        .check(Delete, Resource::topic(name))
        .map_err(|error| (shown, error))
}
