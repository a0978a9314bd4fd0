//! Sends the requests of [`super::transactions`] to coordinators, without retries.

use ottla_wire::common::topic_partition::by_topic;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_wire::protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::sequences::ProducerIdAndEpoch;
use super::transactions::{EPOCH_BUMP_VERSION, Job, JobResponse, Offsets, TxnRequest};
use crate::cluster::{Cluster, CoordinatorKind};
use crate::conn::Connection;
use crate::consumer::ConsumerGroupMetadata;
use crate::error::ClientError;
use crate::pool::Use;

/// The last versions of these requests that do not imply `transaction.version` 2. Later versions of
/// AddPartitionsToTxn are only for brokers.
const MAX_END_TXN_VERSION_FOR_TXN_V1: i16 = 4;
const MAX_COMMIT_VERSION_FOR_TXN_V1: i16 = 4;
const MAX_CLIENT_ADD_PARTITIONS_VERSION: i16 = 3;

/// The version of TxnOffsetCommit that has the ids of topics instead of their names (KIP-1319).
const MIN_TOPIC_ID_COMMIT_VERSION: i16 = 6;

/// The value for a producer that has no id yet.
const NO_PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: -1, epoch: -1 };

/// Sends a job. Also returns whether a transaction coordinator, if reached, supports epoch bumps.
pub(super) async fn send_job(cluster: &Cluster, job: &Job) -> (JobResponse, Option<bool>) {
    let (kind, key) = job.coordinator();
    let broker = match cluster.coordinator(kind, key).await {
        Ok(broker) => broker,
        Err(error) => return (JobResponse::NoCoordinator(error), None),
    };
    let connection = match cluster.connection(broker, Use::General).await {
        Ok(connection) => connection,
        Err(error) => return (JobResponse::Failed(error), None),
    };

    let bumps_epochs = connection
        .version_of::<InitProducerIdRequest>()
        .is_ok_and(|version| version >= EPOCH_BUMP_VERSION);
    let bumps_epochs = (kind == CoordinatorKind::Transaction).then_some(bumps_epochs);

    let response = send(cluster, &connection, job).await;
    (response.unwrap_or_else(JobResponse::Failed), bumps_epochs)
}

async fn send(
    cluster: &Cluster,
    connection: &Connection,
    job: &Job,
) -> Result<JobResponse, ClientError> {
    let transactional_id = job.transactional_id.to_string();
    let ProducerIdAndEpoch {
        id: producer_id,
        epoch: producer_epoch,
    } = job.producer.unwrap_or(NO_PRODUCER);

    Ok(match &job.work {
        TxnRequest::InitProducerId { raise } => {
            let known = if *raise {
                job.producer.unwrap_or(NO_PRODUCER)
            } else {
                NO_PRODUCER
            };
            let request = InitProducerIdRequest {
                transactional_id: Some(transactional_id),
                transaction_timeout_ms: job.transaction_timeout_ms,
                producer_id: known.id,
                producer_epoch: known.epoch,
                ..Default::default()
            };
            JobResponse::InitProducerId(connection.send(&request).await?)
        }
        TxnRequest::AddPartitions(partitions) => {
            let topics = by_topic(
                partitions
                    .iter()
                    .map(|partition| (&partition.topic, partition.partition)),
            );
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| AddPartitionsToTxnTopic {
                    name: name.clone(),
                    partitions,
                    ..Default::default()
                });
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: transactional_id,
                v3_and_below_producer_id: producer_id,
                v3_and_below_producer_epoch: producer_epoch,
                v3_and_below_topics: topics.collect(),
                ..Default::default()
            };

            let version = connection
                .version_up_to::<AddPartitionsToTxnRequest>(MAX_CLIENT_ADD_PARTITIONS_VERSION)?;
            JobResponse::AddPartitions(connection.send_at(&request, version).await?)
        }
        TxnRequest::AddOffsets { group, .. } => {
            let group_id = group.group_id.clone();
            let request = AddOffsetsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id,
                ..Default::default()
            };
            JobResponse::AddOffsets(connection.send(&request).await?)
        }
        TxnRequest::CommitOffsets { group, offsets } => {
            let max = if job.version_2 {
                MIN_TOPIC_ID_COMMIT_VERSION
            } else {
                MAX_COMMIT_VERSION_FOR_TXN_V1
            };
            let version = connection.version_up_to::<TxnOffsetCommitRequest>(max)?;

            let ConsumerGroupMetadata {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
            } = group.clone();
            let request = TxnOffsetCommitRequest {
                transactional_id,
                group_id,
                producer_id,
                producer_epoch,
                // Fail on brokers without these fields, or a zombie member could commit.
                generation_id,
                member_id,
                group_instance_id,
                topics: offset_topics(offsets),
                ..Default::default()
            };
            JobResponse::CommitOffsets(commit_offsets(cluster, connection, request, version).await?)
        }
        TxnRequest::End { commit, version_2 } => {
            let max = if *version_2 {
                i16::MAX
            } else {
                MAX_END_TXN_VERSION_FOR_TXN_V1
            };
            let version = connection.version_up_to::<EndTxnRequest>(max)?;
            let request = EndTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                committed: *commit,
                ..Default::default()
            };
            JobResponse::End(connection.send_at(&request, version).await?)
        }
    })
}

/// Sends TxnOffsetCommit at version `max` or lower. The returned response always has topic names.
///
/// Differs: Kafka's producer first fetches any missing topic ids. This producer sends names
/// instead, which saves a request; the coordinator resolves the same ids.
async fn commit_offsets(
    cluster: &Cluster,
    connection: &Connection,
    mut request: TxnOffsetCommitRequest,
    max: i16,
) -> Result<TxnOffsetCommitResponse, ClientError> {
    let metadata = cluster.metadata();
    for topic in &mut request.topics {
        topic.topic_id = metadata
            .topic(&topic.name)
            .map_or(Uuid::ZERO, |known| known.id);
    }

    let known_by_id = request.topics.iter().all(|topic| !topic.topic_id.is_zero());
    if max >= MIN_TOPIC_ID_COMMIT_VERSION && known_by_id {
        let response = connection.send_at(&request, max).await?;
        if let Some(response) = to_v5_response(response, &request) {
            return Ok(response);
        }
    }

    let version_with_names = max.min(MIN_TOPIC_ID_COMMIT_VERSION - 1);
    Ok(connection.send_at(&request, version_with_names).await?)
}

/// Converts a response to the topic names and error codes of version 5, which callers expect.
/// Returns `None` if a topic id was stale.
fn to_v5_response(
    mut response: TxnOffsetCommitResponse,
    request: &TxnOffsetCommitRequest,
) -> Option<TxnOffsetCommitResponse> {
    for topic in &mut response.topics {
        let asked = request
            .topics
            .iter()
            .find(|asked| asked.topic_id == topic.topic_id)?;
        topic.name.clone_from(&asked.name);

        for partition in &mut topic.partitions {
            match ErrorCode::from_code(partition.error_code) {
                ErrorCode::UnknownTopicId => return None,
                ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch => {
                    partition.error_code = ErrorCode::IllegalGeneration.code()
                }
                _ => {}
            }
        }
    }
    Some(response)
}

fn offset_topics(offsets: &Offsets) -> Vec<TxnOffsetCommitRequestTopic> {
    let topics = by_topic(offsets.iter().map(|(partition, offset)| {
        let entry = TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(offset.metadata.clone()),
            ..Default::default()
        };
        (&partition.topic, entry)
    }));

    let topic = |(name, partitions): (&String, _)| TxnOffsetCommitRequestTopic {
        name: name.clone(),
        partitions,
        ..Default::default()
    };
    topics.into_iter().map(topic).collect()
}
