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
            unknown => {
                let error = ApiError::new(
                    ErrorCode::InvalidRequest,
                    format!("Unknown election type {unknown}"),
                );
                let topics = request.topic_partitions.iter().flatten();

                let results = topics.map(|topic| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: topic
                        .partitions
                        .iter()
                        .map(|&index| partition_result(index, error.clone()))
                        .collect(),
                    ..Default::default()
                });

                let error_code = error.code.code();
                let replica_election_results = results.collect();
                return ControllerResult::without_records(ElectLeadersResponse {
                    error_code,
                    replica_election_results,
                    ..Default::default()
                });
            }
        };

        let mut records = Vec::new();
        let mut results = Vec::new();
        match &request.topic_partitions {
            Some(topics) => {
                for topic in topics {
                    let partitions = topic.partitions.iter();
                    let partition_result = partitions
                        .map(|&index| {
                            partition_result(
                                index,
                                self.elect_leader(&topic.topic, index, election, &mut records),
                            )
                        })
                        .collect();

                    results.push(ReplicaElectionResult {
                        topic: topic.topic.clone(),
                        partition_result,
                        ..Default::default()
                    });
                }
            }
            // When electing for all partitions, omit those that need no election.
            None => {
                for topic in self.image.topics.iter() {
                    let mut partition_result_list = Vec::new();
                    for &index in topic.partitions.keys() {
                        let error = self.elect_leader(&topic.name, index, election, &mut records);
                        if error.code != ErrorCode::ElectionNotNeeded {
                            partition_result_list.push(partition_result(index, error));
                        }
                    }
                    let partition_result = partition_result_list;
                    results.push(ReplicaElectionResult {
                        topic: topic.name.clone(),
                        partition_result,
                        ..Default::default()
                    });
                }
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
        let satisfied = match election {
            Election::Preferred => partition.leader == partition.preferred_replica(),
            _ => partition.has_leader(),
        };
        if satisfied {
            return ApiError::generic(ErrorCode::ElectionNotNeeded);
        }
        if records.len() >= MAX_RECORDS_PER_OPERATION {
            return ApiError::new(ErrorCode::PolicyViolation, super::topics::TOO_LARGE_MESSAGE);
        }

        let winner = if election == Election::Unclean {
            unclean_leader(&self.candidates(topic.id, index, partition))
        } else {
            None
        };
        match (
            self.election_record(topic, index, partition, election, winner),
            election,
        ) {
            (Some(record), _) => {
                records.push(record);
                ApiError::none()
            }
            (None, Election::Preferred) => {
                ApiError::generic(ErrorCode::PreferredLeaderNotAvailable)
            }
            (None, _) => ApiError::generic(ErrorCode::EligibleLeadersNotAvailable),
        }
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
            None => self.image.cluster.is_active(id) && self.has_online_replica(partition, id),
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

            let acceptable = |id: i32| {
                self.image.cluster.is_active(id) && self.has_online_replica(partition, id)
            };
            let default_directory = |id: i32| self.default_directory(id);
            let change = PartitionChange {
                election: Election::Preferred,
                ..self.partition_change_builder(
                    topic,
                    index,
                    partition,
                    &acceptable,
                    &default_directory,
                    self.min_isr(topic),
                )
            };
            records.extend(change.build());
        }

        ControllerResult {
            records,
            response: false,
        }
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
