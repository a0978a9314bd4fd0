//! Describes the producers that write to partitions.
//!
//! Source: `DescribeProducersHandler`; KIP-664.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::messages::describe_producers_request::TopicRequest;
use ottla_wire::protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};

use super::{Admin, Results, fail_all_items};
use crate::conn::Connection;
use crate::error::{ApiError, ClientError};

/// The state of an active producer on one partition replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub producer_id: i64,
    pub producer_epoch: i32,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: Option<i32>,
    pub current_transaction_start_offset: Option<i64>,
}

impl Admin {
    /// Fetches the active producers of these partitions from their leaders.
    pub async fn describe_producers(
        &self,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, Vec<ProducerState>> {
        let call = &self.call();
        call.rounds(
            "describeProducers",
            partitions.iter().cloned(),
            |pending: Vec<TopicPartition>| async move {
                let (leaders, mut results) = call.by_leader(&pending).await;
                let leaders = leaders.into_iter().map(|(leader, partitions)| {
                    (
                        leader,
                        partitions
                            .into_iter()
                            .map(|(partition, _)| partition)
                            .collect(),
                    )
                });
                results.extend(
                    call.fetch_producers(leaders.collect::<BTreeMap<_, _>>())
                        .await,
                );
                results
            },
        )
        .await
    }

    /// Like [`Admin::describe_producers`], but queries the given broker, which may be a follower.
    pub async fn describe_producers_on(
        &self,
        broker: i32,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, Vec<ProducerState>> {
        let call = &self.call();
        let attempt = || async { call.cluster.send_to(broker, &request(partitions)).await };
        match call.run_with_retries("describeProducers", attempt).await {
            Ok(response) => {
                super::per_item_results(partitions.iter().cloned(), Ok(producers(response)))
            }
            Err(error) => fail_all_items(partitions.iter().cloned(), &error),
        }
    }

    async fn fetch_producers(
        &self,
        brokers: BTreeMap<i32, Vec<TopicPartition>>,
    ) -> Results<TopicPartition, Vec<ProducerState>> {
        let build = |connection: &Connection, partitions: &[TopicPartition]| {
            Ok::<_, ClientError>((
                request(partitions),
                connection.version_of::<DescribeProducersRequest>()?,
            ))
        };
        let mut results = BTreeMap::new();
        for (_, partitions, answer) in self.send_to_brokers(brokers, build).await {
            results.extend(match answer {
                Err(error) => fail_all_items(partitions, &error),
                Ok((response, _)) => producers(response),
            });
        }
        results
    }
}

fn request(partitions: &[TopicPartition]) -> DescribeProducersRequest {
    let topics = by_topic(
        partitions
            .iter()
            .map(|partition| (partition.topic.clone(), partition.partition)),
    )
    .into_iter();
    let topics = topics.map(|(name, partition_indexes)| TopicRequest {
        name,
        partition_indexes,
        ..Default::default()
    });
    DescribeProducersRequest {
        topics: topics.collect(),
        ..Default::default()
    }
}

fn producers(response: DescribeProducersResponse) -> Results<TopicPartition, Vec<ProducerState>> {
    let mut results = BTreeMap::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let producers = partition
                .active_producers
                .into_iter()
                .map(|producer| ProducerState {
                    producer_id: producer.producer_id,
                    producer_epoch: producer.producer_epoch,
                    last_sequence: producer.last_sequence,
                    last_timestamp: producer.last_timestamp,
                    coordinator_epoch: (producer.coordinator_epoch >= 0)
                        .then_some(producer.coordinator_epoch),
                    current_transaction_start_offset: (producer.current_txn_start_offset >= 0)
                        .then_some(producer.current_txn_start_offset),
                });

            let outcome = ApiError::check(partition.error_code, partition.error_message)
                .map(|()| producers.collect());
            results.insert(
                TopicPartition::new(topic.name.clone(), partition.partition_index),
                outcome,
            );
        }
    }

    results
}
