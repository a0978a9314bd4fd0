//! Asks other brokers whether an overdue one has left the cluster, and gives it up if so.
//!
//! Only the controller decides that a broker is gone, by fencing it, which removes it from Metadata
//! responses. So a broker that is merely slow is never given up. One response may be stale, so it
//! takes a second broker's, or else a failed attempt to connect to the overdue broker.
//!
//! Giving up closes connections and nothing else. Their requests end as after any disconnect, with
//! an unknown outcome, so the rules for idempotence and transactions apply unchanged.
//!
//! Invariants: one check runs at a time, for all overdue brokers. A check reports no broker itself,
//! so checks end when no caller waits.
//!
//! Differs: Kafka's client waits for `request.timeout.ms`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_wire::protocol::messages::{MetadataRequest, MetadataResponse};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::{AutoCreate, Cluster, Inner, Topics, metadata_request};
use crate::liveness::CHECK_INTERVAL;
use crate::metadata::Broker;
use crate::pool::{Use, connect_any};

/// How long a broker has for its response before the next one is asked. It must be below
/// [`crate::liveness::OVERDUE_AFTER`].
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of brokers that are tried for one response.
const MAX_ASKED: usize = 3;

#[derive(Default)]
pub(super) struct Departures {
    /// The brokers that were reported since the last check began.
    overdue: Mutex<BTreeMap<i32, Broker>>,
    /// The brokers that were given up, and have not been in the metadata since.
    given_up: Mutex<BTreeSet<i32>>,
    /// Locked by the task that checks.
    checking: Arc<tokio::sync::Mutex<()>>,
}

impl Departures {
    /// Notes the brokers of a metadata refresh.
    pub(super) fn note_listed(&self, response: &MetadataResponse) {
        self.given_up.lock().retain(|id| !lists(response, *id));
    }
}

fn lists(response: &MetadataResponse, broker_id: i32) -> bool {
    response
        .brokers
        .iter()
        .any(|broker| broker.node_id == broker_id)
}

/// Adds a broker to the next check, and starts the task that checks unless it is running.
pub(super) fn check_soon(weak: &Weak<Inner>, broker: &Broker) {
    // The list of controllers also has those that are down.
    let Some(inner) = weak.upgrade().filter(|inner| !inner.controllers) else {
        return;
    };
    let departures = &inner.departures;
    departures.overdue.lock().insert(broker.id, broker.clone());
    let Ok(checking) = Arc::clone(&departures.checking).try_lock_owned() else {
        return;
    };

    let weak = Weak::clone(weak);
    tokio::spawn(async move {
        let _checking = checking;
        while let Some(inner) = weak.upgrade() {
            let overdue = std::mem::take(&mut *inner.departures.overdue.lock());
            if overdue.is_empty() {
                return;
            }
            Cluster::from_inner(inner).check_departures(overdue).await;
            sleep(CHECK_INTERVAL).await;
        }
    });
}

impl Cluster {
    async fn check_departures(&self, mut overdue: BTreeMap<i32, Broker>) {
        let incarnation = self.incarnation();

        // All brokers can be overdue at once, because leaders wait for a lost follower. So those
        // are asked too, but last, and not only about themselves.
        let mut others = self.ranked_brokers();
        others.retain(|other| overdue.keys().any(|id| *id != other.id));
        others.sort_by_key(|other| overdue.contains_key(&other.id));
        let Some((first_id, first)) = self.ask_any(&others).await else {
            return;
        };
        overdue.retain(|id, _| !lists(&first, *id));
        if overdue.is_empty() {
            return;
        }

        others.retain(|other| other.id != first_id && lists(&first, other.id));
        let second = self.ask_any(&others).await;
        if let Some((_, second)) = &second {
            overdue.retain(|id, _| !lists(second, *id));
        }

        for broker in overdue.values() {
            // A proxy may name a coordinator that it never lists, so a broker that responds is
            // given up at most once.
            let is_confirmed =
                second.is_some() && self.inner.departures.given_up.lock().insert(broker.id);
            let is_gone = is_confirmed || !self.accepts_connections(broker).await;
            if is_gone && self.incarnation() == incarnation {
                self.give_up(broker);
            }
        }
    }

    /// Returns the id and the response of the first of `brokers` that lists the cluster in time.
    /// It bypasses the shared refresh, which may itself be waiting for the lost broker.
    async fn ask_any(&self, brokers: &[Broker]) -> Option<(i32, MetadataResponse)> {
        for broker in brokers.iter().take(MAX_ASKED) {
            if let Ok(Some(response)) = timeout(ASK_TIMEOUT, self.ask(broker.clone())).await
                && !response.brokers.is_empty()
            {
                return Some((broker.id, response));
            }
        }
        None
    }

    async fn ask(&self, broker: Broker) -> Option<MetadataResponse> {
        let port = u16::try_from(broker.port).ok()?;
        let cluster = self.clone();
        // A login to a distant broker outlasts this call, and serves the next check.
        let connecting = tokio::spawn(async move {
            let pool = &cluster.inner.pool;
            let connecting = pool.connection(&broker, Use::General, port, |connection, limit| {
                cluster.check_identity(&broker, connection, limit)
            });
            timeout(2 * pool.options().setup_timeout, connecting).await
        });

        let connection = connecting.await.ok()?.ok()?.ok()?;
        let version = connection.version_of::<MetadataRequest>().ok()?;
        let request = metadata_request(Topics::None, AutoCreate::Never, version);
        connection.send(&request).await.ok()
    }

    async fn accepts_connections(&self, broker: &Broker) -> bool {
        let pool = &self.inner.pool;
        let servers = [(broker.host.clone(), broker.port as u16)];
        connect_any(&servers, pool.options(), pool.credentials())
            .await
            .is_ok()
    }

    fn give_up(&self, broker: &Broker) {
        tracing::warn!(
            "broker {} at {}:{} does not respond and has left the cluster; continuing without it",
            broker.id,
            broker.host,
            broker.port
        );

        // Remove it first, so that the retries look for its successors.
        self.replace(|metadata| {
            let mut next = metadata.clone();
            next.brokers.remove(&broker.id).map(|_| next)
        });
        self.inner.departures.overdue.lock().remove(&broker.id);
        self.inner.pool.liveness.announce_departure(broker.id);
    }
}
