//! Elects the leaders of partitions. Source: `KafkaAdminClient.electLeaders`; KIP-460.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_wire::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use super::{Admin, Results};
use crate::error::{ApiError, ClientError};

/// The type of leader election. The discriminants are the wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// The first replica, if it is in sync.
    Preferred = 0,
    /// The first live replica, even if it is not in sync and records are lost.
    Unclean = 1,
}

impl Admin {
    /// Elects the leaders of the given partitions. A partition that already has the right leader
    /// fails with [`ErrorCode::ElectionNotNeeded`]. `None` selects all partitions that need an
    /// election, and returns only the partitions whose election took place or failed.
    pub async fn elect_leaders(
        &self,
        election_type: ElectionType,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Results<TopicPartition, ()>, ClientError> {
        let call = &self.call();
        let topic_partitions = partitions.map(|partitions| {
            let topics = by_topic(
                partitions
                    .iter()
                    .map(|partition| (partition.topic.clone(), partition.partition)),
            );
            let topics = topics
                .into_iter()
                .map(|(topic, partitions)| TopicPartitions {
                    topic,
                    partitions,
                    ..Default::default()
                });
            topics.collect()
        });

        let build = |_, timeout_ms| {
            let election_type = election_type as i8;
            let topic_partitions = topic_partitions.clone();
            Ok(ElectLeadersRequest {
                election_type,
                topic_partitions,
                timeout_ms,
                ..Default::default()
            })
        };

        let code = |response: &ElectLeadersResponse| ErrorCode::from_code(response.error_code);
        let response = call.call_controller("electLeaders", build, code).await?;
        ApiError::check(response.error_code, None)?;

        let results = response
            .replica_election_results
            .into_iter()
            .flat_map(|topic| {
                topic.partition_result.into_iter().map(move |result| {
                    (
                        TopicPartition::new(topic.topic.clone(), result.partition_id),
                        ApiError::check(result.error_code, result.error_message),
                    )
                })
            });
        Ok(results.collect::<BTreeMap<_, _>>())
    }
}
