//! Logs silently retried inter-node failures once per cause, and again on recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_wire::internal::sync::Mutex;
use tokio::time::Instant;

/// Shorter outages are not logged, because the nodes of a cluster never start simultaneously.
const MIN_LOGGED_OUTAGE: Duration = Duration::from_secs(3);
/// The maximum number of causes logged per node, because a cause may contain data from that node.
const MAX_LOGGED_CAUSES: usize = 16;

#[derive(Debug)]
struct Outage {
    since: Instant,
    logged: BTreeSet<String>,
}

/// The nodes whose last request failed, by `host:port`.
#[derive(Debug, Default)]
pub struct OutageLog(Mutex<BTreeMap<String, Outage>>);

impl OutageLog {
    /// Notes a failed attempt. `warning` names the node and the cause.
    pub fn failed(&self, (host, port): (&str, u16), warning: String) {
        let mut all = self.0.lock();
        let outage = all
            .entry(format!("{host}:{port}"))
            .or_insert_with(|| Outage {
                since: Instant::now(),
                logged: BTreeSet::new(),
            });
        let is_new = outage.since.elapsed() >= MIN_LOGGED_OUTAGE
            && outage.logged.len() < MAX_LOGGED_CAUSES
            && outage.logged.insert(warning.clone());
        drop(all);
        if is_new {
            tracing::warn!("{warning}; it keeps trying");
        } else {
            tracing::debug!("{warning}");
        }
    }

    pub fn succeeded(&self, (host, port): (&str, u16)) {
        let mut all = self.0.lock();
        let ended = if all.is_empty() {
            None
        } else {
            all.remove(&format!("{host}:{port}"))
        };
        drop(all);
        if ended.is_some_and(|outage| !outage.logged.is_empty()) {
            tracing::info!("the node at {host}:{port} is reachable again");
        }
    }
}
