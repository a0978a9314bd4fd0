//! Metadata, versions 0-13: returns the brokers, and topics with their partitions and leaders. It
//! may create a topic that a client asks for. Source: `KafkaApis.handleTopicMetadataRequest`,
//! `KRaftMetadataCache`.
//!
//! - A null list of topics asks for all topics; in version 0 an empty list does.
//! - Requests may name topics by id from version 12 on. If a request has one id, the names in it
//!   are ignored.
//! - If a partition's leader is unknown or fenced, the partition has the error
//!   LEADER_NOT_AVAILABLE. If the leader does not have the client's listener, the error is
//!   LISTENER_NOT_FOUND from version 6 on, and LEADER_NOT_AVAILABLE before.
//! - A topic that the client may not describe is left out of the list of all topics. If the request
//!   names it, the response does not tell whether it exists, nor the name that belongs to an id.
//!
//! Differs: if all brokers are fenced, as while the last one stops, all are listed. Kafka lists
//! none, and librdkafka then forgets its brokers and never connects again (its issue 5301).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration, TopicImage};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_wire::protocol::messages::{MetadataRequest, MetadataResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::coordinators::auto_topic_creation;
use crate::respond::{ReplyFuture, respond};

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: MetadataRequest,
) -> MetadataResponse {
    let version = ctx.api_version;
    let requested = request
        .topics
        .filter(|topics| !(version == 0 && topics.is_empty()));
    let mut image = broker.image();
    let access = broker.access(ctx);
    let mut topics = Vec::new();

    match &requested {
        None => {
            let all = image.topics.iter();
            topics.reserve(all.size_hint().0);
            let visible = all.filter(|topic| {
                access
                    .without_denial_log()
                    .may(Describe, Resource::topic(&topic.name))
            });
            topics.extend(visible.map(|topic| describe_topic(&image, topic, ctx)));
        }
        Some(requested)
            if version < 12
                && requested
                    .iter()
                    .any(|topic| topic.name.is_none() || !topic.topic_id.is_zero()) =>
        {
            let error_code = ErrorCode::InvalidRequest.code();
            let refused = requested.iter().map(|topic| MetadataResponseTopic {
                error_code,
                name: Some(topic.name.clone().unwrap_or_default()),
                topic_id: topic.topic_id,
                ..Default::default()
            });
            return MetadataResponse {
                error_code,
                topics: refused.collect(),
                ..Default::default()
            };
        }
        Some(requested) if requested.iter().any(|topic| !topic.topic_id.is_zero()) => {
            let ids: BTreeSet<Uuid> = requested
                .iter()
                .map(|topic| topic.topic_id)
                .filter(|id| !id.is_zero())
                .collect();

            topics.extend(
                ids.into_iter()
                    .map(|id| match image.topics.topic_by_id(id) {
                        Some(topic) if !access.may(Describe, Resource::topic(&topic.name)) => {
                            topic_error(DENIED, None, id)
                        }
                        Some(topic) => describe_topic(&image, topic, ctx),
                        None => topic_error(ErrorCode::UnknownTopicId, None, id),
                    }),
            );
        }
        Some(requested) => {
            let names: BTreeSet<&str> = requested
                .iter()
                .filter_map(|topic| topic.name.as_deref())
                .collect();
            let mut names = Vec::from_iter(names);
            let hidden = access.take_denied(Describe, &mut names, |name| Resource::topic(name));

            let missing: Vec<&str> = names
                .iter()
                .copied()
                .filter(|name| image.topics.topic(name).is_none())
                .collect();
            let mut refusals = BTreeMap::new();
            if !missing.is_empty()
                && request.allow_auto_topic_creation
                && broker.config().auto_create_topics_enable
            {
                refusals
                    .extend(auto_topic_creation::create_topics(broker, Some(ctx), &missing).await);
                image = broker.image();
            }

            topics.extend(names.into_iter().map(|name| {
                match image.topics.topic(name) {
                    Some(topic) => describe_topic(&image, topic, ctx),
                    None => topic_error(
                        refusals
                            .get(name)
                            .copied()
                            .unwrap_or_else(|| missing_topic_error(name)),
                        Some(name),
                        Uuid::ZERO,
                    ),
                }
            }));

            topics.extend(hidden.into_iter().map(|name| MetadataResponseTopic {
                is_internal: false,
                ..topic_error(DENIED, Some(name), Uuid::ZERO)
            }));
        }
    }

    if version >= 8 && request.include_topic_authorized_operations {
        for topic in topics
            .iter_mut()
            .filter(|topic| topic.error_code != DENIED.code())
        {
            if let Some(name) = &topic.name {
                topic.topic_authorized_operations = access.operations(Resource::topic(name));
            }
        }
    }

    let mut response = MetadataResponse {
        brokers: listed_brokers(&image, &ctx.listener_name),
        cluster_id: Some(broker.cluster_id.clone()),
        controller_id: image
            .cluster
            .brokers
            .values()
            .find(|broker| broker.is_active())
            .map_or(-1, |broker| broker.id),
        topics,
        ..Default::default()
    };

    if (8..=10).contains(&version) && request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = access.cluster_operations();
    }

    response
}

fn missing_topic_error(name: &str) -> ErrorCode {
    if topic_name::validate(name).is_ok() {
        ErrorCode::UnknownTopicOrPartition
    } else {
        ErrorCode::InvalidTopicException
    }
}

/// Returns the unfenced brokers, or all if there is none.
fn listed_brokers(image: &MetadataImage, listener_name: &str) -> Vec<MetadataResponseBroker> {
    let brokers = &image.cluster.brokers;
    let are_all_fenced = brokers.values().all(|broker| broker.fenced);

    brokers
        .values()
        .filter(|broker| !broker.fenced || are_all_fenced)
        .filter_map(|broker| {
            let endpoint = broker.listener(listener_name)?;
            Some(MetadataResponseBroker {
                node_id: broker.id,
                host: endpoint.host.clone(),
                port: i32::from(endpoint.port),
                rack: broker.rack.clone(),
                ..Default::default()
            })
        })
        .collect()
}

fn describe_topic(
    image: &MetadataImage,
    topic: &TopicImage,
    ctx: &RequestContext,
) -> MetadataResponseTopic {
    // Exact capacity, because a growing vector allocates more slots than most topics need.
    let mut partitions = Vec::with_capacity(topic.partition_count());
    partitions.extend(
        topic
            .partitions
            .iter()
            .map(|(&index, partition)| describe_partition(image, index, partition, ctx)),
    );
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: topic_name::is_internal(&topic.name),
        partitions,
        ..Default::default()
    }
}

fn describe_partition(
    image: &MetadataImage,
    index: i32,
    partition: &PartitionRegistration,
    ctx: &RequestContext,
) -> MetadataResponsePartition {
    let leader = image
        .cluster
        .broker(partition.leader)
        .filter(|leader| !leader.fenced);
    let error = match leader {
        None => ErrorCode::LeaderNotAvailable,
        Some(leader) if leader.listener(&ctx.listener_name).is_some() => ErrorCode::None,
        Some(_) if ctx.api_version >= 6 => ErrorCode::ListenerNotFound,
        Some(_) => ErrorCode::LeaderNotAvailable,
    };
    let offline = partition.offline_replicas(&image.cluster, |broker| !broker.fenced);

    // Version 0 cannot list offline replicas, so it omits them and reports an error.
    let shown = |replicas: &[i32]| match ctx.api_version {
        0 => replicas
            .iter()
            .filter(|replica| !offline.contains(replica))
            .copied()
            .collect(),
        _ => replicas.to_vec(),
    };

    let replica_nodes = shown(&partition.replicas);
    let isr_nodes = shown(&partition.isr);
    let hidden =
        replica_nodes.len() < partition.replicas.len() || isr_nodes.len() < partition.isr.len();
    MetadataResponsePartition {
        error_code: if error == ErrorCode::None && hidden {
            ErrorCode::ReplicaNotAvailable.code()
        } else {
            error.code()
        },
        partition_index: index,
        leader_id: if error == ErrorCode::None {
            partition.leader
        } else {
            -1
        },
        leader_epoch: partition.leader_epoch,
        replica_nodes,
        isr_nodes,
        offline_replicas: offline,
        ..Default::default()
    }
}

fn topic_error(error: ErrorCode, name: Option<&str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        name: name.map(str::to_owned),
        topic_id,
        is_internal: name.is_some_and(topic_name::is_internal),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::metadata::image::{BrokerRegistration, Endpoint};

    use super::*;

    fn listed_ids(are_fenced: &[bool]) -> Vec<i32> {
        let mut image = MetadataImage::default();
        for (id, &fenced) in (1..).zip(are_fenced) {
            let endpoint = Endpoint {
                name: "PLAINTEXT".to_owned(),
                host: format!("kafka-{id}"),
                port: 9092,
                security_protocol: 0,
            };
            let broker = BrokerRegistration {
                id,
                fenced,
                listeners: vec![endpoint],
                ..Default::default()
            };
            image.cluster.brokers.insert(id, Arc::new(broker));
        }

        let listed = listed_brokers(&image, "PLAINTEXT");
        listed.iter().map(|broker| broker.node_id).collect()
    }

    #[test]
    fn fenced_brokers_are_listed_only_in_place_of_an_empty_list() {
        assert_eq!(listed_ids(&[true, false, true]), [2]);
        assert_eq!(listed_ids(&[true, true, true]), [1, 2, 3]);
        assert_eq!(listed_ids(&[true]), [1]);
    }
}
