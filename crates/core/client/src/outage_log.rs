//! Tracks the nodes that a client or another node cannot reach. Logs each outage once per cause,
//! and again on recovery.
//!
//! A client's tracker also feeds [`super::Cluster::lost_brokers`] and the diagnosis of advertised
//! addresses, which the tools format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::conn::{ConnectError, ConnectFailure, Disconnect};
use crate::lost_brokers::LostBrokers;
use crate::reachability::Reachability;

/// Shorter outages are not logged, because the nodes of a cluster never start simultaneously.
const MIN_LOGGED_OUTAGE: Duration = Duration::from_secs(3);
/// The maximum number of causes logged per node, because a cause may contain data from that node.
const MAX_LOGGED_CAUSES: usize = 16;

#[derive(Debug)]
struct Outage {
    since: Instant,
    logged: BTreeSet<String>,
}

/// The nodes whose last request or connection attempt failed, by `host:port`.
#[derive(Debug, Default)]
pub struct OutageLog {
    outages: Mutex<BTreeMap<String, Outage>>,
    pub(crate) lost: watch::Sender<LostBrokers>,
    pub(crate) reachability: Arc<Reachability>,
}

impl OutageLog {
    /// Notes a failed attempt. `warning` names the node and the cause.
    pub fn failed(&self, (host, port): (&str, u16), warning: String) {
        self.log_failure(format!("{host}:{port}"), warning, Duration::ZERO);
    }

    pub fn succeeded(&self, (host, port): (&str, u16)) {
        // Nodes call this after each request, so avoid formatting the address.
        if !self.outages.lock().is_empty() {
            self.log_recovery(&format!("{host}:{port}"));
        }
    }

    /// Marks a broker as unreachable. Its first reason is kept until it is reachable again.
    pub(crate) fn broker_lost(&self, server: &str, failures: &[ConnectFailure]) {
        self.log_connect_failure(server, failures);
        self.lost.send_if_modified(|lost| {
            let is_new = !lost.contains_key(server);
            if is_new {
                lost.insert(server.to_owned(), reason(failures));
            }
            is_new
        });
    }

    pub(crate) fn broker_reached(&self, server: &str) {
        self.log_recovery(server);
        self.reachability.reached(server);
        self.lost
            .send_if_modified(|lost| lost.remove(server).is_some());
    }

    /// Forgets the brokers of a cluster that was replaced, because they will not return.
    pub(crate) fn forget_brokers(&self) {
        self.reachability.forget_brokers();
        self.lost.send_replace(LostBrokers::new());
    }

    pub(crate) fn log_connect_failure(&self, server: &str, failures: &[ConnectFailure]) {
        // Another cluster after an outage is usually a recreated one, which has its own warning.
        let was_logged = |outage: &Outage| !outage.logged.is_empty();
        if failures.iter().any(ConnectFailure::is_wrong_cluster)
            && self.outages.lock().get(server).is_some_and(was_logged)
        {
            return;
        }

        // An attempt that timed out has already lasted for a while.
        let waited = failures.iter().find_map(|failure| match failure.error {
            ConnectError::TimedOut(waited) => Some(waited),
            _ => None,
        });
        let warning = format!("the client cannot reach {server}: {}", reason(failures));
        self.log_failure(server.to_owned(), warning, waited.unwrap_or_default());
    }

    /// Warns once per cause if the outage has lasted long enough, and otherwise logs at debug
    /// level. `waited` is how long the failed attempt took.
    fn log_failure(&self, server: String, warning: String, waited: Duration) {
        let mut all = self.outages.lock();
        let outage = all.entry(server).or_insert_with(|| Outage {
            since: Instant::now(),
            logged: BTreeSet::new(),
        });
        let is_new = outage.since.elapsed().max(waited) >= MIN_LOGGED_OUTAGE
            && outage.logged.len() < MAX_LOGGED_CAUSES
            && outage.logged.insert(warning.clone());
        drop(all);

        if is_new {
            tracing::warn!("{warning}; it keeps trying");
        } else {
            tracing::debug!("{warning}");
        }
    }

    pub(crate) fn log_recovery(&self, server: &str) {
        let ended = self.outages.lock().remove(server);
        if ended.is_some_and(|outage| !outage.logged.is_empty()) {
            tracing::info!("the node at {server} is reachable again");
        }
    }
}

/// Returns the distinct failure reasons of all addresses.
pub(crate) fn reason(failures: &[ConnectFailure]) -> String {
    let mut reasons: Vec<String> = Vec::new();
    for failure in failures {
        let reason = match &failure.error {
            // The default message blames the configuration, but this client has connected before.
            ConnectError::Disconnected(Disconnect::ClosedAtOnce) => {
                "closes every connection at once".to_owned()
            }
            error => error.to_string(),
        };
        if !reasons.contains(&reason) {
            reasons.push(reason);
        }
    }
    reasons.join("; ")
}
