//! Checks a leader's offset gaps against the other replicas. A gap that one of them can fill becomes
//! damage, and is repaired as such. Followers check their gaps when they fetch.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_data_plane::context::Broker;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::topic_partition::TopicPartition;

use super::RETRY_BACKOFF;
use super::peer::Peer;

/// Short, because readers skip a hole until it is found.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

struct GapCheck {
    name: TopicPartition,
    /// The replicas that the log has been compared with.
    compared: Vec<i32>,
    failures: u32,
    not_before: Instant,
}

pub(in crate::node) async fn run(broker: Arc<Broker>) {
    let mut checks = Vec::new();
    loop {
        let new = std::mem::take(&mut *broker.replicas.host().repairs.logs_with_gaps.lock());
        checks.extend(new.into_iter().map(|name| GapCheck { name, compared: Vec::new(), failures: 0, not_before: Instant::now() }));
        if !checks.is_empty() {
            let broker = Arc::clone(&broker);
            let unfinished = spawn_blocking(move || {
                checks.retain_mut(|check| Instant::now() < check.not_before || !check.advance(&broker));
                checks
            });
            checks = unfinished.await.unwrap_or_default();
        }
        tokio::time::sleep(if checks.is_empty() { IDLE_INTERVAL } else { CHECK_INTERVAL }).await;
    }
}

impl GapCheck {
    /// Asks the running replicas if this broker leads. Returns whether the check is done. Blocks.
    fn advance(&mut self, broker: &Broker) -> bool {
        let Some(log) = broker.replicas.log_dirs().log(&self.name) else { return true };
        let Ok(partition) = broker.replicas.partition(&self.name.topic, self.name.partition) else { return false };
        // A tiered log first looks for the records in remote storage.
        if !partition.is_leader() || log.has_unchecked_gaps() || log.is_frozen() {
            return false;
        }
        let mut peers = Peer::all(broker, &partition);
        peers.retain(|peer| !self.compared.contains(&peer.id));
        for peer in peers.iter().filter(|peer| peer.is_running()) {
            if log.find_holes(peer, |hole| partition.forget_gap(hole.end)).is_ok() {
                self.compared.push(peer.id);
            } else {
                self.not_before = Instant::now() + RETRY_BACKOFF.exact(self.failures);
                self.failures += 1;
            }
        }
        peers.is_empty()
    }
}
