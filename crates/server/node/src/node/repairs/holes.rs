//! Checks a log's offset gaps against the other replicas. A gap that one of them can fill becomes
//! damage, and is repaired as such. If that fails, a follower truncates its log at the gap.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_data_plane::context::Broker;
use ottla_log::storage::damage::Damage;
use ottla_log::storage::log::Log;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::topic_partition::TopicPartition;

use super::RETRY_BACKOFF;
use super::peer::Peer;

/// Short, because readers skip a hole until it is found.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a follower tries to compare its gaps with the leader before it truncates instead.
const MAX_FOLLOWER_ATTEMPTS: u32 = 5;

struct GapCheck {
    name: TopicPartition,
    /// The replicas that the log has been compared with.
    compared: Vec<i32>,
    /// The replicas that have answered without the missing records. They may get them later.
    lacking: Vec<i32>,
    failures: u32,
    not_before: Instant,
}

pub(in crate::node) async fn run(broker: Arc<Broker>) {
    let mut checks = Vec::new();
    loop {
        let new = std::mem::take(&mut *broker.replicas.host().repairs.logs_with_gaps.lock());
        checks.extend(new.into_iter().map(|name| GapCheck {
            name,
            compared: Vec::new(),
            lacking: Vec::new(),
            failures: 0,
            not_before: Instant::now(),
        }));

        if !checks.is_empty() {
            let broker = Arc::clone(&broker);
            let unfinished = spawn_blocking(move || {
                checks.retain_mut(|check| {
                    let is_done = Instant::now() >= check.not_before && check.advance(&broker);
                    !is_done
                });
                checks
            });
            checks = unfinished.await.unwrap_or_default();
        }

        let pause = if checks.is_empty() {
            IDLE_INTERVAL
        } else {
            CHECK_INTERVAL
        };
        tokio::time::sleep(pause).await;
    }
}

fn has_holes(log: &Log) -> bool {
    log.damage().iter().any(Damage::is_hole)
}

/// Handles a repair that keeps failing. A follower truncates at its holes instead, unless that
/// would fill its disk. A leader lets readers skip them while it has no source. Blocks.
pub(super) fn abandon_repair(broker: &Broker, name: &TopicPartition, has_no_source: bool) {
    let Some(log) = broker
        .replicas
        .log_dirs()
        .log(name)
        .filter(|log| has_holes(log))
    else {
        return;
    };
    let Ok(partition) = broker.replicas.partition(&name.topic, name.partition) else {
        return;
    };

    // Otherwise the repair is tried again, and its failure stays reported.
    let gives_up = if partition.is_leader() {
        has_no_source && log.damage().iter().all(Damage::is_hole)
    } else {
        !log.lacks_space_to_refetch()
    };
    if gives_up {
        partition.end_hole_repair();
        log.forget_holes();
    }
}

impl GapCheck {
    /// A leader asks all running replicas, and a follower its leader.
    /// Returns whether the check is done. Blocks.
    fn advance(&mut self, broker: &Broker) -> bool {
        let Some(log) = broker.replicas.log_dirs().log(&self.name) else {
            return true;
        };

        let Ok(partition) = broker
            .replicas
            .partition(&self.name.topic, self.name.partition)
        else {
            return false;
        };

        // Wait until the holes that were already found are repaired.
        if has_holes(&log) {
            return false;
        }

        // A tiered log first looks for the records in remote storage.
        if log.has_unchecked_gaps() || log.is_frozen() {
            partition.end_hole_repair();
            return false;
        }

        let mut peers = Peer::all(broker, &partition);
        // A follower compares its log only with the leader's, and gives up after repeated failures.
        if let Some((leader, _)) = partition.leader_to_follow()
            && partition.awaits_hole_repair()
        {
            let is_compared = log.is_tiered()
                || peers
                    .iter()
                    .filter(|peer| peer.id == leader)
                    .all(|peer| self.compare(&log, peer));
            if !has_holes(&log) && (is_compared || self.failures >= MAX_FOLLOWER_ATTEMPTS) {
                partition.end_hole_repair();
            }
        }

        if !partition.is_leader() {
            return false;
        }

        peers.retain(|peer| !self.compared.contains(&peer.id));
        for peer in peers.iter().filter(|peer| peer.is_running()) {
            // Ask a source again later, because the repair may be abandoned.
            if self.compare(&log, peer) && !has_holes(&log) {
                self.compared.push(peer.id);
            } else if peer.has_read() && !has_holes(&log) && !self.lacking.contains(&peer.id) {
                self.lacking.push(peer.id);
            }
        }

        let image = broker.image();
        let is_awaited = |id: &i32| {
            image.cluster.broker(*id).is_some()
                && !self.compared.contains(id)
                && !self.lacking.contains(id)
        };
        let ids = peers.iter().map(|peer| peer.id);
        partition.set_awaited_replicas(ids.filter(is_awaited).collect());

        if peers.is_empty() {
            partition.end_hole_repair();
        }

        peers.is_empty()
    }

    /// Records the holes that `peer` can fill. Returns false and backs off after a failure.
    fn compare(&mut self, log: &Log, peer: &Peer<'_>) -> bool {
        let is_compared = log.find_holes(peer).is_ok();
        if !is_compared {
            self.not_before = Instant::now() + RETRY_BACKOFF.exact(self.failures);
            self.failures += 1;
        }
        is_compared
    }
}
