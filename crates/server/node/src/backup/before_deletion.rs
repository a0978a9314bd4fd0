//! Uploads a topic's last records before its deletion, so that a restore brings all of them back.
//! The broker that receives DeleteTopics asks the leaders. A failure never prevents the deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_wire::protocol::codec::TaggedField;
use ottla_wire::protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_wire::protocol::messages::{DeleteTopicsRequest, DescribeLogDirsRequest};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::pending_uploads::{PendingUpload, wait_for_uploads};
use super::rounds::BackupLoop;

/// With this tagged field of DescribeLogDirs, a broker asks for the upload of the requested topics.
/// It holds the timeout in milliseconds. Apache Kafka ignores it.
const UPLOAD_TAG: u32 = 10_011;
/// Half of the clients' default request timeout.
const MAX_TIMEOUT_MS: u16 = 15_000;
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Has the leaders upload the topics of an authorized request, in at most half of its timeout.
pub(crate) async fn upload_topics(broker: &Arc<Broker>, request: &DeleteTopicsRequest) {
    let retention_ms = broker
        .config()
        .long("remote.log.deleted.topic.retention.ms");
    if broker.backups.is_none() || retention_ms == 0 {
        return;
    }

    let image = broker.image();
    let mut by_leader = BTreeMap::<i32, BTreeSet<String>>::new();
    let names = request.topic_names.iter().chain(
        request
            .topics
            .iter()
            .filter_map(|topic| topic.name.as_ref()),
    );
    let mut ids: BTreeSet<_> = names
        .filter_map(|name| Some(image.topics.topic(name)?.id))
        .collect();
    ids.extend(request.topics.iter().map(|topic| topic.topic_id));

    for topic in ids
        .into_iter()
        .filter_map(|id| image.topics.topic_by_id(id))
    {
        for partition in topic.partitions.values() {
            by_leader
                .entry(partition.leader)
                .or_default()
                .insert(topic.name.clone());
        }
    }

    // librdkafka sends a timeout of 0, and still waits for the response.
    let timeout_ms = u16::try_from(request.timeout_ms / 2)
        .ok()
        .filter(|&ms| ms > 0)
        .unwrap_or(u16::MAX)
        .min(MAX_TIMEOUT_MS);

    let ask = |(leader, topics): (i32, BTreeSet<String>)| async move {
        let topics = topics
            .into_iter()
            .map(|topic| DescribableLogDirTopic {
                topic,
                ..Default::default()
            })
            .collect();

        let mut request = DescribeLogDirsRequest {
            topics: Some(topics),
            ..Default::default()
        };
        request.unknown_tagged_fields.push(TaggedField {
            tag: UPLOAD_TAG,
            data: Bytes::copy_from_slice(&timeout_ms.to_be_bytes()),
        });

        if leader == broker.node_id() {
            upload_if_requested(broker, &request).await;
        } else {
            let limit = Duration::from_millis(timeout_ms.into()) + RETRY_DELAY;
            let call = broker.inter_broker.call_on_new_connection(leader, &request);
            let _ = timeout(limit, call).await;
        }
    };
    run_concurrently(Vec::from_iter(by_leader), ask).await;
}

/// Returns the timeout if the request asks for an upload.
pub(crate) fn requested_timeout(request: &DescribeLogDirsRequest) -> Option<Duration> {
    let field = request
        .unknown_tagged_fields
        .as_slice()
        .iter()
        .find(|field| field.tag == UPLOAD_TAG)?;
    let timeout_ms = u16::from_be_bytes(field.data[..].try_into().ok()?);
    Some(Duration::from_millis(timeout_ms.into()))
}

pub(crate) async fn upload_if_requested(broker: &Arc<Broker>, request: &DescribeLogDirsRequest) {
    let (Some(limit), Some(backup_loop)) =
        (requested_timeout(request), BackupLoop::from_broker(broker))
    else {
        return;
    };
    let topics: BTreeSet<String> = request
        .topics
        .iter()
        .flatten()
        .map(|requested| requested.topic.clone())
        .collect();

    let uploaded = timeout(limit, Box::pin(upload(&backup_loop, &topics, limit))).await;
    let uploaded = uploaded.unwrap_or_else(|_| {
        Err(format!(
            "the upload, or an open transaction, takes longer than {limit:?}"
        ))
    });
    if let Err(cause) = uploaded {
        warn!("{topics:?} may be deleted without their last records in the bucket: {cause}");
    }
}

/// Uploads the tiered and backed-up logs of `topics` that this broker leads, and the metadata.
/// Gives up if the store is not reachable within a fraction of `limit`.
async fn upload(
    backup_loop: &Arc<BackupLoop>,
    topics: &BTreeSet<String>,
    limit: Duration,
) -> Result<(), String> {
    let mut tiered = Vec::new();
    let mut compacted = Vec::new();
    for partition in backup_loop.broker.replicas.partitions() {
        if topics.contains(&partition.topic_partition().topic)
            && let Ok(log) = partition
                .check_disk()
                .and_then(|()| partition.leader_log(-1))
            && log.log_start_offset() < log.log_end_offset()
        {
            let key = (partition.topic_id(), partition.topic_partition().partition);
            tiered.extend(PendingUpload::from_partition(&partition, &log));
            if backup_loop.is_backed_up(&log) {
                compacted.push((key, log.last_stable_offset()));
            }
        }
    }

    if tiered.is_empty() && compacted.is_empty() {
        return Ok(());
    }

    // Give up early during an outage, when topics may be deleted to free disk space.
    let has_outage = backup_loop.tiering.status().problem.is_some();
    let store_timeout = if has_outage { limit / 15 } else { limit / 3 };
    let reached = timeout(store_timeout, async {
        while backup_loop.tiering.owns_bucket().await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    });
    reached.await.map_err(|_| "the store cannot be used")?;

    let checkpoints = async {
        while !compacted.is_empty() {
            if backup_loop.backups.request_checkpoint().await {
                let stored = backup_loop.backups.stored_logs();
                compacted.retain(|(key, end)| {
                    stored
                        .get(key)
                        .is_none_or(|(_, stored_end)| stored_end < end)
                });
            }
            if !compacted.is_empty() {
                sleep(RETRY_DELAY).await;
            }
        }
    };

    // The metadata backup may lack a new topic or its latest configs.
    let (metadata, (), ()) = tokio::join!(
        backup_loop.try_upload_metadata(),
        wait_for_uploads(&mut tiered),
        checkpoints
    );
    metadata.map(drop)
}
