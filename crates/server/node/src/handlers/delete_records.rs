//! DeleteRecords, versions 0-2: advances log start offsets (KIP-107). Sources:
//! `KafkaApis.handleDeleteRecordsRequest`, `ReplicaManager.deleteRecords`.
//!
//! Offset -1 means the high watermark. Compact-only and protected topics get POLICY_VIOLATION.
//! Internal topics get INVALID_TOPIC_EXCEPTION, because coordinators prune them. The response waits
//! until all live replicas have advanced their log start offset, or fails with REQUEST_TIMED_OUT.
//!
//! Differs: a tiered partition also waits until the new log start offset is in remote storage, or
//! fails with KAFKA_STORAGE_ERROR. A compacted partition waits briefly for its backup.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::disk_wait::DiskWait;
use ottla_log::workers::run_unless_stalled;
use ottla_replication::partition::Partition;
use ottla_replication::waiters::Waiter;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::acls::AclOperation::Delete;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_wire::protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

/// A record deletion that followers or remote storage have not applied yet.
#[derive(Clone)]
struct PendingDeletion {
    partition: Arc<Partition>,
    /// The position of the partition's result in the response.
    topic_position: usize,
    partition_position: usize,
    offset: i64,
}

/// What must still happen to a request's deletions before the response is sent.
#[derive(Default)]
struct Deletions {
    /// Each needs a checkpoint.
    all: Vec<PendingDeletion>,
    unreplicated: Vec<PendingDeletion>,
    tiered: Vec<PendingDeletion>,
    concerns_backup: bool,
}

impl Deletions {
    /// Records a deletion that the leader has applied, and returns the low watermark.
    fn add(&mut self, deletion: PendingDeletion) -> Result<i64, ErrorCode> {
        let log = deletion.partition.log()?;
        let low_watermark = deletion.partition.low_watermark()?;
        self.all.push(deletion.clone());

        if log.is_tiered() {
            self.tiered.push(deletion.clone());
        } else {
            self.concerns_backup |= log.config().cleanup_policy.compact;
        }
        if low_watermark < deletion.offset {
            self.unreplicated.push(deletion);
        }
        Ok(low_watermark)
    }
}

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let image = broker.image();
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::with_capacity(request.topics.len());
    let mut deletions = Deletions::default();
    let disk_wait = DiskWait::new(request.timeout_ms);

    for topic in request.topics {
        let mut result = DeleteRecordsTopicResult {
            name: topic.name,
            ..Default::default()
        };
        let is_allowed = broker
            .access(ctx)
            .may(Delete, Resource::topic(&result.name));
        let is_protected = is_allowed
            && image.topics.topic(&result.name).is_some()
            && is_protected(broker, &result.name);

        for wanted in topic.partitions {
            let index = wanted.partition_index;
            disk_wait.before(broker, &result.name, index).await;

            let deleted = if !is_allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if image.topics.partition(&result.name, index).is_none() {
                Err(ErrorCode::UnknownTopicOrPartition)
            } else if topic_name::is_internal(&result.name) {
                Err(ErrorCode::InvalidTopicException)
            } else if is_protected {
                Err(ErrorCode::PolicyViolation)
            } else {
                broker
                    .replicas
                    .partition(&result.name, index)
                    .and_then(|partition| {
                        let offset = partition.delete_records(wanted.offset)?;
                        deletions.add(PendingDeletion {
                            partition,
                            topic_position: topics.len(),
                            partition_position: result.partitions.len(),
                            offset,
                        })
                    })
            };
            result.partitions.push(to_partition_result(index, deleted));
        }

        topics.push(result);
    }

    confirm(broker, deletions, &mut topics, request.timeout_ms).await;
    DeleteRecordsResponse {
        topics,
        ..Default::default()
    }
}

/// Waits until the deletions are durable everywhere, and updates their results in `topics`.
async fn confirm(
    broker: &Broker,
    deletions: Deletions,
    topics: &mut [DeleteRecordsTopicResult],
    timeout_ms: i32,
) {
    let unsynced = checkpoint_log_starts(broker, deletions.all).await;

    let backup = async {
        if deletions.concerns_backup
            && let Some(backups) = &broker.backups
        {
            let limit = Duration::from_millis(u64::try_from(timeout_ms / 2).unwrap_or(0));
            backups.store_log_starts(limit).await;
        }
    };
    let store = run_concurrently(deletions.tiered, |deletion: PendingDeletion| async move {
        let tiering = broker.tiering.as_ref()?;
        let confirming = tiering.confirm_deletion(&deletion.partition, deletion.offset);
        let error = Box::pin(confirming).await.err()?;
        Some((deletion, error))
    });
    let (unconfirmed, (), ()) = tokio::join!(
        store,
        backup,
        wait_for_replicas(topics, deletions.unreplicated, timeout_ms)
    );

    let unsynced = unsynced
        .into_iter()
        .map(|deletion| (deletion, ErrorCode::KafkaStorageError));

    for (deletion, error) in unconfirmed.into_iter().flatten().chain(unsynced) {
        let result = &mut topics[deletion.topic_position].partitions[deletion.partition_position];
        *result = to_partition_result(result.partition_index, Err(error));
    }
}

/// Writes one checkpoint for each log directory of `deletions`. Returns those that are not durable.
async fn checkpoint_log_starts(
    broker: &Broker,
    mut deletions: Vec<PendingDeletion>,
) -> Vec<PendingDeletion> {
    for (path, disk) in broker.replicas.log_dirs().health_by_dir() {
        let is_here = |deletion: &PendingDeletion| {
            let own = deletion.partition.disk();
            own.is_some_and(|own| Arc::ptr_eq(&own, &disk))
        };
        if !deletions.iter().any(is_here) {
            continue;
        }

        let replicas = Arc::clone(&broker.replicas);
        let write = spawn_blocking(move || replicas.log_dirs().checkpoint_log_starts(&path));
        let is_hung = || !disk.is_online() || disk.unresponsive_ms() > 0;
        if let Some(Ok(Ok(()))) = run_unless_stalled(is_hung, write).await {
            deletions.retain(|deletion| !is_here(deletion));
        }
    }
    deletions
}

/// Returns whether the topic is deletion-protected. Logs why, as the response has no message.
fn is_protected(broker: &Broker, topic: &str) -> bool {
    let checked = broker
        .config()
        .topic_policy
        .check_destructive_change(topic, "its records cannot be deleted");
    let Err(refusal) = checked else {
        return false;
    };

    tracing::warn!(
        "refused DeleteRecords: {}",
        refusal.message.unwrap_or_default()
    );
    true
}

fn to_partition_result(
    partition_index: i32,
    low_watermark: Result<i64, ErrorCode>,
) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult {
        partition_index,
        low_watermark: *low_watermark.as_ref().unwrap_or(&-1),
        error_code: low_watermark.err().map_or(0, ErrorCode::code),
        ..Default::default()
    }
}

/// Waits until all followers have advanced their log start offset, or the request times out.
async fn wait_for_replicas(
    topics: &mut [DeleteRecordsTopicResult],
    mut pending: Vec<PendingDeletion>,
    timeout_ms: i32,
) {
    let waiter = Waiter::new();
    let _registrations: Vec<_> = pending
        .iter()
        .map(|pending| pending.partition.register(&waiter))
        .collect();

    let deadline =
        tokio::time::Instant::now() + Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let mut has_timed_out = false;
    while !pending.is_empty() {
        pending.retain(|pending| {
            let low_watermark = match pending.partition.low_watermark() {
                Ok(low_watermark) if low_watermark < pending.offset && !has_timed_out => {
                    return true;
                }
                Ok(low_watermark) if low_watermark < pending.offset => {
                    Err(ErrorCode::RequestTimedOut)
                }
                low_watermark => low_watermark,
            };
            let result = &mut topics[pending.topic_position].partitions[pending.partition_position];
            *result = to_partition_result(result.partition_index, low_watermark);
            false
        });

        if !pending.is_empty() {
            has_timed_out = tokio::time::timeout_at(deadline, waiter.woken())
                .await
                .is_err();
        }
    }
}
