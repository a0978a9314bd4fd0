//! Copies the compacted log of a follower again, after it was away for longer than
//! `delete.retention.ms`; see `absence` in `ottla-replication`.
//!
//! Invariant: the old log stays in use until the copy is complete, so it can still be elected.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::internal::{RepairError, Source, is_any_stalled, run_unless_stalled};
use ottla_replication::partition::Partition;
use ottla_server_common::tasks::{boxed, is_stopping, spawn_blocking};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{error, info};

use super::MAX_CONCURRENT_REPAIRS;
use super::peer::Peer;

const RETRY_BACKOFF: Duration = Duration::from_secs(10);

pub(in crate::node) async fn run(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    let repairs = &broker.replicas.host().repairs;
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT_REPAIRS));
    let mut tasks = JoinSet::new();

    loop {
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => break,
            () = repairs.outdated_log_found.notified() => {}
            Some(_) = tasks.join_next() => {}
        }
        let outdated = std::mem::take(&mut *repairs.outdated_logs.lock());
        for name in outdated {
            if let Ok(partition) = broker.replicas.partition(&name.topic, name.partition) {
                let attempt = attempt_copy(Arc::clone(&broker), partition, Arc::clone(&permits));
                tasks.spawn(boxed(attempt));
            }
        }
    }

    // Wait for running copies, so that none replaces a log after the broker closes it.
    while tasks.join_next().await.is_some() {}
}

/// Makes one attempt. After a failure the follower fetches again, and so asks for the next.
async fn attempt_copy(broker: Arc<Broker>, partition: Arc<Partition>, permits: Arc<Semaphore>) {
    let permit = run_unless_stalled(is_any_stalled, permits.acquire()).await;
    let copying = {
        let broker = Arc::clone(&broker);
        let partition = Arc::clone(&partition);
        spawn_blocking(move || copy(&broker, &partition).map_err(|error| error.to_string()))
    };
    let outcome = copying.await.unwrap_or_else(|panic| Err(panic.to_string()));
    drop(permit);

    match outcome {
        Ok(true) => return,
        Err(reason) if !broker.is_stopping() => {
            let name = partition.topic_partition();
            error!("{name}: could not copy the log again, retrying: {reason}");
            partition.note_failed_copy(reason);
            let mut shutdown = broker.shutdown_signal();
            let _ = timeout(RETRY_BACKOFF, shutdown.wait_for(is_stopping)).await;
        }
        Ok(false) | Err(_) => {}
    }
    partition.cancel_copy();
}

/// Replaces the log with a copy of the leader's. Returns false if the leader has changed. Blocks.
fn copy(broker: &Broker, partition: &Arc<Partition>) -> Result<bool, RepairError> {
    let following = partition.leader_to_follow();
    let (Some((leader, leader_epoch)), Some(offsets), Ok(log)) =
        (following, partition.awaited_copy(), partition.log())
    else {
        return Ok(false);
    };
    let mut peers = Peer::all(broker, partition);
    peers.retain(|peer| peer.id == leader);
    let sources: Vec<&dyn Source> = peers.iter().map(|peer| peer as &dyn Source).collect();

    let name = partition.topic_partition();
    info!(
        "{name}: copying the log again from broker {leader}, because this replica was away for \
         longer than delete.retention.ms and may have missed tombstones or transaction markers"
    );
    let log_dirs = broker.replicas.log_dirs();
    let mut rebuild = log_dirs.begin_recopy(&log, &sources, offsets)?;
    let has_new_leader = || partition.leader_to_follow() != following;
    let caught_up = rebuild.catch_up(|| broker.is_stopping() || has_new_leader());
    if has_new_leader() {
        return Ok(false);
    }
    caught_up?;

    let is_replaced = partition.replace_outdated_log(leader_epoch, || rebuild.finish())?;
    if is_replaced {
        broker.replicas.register_group_commit(partition);
    }
    Ok(is_replaced)
}
