//! The herder's lifecycle: startup, main loop and shutdown.
//!
//! Source: `DistributedHerder.run`, `DistributedHerder.halt`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use ottla_client_core::retry::Backoff;
use ottla_client_core::{BoxFuture, ClientKind, Cluster, Group};
use ottla_connect_api::{ErrorKind, Properties, Result};
use ottla_connect_core::config::client_config;
use ottla_connect_core::storage::{
    ConfigEvent, ConfigStore, LogClients, MapFile, StatusStore, client_failure,
};
use ottla_connect_worker::Worker;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::core::Core;
use super::group::lease::Lease;
use super::group::member::Member;
use super::membership::{Leader, Membership};
use super::reports::StatusReporter;
use super::schedule::Schedule;
use super::settings::ClusterSettings;
use super::{Herder, Phase};

const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

type ConfigEvents = mpsc::UnboundedReceiver<ConfigEvent>;

impl Herder {
    /// Runs the worker until `stop` completes, then stops all jobs and leaves the group. Waits for
    /// unreachable brokers, but fails on misconfiguration such as a multi-partition config topic.
    pub(crate) fn run<'a>(
        self: &'a Arc<Herder>,
        mut stop: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            let started = tokio::select! {
                started = self.start_with_retries() => started.map(Some),
                () = &mut stop => Ok(None),
            };
            let result = match started {
                Ok(Some((core, notices, cluster))) => {
                    self.work(&core, notices, cluster, stop).await
                }
                other => other.map(drop).map_err(anyhow::Error::from),
            };
            self.phase.send_replace(Phase::Stopped);
            result
        })
    }

    async fn start_with_retries(&self) -> Result<(Arc<Core>, ConfigEvents, Option<Cluster>)> {
        let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        let mut failures = 0_u32;
        loop {
            match self.start().await {
                Err(error) if error.kind() == ErrorKind::Retriable => {
                    let reason = error.to_string();
                    let previous = self.phase.send_replace(Phase::Starting(reason.clone()));
                    if !matches!(previous, Phase::Starting(last) if last == reason) {
                        warn!("{reason}; trying again");
                    }
                    sleep(backoff.pause(failures)).await;
                    failures = failures.saturating_add(1);
                }
                result => return result,
            }
        }
    }

    async fn start(&self) -> Result<(Arc<Core>, ConfigEvents, Option<Cluster>)> {
        let (sender, notices) = mpsc::unbounded_channel();
        let (cluster, (configs, statuses), mut schedule, leader) = match &self.cluster {
            None => {
                let file = MapFile::ledgers_file(
                    self.config.values().string("offset.storage.file.filename"),
                );
                let stores = (
                    ConfigStore::in_memory(sender),
                    StatusStore::standalone(file).await?,
                );
                (
                    None,
                    stores,
                    Schedule::standalone(),
                    Leader::This { term: 0 },
                )
            }
            Some(settings) => {
                let leader = Leader::Unknown(format!(
                    "this worker is joining the group {}",
                    settings.group.group_id
                ));
                (
                    Some(self.connect().await?),
                    self.open_stores(settings, sender).await?,
                    Schedule::distributed(),
                    leader,
                )
            }
        };
        schedule.announce(self.context.announced.clone());

        let membership = watch::Sender::new(Membership::new(leader));
        let configs = Arc::new(configs);
        let statuses = Arc::new(statuses);
        let worker_id = self.context.worker_id.clone();
        let reports = Arc::new(StatusReporter::new(
            worker_id,
            Arc::clone(&configs),
            Arc::clone(&statuses),
            membership.subscribe(),
        ));

        let core = Core {
            context: Arc::clone(&self.context),
            cluster: self.cluster.clone(),
            worker: Worker::start(
                Arc::clone(&self.config),
                Arc::clone(&self.plugins),
                reports.clone(),
                Arc::clone(&statuses),
            )
            .await?,
            configs,
            statuses,
            reports,
            schedule: watch::Sender::new(schedule),
            membership,
            fencings: Default::default(),
        };

        Ok((Arc::new(core), notices, cluster))
    }

    fn client_properties(&self, kind: ClientKind, client_id: &str) -> Properties {
        let mut properties = self.config.client_properties(kind);
        properties.insert("client.id".to_owned(), client_id.to_owned());
        properties
    }

    async fn connect(&self) -> Result<Cluster> {
        let own_id = format!("connect-{}", self.context.worker_id);
        let id = self
            .config
            .values()
            .optional("client.id")
            .unwrap_or(&own_id);
        let config = client_config(
            ClientKind::Admin,
            &self.client_properties(ClientKind::Admin, id),
        )?;
        Cluster::connect(&config, id)
            .await
            .map_err(|error| client_failure("cannot reach the brokers", &error))
    }

    async fn open_stores(
        &self,
        settings: &ClusterSettings,
        notices: mpsc::UnboundedSender<ConfigEvent>,
    ) -> Result<(ConfigStore, StatusStore)> {
        let group = &settings.group.group_id;
        let base = self
            .config
            .values()
            .optional("client.id")
            .map_or_else(|| group.clone(), |id| format!("{group}-{id}"));

        let [of_configs, of_statuses] = ["configs", "statuses"].map(|store| {
            let of = |kind| self.client_properties(kind, &format!("{base}-{store}"));
            LogClients {
                admin: of(ClientKind::Admin),
                consumer: of(ClientKind::Consumer),
                producer: Some(of(ClientKind::Producer)),
            }
        });

        let transactional_id = self
            .config
            .transactional_leader()
            .then(|| format!("connect-cluster-{group}"));
        let config_topic = self.config.internal_topic("config");
        let status_topic = self.config.internal_topic("status");
        let configs = ConfigStore::open(
            &config_topic,
            &of_configs,
            transactional_id.as_deref(),
            notices,
        );
        tokio::try_join!(configs, StatusStore::open(&status_topic, &of_statuses))
    }

    /// Runs until `stop` completes or a fatal error occurs, and then halts the jobs.
    async fn work(
        &self,
        core: &Arc<Core>,
        notices: ConfigEvents,
        cluster: Option<Cluster>,
        stop: BoxFuture<'_, ()>,
    ) -> anyhow::Result<()> {
        let mut reconciler = JoinSet::new();
        reconciler.spawn(Arc::clone(core).publish_task_configs());
        reconciler.spawn(Arc::clone(core).track_task_secrets());
        self.phase.send_replace(Phase::Running(Arc::clone(core)));

        let working = async {
            tokio::select! {
                error = core.follow_configs(notices) => Err(error),
                () = stop => Ok(()),
            }
        };
        // A standalone worker has no group to join.
        let Some((settings, cluster)) = self.cluster.as_deref().zip(cluster) else {
            let result = working.await;
            self.halt(core).await;
            return result;
        };

        reconciler.spawn(Arc::clone(&core.statuses).run_write_loop());
        reconciler.spawn(Arc::clone(core).reconcile_statuses());
        reconciler.spawn(Arc::clone(core).run_leader_loop());
        let lease = Lease::new(core, cluster.clone(), &settings.group);
        let mut group = Group::new(cluster, settings.group.clone());

        let keeping = async {
            // Only the default client id of a worker with a listener contains its address.
            let is_recognizable = self.config.values().optional("client.id").is_none()
                && self.context.leader_client.is_some();
            let removing = async {
                if is_recognizable {
                    lease.remove_predecessor().await;
                }
            };
            tokio::join!(lease.keep(), removing, self.warn_unless_joined(settings));
            pending().await
        };

        let being_member = async {
            let mut member = Member::new(core, settings, &lease);
            let ended = tokio::select! {
                () = group.work(&mut member) => None,
                result = working => Some(result),
            };
            self.halt(core).await;
            ended.unwrap_or_else(|| Err(anyhow!(member.refusal.unwrap_or_default())))
        };

        // Keep the lease while tasks stop, so that no other worker starts them too early.
        let result = tokio::select! {
            result = being_member => result,
            result = keeping => result,
        };
        group.leave("the worker is stopping").await;
        result
    }

    /// The client retries joins silently, so the user would otherwise see no cause.
    async fn warn_unless_joined(&self, settings: &ClusterSettings) {
        if timeout(2 * settings.group.session_timeout, self.ready())
            .await
            .is_err()
        {
            warn!(
                "this worker is still joining the group {}; check that the topic \
                 __consumer_offsets is available, which needs as many brokers as \
                 offsets.topic.replication.factor says",
                settings.group.group_id
            );
        }
    }

    async fn halt(&self, core: &Arc<Core>) {
        self.phase.send_replace(Phase::Stopped);
        core.reschedule(&mut Schedule::revoke_all);
        core.settle(&|_| true).await;
        core.worker.stop().await;
        let _ = timeout(FLUSH_TIMEOUT, core.statuses.flush()).await;
    }
}
