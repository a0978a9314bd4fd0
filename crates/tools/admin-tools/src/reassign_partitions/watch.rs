//! `--watch`: follows moves until they end, showing the bytes copied and the time left.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, PartitionReassignment, TopicPartitionReplica};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_wire::common::topic_partition::TopicPartition;

use super::plan::{self, Plan};
use super::verify::{LogDirState, log_dir_states};
use crate::moves::progress::{CopyProgress, Progress};

/// Waits until no partition of the plan is moving. Ctrl-C stops the watch, not the moves.
pub(super) async fn follow(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    poll_interval: Duration,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen()?;
    let exit = tokio::select! {
        exit = signals.next() => exit,
        done = wait_until_done(session, admin, plan, poll_interval) => {
            return done.map(|()| Exit::SUCCESS);
        }
    };
    session
        .warn("the moves continue; use --verify --watch to follow them, or --cancel to stop them");
    Ok(exit)
}

pub(super) async fn wait_until_done(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    poll_interval: Duration,
) -> anyhow::Result<()> {
    let mut progress = Progress::new(plan.partitions.len());
    loop {
        let (moving, copies) = poll_progress(admin, plan).await?;
        progress.show(session, moving, copies);
        if moving == 0 {
            return Ok(());
        }
        tokio::time::sleep(poll_interval).await;
    }
}

/// Returns the number of moving partitions, and how much of each new replica was copied.
async fn poll_progress(
    admin: &Admin,
    plan: &Plan,
) -> anyhow::Result<(usize, BTreeMap<TopicPartitionReplica, CopyProgress>)> {
    let partitions: Vec<TopicPartition> = plan
        .partitions
        .iter()
        .map(|(partition, _)| partition.clone())
        .collect();
    let moving = admin
        .list_partition_reassignments(Some(&partitions))
        .await?;
    let directories = log_dir_states(admin, &plan.log_dirs).await?;
    let log_dir_moves: Vec<&TopicPartitionReplica> = directories
        .iter()
        .filter(|(_, state)| matches!(state, LogDirState::Active { .. }))
        .map(|(replica, _)| replica)
        .collect();
    let mut copies = fetch_copied_sizes(admin, &moving).await?;
    copies.extend(log_dir_progress(admin, &log_dir_moves).await);

    let log_dir_only_count = log_dir_moves
        .iter()
        .filter(|replica| !moving.contains_key(&replica.topic_partition))
        .count();
    Ok((moving.len() + log_dir_only_count, copies))
}

/// Returns the bytes copied so far to each destination broker.
async fn fetch_copied_sizes(
    admin: &Admin,
    moving: &BTreeMap<TopicPartition, PartitionReassignment>,
) -> Result<BTreeMap<TopicPartitionReplica, CopyProgress>, ClientError> {
    let partitions: Vec<TopicPartition> = moving.keys().cloned().collect();
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }

    // Querying an offline broker would block each poll until the call times out.
    let running = RegisteredBrokers::fetch(admin).await?.running();
    let brokers: Vec<i32> = running
        .into_iter()
        .filter(|id| {
            moving
                .values()
                .any(|reassignment| reassignment.replicas.contains(id))
        })
        .collect();
    let mut sizes: BTreeMap<TopicPartitionReplica, u64> = BTreeMap::new();

    for (broker, directories) in admin.describe_log_dirs(&brokers, Some(&partitions)).await {
        for directory in directories.unwrap_or_default().into_values() {
            let whole = directory
                .replicas
                .into_iter()
                .filter(|(_, replica)| !replica.is_future);
            sizes.extend(whole.map(|(partition, replica)| {
                (
                    plan::replica(&partition, broker),
                    replica.size.max(0).unsigned_abs(),
                )
            }));
        }
    }

    let size = |partition: &TopicPartition, broker: i32| {
        sizes
            .get(&plan::replica(partition, broker))
            .copied()
            .unwrap_or_default()
    };
    let mut copies = BTreeMap::new();

    for (partition, reassignment) in moving {
        let sources = reassignment
            .replicas
            .iter()
            .filter(|broker| !reassignment.adding_replicas.contains(broker));
        let total = sources
            .map(|broker| size(partition, *broker))
            .max()
            .unwrap_or_default();

        let copy = |broker: &i32| {
            (
                plan::replica(partition, *broker),
                CopyProgress {
                    done: size(partition, *broker).min(total),
                    total,
                },
            )
        };
        copies.extend(reassignment.adding_replicas.iter().map(copy));
    }

    Ok(copies)
}

/// Returns the bytes copied so far to each future log directory.
async fn log_dir_progress(
    admin: &Admin,
    replicas: &[&TopicPartitionReplica],
) -> BTreeMap<TopicPartitionReplica, CopyProgress> {
    let mut copies: BTreeMap<TopicPartitionReplica, CopyProgress> = BTreeMap::new();
    let mut brokers: Vec<i32> = replicas.iter().map(|replica| replica.broker_id).collect();
    brokers.sort_unstable();
    brokers.dedup();
    if brokers.is_empty() {
        return copies;
    }

    let partitions: Vec<TopicPartition> = replicas
        .iter()
        .map(|replica| replica.topic_partition.clone())
        .collect();
    for (broker, directories) in admin.describe_log_dirs(&brokers, Some(&partitions)).await {
        for (partition, replica) in directories
            .unwrap_or_default()
            .into_values()
            .flat_map(|directory| directory.replicas)
        {
            let name = plan::replica(&partition, broker);
            if replicas.contains(&&name) {
                let copy = copies.entry(name).or_default();
                let size = replica.size.max(0).unsigned_abs();
                // The future replica is the copy, and the current one is its source.
                if replica.is_future {
                    copy.done = size
                } else {
                    copy.total = size
                }
            }
        }
    }

    copies
}
