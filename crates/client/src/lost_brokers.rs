//! The brokers that a client cannot reach at the moment. Tools report them to their users.
//!
//! A broker counts as lost from a failed connection attempt until the next successful one. A
//! disconnect followed by an immediate reconnect is not reported.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Notify, watch};

use super::conn::{ConnectError, ConnectFailures, Disconnect};
use super::reachability::Reachability;

/// Why each lost broker cannot be reached, by its address (`host:port`).
pub type LostBrokers = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct LostBrokerTracker {
    now: watch::Sender<LostBrokers>,
    /// Notified when a connection ends unexpectedly.
    pub(super) broken: Notify,
    pub(super) reachability: Arc<Reachability>,
}

impl LostBrokerTracker {
    pub(super) fn subscribe(&self) -> watch::Receiver<LostBrokers> {
        self.now.subscribe()
    }

    pub(super) fn is_lost(&self, server: &str) -> bool {
        self.now.borrow().contains_key(server)
    }

    /// Marks a broker as unreachable. The first reason is kept until it is reachable again.
    pub(super) fn lost(&self, server: &str, failures: &ConnectFailures) {
        self.now.send_if_modified(|lost| {
            let is_new = !lost.contains_key(server);
            if is_new {
                lost.insert(server.to_owned(), reason(failures));
            }
            is_new
        });
    }

    pub(super) fn found(&self, server: &str) {
        self.reachability.reached(server);
        self.now
            .send_if_modified(|lost| lost.remove(server).is_some());
    }
}

/// Returns the distinct failure reasons of all addresses.
pub(super) fn reason(failures: &ConnectFailures) -> String {
    let mut reasons: Vec<String> = Vec::new();
    for failure in &failures.failures {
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
