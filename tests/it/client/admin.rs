//! Tests of the admin client: partial success, retries and pagination.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client_core::Admin;
use ottla_client_core::admin::{
    GroupType, IsolationLevel, ListGroupsFilter, NewPartitions, OffsetSpec,
};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::conn::RequestError;
use ottla_client_core::error::ClientError;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_wire::protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_wire::protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::list_groups_response::ListedGroup;
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::{
    CreatePartitionsRequest, DeleteGroupsRequest, DeleteGroupsResponse, DeleteTopicsRequest,
    DeleteTopicsResponse, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse,
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
};

use super::fake_broker::{Action, FakeBrokerBuilder, closed_port, metadata, metadata_for};

fn config(servers: &str) -> ClientConfig {
    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", servers)
        .property("retry.backoff.ms", "1")
        .property("retry.backoff.max.ms", "1");
    config.build().expect("valid")
}

async fn admin(servers: &str) -> Admin {
    Admin::connect(&config(servers)).await.expect("connects")
}

fn list_groups_response(group_id: &str) -> ListGroupsResponse {
    let group = ListedGroup {
        group_id: group_id.to_owned(),
        protocol_type: "consumer".to_owned(),
        ..Default::default()
    };
    ListGroupsResponse {
        groups: vec![group],
        ..Default::default()
    }
}

#[tokio::test]
async fn a_dead_broker_does_not_hide_the_groups_of_the_others() {
    let bound = FakeBrokerBuilder::new().await;
    let dead = closed_port().await;
    let port = bound.port();
    let broker = bound
        // The dead broker is listed first.
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(0, dead), (1, port)], &[], 0))
        })
        .on::<ListGroupsRequest>(|_, _| Action::Answer(list_groups_response("g")))
        .start();

    let config = config(&broker.servers()).with_call_timeout(Duration::from_secs(1));
    let admin = Admin::connect(&config).await.expect("connects");
    let found = admin
        .list_groups(&ListGroupsFilter::default())
        .await
        .expect("one broker is alive");
    assert_eq!(
        found
            .groups
            .iter()
            .map(|group| group.group_id.as_str())
            .collect::<Vec<_>>(),
        ["g"]
    );
    assert_eq!(
        found
            .errors
            .iter()
            .map(|(broker, _)| *broker)
            .collect::<Vec<_>>(),
        [0]
    );
}

#[tokio::test]
async fn brokers_without_group_types_list_consumer_groups() {
    let bound = FakeBrokerBuilder::new()
        .await
        .versions(ApiKey::ListGroups, 0, 4);
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<ListGroupsRequest>(|_, _| Action::Answer(list_groups_response("g")))
        .start();
    let admin = admin(&broker.servers()).await;
    let filter = |types: &[GroupType]| ListGroupsFilter {
        types: types.to_vec(),
        ..Default::default()
    };
    let found = admin
        .list_groups(&filter(&[GroupType::Consumer, GroupType::Classic]))
        .await
        .expect("listed");
    assert_eq!((found.groups.len(), found.errors), (1, Vec::new()));

    let found = admin
        .list_groups(&filter(&[GroupType::Share]))
        .await
        .expect("an error of each broker");
    let text = found.errors[0].1.to_string();
    assert_eq!(
        text,
        "The broker only supports ListGroups v4, but we need v5 or newer to request groups by \
         type. Requested group types: [Share]."
    );
}

#[tokio::test]
async fn an_admin_call_refreshes_metadata_until_it_finds_a_live_controller() {
    let bound = FakeBrokerBuilder::new().await;
    let dead = closed_port().await;
    let port = bound.port();
    let mut asked = 0;
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            asked += 1;
            // The first broker listed is the controller. In the first two responses, it is the dead
            // one.
            let brokers = if asked <= 2 {
                [(0, dead), (1, port)]
            } else {
                [(1, port), (2, dead)]
            };
            metadata_for(&request, metadata(&brokers, &[], 0))
        })
        .on::<DeleteTopicsRequest>(|request, _| {
            let deleted = request
                .topics
                .into_iter()
                .map(|topic| DeletableTopicResult {
                    name: topic.name,
                    ..Default::default()
                });
            Action::Answer(DeleteTopicsResponse {
                responses: deleted.collect(),
                ..Default::default()
            })
        })
        .start();

    let deleted = admin(&broker.servers())
        .await
        .delete_topics(&["t".to_owned()])
        .await;
    assert_eq!(deleted["t"], Ok(()));
}

#[tokio::test]
async fn the_call_timeout_covers_in_flight_requests_and_is_sent_to_the_broker() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<CreatePartitionsRequest>(|_, _| Action::Silence)
        .start();
    let config = config(&broker.servers()).with_call_timeout(Duration::from_secs(4));
    let admin = Admin::connect(&config).await.expect("connects");
    let more = BTreeMap::from([(
        "t".to_owned(),
        NewPartitions {
            total_count: 2,
            assignments: None,
        },
    )]);

    let error = admin.create_partitions(&more, false).await["t"]
        .clone()
        .expect_err("no answer")
        .to_string();
    assert!(
        error.starts_with("createPartitions did not finish within 4000 ms: "),
        "{error}"
    );
    assert!(
        error.contains("did not answer CreatePartitions within"),
        "{error}"
    );

    let told = broker.requests::<CreatePartitionsRequest>()[0].1.timeout_ms;
    assert!((0..=4000).contains(&told), "{told}");
}

#[tokio::test]
async fn the_call_timeout_covers_bootstrapping() {
    let broker = FakeBrokerBuilder::new()
        .await
        .on::<MetadataRequest>(|_, _| Action::Silence)
        .start();
    let error =
        Admin::connect(&config(&broker.servers()).with_call_timeout(Duration::from_secs(4)))
            .await
            .err()
            .expect("no answer");
    let ClientError::Request(RequestError::TimedOut { timeout, .. }) = error else {
        panic!("{error}")
    };
    assert!(timeout <= Duration::from_secs(4), "{timeout:?}");
}

#[tokio::test]
async fn one_partitions_failure_leaves_the_others_alone_and_a_moved_leader_is_asked() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let rounds = Arc::new(Mutex::new(0));
    let round = Arc::clone(&rounds);
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[("t", &[1, 1, 1])], 0))
        })
        .on::<ListOffsetsRequest>(move |request, _| {
            *round.lock().expect("no panic") += 1;
            let first = *round.lock().expect("no panic") == 1;
            let partitions = request.topics[0].partitions.iter().map(|partition| {
                let code = match partition.partition_index {
                    1 => ErrorCode::TopicAuthorizationFailed,
                    2 if first => ErrorCode::NotLeaderOrFollower,
                    _ => ErrorCode::None,
                };
                let offset = 10 + i64::from(partition.partition_index);
                ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: code.code(),
                    offset,
                    ..Default::default()
                }
            });

            let topic = ListOffsetsTopicResponse {
                name: "t".to_owned(),
                partitions: partitions.collect(),
                ..Default::default()
            };
            Action::Answer(ListOffsetsResponse {
                topics: vec![topic],
                ..Default::default()
            })
        })
        .start();

    let admin = admin(&broker.servers()).await;
    let specs: BTreeMap<_, _> = (0..3)
        .map(|partition| (TopicPartition::new("t", partition), OffsetSpec::Latest))
        .collect();
    let results = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;
    let offset = |partition| {
        results[&TopicPartition::new("t", partition)]
            .as_ref()
            .map(|listed| listed.offset)
    };
    assert_eq!((offset(0), offset(2)), (Ok(10), Ok(12)));
    assert!(
        offset(1)
            .expect_err("not allowed")
            .is(ErrorCode::TopicAuthorizationFailed)
    );

    let asked: Vec<usize> = broker
        .requests::<ListOffsetsRequest>()
        .iter()
        .map(|(_, request)| request.topics[0].partitions.len())
        .collect();
    assert_eq!(asked, [3, 1], "only what can be retried is asked for again");
}

#[tokio::test]
async fn an_unsupported_query_is_not_sent_to_an_old_broker() {
    let bound = FakeBrokerBuilder::new()
        .await
        .versions(ApiKey::ListOffsets, 0, 5);
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 0))
        })
        .start();
    let specs = BTreeMap::from([(TopicPartition::new("t", 0), OffsetSpec::MaxTimestamp)]);
    let results = admin(&broker.servers())
        .await
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;
    let error = results[&TopicPartition::new("t", 0)]
        .as_ref()
        .expect_err("came with version 7");
    assert!(error.is_unsupported_version(), "{error}");
    assert!(broker.requests::<ListOffsetsRequest>().is_empty());
}

#[tokio::test]
async fn a_group_request_follows_a_moved_coordinator() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let mut moved = false;
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<FindCoordinatorRequest>(move |request, _| {
            let found = request.coordinator_keys.iter().map(|key| Coordinator {
                key: key.clone(),
                node_id: 1,
                host: "127.0.0.1".to_owned(),
                port,
                ..Default::default()
            });
            Action::Answer(FindCoordinatorResponse {
                coordinators: found.collect(),
                ..Default::default()
            })
        })
        .on::<DeleteGroupsRequest>(move |request, _| {
            let results = request
                .groups_names
                .iter()
                .map(|group| DeletableGroupResult {
                    group_id: group.clone(),
                    error_code: match (group.as_str(), moved) {
                        ("full", _) => ErrorCode::NonEmptyGroup.code(),
                        (_, false) => ErrorCode::NotCoordinator.code(),
                        (_, true) => 0,
                    },
                    ..Default::default()
                });

            let results = results.collect();
            moved = true;
            Action::Answer(DeleteGroupsResponse {
                results,
                ..Default::default()
            })
        })
        .start();

    let results = admin(&broker.servers())
        .await
        .delete_groups(&["empty".to_owned(), "full".to_owned()])
        .await;
    assert_eq!(results["empty"], Ok(()));
    assert!(
        results["full"]
            .as_ref()
            .expect_err("it has members")
            .is(ErrorCode::NonEmptyGroup)
    );
    assert_eq!(
        broker.requests::<FindCoordinatorRequest>().len(),
        2,
        "the one that moved is found again"
    );
}

#[tokio::test]
async fn topics_are_described_page_by_page() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<DescribeTopicPartitionsRequest>(|request, _| {
            // Return a three-partition topic two partitions per page, followed by the next topic.
            let (name, first) = match &request.cursor {
                None => ("a".to_owned(), 0),
                Some(cursor) => (cursor.topic_name.clone(), cursor.partition_index),
            };
            let cursor = |topic: &str, partition_index| Cursor {
                topic_name: topic.to_owned(),
                partition_index,
                ..Default::default()
            };
            let (partitions, next) = match (name.as_str(), first) {
                ("a", 0) => (vec![0, 1], Some(cursor("a", 2))),
                ("a", _) => (vec![2], Some(cursor("b", 0))),
                _ => (vec![0], None),
            };
            let partitions = partitions.into_iter().map(|partition_index| {
                DescribeTopicPartitionsResponsePartition {
                    partition_index,
                    leader_id: 1,
                    ..Default::default()
                }
            });

            let topic = DescribeTopicPartitionsResponseTopic {
                name: Some(name),
                partitions: partitions.collect(),
                ..Default::default()
            };
            Action::Answer(DescribeTopicPartitionsResponse {
                topics: vec![topic],
                next_cursor: next,
                ..Default::default()
            })
        })
        .start();

    let results = admin(&broker.servers())
        .await
        .describe_topics(&["b".to_owned(), "a".to_owned()])
        .await;
    let partitions = |topic: &str| {
        results[topic].as_ref().map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| partition.partition)
                .collect::<Vec<_>>()
        })
    };
    assert_eq!(
        (partitions("a"), partitions("b")),
        (Ok(vec![0, 1, 2]), Ok(vec![0]))
    );
    assert_eq!(broker.requests::<DescribeTopicPartitionsRequest>().len(), 3);
}
