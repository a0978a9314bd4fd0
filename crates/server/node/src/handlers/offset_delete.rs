//! OffsetDelete, version 0: deletes a group's offsets for unsubscribed topics (KIP-496). Source:
//! `KafkaApis.handleOffsetDeleteRequest`.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{Delete, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_wire::protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    if let Err(error) = broker
        .access(ctx)
        .check(Delete, Resource::group(&request.group_id))
    {
        return OffsetDeleteResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    let image = broker.image();
    let mut results: IndexMap<String, Vec<OffsetDeleteResponsePartition>> = IndexMap::new();
    let mut known = Vec::with_capacity(request.topics.len());
    for mut topic in std::mem::take(&mut request.topics) {
        let allowed = broker.access(ctx).check(Read, Resource::topic(&topic.name));
        let exists =
            |index: i32| allowed.is_ok() && image.topics.partition(&topic.name, index).is_some();
        let (existing, missing): (Vec<_>, Vec<_>) = std::mem::take(&mut topic.partitions)
            .into_iter()
            .partition(|wanted| exists(wanted.partition_index));

        if !missing.is_empty() {
            let partition = |index: i32| OffsetDeleteResponsePartition {
                partition_index: index,
                error_code: allowed
                    .err()
                    .unwrap_or(ErrorCode::UnknownTopicOrPartition)
                    .code(),
                ..Default::default()
            };
            results.entry(topic.name.clone()).or_default().extend(
                missing
                    .iter()
                    .map(|wanted| partition(wanted.partition_index)),
            );
        }

        if !existing.is_empty() {
            topic.partitions = existing;
            known.push(topic);
        }
    }

    request.topics = known;
    let mut response = broker.groups.delete_offsets(request).await;
    if response.error_code != 0 {
        // A response with a group-level error must not list partitions.
        return response;
    }

    for topic in response.topics.drain(..) {
        results
            .entry(topic.name)
            .or_default()
            .extend(topic.partitions);
    }

    let topics = results
        .into_iter()
        .map(|(name, partitions)| OffsetDeleteResponseTopic {
            name,
            partitions,
            ..Default::default()
        });
    response.topics.extend(topics);
    response
}
