//! FindCoordinator, versions 0-6: returns the broker that coordinates a group, a transactional id
//! or a share partition. Source: `KafkaApis.handleFindCoordinatorRequest`.
//!
//! The first request auto-creates the coordinator's internal topic. Kafka then returns
//! COORDINATOR_NOT_AVAILABLE, whereas this broker first waits briefly for the topic.
//!
//! - From version 1 on, a request has a type of key; before, each key is a group.
//! - From version 4 on, a request may have many keys, and each gets its own answer (KIP-699).
//! - From version 6 on, a key may be a share partition, as `group:topic id:partition` (KIP-932).

use std::sync::Arc;

use ottla_coordinator::java_hash;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::auto_topic_creation;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::{ClusterAction, Describe};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let mut may_create = true;
    if ctx.api_version >= 4 {
        let mut coordinators = Vec::with_capacity(request.coordinator_keys.len());
        for key in request.coordinator_keys {
            let found = find(broker, ctx, request.key_type, &key, &mut may_create).await;
            let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
            let (node_id, host, port) = found.unwrap_or_else(|_| no_node());

            // Kafka sends a message only if it rejects the whole request.
            let is_about_key = [GROUP, TRANSACTION, SHARE].contains(&request.key_type)
                && error != ErrorCode::ClusterAuthorizationFailed;
            let error_message = Some(if is_about_key {
                String::new()
            } else {
                error.message().to_owned()
            });

            coordinators.push(Coordinator {
                key,
                node_id,
                host,
                port,
                error_code: error.code(),
                error_message,
                ..Default::default()
            });
        }

        return FindCoordinatorResponse {
            coordinators,
            ..Default::default()
        };
    }

    let found = find(broker, ctx, request.key_type, &request.key, &mut may_create).await;
    let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let (node_id, host, port) = found.unwrap_or_else(|_| no_node());

    // Kafka uses the error's name if it has no message, even for NONE.
    let message = if error == ErrorCode::None {
        "NONE"
    } else {
        error.message()
    };

    FindCoordinatorResponse {
        error_code: error.code(),
        error_message: Some(message.to_owned()),
        node_id,
        host,
        port,
        ..Default::default()
    }
}

fn no_node() -> (i32, String, i32) {
    (-1, String::new(), -1)
}

/// Finds one key's coordinator. Clears `may_create` once it has tried to create the topic.
/// Returns the coordinator's (node id, host, port).
async fn find(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    key_type: i8,
    key: &str,
    may_create: &mut bool,
) -> Result<(i32, String, i32), ErrorCode> {
    let access = broker.access(ctx);
    let (allowed, topic) = match key_type {
        GROUP => (
            access.check(Describe, Resource::group(key)),
            topic_name::CONSUMER_OFFSETS,
        ),
        TRANSACTION => (
            access.check(Describe, Resource::transactional_id(key)),
            topic_name::TRANSACTION_STATE,
        ),
        SHARE if ctx.api_version >= 6 => (
            access.check(ClusterAction, Resource::CLUSTER),
            topic_name::SHARE_GROUP_STATE,
        ),
        _ => return Err(ErrorCode::InvalidRequest),
    };
    allowed?;

    if key_type == SHARE && !is_share_partition(key) {
        return Err(ErrorCode::InvalidRequest);
    }

    if broker.image().topics.topic(topic).is_none() && *may_create {
        *may_create = false;
        auto_topic_creation::create_topics(broker, None, &[topic]).await;
    }

    let image = broker.image();
    let topic = image
        .topics
        .topic(topic)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partitions = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let partition = topic
        .partition(java_hash::partition_for(key, partitions))
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let leader = image
        .cluster
        .broker(partition.leader)
        .filter(|leader| !leader.fenced)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let endpoint = leader
        .listener(&ctx.listener_name)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok((leader.id, endpoint.host.clone(), i32::from(endpoint.port)))
}

/// Returns whether a key has the form `group:topic id:partition`. The group may contain colons.
/// Source: `SharePartitionKey.validate`.
fn is_share_partition(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    let (Some(partition), Some(topic_id), Some(group)) = (parts.next(), parts.next(), parts.next())
    else {
        return false;
    };
    !group.is_empty() && topic_id.parse::<Uuid>().is_ok() && partition.parse::<i32>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_share_partitions_have_three_parts() {
        for key in [
            "g:AAAAAAAAAAAAAAAAAAAAAQ:0",
            "a:b:AAAAAAAAAAAAAAAAAAAAAQ:12",
        ] {
            assert!(is_share_partition(key), "{key}");
        }
        for key in [
            "",
            "g",
            "g:0",
            "g:nope:0",
            ":AAAAAAAAAAAAAAAAAAAAAQ:0",
            "g:AAAAAAAAAAAAAAAAAAAAAQ:x",
        ] {
            assert!(!is_share_partition(key), "{key}");
        }
    }
}
