//! Restores a deleted topic's logs before the controller recreates it; see
//! [`ottla_tiered_storage::backup::topic`]. All data comes from the broker's bucket, not the CLI.

use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use ottla_data_plane::context::Broker;
use ottla_log::storage::log::Log;
use ottla_server_common::tasks::{boxed, spawn_blocking};
use ottla_tiered_storage::backup::cluster::Backup;
use ottla_tiered_storage::backup::topic::{self, PrepareLogsRequest, PrepareLogsResponse};
use ottla_tiered_storage::backup::{Store, replicas};
use ottla_wire::common::uuid::Uuid;

/// Starts building the logs unless already started, and returns the progress.
pub(crate) fn start_log_rebuild(
    broker: &Arc<Broker>,
    request: PrepareLogsRequest,
) -> PrepareLogsResponse {
    let refusal = |reason: &str| PrepareLogsResponse {
        failure: Some(reason.to_owned()),
        ..PrepareLogsResponse::default()
    };
    let Some(backups) = broker.backups.clone() else {
        return refusal("it lacks remote.backup.enable=true");
    };

    let topic_id = request.topic_id;
    if exists(broker, topic_id) {
        return refusal("the topic exists");
    }

    let has_logs = !logs_of(broker, topic_id).is_empty();
    let mut prepared = backups.prepared();
    match prepared.get(&topic_id).cloned() {
        // Report the failure once. The next request retries.
        Some((_, progress)) if progress.failure.is_some() => {
            prepared.remove(&topic_id);
            return progress;
        }
        Some((_, progress)) if progress.ready_in_epoch.is_none() => return progress,
        Some((known, progress)) if has_logs && known == request => return progress,
        // Keep these logs, because a concurrent restore command may be about to use them.
        Some(_) if has_logs => {
            return refusal(
                "it has logs from another attempt with other partitions or ends; restart it to \
                 drop them",
            );
        }
        // The broker is still deleting the topic.
        None if has_logs => return PrepareLogsResponse::default(),
        _ => {}
    }

    prepared.insert(topic_id, (request.clone(), PrepareLogsResponse::default()));
    drop(prepared);

    let broker = Arc::clone(broker);
    tokio::spawn(boxed(async move {
        let progress = match build_logs(&broker, &request).await {
            Ok(()) => PrepareLogsResponse {
                ready_in_epoch: Some(broker.controller.broker_epoch()),
                failure: None,
                has_aborted: true,
            },
            Err(error) => {
                let _ = spawn_blocking(move || discard_logs(&broker, topic_id)).await;
                PrepareLogsResponse {
                    failure: Some(format!("{error:#}")),
                    ..PrepareLogsResponse::default()
                }
            }
        };
        backups.prepared().insert(topic_id, (request, progress));
    }));

    PrepareLogsResponse::default()
}

fn exists(broker: &Broker, topic_id: Uuid) -> bool {
    broker
        .replicas
        .host()
        .image()
        .topics
        .topic_by_id(topic_id)
        .is_some()
}

fn logs_of(broker: &Broker, topic_id: Uuid) -> Vec<Arc<Log>> {
    broker
        .replicas
        .log_dirs()
        .logs()
        .into_iter()
        .filter(|log| log.topic_id() == Some(topic_id))
        .collect()
}

/// Deletes the logs of a failed restore, unless the topic has been created meanwhile.
fn discard_logs(broker: &Broker, topic_id: Uuid) {
    for log in &logs_of(broker, topic_id) {
        if exists(broker, topic_id) {
            continue;
        }
        // Ignore errors, which take the log directory offline by themselves.
        let _ = broker.replicas.log_dirs().delete(log.topic_partition());
    }
}

/// Builds and flushes the requested partitions' logs from the deleted topic's backup.
async fn build_logs(broker: &Broker, request: &PrepareLogsRequest) -> anyhow::Result<()> {
    let tiering = broker
        .tiering
        .as_ref()
        .context("the broker has no tiered storage")?;
    tiering
        .owns_bucket()
        .await
        .map_err(|reason| anyhow!(reason))?;

    let store = Store::new(tiering.storage().clone());
    let backup = Backup::load(&store, &broker.cluster_id).await?;
    let topic = backup
        .metadata
        .deleted
        .iter()
        .find(|topic| topic.id == request.topic_id)
        .context("the broker's bucket has no such deleted topic")?;

    let indexes: Vec<i32> = request.partitions.iter().map(|(index, _)| *index).collect();
    let count = topic::partition_count(&store, &backup, topic).await?;
    let are_valid = indexes.is_sorted_by(|a, b| a < b)
        && indexes.iter().all(|index| (0..count).contains(index));
    ensure!(are_valid, "the topic has no such partitions");

    let dirs = Arc::clone(broker.replicas.log_dirs());
    let mut partitions = topic::plan_deleted_partitions(&store, &backup, topic, &indexes).await?;
    for (partition, cutoffs) in partitions.iter_mut().zip(&request.cutoffs) {
        partition.cutoffs.clone_from(cutoffs);
    }

    for (partition, (_, end_offset)) in partitions.iter_mut().zip(&request.partitions) {
        let is_expected =
            partition.end_offset == *end_offset && partition.leader_epoch <= request.leader_epoch;
        ensure!(
            is_expected,
            "in its bucket {} ends at {}; check the URL, and try again",
            partition.name(),
            partition.end_offset
        );

        let host = broker.replicas.host();
        let is_name_free = host.image().topics.topic(&topic.name).is_none();
        ensure!(is_name_free, "a topic of that name exists");

        let logs = replicas::create_logs(
            &store,
            vec![Arc::clone(&dirs)],
            partition,
            topic.deleted_ms,
            None,
        )
        .await?;
        spawn_blocking(move || logs.iter().try_for_each(|log| log.flush())).await??;
    }

    spawn_blocking(move || {
        dirs.checkpoint_offsets();
        dirs.checkpoint_high_watermarks();
    })
    .await?;

    let logs = logs_of(broker, topic.id);
    let online = logs.iter().filter(|log| log.is_online()).count();
    ensure!(online == partitions.len(), "a log directory has failed");
    ensure!(
        broker.clock.now_ms() < topic.kept_until_ms,
        "the deleted topic's grace time has expired"
    );
    Ok(())
}
