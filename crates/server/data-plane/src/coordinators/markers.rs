//! Writes the markers that end transactions: to the partitions that this broker leads, and through
//! their leaders to all others. Sources: `TransactionMarkerChannelManager`,
//! `KafkaApis.handleWriteTxnMarkersRequest`.
//!
//! The coordinator retries every failed marker, so a marker reaches the new leader after a
//! failover. A partition rejects a marker whose coordinator epoch is stale.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::runtime::TransactionMarker;
use ottla_log::storage::log::{AppendInfo, AppendOrigin, AppendTransaction, LeaderAppend};
use ottla_replication::partition::Partition;
use ottla_replication::replicas::Replicas;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic, with_each};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_wire::protocol::messages::write_txn_markers_response::WritableTxnMarkerPartitionResult;
use ottla_wire::protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use super::group::GroupCoordinator;
use super::log::marker_batch;
use crate::inter_broker::InterBrokerClient;
use crate::inter_broker::batches::{BatchedCall, CallBatcher};

pub(crate) type MarkerResults = Vec<(TopicPartition, ErrorCode)>;

pub(crate) struct MarkerWriter {
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    clock: Arc<dyn Clock>,
    /// The timeout for replicating a marker.
    timeout: Duration,
    others: Arc<CallBatcher<SentMarker>>,
}

impl MarkerWriter {
    pub(super) fn new(
        replicas: Arc<Replicas>,
        groups: Arc<GroupCoordinator>,
        clock: Arc<dyn Clock>,
        timeout: Duration,
        brokers: Arc<InterBrokerClient>,
    ) -> MarkerWriter {
        MarkerWriter {
            replicas,
            groups,
            clock,
            timeout,
            others: CallBatcher::new(brokers),
        }
    }

    /// Writes a marker to partitions with local or remote leaders. Skips deleted partitions.
    pub(super) async fn write(
        &self,
        marker: TransactionMarker,
        partitions: BTreeSet<TopicPartition>,
    ) -> MarkerResults {
        let image = self.replicas.image();
        let mut results = Vec::new();
        let mut here = Vec::new();
        let mut elsewhere: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for topic_partition in partitions {
            match image
                .topics
                .partition(&topic_partition.topic, topic_partition.partition)
                .map(|partition| partition.leader)
            {
                None => results.push((topic_partition, ErrorCode::None)),
                Some(leader) if leader == self.replicas.broker_id() => here.push(topic_partition),
                Some(leader) if leader < 0 => {
                    results.push((topic_partition, ErrorCode::LeaderNotAvailable))
                }
                Some(leader) => elsewhere.entry(leader).or_default().push(topic_partition),
            }
        }

        let sent: Vec<_> = elsewhere
            .into_iter()
            .map(|(leader, partitions)| {
                self.others
                    .submit(leader, SentMarker { marker, partitions })
            })
            .collect();

        if !here.is_empty() {
            results.extend(
                self.write_local(vec![(marker, here)])
                    .await
                    .into_iter()
                    .flatten(),
            );
        }

        for answer in sent {
            // The coordinator retries the marker for partitions without a result.
            results.extend(answer.await.unwrap_or_default());
        }

        results
    }

    /// Writes markers to partitions that this broker leads. Returns the results of each marker. All
    /// markers are appended before this waits for their replication.
    pub(crate) async fn write_local(
        &self,
        markers: Vec<(TransactionMarker, Vec<TopicPartition>)>,
    ) -> Vec<MarkerResults> {
        let mut results = vec![Vec::new(); markers.len()];
        let mut appended = Vec::new();
        let mut group_writes = Vec::new();
        for (marker_index, (marker, partitions)) in markers.into_iter().enumerate() {
            for topic_partition in partitions {
                if topic_partition.topic == topic_name::CONSUMER_OFFSETS {
                    let ended = self
                        .groups
                        .end_transaction(topic_partition.partition, marker);
                    group_writes.push((marker_index, topic_partition, ended));
                    continue;
                }
                match self.append(&marker, &topic_partition) {
                    Ok((partition, info)) => {
                        appended.push((marker_index, topic_partition, partition, info))
                    }
                    Err(error) => results[marker_index].push((topic_partition, error)),
                }
            }
        }

        for (marker_index, topic_partition, ended) in group_writes {
            results[marker_index].push((
                topic_partition,
                ended.await.err().unwrap_or(ErrorCode::None),
            ));
        }

        let deadline = tokio::time::Instant::now() + self.timeout;
        for (marker_index, topic_partition, partition, info) in appended {
            let committed =
                partition.committed_unless_degraded(info.last_offset + 1, info.last_leader_epoch);
            let outcome = tokio::time::timeout_at(deadline, committed)
                .await
                .unwrap_or(Err(ErrorCode::RequestTimedOut));
            results[marker_index].push((topic_partition, outcome.err().unwrap_or(ErrorCode::None)));
        }

        results
    }

    /// Appends a marker as with `acks=all`, but does not wait for its replication.
    fn append(
        &self,
        marker: &TransactionMarker,
        topic_partition: &TopicPartition,
    ) -> Result<(Arc<Partition>, AppendInfo), ErrorCode> {
        let partition = self
            .replicas
            .partition(&topic_partition.topic, topic_partition.partition)?;
        partition.check_disk()?;
        let batch = marker_batch(marker, self.clock.now_ms())?
            .finish()
            .map_err(|error| error.error_code())?;
        let transaction = AppendTransaction {
            version: marker.transaction_version,
            ..AppendTransaction::default()
        };
        let append = LeaderAppend {
            transaction,
            ..LeaderAppend::from(AppendOrigin::Coordinator)
        };
        let appended = partition
            .append_as_leader(&batch, append, -1)
            .map_err(|error| {
                // The coordinator retries, and logs a failure that lasts.
                tracing::debug!(
                    partition = %topic_partition,
                    %error,
                    "a transaction marker was refused"
                );
                error.error_code()
            })?;
        Ok((partition, appended))
    }
}

/// A transaction marker to send to a remote partition leader.
struct SentMarker {
    marker: TransactionMarker,
    partitions: Vec<TopicPartition>,
}

impl SentMarker {
    fn all(self, error: ErrorCode) -> MarkerResults {
        with_each(self.partitions, |_| error)
    }
}

impl BatchedCall for SentMarker {
    type Request = WriteTxnMarkersRequest;
    type Answer = MarkerResults;

    /// Markers of one producer conflict, because the response is keyed only by producer id.
    fn conflicts_with(&self, other: &SentMarker) -> bool {
        self.marker.producer_id == other.marker.producer_id
    }

    fn request(calls: &[SentMarker]) -> WriteTxnMarkersRequest {
        let marker = |SentMarker { marker, partitions }: &SentMarker| {
            let topics =
                by_topic(partitions.iter().map(|topic_partition| {
                    (topic_partition.topic.clone(), topic_partition.partition)
                }));
            let topic = |(name, partition_indexes)| WritableTxnMarkerTopic {
                name,
                partition_indexes,
                ..Default::default()
            };

            WritableTxnMarker {
                producer_id: marker.producer_id,
                producer_epoch: marker.producer_epoch,
                transaction_result: marker.commit,
                topics: topics.into_iter().map(topic).collect(),
                coordinator_epoch: marker.coordinator_epoch,
                transaction_version: i8::try_from(marker.transaction_version).unwrap_or(i8::MAX),
                ..Default::default()
            }
        };

        WriteTxnMarkersRequest {
            markers: calls.iter().map(marker).collect(),
            ..Default::default()
        }
    }

    fn answer(self, response: Result<&WriteTxnMarkersResponse, ErrorCode>) -> MarkerResults {
        let errors_by_partition = |response: &WriteTxnMarkersResponse| {
            let results = response
                .markers
                .iter()
                .filter(|result| result.producer_id == self.marker.producer_id);
            let partitions = results.flat_map(|result| &result.topics).flat_map(|topic| {
                let result = |answer: &WritableTxnMarkerPartitionResult| {
                    (
                        TopicPartition::new(topic.name.clone(), answer.partition_index),
                        ErrorCode::from_code(answer.error_code),
                    )
                };
                topic.partitions.iter().map(result).collect::<Vec<_>>()
            });
            partitions.collect::<BTreeMap<_, _>>()
        };

        match response.map(errors_by_partition) {
            Ok(errors) => {
                let error = |partition: &TopicPartition| {
                    errors
                        .get(partition)
                        .copied()
                        .unwrap_or(ErrorCode::NetworkException)
                };
                with_each(self.partitions, error)
            }
            // Map to a retriable error: per partition, UNSUPPORTED_VERSION means that no marker is
            // needed.
            Err(ErrorCode::UnsupportedVersion) => self.all(ErrorCode::NetworkException),
            Err(error) => self.all(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inter_broker::mock::{MockBroker, PEER_BROKER_ID};
    use ottla_wire::protocol::messages::write_txn_markers_response::{
        WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    };

    #[tokio::test]
    async fn a_marker_reaches_another_broker() {
        let mock = MockBroker::start(|request: WriteTxnMarkersRequest| async move {
            let [marker] = request.markers.as_slice() else {
                panic!("one marker was sent")
            };
            assert_eq!(
                (
                    marker.producer_id,
                    marker.producer_epoch,
                    marker.coordinator_epoch,
                    marker.transaction_version
                ),
                (7, 1, 3, 2)
            );
            assert!(marker.transaction_result);

            let partition = |partition_index| {
                let error = if partition_index == 1 {
                    ErrorCode::NotLeaderOrFollower
                } else {
                    ErrorCode::None
                };
                WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code: error.code(),
                    ..Default::default()
                }
            };

            let topic = |topic: &WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                // The response omits the last partition.
                partitions: topic
                    .partition_indexes
                    .iter()
                    .copied()
                    .filter(|index| *index < 2)
                    .map(partition)
                    .collect(),
                ..Default::default()
            };

            let topics = marker.topics.iter().map(topic).collect();
            let result = WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics,
                ..Default::default()
            };
            WriteTxnMarkersResponse {
                markers: vec![result],
                ..Default::default()
            }
        })
        .await;

        let marker = TransactionMarker {
            producer_id: 7,
            producer_epoch: 1,
            coordinator_epoch: 3,
            commit: true,
            transaction_version: 2,
        };

        let partitions: Vec<TopicPartition> = (0..3)
            .map(|partition| TopicPartition::new("t", partition))
            .collect();
        let batches = CallBatcher::new(Arc::clone(&mock.brokers));
        let results = batches
            .submit(
                PEER_BROKER_ID,
                SentMarker {
                    marker,
                    partitions: partitions.clone(),
                },
            )
            .await
            .expect("results");

        let errors = [
            ErrorCode::None,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::NetworkException,
        ];
        assert_eq!(
            results,
            partitions.into_iter().zip(errors).collect::<Vec<_>>()
        );
    }
}
