//! Moves replicas from one log directory to another. It copies each log to a future log in the
//! other directory, and replaces the log when the copy has caught up. Source:
//! `ReplicaAlterLogDirsManager`, `ReplicaAlterLogDirsThread`.
//!
//! Invariant: appends are blocked while the log is swapped.
//! Invariant: the controller has accepted the new directory before the swap. Otherwise a restart
//! without the new disk would create an empty log on the old disk.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::storage::log_dirs::{FutureReplica, MoveError};
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use tracing::warn;

/// The bytes copied per step (`replica.fetch.max.bytes`). A low throttle rate uses smaller steps,
/// so that rate changes apply quickly.
const STEP_BYTES: usize = 1 << 20;
const SMALLEST_STEP_BYTES: usize = 64 << 10;
const LIMIT_CONFIG: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// When the copy lags by at most this many records, the rest is copied while appends wait.
const MAX_FINAL_COPY_RECORDS: i64 = 1000;
/// The maximum number of copy steps in [`catch_up`], which steady appends could prolong forever.
const CATCH_UP_STEPS: usize = 64;
/// The pause after a step that could neither copy nor finish.
const IDLE_PAUSE: Duration = Duration::from_millis(200);
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

pub(crate) async fn run(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    loop {
        let log_dirs = broker.replicas.log_dirs();
        let mut futures = log_dirs.future_replicas();

        // Skip future logs whose source log is offline.
        let count = futures.len();
        futures.retain(|future| log_dirs.log(&future.topic_partition).is_some());
        if futures.len() < count {
            let broker = Arc::clone(&broker);
            let _ = spawn_blocking(move || quarantine_abandoned(&broker)).await;
        }

        if futures.is_empty() {
            tokio::select! {
                biased;
                _ = shutdown.wait_for(is_stopping) => return,
                () = broker.replica_moves.notified() => {}
            }
        }

        for future in futures {
            let pause = copy_next_chunk(&broker, &future)
                .await
                .unwrap_or_else(|failure| {
                    warn!(
                        topic_partition = %future.topic_partition,
                        "moving the replica failed, trying again: {failure}"
                    );
                    FAILURE_PAUSE
                });
            if tokio::time::timeout(pause, shutdown.wait_for(is_stopping))
                .await
                .is_ok()
            {
                return;
            }
        }
    }
}

/// Quarantines the future logs of replicas that are no longer assigned to this broker.
fn quarantine_abandoned(broker: &Broker) {
    let image = broker.image();
    // An image without a metadata version means that no metadata has been loaded yet.
    if image.features.metadata_version.is_some() {
        broker
            .replicas
            .log_dirs()
            .mark_abandoned_futures_stray(|topic_partition, topic_id| {
                let registration = image
                    .topics
                    .topic_by_id(topic_id)
                    .and_then(|topic| topic.partition(topic_partition.partition));
                registration
                    .is_some_and(|registration| registration.replicas.contains(&broker.node_id()))
            });
    }
}

/// Copies a replica's next chunk, and swaps in the future log once it has nearly caught up. Returns
/// the delay before the next step, mainly from `replica.alter.log.dirs.io.max.bytes.per.second`.
async fn copy_next_chunk(broker: &Arc<Broker>, future: &FutureReplica) -> Result<Duration, String> {
    let topic_partition = &future.topic_partition;
    let partition = broker
        .replicas
        .partition(&topic_partition.topic, topic_partition.partition);
    let to_copy = future.log.log_end_offset()..i64::MAX;
    if partition.is_ok_and(|partition| partition.may_have_hole_in(to_copy)) {
        return Ok(IDLE_PAUSE);
    }

    let bytes_per_second = copy_rate_limit(broker);
    let step_bytes = usize::try_from(bytes_per_second)
        .unwrap_or(STEP_BYTES)
        .clamp(SMALLEST_STEP_BYTES, STEP_BYTES);
    let bytes = run_blocking(broker, topic_partition, move |broker, name| {
        broker.replicas.log_dirs().copy_to_future(name, step_bytes)
    })
    .await?;

    // Check the remaining bytes too: the final copy is unthrottled, and a few records can be large.
    let remaining_bytes = broker
        .replicas
        .log_dirs()
        .log(topic_partition)
        .map_or(0, |log| {
            log.size_bytes().saturating_sub(future.log.size_bytes())
        });

    let is_near = future.offset_lag <= MAX_FINAL_COPY_RECORDS
        && remaining_bytes <= bytes_per_second.max(step_bytes as u64);
    let is_moved = (is_near || bytes == 0) && finish(broker, topic_partition).await?;
    Ok(if bytes == 0 && !is_moved {
        IDLE_PAUSE
    } else {
        Duration::from_millis((bytes as u64).saturating_mul(1000) / bytes_per_second)
    })
}

async fn run_blocking<T: Send + 'static>(
    broker: &Arc<Broker>,
    topic_partition: &TopicPartition,
    work: impl FnOnce(&Broker, &TopicPartition) -> Result<T, MoveError> + Send + 'static,
) -> Result<T, String> {
    let broker = Arc::clone(broker);
    let topic_partition = topic_partition.clone();
    let done = spawn_blocking(move || work(&broker, &topic_partition)).await;
    done.map_err(|failure| failure.to_string())?
        .map_err(|failure| failure.to_string())
}

/// Returns the copy limit in bytes per second, a dynamic-only config like other replication quotas.
fn copy_rate_limit(broker: &Broker) -> u64 {
    let image = broker.image();
    let set_on = |resource: &ConfigResource| {
        image
            .configs
            .resource(resource)
            .and_then(|set| set.get(LIMIT_CONFIG).cloned())
    };
    let own = ConfigResource {
        type_: ConfigResourceType::Broker,
        name: broker.node_id().to_string(),
    };
    let set = set_on(&own).or_else(|| set_on(&ConfigResource::broker_default()));
    set.and_then(|text| text.trim().parse().ok())
        .unwrap_or(u64::MAX)
        .max(1)
}

/// Reports the new directory, copies the rest and swaps the log. Returns whether it did.
async fn finish(broker: &Arc<Broker>, topic_partition: &TopicPartition) -> Result<bool, String> {
    let Ok(partition) = broker
        .replicas
        .partition(&topic_partition.topic, topic_partition.partition)
    else {
        // There is no image yet, or the partition was deleted, which ends the move.
        return Ok(false);
    };

    let announced = run_blocking(broker, topic_partition, |broker, topic_partition| {
        // Requests wait during the swap, so this fsync must leave it as little as possible to sync.
        catch_up(broker, topic_partition)?;
        broker
            .replicas
            .log_dirs()
            .prepare_future_promotion(topic_partition)
    });
    let Some(directory) = announced.await? else {
        return Ok(false);
    };

    let mut shutdown = broker.shutdown_signal();
    let assignment = (partition.topic_id(), topic_partition.partition, directory);
    tokio::select! {
        biased;
        _ = shutdown.wait_for(is_stopping) => return Ok(false),
        assigned = assign(broker, assignment) => assigned?,
    }

    run_blocking(broker, topic_partition, move |broker, topic_partition| {
        let log_dirs = broker.replicas.log_dirs();

        // Copy the records that arrived during the fsync before blocking appends.
        catch_up(broker, topic_partition)?;

        let is_moved = partition.replace_log(|| {
            // The move may have been cancelled meanwhile, and another one begun.
            if log_dirs.announced_directory_of(topic_partition) != Some(directory) {
                return Ok(None);
            }
            while log_dirs.copy_to_future(topic_partition, STEP_BYTES)? > 0 {}
            log_dirs.promote_future(topic_partition)
        })?;
        if is_moved {
            broker.replicas.register_group_commit(&partition);
        }

        Ok(is_moved)
    })
    .await
}

/// Copies the remaining records while appends continue.
fn catch_up(broker: &Broker, topic_partition: &TopicPartition) -> Result<(), MoveError> {
    let log_dirs = broker.replicas.log_dirs();
    for _ in 0..CATCH_UP_STEPS {
        if log_dirs.copy_to_future(topic_partition, STEP_BYTES)? == 0 {
            break;
        }
    }
    Ok(())
}

/// Reports a replica's `(topic, partition, directory)` assignment to the controller.
async fn assign(broker: &Broker, replica: (Uuid, i32, Uuid)) -> Result<(), String> {
    if !super::directories::has_directory_assignments(&broker.image()) {
        return Ok(());
    }

    let response = broker.controller.assign_directories(&[replica]).await;
    let partitions = response
        .directories
        .iter()
        .flat_map(|directory| &directory.topics)
        .flat_map(|topic| &topic.partitions);

    let error = partitions
        .map(|partition| partition.error_code)
        .chain([response.error_code])
        .find(|code| *code != ErrorCode::None.code());
    match error {
        Some(code) => Err(format!(
            "the controller refused the new directory: {}",
            ErrorCode::from_code(code).name()
        )),
        None => Ok(()),
    }
}
