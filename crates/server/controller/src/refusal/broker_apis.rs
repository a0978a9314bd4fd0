//! Error responses for unauthorized broker requests; see [`crate::refusal`] for controller
//! requests. Source: the `getErrorResponse` methods of Kafka's request classes.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use crate::refusal::{Refuse, refuse_at_the_top, text};

refuse_at_the_top! {
    BeginQuorumEpochRequest BeginQuorumEpochResponse,
    DescribeAclsRequest DescribeAclsResponse error_message,
    DescribeLogDirsRequest DescribeLogDirsResponse,
    EndQuorumEpochRequest EndQuorumEpochResponse,
    EnvelopeRequest EnvelopeResponse,
    FetchSnapshotRequest FetchSnapshotResponse,
    ListConfigResourcesRequest ListConfigResourcesResponse,
    UpdateRaftVoterRequest UpdateRaftVoterResponse,
    VoteRequest VoteResponse,
}

impl Refuse for AlterReplicaLogDirsRequest {
    fn refuse(&self, code: ErrorCode) -> AlterReplicaLogDirsResponse {
        use alter_replica_log_dirs_response::*;
        let partition = |&partition_index| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        };
        let results = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
            AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: topic.partitions.iter().map(partition).collect(),
                ..Default::default()
            }
        });
        AlterReplicaLogDirsResponse {
            results: results.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for DescribeClientQuotasRequest {
    fn refuse(&self, code: ErrorCode) -> DescribeClientQuotasResponse {
        DescribeClientQuotasResponse {
            error_code: code.code(),
            error_message: None,
            entries: None,
            ..Default::default()
        }
    }
}

impl Refuse for DescribeUserScramCredentialsRequest {
    fn refuse(&self, code: ErrorCode) -> DescribeUserScramCredentialsResponse {
        use describe_user_scram_credentials_response::*;
        let result = DescribeUserScramCredentialsResult {
            error_code: code.code(),
            error_message: None,
            ..Default::default()
        };
        let results = vec![result; self.users.as_ref().map_or(0, Vec::len)];
        DescribeUserScramCredentialsResponse {
            error_code: code.code(),
            error_message: None,
            results,
            ..Default::default()
        }
    }
}

/// Old versions have no top-level error, so versions with topic names set it per partition.
impl Refuse for FetchRequest {
    fn refuse(&self, code: ErrorCode) -> FetchResponse {
        use fetch_response::*;

        let refused = PartitionData {
            error_code: code.code(),
            high_watermark: -1,
            records: Some(Default::default()),
            ..Default::default()
        };

        let responses = self
            .topics
            .iter()
            .filter(|topic| topic.topic_id.is_zero())
            .map(|topic| FetchableTopicResponse {
                topic: topic.topic.clone(),
                partitions: topic
                    .partitions
                    .iter()
                    .map(|asked| PartitionData {
                        partition_index: asked.partition,
                        ..refused.clone()
                    })
                    .collect(),
                ..Default::default()
            });

        FetchResponse {
            error_code: code.code(),
            session_id: self.session_id,
            responses: responses.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for OffsetCommitRequest {
    fn refuse(&self, code: ErrorCode) -> OffsetCommitResponse {
        use offset_commit_response::*;

        let partition = |partition_index| OffsetCommitResponsePartition {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        };

        let topics = self.topics.iter().map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|asked| partition(asked.partition_index))
                .collect(),
            ..Default::default()
        });

        OffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for TxnOffsetCommitRequest {
    fn refuse(&self, code: ErrorCode) -> TxnOffsetCommitResponse {
        use txn_offset_commit_response::*;

        let partition = |partition_index| TxnOffsetCommitResponsePartition {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        };

        let topics = self
            .topics
            .iter()
            .map(|topic| TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|asked| partition(asked.partition_index))
                    .collect(),
                ..Default::default()
            });

        TxnOffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl Refuse for WriteTxnMarkersRequest {
    fn refuse(&self, code: ErrorCode) -> WriteTxnMarkersResponse {
        use write_txn_markers_response::*;

        let partition = |&partition_index| WritableTxnMarkerPartitionResult {
            partition_index,
            error_code: code.code(),
            ..Default::default()
        };

        let markers = self.markers.iter().map(|marker| {
            let topics = marker
                .topics
                .iter()
                .map(|topic| WritableTxnMarkerTopicResult {
                    name: topic.name.clone(),
                    partitions: topic.partition_indexes.iter().map(partition).collect(),
                    ..Default::default()
                });
            WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: topics.collect(),
                ..Default::default()
            }
        });

        WriteTxnMarkersResponse {
            markers: markers.collect(),
            ..Default::default()
        }
    }
}

macro_rules! refuse_share_partitions {
    ($($request:ident $module:ident::$topic:ident),* $(,)?) => {
        $(
            impl Refuse for $request {
                fn refuse(&self, code: ErrorCode) -> Self::Response {
                    let refused = $module::PartitionResult {
                        error_code: code.code(),
                        error_message: text(code),
                        ..Default::default()
                    };
                    let results = self.topics.iter().map(|topic| {
                        let partitions = topic.partitions.iter().map(|asked| {
                            let partition = asked.partition;
                            $module::PartitionResult { partition, ..refused.clone() }
                        });
                        $module::$topic {
                            topic_id: topic.topic_id,
                            partitions: partitions.collect(),
                            ..Default::default()
                        }
                    });
                    Self::Response { results: results.collect(), ..Default::default() }
                }
            }
        )*
    };
}

refuse_share_partitions! {
    DeleteShareGroupStateRequest delete_share_group_state_response::DeleteStateResult,
    InitializeShareGroupStateRequest initialize_share_group_state_response::InitializeStateResult,
    ReadShareGroupStateRequest read_share_group_state_response::ReadStateResult,
    ReadShareGroupStateSummaryRequest
        read_share_group_state_summary_response::ReadStateSummaryResult,
    WriteShareGroupStateRequest write_share_group_state_response::WriteStateResult,
}
