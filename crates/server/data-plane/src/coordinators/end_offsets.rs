//! Fetches the end offsets of partitions from their local or remote leaders. Source:
//! `NetworkPartitionMetadataClient` (KIP-1226).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::storage::log::LATEST_TIMESTAMP;
use ottla_replication::replicas::Replicas;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use tokio::task::JoinSet;

use crate::inter_broker::{InterBrokerClient, LeaderLocation};

/// The high watermark of each partition, or the error from looking it up.
pub(crate) type EndOffsets = BTreeMap<TopicPartition, Result<i64, ErrorCode>>;

/// Returns the high watermark of each partition, or why it is not available.
pub async fn end_offsets(
    brokers: &Arc<InterBrokerClient>,
    replicas: &Replicas,
    partitions: BTreeSet<TopicPartition>,
) -> EndOffsets {
    let mut ends = EndOffsets::new();
    let mut elsewhere: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for wanted in partitions {
        match brokers.leader(&wanted.topic, wanted.partition) {
            Some(LeaderLocation::ThisBroker) => {
                let log = replicas
                    .partition(&wanted.topic, wanted.partition)
                    .and_then(|partition| partition.leader_log(-1));
                ends.insert(wanted, log.map(|log| log.high_watermark()));
            }
            Some(LeaderLocation::Other(broker)) => {
                elsewhere.entry(broker).or_default().push(wanted)
            }
            None => drop(ends.insert(wanted, Err(ErrorCode::LeaderNotAvailable))),
        }
    }

    let mut asking = JoinSet::new();
    for (broker, partitions) in elsewhere {
        let brokers = Arc::clone(brokers);
        asking.spawn(boxed(async move {
            let response = brokers.call(broker, &build_request(&partitions)).await;
            extract_end_offsets(partitions, response)
        }));
    }

    ends.extend(asking.join_all().await.into_iter().flatten());
    ends
}

fn build_request(partitions: &[TopicPartition]) -> ListOffsetsRequest {
    let partition = |partition: &TopicPartition| {
        let wanted = ListOffsetsPartition {
            partition_index: partition.partition,
            current_leader_epoch: -1,
            timestamp: LATEST_TIMESTAMP,
            ..Default::default()
        };
        (partition.topic.clone(), wanted)
    };

    let topic = |(name, partitions)| ListOffsetsTopic {
        name,
        partitions,
        ..Default::default()
    };

    ListOffsetsRequest {
        replica_id: -1,
        topics: by_topic(partitions.iter().map(partition))
            .into_iter()
            .map(topic)
            .collect(),
        ..Default::default()
    }
}

/// Returns an entry for each of `partitions`, with an error for those that have no result.
fn extract_end_offsets(
    partitions: Vec<TopicPartition>,
    response: Result<ListOffsetsResponse, ErrorCode>,
) -> EndOffsets {
    let missing_error = response
        .as_ref()
        .err()
        .copied()
        .unwrap_or(ErrorCode::UnknownTopicOrPartition);
    let mut ends: EndOffsets = partitions
        .into_iter()
        .map(|partition| (partition, Err(missing_error)))
        .collect::<BTreeMap<_, _>>();

    for topic in response.into_iter().flat_map(|response| response.topics) {
        for result in topic.partitions {
            if let Some(end) = ends.get_mut(&TopicPartition::new(
                topic.name.clone(),
                result.partition_index,
            )) {
                *end = ErrorCode::from_code(result.error_code)
                    .into_result()
                    .map(|()| result.offset);
            }
        }
    }

    ends
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };

    #[test]
    fn partitions_without_an_answer_have_an_error() {
        let partitions: Vec<TopicPartition> = (0..3)
            .map(|index| TopicPartition::new("t", index))
            .collect();
        let partition = |partition_index, error: ErrorCode| ListOffsetsPartitionResponse {
            partition_index,
            error_code: error.code(),
            offset: 7,
            ..Default::default()
        };
        let answered = vec![
            partition(0, ErrorCode::None),
            partition(1, ErrorCode::NotLeaderOrFollower),
        ];
        let topics = vec![ListOffsetsTopicResponse {
            name: "t".to_owned(),
            partitions: answered,
            ..Default::default()
        }];
        let ends = extract_end_offsets(
            partitions.clone(),
            Ok(ListOffsetsResponse {
                topics,
                ..Default::default()
            }),
        );

        let expected = [
            Ok(7),
            Err(ErrorCode::NotLeaderOrFollower),
            Err(ErrorCode::UnknownTopicOrPartition),
        ];
        assert_eq!(ends.into_values().collect::<Vec<_>>(), expected);

        let ends = extract_end_offsets(partitions, Err(ErrorCode::NetworkException));
        assert_eq!(
            ends.into_values().collect::<Vec<_>>(),
            [Err(ErrorCode::NetworkException); 3]
        );
    }
}
