//! DescribeTopicPartitions, version 0 (KIP-966): returns topics with their partitions and eligible
//! leader replicas. A response has a limited number of partitions, and a cursor that says where the
//! next request continues. Source: `DescribeTopicPartitionsRequestHandler`, `KRaftMetadataCache`.
//!
//! Differs: for an invalid cursor, Kafka sends an unparsable response and closes the connection.
//! This broker returns INVALID_REQUEST for each requested topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::{
    BrokerRegistration, MetadataImage, PartitionRegistration, TopicImage,
};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use ottla_wire::protocol::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let limit = request
        .response_partition_limit
        .min(broker.config().max_request_partition_size_limit)
        .max(1);
    let access = broker.access(ctx);
    let may_describe = |name: &str| access.may(Describe, Resource::topic(name));
    let operations = |name: &str| access.operations(Resource::topic(name));
    describe(
        &broker.image(),
        &ctx.listener_name,
        &request,
        usize::try_from(limit).unwrap_or(1),
        may_describe,
        operations,
    )
}

/// Returns one page of at most `limit` partitions. `operations` returns a topic's authorized
/// operations as a bit field.
fn describe(
    image: &MetadataImage,
    listener_name: &str,
    request: &DescribeTopicPartitionsRequest,
    limit: usize,
    may_describe: impl Fn(&str) -> bool,
    operations: impl Fn(&str) -> i32,
) -> DescribeTopicPartitionsResponse {
    let cursor = request.cursor.as_ref();
    let first_topic = cursor.map_or("", |cursor| cursor.topic_name.as_str());
    let wants_all = request.topics.is_empty();
    let named: BTreeSet<&str> = request
        .topics
        .iter()
        .map(|topic| topic.name.as_str())
        .filter(|name| *name >= first_topic)
        .collect();

    let cursor_is_wrong = cursor.is_some_and(|cursor| {
        cursor.partition_index < 0 || (!wants_all && !named.contains(first_topic))
    });
    if cursor_is_wrong {
        let topics = request
            .topics
            .iter()
            .map(|topic| topic_error(&topic.name, ErrorCode::InvalidRequest));
        return DescribeTopicPartitionsResponse {
            topics: topics.collect(),
            ..Default::default()
        };
    }

    let (named, denied): (Vec<&str>, Vec<&str>) =
        named.into_iter().partition(|name| may_describe(name));
    let names: Box<dyn Iterator<Item = &str>> = if wants_all {
        let names = image
            .topics
            .iter_from(first_topic)
            .map(|topic| topic.name.as_str());
        Box::new(names.filter(|name| may_describe(name)))
    } else {
        Box::new(named.into_iter())
    };

    let mut response = DescribeTopicPartitionsResponse::default();
    let mut remaining = limit;
    for name in names {
        if remaining == 0 {
            response.next_cursor = Some(cursor_at(name, 0));
            break;
        }

        let Some(topic) = image.topics.topic(name) else {
            let code = match topic_name::validate(name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            };
            response.topics.push(DescribeTopicPartitionsResponseTopic {
                is_internal: topic_name::is_internal(name),
                topic_authorized_operations: operations(name),
                ..topic_error(name, code)
            });
            continue;
        };

        let start = cursor
            .filter(|_| name == first_topic)
            .map_or(0, |cursor| cursor.partition_index);
        let partitions = describe_partitions(image, listener_name, topic, start, remaining);
        let page_end = usize::try_from(start)
            .unwrap_or(0)
            .saturating_add(remaining);
        remaining = remaining.saturating_sub(partitions.len());

        response.topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(name.to_owned()),
            topic_id: topic.id,
            is_internal: topic_name::is_internal(name),
            partitions,
            topic_authorized_operations: operations(name),
            ..Default::default()
        });

        if page_end < topic.partition_count() {
            response.next_cursor =
                Some(cursor_at(name, i32::try_from(page_end).unwrap_or(i32::MAX)));
            break;
        }
    }

    response.topics.extend(
        denied
            .into_iter()
            .map(|name| topic_error(name, ErrorCode::TopicAuthorizationFailed)),
    );
    response
}

fn cursor_at(topic: &str, partition_index: i32) -> Cursor {
    Cursor {
        topic_name: topic.to_owned(),
        partition_index,
        ..Default::default()
    }
}

fn describe_partitions(
    image: &MetadataImage,
    listener_name: &str,
    topic: &TopicImage,
    start: i32,
    limit: usize,
) -> Vec<DescribeTopicPartitionsResponsePartition> {
    let describe = |(&partition_index, partition): (&i32, &Arc<PartitionRegistration>)| {
        let leader = image
            .cluster
            .broker(partition.leader)
            .filter(|leader| leader.listener(listener_name).is_some());
        let is_reachable = |broker: &BrokerRegistration| {
            !broker.fenced && broker.listener(listener_name).is_some()
        };

        DescribeTopicPartitionsResponsePartition {
            partition_index,
            leader_id: leader.map_or(-1, |leader| leader.id),
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            eligible_leader_replicas: Some(partition.elr.clone()),
            last_known_elr: Some(partition.last_known_elr.clone()),
            offline_replicas: partition.offline_replicas(&image.cluster, is_reachable),
            ..Default::default()
        }
    };

    topic
        .partitions
        .range(start..)
        .take(limit)
        .map(describe)
        .collect()
}

fn topic_error(name: &str, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: code.code(),
        name: Some(name.to_owned()),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::describe_topic_partitions_request::{self, TopicRequest};
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    /// Returns an image with topics `a`, `b` and `c`, which have 2, 3 and 1 partitions.
    fn image() -> MetadataImage {
        let mut delta = MetadataDelta::new(Arc::default());
        for (id, (name, partitions)) in [("a", 2), ("b", 3), ("c", 1)].into_iter().enumerate() {
            let topic_id = Uuid::from_u128(1000 + id as u128);
            let topic = TopicRecord {
                name: name.to_owned(),
                topic_id,
                ..Default::default()
            };
            delta
                .replay(&MetadataRecord::from(topic))
                .expect("replayed");

            for partition_id in 0..partitions {
                let partition = PartitionRecord {
                    topic_id,
                    partition_id,
                    replicas: vec![1],
                    isr: vec![1],
                    leader: 1,
                    directories: vec![Uuid::from_u128(500)],
                    ..Default::default()
                };
                delta
                    .replay(&MetadataRecord::from(partition))
                    .expect("replayed");
            }
        }

        delta.apply(Provenance::default())
    }

    fn request(topics: &[&str], cursor: Option<(&str, i32)>) -> DescribeTopicPartitionsRequest {
        DescribeTopicPartitionsRequest {
            topics: topics
                .iter()
                .map(|name| TopicRequest {
                    name: (*name).to_owned(),
                    ..Default::default()
                })
                .collect(),
            cursor: cursor.map(|(topic, partition_index)| {
                describe_topic_partitions_request::Cursor {
                    topic_name: topic.to_owned(),
                    partition_index,
                    ..Default::default()
                }
            }),
            ..Default::default()
        }
    }

    /// The name, error and partitions of each topic in a response, and the next cursor.
    type Page = (Vec<(String, i16, Vec<i32>)>, Option<(String, i32)>);

    fn page(request: &DescribeTopicPartitionsRequest, limit: usize) -> Page {
        let response = describe(&image(), "PLAINTEXT", request, limit, |_| true, |_| 0);
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|partition| partition.partition_index)
                .collect();
            (topic.name.unwrap_or_default(), topic.error_code, partitions)
        });
        (
            topics.collect(),
            response
                .next_cursor
                .map(|cursor| (cursor.topic_name, cursor.partition_index)),
        )
    }

    #[test]
    fn all_topics_come_page_by_page() {
        let topic = |name: &str, partitions: &[i32]| (name.to_owned(), 0, partitions.to_vec());
        let cursor = |name: &str, partition| Some((name.to_owned(), partition));
        let all = request(&[], None);
        assert_eq!(
            page(&all, 100),
            (
                vec![
                    topic("a", &[0, 1]),
                    topic("b", &[0, 1, 2]),
                    topic("c", &[0])
                ],
                None
            )
        );
        assert_eq!(page(&all, 2), (vec![topic("a", &[0, 1])], cursor("b", 0)));
        assert_eq!(
            page(&request(&[], Some(("b", 0))), 2),
            (vec![topic("b", &[0, 1])], cursor("b", 2))
        );
        assert_eq!(
            page(&request(&[], Some(("b", 2))), 2),
            (vec![topic("b", &[2]), topic("c", &[0])], None)
        );
    }

    #[test]
    fn absent_topics_are_refused_only_when_they_are_named() {
        let (topics, next) = page(&request(&["c", "bb", "no good"], None), 10);
        let codes: Vec<_> = topics
            .iter()
            .map(|(name, code, _)| (name.as_str(), *code))
            .collect();
        assert_eq!(codes, [("bb", 3), ("c", 0), ("no good", 17)]);
        assert_eq!(next, None);
        assert_eq!(page(&request(&[], Some(("bb", 0))), 10).0.len(), 1);
    }

    #[test]
    fn a_cursor_must_be_among_the_topics() {
        let (topics, _) = page(&request(&["a", "c"], Some(("b", 0))), 10);
        assert!(
            topics
                .iter()
                .all(|(_, code, _)| *code == ErrorCode::InvalidRequest.code())
        );
        let (topics, _) = page(&request(&["a"], Some(("a", -1))), 10);
        assert_eq!(topics[0].1, ErrorCode::InvalidRequest.code());
    }
}
