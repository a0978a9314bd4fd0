//! The herder keeps the configs and statuses of connectors, and decides what its worker runs.
//!
//! Requests write to the config store. The [`schedule`] starts and stops jobs to match the stored
//! configs and the [`group`] assignment. A standalone herder uses in-memory stores and owns all
//! jobs.
//!
//! Source: `AbstractHerder`, `StandaloneHerder`, `DistributedHerder`.

mod applied_secrets;
mod changes;
mod core;
mod error;
mod fencing;
mod fuzz;
mod group;
mod handover;
mod leader;
mod leader_client;
mod ledger;
mod lifecycle;
mod membership;
mod queries;
mod reconcile;
mod reports;
mod responses;
mod restarts;
mod runner;
mod schedule;
mod settings;
mod signing;
#[cfg(test)]
mod sim;

use std::sync::Arc;

use tokio::sync::watch;

use self::core::Core;
pub(crate) use self::error::HerderError;
pub use self::fuzz::fuzz;
pub(crate) use self::leader_client::{LeaderCall, LeaderClient, LeaderRequest, Signature};
use self::membership::Leader;
pub(crate) use self::responses::{ConnectorInfo, ConnectorStateInfo, Health};
use self::settings::ClusterSettings;
pub(crate) use self::settings::{HerderContext, NO_URL, SetLogLevel};
use ottla_connect_core::config::WorkerConfig;
use ottla_connect_core::plugins::Plugins;

enum Phase {
    /// Holds a description of what the herder is waiting for.
    Starting(String),
    Running(Arc<Core>),
    Stopped,
}

/// Requests wait until the herder is ready. Callers apply timeouts, and may cancel at any time.
pub(crate) struct Herder {
    config: Arc<WorkerConfig>,
    plugins: Arc<Plugins>,
    context: Arc<HerderContext>,
    /// `None` in standalone mode.
    cluster: Option<Arc<ClusterSettings>>,
    phase: watch::Sender<Phase>,
}

impl Herder {
    /// Creates a standalone herder. Call [`Herder::run`] to start it.
    pub(crate) fn standalone(
        config: Arc<WorkerConfig>,
        plugins: Arc<Plugins>,
        context: HerderContext,
    ) -> Arc<Herder> {
        Herder::new(config, plugins, context, None)
    }

    /// Creates a distributed herder. Fails if the worker config is inconsistent.
    pub(crate) fn distributed(
        config: Arc<WorkerConfig>,
        plugins: Arc<Plugins>,
        context: HerderContext,
    ) -> anyhow::Result<Arc<Herder>> {
        let cluster = Arc::new(ClusterSettings::new(&config)?);
        Ok(Herder::new(config, plugins, context, Some(cluster)))
    }

    fn new(
        config: Arc<WorkerConfig>,
        plugins: Arc<Plugins>,
        context: HerderContext,
        cluster: Option<Arc<ClusterSettings>>,
    ) -> Arc<Herder> {
        let phase = watch::Sender::new(Phase::Starting(
            "this worker is reading its configs and offsets".to_owned(),
        ));
        Arc::new(Herder {
            config,
            plugins,
            context: Arc::new(context),
            cluster,
            phase,
        })
    }

    async fn core(&self) -> error::Result<Arc<Core>> {
        match self
            .phase
            .subscribe()
            .wait_for(|phase| !matches!(phase, Phase::Starting(_)))
            .await
            .as_deref()
        {
            Ok(Phase::Running(core)) => Ok(Arc::clone(core)),
            _ => Err(HerderError::Failed("Worker is shutting down".to_owned())),
        }
    }

    /// Returns the core, or `None` if the herder has not started yet.
    fn started(&self) -> Option<Arc<Core>> {
        if let Phase::Running(core) = &*self.phase.borrow() {
            Some(Arc::clone(core))
        } else {
            None
        }
    }

    /// Waits until the herder has started and joined its group. Hangs if `run` exits first.
    pub(crate) async fn ready(&self) {
        let Ok(core) = self.core().await else {
            return std::future::pending().await;
        };
        let _ = core
            .membership
            .subscribe()
            .wait_for(|group| group.is_member())
            .await;
    }

    /// See [`Core::replaced`].
    pub(crate) async fn replaced(&self, url: &str) {
        match self.started() {
            Some(core) => core.replaced(url).await,
            None => std::future::pending().await,
        }
    }

    /// Releases tasks waiting for a startup file's config, which is now stored or never will be.
    pub(crate) fn withdraw(&self, connector: &str) {
        if let Some(core) = self.started() {
            core.reschedule(&mut |schedule| schedule.withdraw(connector));
        }
    }

    /// Without a known leader, a worker is starting until its first generation, and then unhealthy.
    pub(crate) fn health(&self) -> Health {
        match &*self.phase.borrow() {
            Phase::Starting(reason) => Health::Starting(reason.clone()),
            Phase::Stopped => Health::Unhealthy("this worker is shutting down".to_owned()),
            Phase::Running(core) => {
                let group = core.membership.borrow();
                match &group.leader {
                    Leader::Unknown(reason) if group.generation == 0 => {
                        Health::Starting(reason.clone())
                    }
                    Leader::Unknown(reason) => Health::Unhealthy(reason.clone()),
                    _ => Health::Healthy,
                }
            }
        }
    }
}
