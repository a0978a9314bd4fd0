//! The parts of a herder that has started. The files beside this one add what it does with them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_connect_core::storage::{ConfigState, ConfigStore, StatusStore};
use ottla_connect_worker::Worker;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::error::{HerderError, Result};
use super::membership::Membership;
use super::reports::Reports;
use super::schedule::Schedule;
use super::settings::{ClusterSettings, Surroundings};

/// The time for reading or writing the config topic, and for a rebalance that a request waits for.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Code that has `schedule` borrowed may borrow the others, and never the other way round.
pub(super) struct Core {
    pub(super) surroundings: Arc<Surroundings>,
    /// `None` in standalone mode.
    pub(super) cluster: Option<Arc<ClusterSettings>>,
    pub(super) worker: Arc<Worker>,
    pub(super) configs: Arc<ConfigStore>,
    pub(super) statuses: Arc<StatusStore>,
    pub(super) reports: Arc<Reports>,
    pub(super) schedule: watch::Sender<Schedule>,
    pub(super) membership: watch::Sender<Membership>,
    /// A lock for each connector whose tasks are being fenced.
    pub(super) fencings: Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

impl Core {
    /// Returns the configs with all that was written before this call.
    pub(super) async fn latest_configs(&self, limit: Duration) -> Result<Arc<ConfigState>> {
        Ok(timeout(limit, self.configs.refresh()).await.map_err(|_| too_slow(limit))??)
    }
}

pub(super) fn too_slow(limit: Duration) -> HerderError {
    HerderError::Failed(format!("the config topic was not available within {} ms; check the brokers", limit.as_millis()))
}
