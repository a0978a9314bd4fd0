//! Withdraws the replicas on a full or unresponsive disk from their ISRs until it recovers, if
//! other in-sync replicas can take over. No election can choose a withdrawn replica.
//!
//! Invariant: nothing changes if the disks of all replicas are in trouble.
//! Invariant: an unresponsive leader stays until its followers have what it has acknowledged.
//! Invariant: this task takes no lock that a hung disk can hold.
//!
//! Differs: Kafka fails a full directory until a restart, and does not notice a hung one.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::errors::StorageError;
use ottla_replication::partition::Partition;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::directories::MAX_PER_REQUEST;
use super::full_disks::hold_space;
use super::hand_over::{Successors, leave_isrs};

const INTERVAL: Duration = Duration::from_secs(1);
/// How often other brokers are asked while they cannot take over.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// A shorter pause, as for a snapshot, disturbs clients less than a change of leaders.
const HAND_OVER_MS: u64 = 8000;
/// The same, if the new leader would reject `acks=all` writes for lack of in-sync replicas.
const HAND_OVER_BELOW_MIN_ISR_MS: u64 = 20_000;
/// The same, if the new leader could lack acknowledged records. Kafka waits for a hung disk, and
/// so keeps them. A full disk is unusable at once, as in Kafka.
const NEVER_MS: u64 = u64::MAX;
/// Long enough for the watchdog to notice that a stall has ended.
const WATCHDOG_DELAY: Duration = Duration::from_millis(300);
/// The metadata counts as stale if the log is rejected in this many checks despite the held space.
const METADATA_FULL_CHECKS: u32 = 3;

struct Disk {
    path: PathBuf,
    health: Arc<DirHealth>,
    /// Set from the first sign of trouble until a test write succeeds.
    is_troubled: bool,
    has_metadata: bool,
    metadata_full_checks: u32,
}

impl Disk {
    fn blocks_metadata(&self) -> bool {
        self.has_metadata
            && (self.metadata_full_checks >= METADATA_FULL_CHECKS
                || self.health.unresponsive_ms() >= HAND_OVER_MS)
    }

    fn holds(&self, partition: &Partition) -> bool {
        partition
            .disk()
            .is_some_and(|disk| Arc::ptr_eq(&disk, &self.health))
    }

    fn is_unusable_for(&self, ms: u64) -> bool {
        self.health.is_full() || (self.health.is_online() && self.health.unresponsive_ms() >= ms)
    }

    /// A broker that misses new metadata cannot serve the replicas on its other disks for long.
    fn affects(&self, partition: &Partition, ms: u64) -> bool {
        self.is_troubled
            && self.is_unusable_for(ms)
            && (self.blocks_metadata() || self.holds(partition))
    }
}

/// Watches the disks, withdraws the replicas on troubled ones, and lets them rejoin afterwards.
/// `metadata_without_space` counts the writes that the metadata log has rejected.
pub(super) async fn run(broker: Arc<Broker>, metadata_without_space: Arc<AtomicU64>) {
    let log_dirs = broker.replicas.log_dirs();
    let metadata_dir = broker.config().metadata_log_dir.clone();
    let disk = |(path, health): (PathBuf, _)| Disk {
        has_metadata: path == metadata_dir,
        path,
        health,
        is_troubled: false,
        metadata_full_checks: 0,
    };

    let mut disks: Vec<Disk> = log_dirs.health_by_dir().into_iter().map(disk).collect();
    let mut held_space = None;
    let mut seen_rejections = 0;
    let mut next_withdrawal = Instant::now();
    loop {
        sleep(INTERVAL).await;
        let was_troubled = disks.iter().any(|disk| disk.is_troubled);

        for disk in &mut disks {
            let rejections = metadata_without_space.load(Ordering::Relaxed);
            if disk.has_metadata && rejections != seen_rejections {
                seen_rejections = rejections;
                // This comes first, so that records do not take the released space.
                let full = StorageError::new(&disk.path, std::io::ErrorKind::StorageFull.into());
                let _ = disk.health.note_unless_full::<()>(Err(full));
                held_space = None;
                disk.metadata_full_checks = disk.metadata_full_checks.saturating_add(1);
            }

            disk.is_troubled |= disk.is_unusable_for(HAND_OVER_MS);
            if disk.is_troubled
                && (!disk.health.is_online() || log_dirs.is_writable(&disk.path).await)
            {
                disk.health.has_space();
                disk.is_troubled = false;
                disk.metadata_full_checks = 0;
            }
        }

        if was_troubled {
            rejoin(&broker, &disks);
        }

        if disks.iter().any(|disk| disk.is_troubled) {
            if Instant::now() >= next_withdrawal {
                next_withdrawal = Instant::now() + RETRY_INTERVAL;
                withdraw(&broker, &disks).await;
            }
        } else if held_space.is_none() && broker.has_failover_brokers() {
            let dir = metadata_dir.clone();
            held_space = Some(spawn_blocking(move || hold_space(&dir)));
        }
    }
}

/// Lets the replicas back whose disk has recovered, or whose partition has lost its leader.
fn rejoin(broker: &Broker, disks: &[Disk]) {
    let has_stale_metadata = &broker.replicas.host().has_stale_metadata;
    if has_stale_metadata.load(Ordering::Relaxed)
        && disks
            .iter()
            .any(|disk| disk.has_metadata && disk.is_troubled)
    {
        return;
    }

    has_stale_metadata.store(false, Ordering::Relaxed);
    for partition in &broker.replicas.partitions() {
        if !partition.is_withdrawn.load(Ordering::Acquire) {
            continue;
        }

        let has_leader = partition
            .latest_registration()
            .is_some_and(|state| state.has_leader());
        let is_troubled = |disk: &Disk| disk.is_troubled && disk.holds(partition);
        if !has_leader || !disks.iter().any(is_troubled) {
            partition.is_withdrawn.store(false, Ordering::Release);
            if !broker.replicas.is_behind(partition.topic_partition()) {
                partition.set_deposed(false);
            }
        }
    }
}

/// Takes the replicas on unusable disks out of their ISRs, where others can take over.
async fn withdraw(broker: &Broker, disks: &[Disk]) {
    let own_id = broker.node_id();
    let is_affected = |partition: &Partition, unusable_ms| {
        disks
            .iter()
            .any(|disk| disk.affects(partition, unusable_ms))
    };

    let mut partitions = Vec::new();
    let mut peers = BTreeSet::new();
    for partition in broker.replicas.partitions() {
        if !partition.is_withdrawn.load(Ordering::Acquire)
            && is_affected(&partition, HAND_OVER_MS)
            && let Some(registration) = partition.latest_registration()
            && registration.isr.contains(&own_id)
        {
            peers.extend(registration.isr.iter().copied().filter(|&id| id != own_id));
            partitions.push(partition);
        }
    }

    let successors = Successors::ask(broker, peers).await;
    let is_stale = disks.iter().any(Disk::blocks_metadata);

    // Without new metadata, a broker can neither find a new controller nor see that it is fenced.
    let is_fenced = is_stale && successors.have_fenced(broker).await;
    if is_stale && !is_fenced && broker.controller.leader().borrow().id == own_id {
        return;
    }

    // The test writes may have succeeded because a pause of shared storage has just ended.
    sleep(WATCHDOG_DELAY).await;

    partitions.retain(|partition| {
        let name = partition.topic_partition();
        let Some((registration, log)) = partition
            .latest_registration()
            .zip(broker.replicas.log_dirs().log(name))
        else {
            return false;
        };

        let successor_count = registration
            .isr
            .iter()
            .filter(|&&id| successors.can_take(id, name))
            .count();
        let min_isr = usize::try_from(log.config().min_insync_replicas)
            .unwrap_or(1)
            .min(registration.replicas.len());

        // The more a handover would cost, the longer the disk must have been unusable.
        if successor_count == 0 {
            false
        } else if !is_fenced && partition.would_lose_records(&log, &registration) {
            is_affected(partition, NEVER_MS)
        } else if successor_count >= min_isr || is_fenced {
            is_affected(partition, HAND_OVER_MS)
        } else {
            registration.leader == own_id && is_affected(partition, HAND_OVER_BELOW_MIN_ISR_MS)
        }
    });

    hand_over(broker, &partitions, is_stale, is_fenced).await;
}

/// Marks replicas as withdrawn and tells the controller, unless it has fenced this broker already.
/// `is_stale` means that this broker gets no new metadata, so it must give up leadership by itself.
async fn hand_over(
    broker: &Broker,
    partitions: &[Arc<Partition>],
    is_stale: bool,
    is_fenced: bool,
) {
    for batch in partitions.chunks(MAX_PER_REQUEST) {
        let set_withdrawn = |is_withdrawn| {
            for partition in batch {
                partition
                    .is_withdrawn
                    .store(is_withdrawn, Ordering::Release);
            }
        };
        set_withdrawn(true);

        let code = if is_fenced {
            ErrorCode::None
        } else {
            leave_isrs(broker, batch).await
        };
        if code == ErrorCode::UnsupportedVersion {
            // Before metadata.version 3.7, only the end of the process moves leadership.
            broker.replicas.log_dirs().give_up_full_directories();
        }

        if code != ErrorCode::None {
            set_withdrawn(false);
            return;
        }

        warn!(
            partitions = batch.len(),
            "a disk is full or unresponsive, so other replicas take over until it recovers"
        );

        if is_stale {
            broker
                .replicas
                .host()
                .has_stale_metadata
                .store(true, Ordering::Relaxed);
            for partition in batch {
                partition.set_deposed(true);
            }
        }
    }
}
