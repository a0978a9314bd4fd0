//! The state of a running herder. The sibling modules add its methods.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_connect_core::storage::{ConfigState, ConfigStore, StatusStore};
use ottla_connect_worker::Worker;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::error::{HerderError, Result};
use super::membership::Membership;
use super::reports::StatusReporter;
use super::schedule::Schedule;
use super::settings::{ClusterSettings, HerderContext};

/// The timeout for config topic reads and writes, and for waiting out a rebalance.
pub(super) const CONFIG_TIMEOUT: Duration = Duration::from_secs(30);

/// Lock order: borrow `schedule` before the other fields, never after them.
pub(super) struct Core {
    pub(super) context: Arc<HerderContext>,
    /// `None` in standalone mode.
    pub(super) cluster: Option<Arc<ClusterSettings>>,
    pub(super) worker: Arc<Worker>,
    pub(super) configs: Arc<ConfigStore>,
    pub(super) statuses: Arc<StatusStore>,
    pub(super) reports: Arc<StatusReporter>,
    pub(super) schedule: watch::Sender<Schedule>,
    pub(super) membership: watch::Sender<Membership>,
    /// A lock for each connector whose tasks are being fenced.
    pub(super) fencings: Mutex<BTreeMap<String, Weak<Mutex<()>>>>,
}

impl Core {
    pub(super) async fn latest_configs(&self, limit: Duration) -> Result<Arc<ConfigState>> {
        Ok(timeout(limit, self.configs.refresh())
            .await
            .map_err(|_| timeout_error(limit))??)
    }
}

pub(super) fn timeout_error(limit: Duration) -> HerderError {
    HerderError::Failed(format!(
        "the config topic was not available within {} ms; check the brokers",
        limit.as_millis()
    ))
}
