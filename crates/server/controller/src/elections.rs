//! Client-requested and periodic leader elections.
//!
//! Source: Kafka's `ReplicationControlManager`.

use std::sync::Arc;

use ottla_log::metadata::image::{PartitionRegistration, TopicImage};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::elect_leaders_response::{
    PartitionResult, ReplicaElectionResult,
};
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::partition_change::{Election, PartitionChange};
use super::replica_reports::{Candidate, are_eligible_replicas_recreated, unclean_leader};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

/// The maximum number of leader changes in one periodic election pass.
const MAX_ELECTIONS_PER_PASS: usize = 1000;

impl Controller {
    /// Handles ElectLeaders.
    pub fn elect_leaders(
        &mut self,
        request: &ElectLeadersRequest,
    ) -> ControllerResult<ElectLeadersResponse> {
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            _ => return ControllerResult::without_records(reject_election_type(request)),
        };

        let mut records = Vec::new();
        let mut elect = |topic: &str, index: i32| {
            let error = self.elect_leader(topic, index, election, &mut records);
            partition_result(index, error)
        };

        let mut results = Vec::new();
        if let Some(topics) = &request.topic_partitions {
            for topic in topics {
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|&index| elect(&topic.topic, index));
                results.push(topic_result(&topic.topic, partitions));
            }
        } else {
            // When electing for all partitions, omit those that need no election.
            for topic in self.image.topics.iter() {
                let partitions = topic
                    .partitions
                    .keys()
                    .map(|&index| elect(&topic.name, index))
                    .filter(|result| result.error_code != ErrorCode::ElectionNotNeeded.code());
                results.push(topic_result(&topic.name, partitions));
            }
        }

        ControllerResult {
            records,
            response: ElectLeadersResponse {
                replica_election_results: results,
                ..Default::default()
            },
        }
    }

    /// Adds the record that elects a partition's leader. Returns `ApiError::none()` on success.
    pub(super) fn elect_leader(
        &self,
        name: &str,
        index: i32,
        election: Election,
        records: &mut Vec<VersionedRecord>,
    ) -> ApiError {
        let Some(topic) = self.image.topics.topic(name) else {
            return ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("No such topic as {name}"),
            );
        };
        let Some(partition) = topic.partition(index) else {
            return ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("No such partition as {name}-{index}"),
            );
        };

        let has_wanted_leader = match election {
            Election::Preferred => partition.leader == partition.preferred_replica(),
            _ => partition.has_leader(),
        };
        if has_wanted_leader {
            return ApiError::generic(ErrorCode::ElectionNotNeeded);
        }
        if records.len() >= MAX_RECORDS_PER_OPERATION {
            return ApiError::too_large();
        }

        let winner = if election == Election::Unclean {
            unclean_leader(&self.candidates(topic.id, index, partition))
        } else {
            None
        };
        let Some(record) = self.election_record(topic, index, partition, election, winner) else {
            return ApiError::generic(match election {
                Election::Preferred => ErrorCode::PreferredLeaderNotAvailable,
                _ => ErrorCode::EligibleLeadersNotAvailable,
            });
        };

        records.push(record);
        ApiError::none()
    }

    /// Returns the record of an election. If `winner` is set, no other replica can be elected.
    fn election_record(
        &self,
        topic: &Arc<TopicImage>,
        index: i32,
        partition: &PartitionRegistration,
        election: Election,
        winner: Option<Candidate<'_>>,
    ) -> Option<VersionedRecord> {
        let recreated = winner.and_then(|winner| Some((winner.id, winner.new_directory?)));
        let acceptable = |id: i32| match winner {
            Some(winner) => id == winner.id,
            None => self.can_lead(partition, id),
        };
        let default_directory = |id: i32| self.default_directory(id);

        let change = PartitionChange {
            election,
            target_directory: recreated,
            unclean_shutdown: recreated.iter().map(|&(id, _)| id).collect(),
            ..self.partition_change_builder(
                topic,
                index,
                partition,
                &acceptable,
                &default_directory,
                self.min_isr(topic),
            )
        };
        change.build()
    }

    /// Runs the unclean election that needs no operator, if a leaderless partition can have one.
    fn automatic_unclean_election(
        &self,
        topic: &Arc<TopicImage>,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Option<VersionedRecord> {
        let candidates = self.candidates(topic.id, index, partition);
        let winner = if self.allows_unclean_election(&topic.name) {
            unclean_leader(&candidates)
        } else if are_eligible_replicas_recreated(partition, &candidates) {
            return None;
        } else {
            Some(self.leader_without_eligible(partition, &candidates)?)
        };
        self.election_record(topic, index, partition, Election::Unclean, winner)
    }

    /// Elects leaders for the partitions whose topics allow unclean elections, or that have waited
    /// for reports in vain. Returns whether more may remain. A returning replica normally triggers
    /// its own election.
    pub fn elect_unclean_leaders(&mut self) -> ControllerResult<bool> {
        self.remove_outdated_reports();

        let mut records = Vec::new();
        let (first_topic, first_index) = std::mem::take(&mut self.next_to_elect_uncleanly);
        for topic in self.image.topics.iter_from(&first_topic) {
            let from = if topic.name == first_topic {
                first_index
            } else {
                0
            };
            let leaderless = topic
                .partitions
                .range(from..)
                .filter(|(_, partition)| !partition.has_leader());
            for (&index, partition) in leaderless {
                if records.len() >= MAX_ELECTIONS_PER_PASS {
                    self.next_to_elect_uncleanly = (topic.name.clone(), index);
                    return ControllerResult {
                        records,
                        response: true,
                    };
                }
                records.extend(self.automatic_unclean_election(topic, index, partition));
            }
        }

        ControllerResult {
            records,
            response: false,
        }
    }

    /// Elects preferred replicas that are in sync. Returns whether more partitions remain.
    pub fn balance_leaders(&mut self) -> ControllerResult<bool> {
        let mut records = Vec::new();
        let (first_topic, first_index) = std::mem::take(&mut self.next_to_balance);
        let unbalanced = self.image.topics.iter_from(&first_topic).flat_map(|topic| {
            let from = if topic.name == first_topic {
                first_index
            } else {
                0
            };
            let partitions = topic
                .partitions
                .range(from..)
                .filter(|(_, partition)| partition.leader != partition.preferred_replica());
            partitions.map(move |(&index, partition)| (topic, index, partition))
        });

        for (topic, index, partition) in unbalanced {
            if records.len() >= MAX_ELECTIONS_PER_PASS {
                self.next_to_balance = (topic.name.clone(), index);
                return ControllerResult {
                    records,
                    response: true,
                };
            }

            let record = self.election_record(topic, index, partition, Election::Preferred, None);
            records.extend(record);
        }

        ControllerResult {
            records,
            response: false,
        }
    }
}

fn reject_election_type(request: &ElectLeadersRequest) -> ElectLeadersResponse {
    let text = format!("Unknown election type {}", request.election_type);
    let error = ApiError::new(ErrorCode::InvalidRequest, text);
    let results = request.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|&index| partition_result(index, error.clone()));
        topic_result(&topic.topic, partitions)
    });

    ElectLeadersResponse {
        error_code: error.code.code(),
        replica_election_results: results.collect(),
        ..Default::default()
    }
}

fn topic_result(
    topic: &str,
    partitions: impl Iterator<Item = PartitionResult>,
) -> ReplicaElectionResult {
    ReplicaElectionResult {
        topic: topic.to_owned(),
        partition_result: partitions.collect(),
        ..Default::default()
    }
}

fn partition_result(index: i32, error: ApiError) -> PartitionResult {
    PartitionResult {
        partition_id: index,
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}
