//! Looks up offsets, and deletes old records. Requests go to each partition's leader.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest};

use super::{Admin, Results, fail_all_items, wire_millis};
use crate::conn::RequestError;
use crate::error::ApiError;

/// Which offset of a partition to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    Earliest,
    Latest,
    /// The offset of the record with the largest timestamp.
    MaxTimestamp,
    /// With tiered storage, the first offset on the broker's own disk.
    EarliestLocal,
    /// The last offset in tiered storage.
    LatestTiered,
    /// The first offset that is not in tiered storage yet.
    EarliestPendingUpload,
    /// The offset of the first record with this timestamp (in milliseconds) or a later one.
    Timestamp(i64),
}

impl OffsetSpec {
    fn timestamp(self) -> i64 {
        match self {
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::EarliestPendingUpload => -6,
            OffsetSpec::Timestamp(timestamp) => timestamp,
        }
    }

    /// Returns the first version of ListOffsets that supports this lookup.
    fn first_version(self) -> i16 {
        match self {
            OffsetSpec::Latest | OffsetSpec::Earliest | OffsetSpec::Timestamp(_) => 0,
            OffsetSpec::MaxTimestamp => 7,
            OffsetSpec::EarliestLocal => 8,
            OffsetSpec::LatestTiered => 9,
            OffsetSpec::EarliestPendingUpload => 11,
        }
    }
}

/// Whether records of open and aborted transactions are visible. The discriminants are wire values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    #[default]
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// An offset that was looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// -1 if there is no such record.
    pub offset: i64,
    /// The record's timestamp if it was looked up by time, otherwise -1.
    pub timestamp: i64,
    pub leader_epoch: Option<i32>,
}

impl Admin {
    /// Looks up one offset in each partition.
    pub async fn list_offsets(
        &self,
        specs: &BTreeMap<TopicPartition, OffsetSpec>,
        isolation_level: IsolationLevel,
    ) -> Results<TopicPartition, ListedOffset> {
        let call = &self.call();
        call.rounds(
            "listOffsets",
            specs.keys().cloned(),
            |pending: Vec<TopicPartition>| async move {
                let (leaders, mut results) = call.by_leader(&pending).await;
                let timeout_ms = wire_millis(call.cluster.request_timeout());
                let answers = call.send_to_brokers(
                    leaders,
                    |connection, partitions: &[(TopicPartition, i32)]| {
                        let version = connection.version_of::<ListOffsetsRequest>()?;
                        let min_version = partitions
                            .iter()
                            .filter_map(|(partition, _)| specs.get(partition))
                            .map(|spec| spec.first_version())
                            .max();
                        let with_isolation = isolation_level != IsolationLevel::ReadUncommitted;

                        if version < min_version.unwrap_or(0) || (with_isolation && version < 2) {
                            let theirs = connection.served().range(ListOffsetsRequest::KEY);
                            let mut ours = ListOffsetsRequest::KEY.default_versions();
                            ours.min = min_version.unwrap_or(0).max(ours.min);
                            return Err(RequestError::UnsupportedVersion {
                                peer: connection.peer(),
                                api: ListOffsetsRequest::KEY,
                                ours,
                                theirs,
                            }
                            .into());
                        }

                        let topics =
                            by_topic(partitions.iter().map(|(partition, current_leader_epoch)| {
                                let entry = ListOffsetsPartition {
                                    partition_index: partition.partition,
                                    current_leader_epoch: *current_leader_epoch,
                                    timestamp: specs
                                        .get(partition)
                                        .map_or(-1, |spec| spec.timestamp()),
                                    ..Default::default()
                                };
                                (partition.topic.clone(), entry)
                            }));

                        let topics =
                            topics
                                .into_iter()
                                .map(|(name, partitions)| ListOffsetsTopic {
                                    name,
                                    partitions,
                                    ..Default::default()
                                });

                        let request = ListOffsetsRequest {
                            replica_id: -1,
                            isolation_level: isolation_level as i8,
                            topics: topics.collect(),
                            timeout_ms,
                            ..Default::default()
                        };
                        Ok((request, version))
                    },
                );

                for (_, partitions, answer) in answers.await {
                    match answer {
                        Err(error) => results.extend(fail_all_items(
                            partitions.into_iter().map(|(partition, _)| partition),
                            &error,
                        )),
                        Ok((response, _)) => {
                            for topic in response.topics {
                                for partition in topic.partitions {
                                    let listed = ListedOffset {
                                        offset: partition.offset,
                                        timestamp: partition.timestamp,
                                        leader_epoch: (partition.leader_epoch >= 0)
                                            .then_some(partition.leader_epoch),
                                    };
                                    let outcome = ApiError::check(partition.error_code, None)
                                        .map(|()| listed);
                                    results.insert(
                                        TopicPartition::new(
                                            topic.name.clone(),
                                            partition.partition_index,
                                        ),
                                        outcome,
                                    );
                                }
                            }
                        }
                    }
                }

                results
            },
        )
        .await
    }

    /// Deletes each partition's records before an offset; -1 deletes all current records. Returns
    /// the new log start offsets.
    pub async fn delete_records(
        &self,
        before: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, i64> {
        let call = &self.call();
        call.rounds(
            "deleteRecords",
            before.keys().cloned(),
            |pending: Vec<TopicPartition>| async move {
                let (leaders, mut results) = call.by_leader(&pending).await;
                let timeout_ms = wire_millis(call.cluster.request_timeout());
                let answers = call.send_to_brokers(
                    leaders,
                    |connection, partitions: &[(TopicPartition, i32)]| {
                        let topics = by_topic(partitions.iter().filter_map(|(partition, _)| {
                            let partition_index = partition.partition;
                            let offset = *before.get(partition)?;
                            Some((
                                partition.topic.clone(),
                                DeleteRecordsPartition {
                                    partition_index,
                                    offset,
                                    ..Default::default()
                                },
                            ))
                        }));

                        let topics =
                            topics
                                .into_iter()
                                .map(|(name, partitions)| DeleteRecordsTopic {
                                    name,
                                    partitions,
                                    ..Default::default()
                                });

                        let request = DeleteRecordsRequest {
                            topics: topics.collect(),
                            timeout_ms,
                            ..Default::default()
                        };
                        Ok((request, connection.version_of::<DeleteRecordsRequest>()?))
                    },
                );

                for (_, partitions, answer) in answers.await {
                    match answer {
                        Err(error) => results.extend(fail_all_items(
                            partitions.into_iter().map(|(partition, _)| partition),
                            &error,
                        )),
                        Ok((response, _)) => {
                            for topic in response.topics {
                                for partition in topic.partitions {
                                    let outcome = ApiError::check(partition.error_code, None)
                                        .map(|()| partition.low_watermark);
                                    results.insert(
                                        TopicPartition::new(
                                            topic.name.clone(),
                                            partition.partition_index,
                                        ),
                                        outcome,
                                    );
                                }
                            }
                        }
                    }
                }

                results
            },
        )
        .await
    }
}
