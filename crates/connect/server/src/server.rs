//! Starts a worker with its herder and its REST API, and stops them.
//!
//! Source: `AbstractConnectCli`, `Connect`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use hyper::StatusCode;
use ottla_client_core::{ClientKind, Cluster};
use ottla_connect_api::{Plugin, Properties};
use ottla_connect_core::config::{Mode, WorkerConfig, client_config};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_core::storage::State;
use ottla_connect_rest::bodies::NewConnector;
use ottla_connect_rest::next_attempt;
use ottla_service::colocated::child::FAILED_CONNECTORS;
use ottla_service::endpoint::Pending;
use ottla_service::logins::Users;
use ottla_wire::protocol::service_report::NEXT_ATTEMPT;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use crate::herder::{Herder, HerderContext, SetLogLevel};
use crate::java::{self, JavaSettings, JavaWorkers};
use crate::rest::{self, Backend, BoundListeners, RestServer, RouteScope};

const FAILURE_POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// How long storing a startup file's connector waits for a rebalance or a new leader.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long storing a startup file's connector waits for the Java worker.
const JAVA_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Settings {
    pub is_standalone: bool,
    pub properties: Properties,
    /// The connectors. The worker adds the converters and Kafka's transforms.
    pub plugins: Vec<Plugin>,
    /// The fallback users, if the properties define none.
    pub users: Option<Users>,
    /// How long to wait for a broker at startup.
    pub broker_timeout: Duration,
    /// The release of Kafka that the worker reports.
    pub kafka_version: &'static str,
    /// `KAFKA_CLI_COMPAT` is set.
    pub like_kafka: bool,
}

pub struct Server {
    backend: Arc<Backend>,
    serving: RestServer,
    urls: String,
    /// The herder's task. It is `None` when it has ended.
    running: Option<JoinHandle<anyhow::Result<()>>>,
    stop: oneshot::Sender<()>,
    /// The task that supervises the Java workers, and its stop signal.
    supervisor: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
}

impl Server {
    /// Returns once the ports are open. They are bound first, so a failed start creates no topic.
    ///
    /// The caller must then call [`Server::apply`] for each of `connectors`. Until then, their
    /// tasks stay idle if the stored config differs.
    pub fn start(
        settings: Settings,
        connectors: &[NewConnector],
    ) -> Pending<'static, anyhow::Result<Server>> {
        let announced = connectors
            .iter()
            .map(|connector| (connector.name.clone(), connector.config.clone()))
            .collect();
        Box::pin(async move {
            let mode = if settings.is_standalone {
                Mode::Standalone
            } else {
                Mode::Distributed
            };
            let own = java::without_keys_of_child(&settings.properties);
            let is_read_elsewhere = |key: &str| rest::is_rest_key(key) || java::is_java_key(key);
            let config = Arc::new(WorkerConfig::new(
                mode,
                own,
                &is_read_elsewhere,
                settings.like_kafka,
            )?);
            let java = JavaSettings::new(&config, &settings.properties, rest::is_rest_key)?
                .map(|java_settings| Arc::new(JavaWorkers::new(java_settings)));
            config
                .warnings()
                .iter()
                .for_each(|warning| warn!("{warning}"));

            let ports =
                BoundListeners::bind(config.values().originals(), settings.users.as_ref()).await?;
            let plugins = Arc::new(Plugins::new(settings.plugins));
            let url = ports.advertised_url().to_owned();
            // The worker id is the URL's `host:port`.
            let worker_id = url.split('/').nth(2).unwrap_or_default().to_owned();
            let set_log_level: SetLogLevel =
                Arc::new(|logger, level| _ = rest::set_level(logger, level));
            let context = HerderContext {
                worker_id: worker_id.clone(),
                url,
                leader_client: Some(ports.leader_client(&[])),
                set_log_level,
                announced,
            };

            let herder = match mode {
                Mode::Standalone => {
                    Herder::standalone(Arc::clone(&config), Arc::clone(&plugins), context)
                }
                Mode::Distributed => {
                    Herder::distributed(Arc::clone(&config), Arc::clone(&plugins), context)?
                }
            };

            let (cluster_id_sender, cluster_id) = watch::channel(None);
            let supervisor = java.clone().map(|java| {
                let (stop, stopped) = oneshot::channel();
                (
                    tokio::spawn(java::supervise(
                        java,
                        Arc::clone(&config),
                        Arc::clone(&plugins),
                        Arc::clone(&herder),
                        stopped,
                    )),
                    stop,
                )
            });

            let backend = Arc::new(Backend {
                herder,
                config,
                plugins,
                java,
                worker_id,
                kafka_version: settings.kafka_version,
                cluster_id,
            });

            let (stop, stopped) = oneshot::channel();
            let running = Some(tokio::spawn(run(
                Arc::clone(&backend),
                settings.broker_timeout,
                cluster_id_sender,
                stopped,
            )));

            Ok(Server {
                urls: ports.urls(),
                serving: ports.serve(RouteScope::All(Arc::clone(&backend))),
                backend,
                running,
                stop,
                supervisor,
            })
        })
    }

    pub fn ready(&mut self) -> Pending<'_, anyhow::Result<()>> {
        Box::pin(async move {
            let herder = Arc::clone(&self.backend.herder);
            tokio::select! {
                biased;
                error = self.failed() => Err(error),
                () = herder.ready() => Ok(()),
            }
        })
    }

    /// Completes with the cause when the worker ends by itself. Later calls never complete.
    pub fn failed(&mut self) -> Pending<'_, anyhow::Error> {
        Box::pin(async move {
            let Some(running) = &mut self.running else {
                return std::future::pending().await;
            };
            let ended = running.await;
            self.running = None;
            ended.map_or_else(
                |panic| anyhow!(panic),
                |result| {
                    result
                        .err()
                        .unwrap_or_else(|| anyhow!("the worker has stopped"))
                },
            )
        })
    }

    /// Keeps the node's list of failed connectors current. It never ends.
    pub fn report_failures(&self) -> Pending<'static, ()> {
        let backend = Arc::clone(&self.backend);
        Box::pin(async move {
            loop {
                let mut failed = Vec::new();
                for info in backend.herder.known_statuses() {
                    let parts = info
                        .tasks
                        .iter()
                        .map(|(_, status)| status)
                        .chain([&info.connector]);
                    // A part that needs a manual restart has no time, and so comes first.
                    let earliest = parts
                        .filter(|part| part.state == State::Failed)
                        .map(|part| next_attempt(part.trace.as_deref()?))
                        .min();
                    failed.extend(earliest.map(|time| match time {
                        Some(time) => format!("{}{NEXT_ATTEMPT}{time})", info.name),
                        None => info.name.clone(),
                    }));
                }

                if let Some(java) = &backend.java
                    && let Ok((_, all)) = java.read("/connectors?expand=status").await
                {
                    for (name, expanded) in all.as_object().into_iter().flatten() {
                        let tasks = expanded["status"]["tasks"].as_array().into_iter().flatten();
                        let mut parts = tasks.chain([&expanded["status"]["connector"]]);
                        if parts.any(|part| part["state"] == "FAILED") {
                            failed.push(name.clone());
                        }
                    }
                }

                *FAILED_CONNECTORS.lock() = failed;
                sleep(FAILURE_POLL_INTERVAL).await;
            }
        })
    }

    /// Creates a connector, or updates it if its config differs.
    pub fn apply<'a>(&'a self, connector: &'a NewConnector) -> Pending<'a, anyhow::Result<()>> {
        Box::pin(async move {
            let began = Instant::now();
            loop {
                let stored = self.stored_config(&connector.name).await;
                if stored.as_ref() == Some(&connector.config) {
                    break;
                }

                match self.serving.store(connector, stored.is_some()).await {
                    Ok(()) if stored.is_some() => info!(
                        "replaced the config of the connector {} with the one in its file",
                        connector.name
                    ),
                    Ok(()) => info!("created the connector {}", connector.name),
                    Err((StatusCode::CONFLICT, _)) if began.elapsed() < REBALANCE_TIMEOUT => {
                        sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                    Err((StatusCode::SERVICE_UNAVAILABLE, _))
                        if self.backend.java.is_some() && began.elapsed() < JAVA_TIMEOUT =>
                    {
                        sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                    Err((StatusCode::UNAUTHORIZED, _)) => {
                        bail!("the leader needs a login; send the file with 'ottla connect apply'")
                    }
                    Err((_, message)) => bail!(message),
                }

                break;
            }

            self.backend.herder.withdraw(&connector.name);
            Ok(())
        })
    }

    async fn stored_config(&self, name: &str) -> Option<Properties> {
        match self.backend.herder.connector_info(name).await {
            Ok(stored) => Some(stored.config),
            Err(_) => Some(self.backend.java.as_ref()?.find(name).await.ok()??.config),
        }
    }

    pub fn ready_line(&self) -> Pending<'_, String> {
        Box::pin(async move {
            let mut count = self
                .backend
                .herder
                .connectors()
                .await
                .map_or(0, |names| names.len());

            if let Some(java) = &self.backend.java {
                count += java
                    .connectors()
                    .await
                    .map_or(0, |connectors| connectors.len());
            }

            let plural = if count == 1 { "" } else { "s" };
            let values = self.backend.config.values();
            let place = match self.backend.config.mode() {
                Mode::Standalone => "standalone".to_owned(),
                Mode::Distributed => format!("group {}", values.string("group.id")),
            };
            format!(
                "connect ready on {} ({place}, {count} connector{plural})",
                self.urls
            )
        })
    }

    /// Returns the worker's internal topics, each with the key that names it.
    pub fn topics(&self) -> Properties {
        let given = self.backend.config.values().originals();
        [
            "config.storage.topic",
            "offset.storage.topic",
            "status.storage.topic",
        ]
        .into_iter()
        .filter_map(|key| Some((given.get(key)?.trim().to_owned(), key.to_owned())))
        .chain(self.backend.java.iter().flat_map(|java| java.topics()))
        .collect()
    }

    /// Returns the URL of the first listener.
    pub fn url(&self) -> &str {
        self.urls.split(',').next().unwrap_or_default()
    }

    /// Stops the connectors and tasks, which store their offsets, and closes the ports.
    pub fn stop(self) -> Pending<'static, ()> {
        Box::pin(async move {
            // Keep listening until we have left the group, as other workers may call us.
            drop(self.stop);
            if let Some((supervisor, stop)) = self.supervisor {
                drop(stop);
                let _ = supervisor.await;
            }
            if let Some(running) = self.running
                && let Ok(Err(cause)) = running.await
            {
                error!("the worker failed before shutdown: {cause:#}");
            }
            self.serving.stop().await;
        })
    }
}

/// Waits for the brokers, sends their cluster id to `found`, then runs the herder until stopped.
async fn run(
    backend: Arc<Backend>,
    broker_timeout: Duration,
    found: watch::Sender<Option<String>>,
    mut stopped: oneshot::Receiver<()>,
) -> anyhow::Result<()> {
    tokio::select! {
        id = cluster_id(&backend.config, broker_timeout) => drop(found.send_replace(Some(id?))),
        _ = &mut stopped => return Ok(()),
    }
    let warning = async {
        if backend.java.is_none() && backend.config.mode() == Mode::Distributed {
            backend.herder.ready().await;
            java::warn_of_orphaned_connectors(&backend.config).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        ended = backend.herder.run(Box::pin(async { _ = stopped.await })) => ended,
        never = Box::pin(warning) => never,
    }
}

/// Waits for the brokers, which often start concurrently. Fails on an authentication error.
pub(crate) async fn cluster_id(
    config: &WorkerConfig,
    max_wait: Duration,
) -> anyhow::Result<String> {
    let client = client_config(
        ClientKind::Admin,
        &config.client_properties(ClientKind::Admin),
    )?;
    let began = Instant::now();
    let mut has_warned = false;

    loop {
        match Cluster::connect(&client, "connect").await {
            Ok(cluster) => {
                let id = cluster.metadata().cluster_id.clone();
                cluster.close();
                return Ok(id.unwrap_or_default());
            }
            Err(error) if error.authentication().is_some() => return Err(error.into()),
            Err(error) if began.elapsed() >= max_wait => {
                bail!("{error}; name the brokers with --bootstrap-server or bootstrap.servers")
            }
            Err(error) if !has_warned => {
                has_warned = true;
                warn!(
                    "{error}; trying again for up to {} ms",
                    max_wait.as_millis()
                );
            }
            Err(_) => sleep(RETRY_BACKOFF).await,
        }
    }
}
