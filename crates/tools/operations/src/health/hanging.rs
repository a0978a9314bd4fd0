//! Finds hanging transactions, like `kafka-transactions find-hanging` (KIP-664), but queries all
//! leaders concurrently and tolerates failures. DescribeProducers is sent only for partitions with
//! an open transaction, because it returns every producer from the last day.
//!
//! Differs: Kafka's tool ignores transactions of the last 15 minutes. Here a transaction of any age
//! hangs if it stays open while its coordinator is asked, and the coordinator does not list it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::conn::Connection;
use ottla_wire::common::topic_name::TRANSACTION_STATE;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_producers_request::TopicRequest;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_wire::protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListOffsetsRequest,
    ListTransactionsRequest, MetadataRequest,
};
use tokio::task::JoinSet;

use super::facts::{Broker, DataGap, Fetched, Snapshot};
use super::request::{MAX_ITEMS_PER_REQUEST, UNUSED_NAME, check_error_code, send_once};

/// The default `transaction.max.timeout.ms`. Newer transactions may still complete normally, so it
/// is no finding if they cannot be checked.
pub const MIN_HANGING_AGE_MS: i64 = 15 * 60_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct OpenTxn {
    partition: TopicPartition,
    leader: i32,
    producer_id: i64,
    start_offset: i64,
    /// The timestamp of its last batch.
    last_timestamp: i64,
}

/// Returns the partition of each hanging transaction, and why the list may be incomplete.
pub(super) async fn find(
    connections: &BTreeMap<i32, Connection>,
    facts: &Snapshot,
) -> (Vec<TopicPartition>, Option<DataGap>) {
    let all = by_topic(facts.partitions().map(|(topic, partition)| {
        (
            partition.leader_id,
            (topic.name.as_str(), partition.partition_index),
        )
    }));
    let (open, gap) = open_transactions(connections, all).await;
    let has_old = open
        .iter()
        .any(|open| facts.now_ms.saturating_sub(open.last_timestamp) > MIN_HANGING_AGE_MS);

    match retain_hanging(connections, facts, open).await {
        Ok(hanging) => {
            let partitions = hanging.into_iter().map(|open| open.partition);
            (partitions.collect(), gap)
        }
        // A failed check matters only if a transaction is old enough to be hanging.
        Err(later_gap) if has_old => (Vec::new(), Some(later_gap)),
        Err(_) => (Vec::new(), gap),
    }
}

/// Keeps the transactions that no coordinator tracks.
async fn retain_hanging(
    connections: &BTreeMap<i32, Connection>,
    facts: &Snapshot,
    mut suspects: BTreeSet<OpenTxn>,
) -> Fetched<BTreeSet<OpenTxn>> {
    // The second round corrects a first one during which a coordinator has moved.
    for _ in 0..2 {
        if suspects.is_empty() {
            break;
        }
        let live = find_coordinated(connections, facts, &suspects).await?;
        suspects.retain(|open| !live.contains(&(open.producer_id, open.partition.clone())));
        if suspects.is_empty() {
            break;
        }
        check_coordinators_unchanged(connections, facts).await?;

        // A normal transaction may have completed before its coordinator was asked.
        let by_leader = by_topic(suspects.iter().map(|open| {
            let name = &open.partition;
            (open.leader, (name.topic.as_str(), name.partition))
        }));
        let (still_open, gap) = open_transactions(connections, by_leader).await;
        if let Some(gap) = gap {
            return Err(gap);
        }
        suspects.retain(|open| still_open.contains(open));
    }
    Ok(suspects)
}

/// Fails unless every broker knows the coordinators of the snapshot. A broker that has not learned
/// of its election yet lists no transactions, and returns no error.
async fn check_coordinators_unchanged(
    connections: &BTreeMap<i32, Connection>,
    facts: &Snapshot,
) -> Fetched<()> {
    let Some(known) = facts
        .topics
        .iter()
        .find(|topic| topic.name == TRANSACTION_STATE)
    else {
        return Ok(());
    };
    let epochs = |partitions: &[MetadataResponsePartition]| -> BTreeSet<(i32, i32)> {
        let epochs = partitions.iter();
        epochs
            .map(|partition| (partition.partition_index, partition.leader_epoch))
            .collect()
    };
    let topic = MetadataRequestTopic {
        name: Some(known.name.clone()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        ..Default::default()
    };

    for connection in connections.values() {
        for topic in send_once(connection, &request).await?.topics {
            if epochs(&topic.partitions) != epochs(&known.partitions) {
                return Err(DataGap::transient("a transaction coordinator is moving"));
            }
        }
    }
    Ok(())
}

/// Queries each leader for the open transactions in these partitions.
async fn open_transactions(
    connections: &BTreeMap<i32, Connection>,
    by_leader: BTreeMap<i32, Vec<(&str, i32)>>,
) -> (BTreeSet<OpenTxn>, Option<DataGap>) {
    let mut found = BTreeSet::new();
    let mut gap = None;
    let mut tasks = JoinSet::new();
    for (leader, partitions) in by_leader {
        let Some(connection) = connections.get(&leader) else {
            gap = Some(DataGap::transient(
                "some partitions have no leader that answers",
            ));
            continue;
        };

        let mut requests = Vec::new();
        for batch in partitions.chunks(MAX_ITEMS_PER_REQUEST) {
            let mut request = DescribeProducersRequest::default();
            for (name, partition_indexes) in by_topic(batch.iter().copied()) {
                request.topics.push(TopicRequest {
                    name: name.to_owned(),
                    partition_indexes,
                    ..Default::default()
                });
            }
            requests.push(request);
        }
        tasks.spawn(query_leader(connection.clone(), leader, requests));
    }

    for (open, leader_gap) in tasks.join_all().await {
        found.extend(open);
        gap = gap.or(leader_gap);
    }

    (found, gap)
}

/// Returns the open transactions in one leader's partitions, and why the list may be incomplete.
async fn query_leader(
    connection: Connection,
    leader: i32,
    requests: Vec<DescribeProducersRequest>,
) -> (Vec<OpenTxn>, Option<DataGap>) {
    let mut found = Vec::new();
    let mut gap = None;
    for mut request in requests {
        if let Err(gap) = retain_unstable(&connection, &mut request.topics).await {
            return (found, Some(gap));
        }
        if request.topics.is_empty() {
            continue;
        }

        let response = match send_once(&connection, &request).await {
            Ok(response) => response,
            Err(gap) => return (found, Some(gap)),
        };
        for topic in response.topics {
            for partition in topic.partitions {
                gap = gap.or_else(|| {
                    check_error_code(partition.error_code, "Read on some topics").err()
                });

                for producer in partition.active_producers {
                    if producer.current_txn_start_offset >= 0 {
                        found.push(OpenTxn {
                            partition: TopicPartition::new(&topic.name, partition.partition_index),
                            leader,
                            producer_id: producer.producer_id,
                            start_offset: producer.current_txn_start_offset,
                            last_timestamp: producer.last_timestamp,
                        });
                    }
                }
            }
        }
    }

    (found, gap)
}

/// Keeps only partitions whose last stable offset is below the end offset or could not be read.
async fn retain_unstable(connection: &Connection, topics: &mut Vec<TopicRequest>) -> Fetched<()> {
    // Read end offsets first, so that concurrent writes do not look like an open transaction.
    let ends = latest_offsets(connection, topics, IsolationLevel::ReadUncommitted).await?;
    let stable = latest_offsets(connection, topics, IsolationLevel::ReadCommitted).await?;
    topics.retain_mut(|topic| {
        topic.partition_indexes.retain(|index| {
            let partition = TopicPartition::new(topic.name.clone(), *index);
            stable
                .get(&partition)
                .zip(ends.get(&partition))
                .is_none_or(|(stable, end)| stable < end)
        });
        !topic.partition_indexes.is_empty()
    });
    Ok(())
}

async fn latest_offsets(
    connection: &Connection,
    topics: &[TopicRequest],
    isolation: IsolationLevel,
) -> Fetched<BTreeMap<TopicPartition, i64>> {
    const LATEST: i64 = -1;

    let mut request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation as i8,
        ..Default::default()
    };

    for topic in topics {
        let latest = |index: &i32| ListOffsetsPartition {
            partition_index: *index,
            timestamp: LATEST,
            ..Default::default()
        };
        let partitions = topic.partition_indexes.iter().map(latest).collect();
        request.topics.push(ListOffsetsTopic {
            name: topic.name.clone(),
            partitions,
            ..Default::default()
        });
    }

    let mut offsets = BTreeMap::new();
    for topic in send_once(connection, &request).await?.topics {
        for partition in topic
            .partitions
            .iter()
            .filter(|partition| partition.error_code == ErrorCode::None.code())
        {
            offsets.insert(
                TopicPartition::new(topic.name.clone(), partition.partition_index),
                partition.offset,
            );
        }
    }

    Ok(offsets)
}

/// Returns the (producer, partition) pairs that a coordinator still tracks. Fails on any partial
/// response, which could lead the user to abort a live transaction.
async fn find_coordinated(
    connections: &BTreeMap<i32, Connection>,
    facts: &Snapshot,
    suspects: &BTreeSet<OpenTxn>,
) -> Fetched<BTreeSet<(i64, TopicPartition)>> {
    const PERMISSION: &str = "Describe on all transactional ids";

    if facts
        .brokers
        .values()
        .any(|broker| matches!(broker, Broker::Unreachable(_)))
        || facts.partitions().any(|(topic, partition)| {
            topic.name == TRANSACTION_STATE && !connections.contains_key(&partition.leader_id)
        })
    {
        return Err(DataGap::transient(
            "a transaction coordinator does not answer",
        ));
    }

    let producer_ids: BTreeSet<i64> = suspects.iter().map(|open| open.producer_id).collect();
    let list = ListTransactionsRequest {
        producer_id_filters: producer_ids.into_iter().collect(),
        ..Default::default()
    };
    let mut live = BTreeSet::new();

    for connection in connections.values() {
        let listed = send_once(connection, &list).await?;
        check_error_code(listed.error_code, PERMISSION)?;
        let mut transactional_ids: Vec<String> = listed
            .transaction_states
            .into_iter()
            .map(|state| state.transactional_id)
            .collect();
        // The listing omits ids that the user may not describe, so probe for that permission.
        transactional_ids.push(UNUSED_NAME.to_owned());

        let described = send_once(
            connection,
            &DescribeTransactionsRequest {
                transactional_ids,
                ..Default::default()
            },
        )
        .await?;

        for state in described.transaction_states {
            match ErrorCode::from_code(state.error_code) {
                ErrorCode::TransactionalIdNotFound => {}
                code if state.transactional_id == UNUSED_NAME
                    && code != ErrorCode::TransactionalIdAuthorizationFailed => {}
                _ => check_error_code(state.error_code, PERMISSION)?,
            }

            for topic in state.topics {
                for partition in topic.partitions {
                    live.insert((
                        state.producer_id,
                        TopicPartition::new(topic.topic.clone(), partition),
                    ));
                }
            }
        }
    }

    Ok(live)
}
