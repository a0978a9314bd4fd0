//! The requests of a share session.
//!
//! Source: `ShareFetchRequest.Builder.forConsumer`, `ShareAcknowledgeRequest.Builder.forConsumer`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_wire::common::topic_partition::by_topic;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic,
};
use ottla_wire::protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    share_acknowledge_request, share_fetch_request,
};

use super::acknowledgements::Acknowledgements;
use super::session::Session;
use super::{Shared, TopicIdPartition};
use crate::error::{ApiError, ClientError};
use crate::pool::Use;

/// The first version of ShareFetch that can limit the number of records.
const RECORD_LIMIT_VERSION: i16 = 2;
const RECORD_LIMIT: i8 = 1;

pub(super) type PartitionAcks = BTreeMap<TopicIdPartition, Acknowledgements>;

/// Builds a ShareFetch request for these partitions, with piggybacked acknowledgements.
pub(super) fn fetch(
    shared: &Shared,
    session: &mut Session,
    partitions: BTreeSet<TopicIdPartition>,
    sent: &PartitionAcks,
) -> ShareFetchRequest {
    let settings = &shared.settings;
    let share_session_epoch = session.epoch();

    let changes = session.read(partitions);
    let named: BTreeSet<&TopicIdPartition> = changes.added.iter().chain(sent.keys()).collect();
    let topics = by_topic(named.into_iter().map(|named| {
        let batches = sent
            .get(named)
            .map(Acknowledgements::batches)
            .unwrap_or_default();
        let acknowledgement_batches =
            batches
                .into_iter()
                .map(|batch| share_fetch_request::AcknowledgementBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    acknowledge_types: batch.types,
                    ..Default::default()
                });

        let partition = FetchPartition {
            partition_index: named.topic_partition.partition,
            acknowledgement_batches: acknowledgement_batches.collect(),
            ..Default::default()
        };
        (named.topic_id, partition)
    }));

    let removed = by_topic(
        changes
            .removed
            .iter()
            .map(|partition| (partition.topic_id, partition.topic_partition.partition)),
    );

    ShareFetchRequest {
        group_id: Some(settings.group_id.clone()),
        member_id: Some(shared.member_id.clone()),
        share_session_epoch,
        max_wait_ms: i32::try_from(settings.fetch_max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: settings.fetch_min_bytes,
        max_bytes: settings.fetch_max_bytes,
        max_records: settings.max_poll_records,
        batch_size: settings.max_poll_records,
        share_acquire_mode: if settings.has_record_limit {
            RECORD_LIMIT
        } else {
            0
        },
        topics: topics
            .into_iter()
            .map(|(topic_id, partitions)| FetchTopic {
                topic_id,
                partitions,
                ..Default::default()
            })
            .collect(),
        forgotten_topics_data: removed
            .into_iter()
            .map(|(topic_id, partitions)| ForgottenTopic {
                topic_id,
                partitions,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

pub(super) async fn send_fetch(
    shared: &Shared,
    node: i32,
    request: &ShareFetchRequest,
) -> Result<ShareFetchResponse, ClientError> {
    let connection = shared.cluster.connection(node, Use::Fetch).await?;
    let version = connection.version_of::<ShareFetchRequest>()?;
    if shared.settings.has_record_limit && version < RECORD_LIMIT_VERSION {
        let message =
            format!("The v{version} ShareFetch only supports ShareAcquireMode.BATCH_OPTIMIZED");
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, Some(message)).into());
    }
    let limit = shared
        .cluster
        .request_timeout()
        .max(shared.settings.fetch_max_wait + Duration::from_secs(5));
    Ok(connection
        .start_at(request, version, limit, true)?
        .long_poll(shared.settings.fetch_max_wait)
        .answer()
        .await?)
}

pub(super) fn acknowledge(
    shared: &Shared,
    share_session_epoch: i32,
    sent: &PartitionAcks,
) -> ShareAcknowledgeRequest {
    let topics = by_topic(sent.iter().map(|(named, acknowledgements)| {
        let acknowledgement_batches = acknowledgements.batches().into_iter().map(|batch| {
            share_acknowledge_request::AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                acknowledge_types: batch.types,
                ..Default::default()
            }
        });

        let partition = share_acknowledge_request::AcknowledgePartition {
            partition_index: named.topic_partition.partition,
            acknowledgement_batches: acknowledgement_batches.collect(),
            ..Default::default()
        };
        (named.topic_id, partition)
    }));

    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        share_acknowledge_request::AcknowledgeTopic {
            topic_id,
            partitions,
            ..Default::default()
        }
    });

    ShareAcknowledgeRequest {
        group_id: Some(shared.settings.group_id.clone()),
        member_id: Some(shared.member_id.clone()),
        share_session_epoch,
        is_renew_ack: sent.values().any(|acks| !acks.renewals().is_empty()),
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(super) async fn send_acknowledge(
    shared: &Shared,
    node: i32,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ClientError> {
    let connection = shared.cluster.connection(node, Use::Fetch).await?;
    Ok(connection.send(request).await?)
}
