//! The trait and context shared by source and sink connectors.
//!
//! Source: `Connector`, `SourceTaskContext`, `SinkTaskContext`.

use std::any::Any;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::config::{Config, ConfigProblem, Properties};
use crate::gauges::{GaugeSlot, Gauges};
use crate::ledger::{Discrepancy, Ledger};
use crate::snapshots::{SnapshotProgress, SnapshotRequest, Snapshots};
use crate::{ConnectError, Result};

/// The runtime context that the worker passes to a connector or task.
#[derive(Clone)]
#[non_exhaustive]
pub struct Context {
    pub connector: String,
    /// The task id, or `None` in the connector's own context.
    pub task: Option<u32>,
    /// Whether the worker writes a source's records and offsets in transactions.
    pub exactly_once: bool,
    /// The properties of an admin client of the worker's cluster. They may hold secrets.
    pub admin: Properties,
    warn: Arc<dyn Fn(&str) + Send + Sync>,
    ledger: Option<Arc<dyn Ledger>>,
    snapshots: Option<Arc<dyn Snapshots>>,
    gauges: Arc<GaugeSlot>,
}

impl Context {
    /// Creates a context. `warn` receives the messages passed to [`Context::warn`].
    pub fn new(
        connector: impl Into<String>,
        task: Option<u32>,
        warn: impl Fn(&str) + Send + Sync + 'static,
    ) -> Context {
        let connector = connector.into();
        let admin = Properties::new();
        let warn = Arc::new(warn);
        Context {
            connector,
            task,
            exactly_once: false,
            admin,
            warn,
            ledger: None,
            snapshots: None,
            gauges: Arc::default(),
        }
    }

    /// Reports a non-fatal problem. It is logged, and the status shows the latest one.
    pub fn warn(&self, message: &str) {
        (self.warn)(message);
    }
}

/// Methods for the built-in connectors only.
impl Context {
    pub fn with_ledger(self, ledger: Arc<dyn Ledger>) -> Context {
        Context {
            ledger: Some(ledger),
            ..self
        }
    }

    pub fn with_snapshots(self, snapshots: Arc<dyn Snapshots>) -> Context {
        Context {
            snapshots: Some(snapshots),
            ..self
        }
    }

    pub fn with_gauges(self, gauges: Arc<GaugeSlot>) -> Context {
        Context { gauges, ..self }
    }

    /// Returns the gauges of this connector or task, creating them with `make` on first use. They
    /// survive failures and restarts, until it leaves the worker or its config changes.
    ///
    /// Panics if an earlier call has made gauges of another type.
    pub fn gauges<G: Gauges>(&self, make: impl FnOnce() -> G) -> Arc<G> {
        let kept: Arc<dyn Gauges> = Arc::clone(self.gauges.get_or_init(|| Arc::new(make())));
        let kept: Arc<dyn Any + Send + Sync> = kept;
        kept.downcast()
            .unwrap_or_else(|_| panic!("a connector or task has one type of gauges"))
    }

    /// Records an altered value or a missed change in the ledger, at a source or topic offset. The
    /// first occurrence is also a warning. The worker persists a new entry before any later offset,
    /// so call this before passing the record on.
    pub fn record(&self, discrepancy: &Discrepancy, offset: &dyn Display) {
        self.enter(discrepancy, Some(offset));
    }

    /// Records an ongoing problem in the ledger. Repeated calls count once.
    pub fn note(&self, discrepancy: &Discrepancy) {
        self.enter(discrepancy, None);
    }

    fn enter(&self, discrepancy: &Discrepancy, offset: Option<&dyn Display>) {
        match &self.ledger {
            Some(ledger) => ledger.enter(discrepancy, offset),
            None => self.warn(&discrepancy.to_string()),
        }
    }

    /// Returns the unfinished snapshot requests, oldest first. Requests survive task restarts. This
    /// only takes a lock, so it is cheap enough to call for each batch.
    pub fn snapshot_requests(&self) -> Vec<SnapshotRequest> {
        self.snapshots
            .as_ref()
            .map(|snapshots| snapshots.requests())
            .unwrap_or_default()
    }

    /// Returns the ids of cancelled snapshots. The task must abort them and report them as failed.
    pub fn cancelled_snapshots(&self) -> Vec<String> {
        self.snapshots
            .as_ref()
            .map(|snapshots| snapshots.cancelled())
            .unwrap_or_default()
    }

    /// Publishes a snapshot's progress in the status, including snapshots started by a signal.
    pub fn report_snapshot(&self, request: &SnapshotRequest, progress: SnapshotProgress) {
        if let Some(snapshots) = &self.snapshots {
            snapshots.report(request, progress);
        }
    }
}

/// Validates a config and splits the work into tasks. The worker creates a new instance for each
/// validation, connector start and task start, so only `task_configs` can keep state.
#[async_trait]
pub trait Connector: Send + Sync {
    /// Validates a config whose keys are each valid. It may query, but not change, the external
    /// system.
    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        self.problems(config)
    }

    /// The offline part of `validate`. For built-in connectors only.
    fn problems(&self, _config: &Config) -> Vec<ConfigProblem> {
        Vec::new()
    }

    /// Returns the extra properties of each task, for at most `max_tasks` tasks (by default one).
    /// They are stored and displayed, so they must not contain secrets.
    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        _max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new()])
    }

    /// Returns the interval between calls to `task_configs`. Tasks restart if the result changes.
    fn refresh_interval(&self, _config: &Config) -> Option<Duration> {
        None
    }

    /// Completes only if the connector fails, like Java's `raiseError`. Its tasks keep running.
    /// Cancelled for each call to `task_configs`. For built-in connectors only.
    async fn raised_error(&self, _config: &Config) -> ConnectError {
        std::future::pending().await
    }
}
