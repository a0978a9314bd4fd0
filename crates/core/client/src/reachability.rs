//! Detects a cluster that answers at its bootstrap address but advertises addresses that the client
//! cannot reach, as behind a port mapping.
//!
//! Invariant: once an unmapped advertised address has worked, later failures are treated as outages
//! rather than misconfiguration.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

/// The maximum number of remembered addresses; a broker may get a new one at each restart.
const MAX_ADDRESSES: usize = 1000;

/// Advertised addresses that the client cannot reach although the cluster is up.
#[derive(Clone, Debug)]
pub struct UnreachableListeners {
    /// The actual address of the bootstrap server that answers.
    pub bootstrap: String,
    /// One of the unreachable advertised addresses.
    pub advertised: String,
    /// The connection error for that address.
    pub reason: String,
    /// The number of brokers in the cluster.
    pub brokers: usize,
}

/// The outcomes of one client's attempts to connect. All addresses are `host:port`.
#[derive(Debug, Default)]
pub struct Reachability(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    bootstrap: Option<String>,
    reached: BTreeSet<String>,
    failed: BTreeMap<String, String>,
    brokers: Brokers,
    is_reported: bool,
}

/// The brokers in the metadata at the time of a failure.
#[derive(Debug, Default)]
pub(crate) struct Brokers {
    /// The advertised addresses without a mapping.
    pub(crate) unmapped: BTreeSet<String>,
    pub(crate) mapped: usize,
    pub(crate) total: usize,
}

impl Reachability {
    pub(crate) fn bootstrap_answered(&self, server: String) {
        self.0.lock().bootstrap = Some(server);
    }

    /// Records that the whole cluster is down, which explains all failures so far.
    pub(crate) fn bootstrap_failed(&self) {
        let mut state = self.0.lock();
        state.bootstrap = None;
        state.failed.clear();
    }

    pub(crate) fn forget_brokers(&self) {
        let mut state = self.0.lock();
        state.reached.clear();
        state.failed.clear();
    }

    pub(crate) fn reached(&self, server: &str) {
        let mut state = self.0.lock();
        state.failed.remove(server);
        if state.reached.len() < MAX_ADDRESSES {
            state.reached.insert(server.to_owned());
        }
    }

    pub(crate) fn failed(&self, server: String, reason: String, brokers: Brokers) {
        let mut state = self.0.lock();
        state.failed.entry(server).or_insert(reason);
        state
            .failed
            .retain(|server, _| brokers.unmapped.contains(server));
        state.brokers = brokers;
    }

    /// Returns whether any advertised address has ever worked.
    pub(crate) fn has_reached_broker(&self) -> bool {
        !self.0.lock().reached.is_empty()
    }

    /// Returns whether the client has ever been connected to this address.
    pub fn has_reached(&self, server: &str) -> bool {
        let state = self.0.lock();
        state.reached.contains(server) || state.bootstrap.as_deref() == Some(server)
    }

    /// Returns the unreachable advertised listeners, unless an outage explains the failures.
    pub fn diagnosis(&self) -> Option<UnreachableListeners> {
        let state = self.0.lock();
        let bootstrap = state.bootstrap.clone()?;
        let (advertised, reason) = state.failed.first_key_value()?;
        let Brokers {
            unmapped,
            mapped,
            total,
        } = &state.brokers;
        let has_worked = unmapped.contains(&bootstrap) || !unmapped.is_disjoint(&state.reached);
        // The bootstrap broker is up, so if all addresses failed, its advertised one is wrong.
        let have_all_failed = state.failed.len() == unmapped.len() && state.reached.is_empty();
        let lacks_mapping = *mapped > 0;
        (!has_worked && (have_all_failed || lacks_mapping)).then(|| UnreachableListeners {
            bootstrap,
            advertised: advertised.clone(),
            reason: reason.clone(),
            brokers: *total,
        })
    }

    /// Like [`Reachability::diagnosis`], but returns the diagnosis only once.
    pub fn unreported_diagnosis(&self) -> Option<UnreachableListeners> {
        self.diagnosis()
            .filter(|_| !std::mem::replace(&mut self.0.lock().is_reported, true))
    }
}
