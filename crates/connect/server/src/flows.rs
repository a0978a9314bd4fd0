//! Runs MirrorMaker flows in one process. Each flow has a distributed worker, whose leader stores
//! its connectors. The workers share an optional inter-worker port and an optional metrics port.
//!
//! Source: `MirrorMaker`, `MirrorHerder`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ottla_connect_api::{Plugin, Properties};
use ottla_connect_core::config::{Mode, WorkerConfig};
use ottla_connect_core::plugins::Plugins;
use ottla_service::endpoint::Pending;
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::herder::{Herder, HerderContext, HerderError, NO_URL, SetLogLevel};
use crate::rest::{self, BoundListeners, MetricsPort, RestServer, RouteScope};
use crate::server::cluster_id;

/// How long a flow waits for its target cluster at startup.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the leader compares the stored connector configs with its local ones.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub struct FlowSettings {
    pub source: String,
    pub target: String,
    pub worker: Properties,
    /// The name and the config of each connector.
    pub connectors: Vec<(String, Properties)>,
}

impl FlowSettings {
    pub fn name(&self) -> String {
        format!("{}->{}", self.source, self.target)
    }
}

pub struct Flows {
    running: JoinSet<anyhow::Result<()>>,
    /// Closes once every flow has finished starting and dropped its sender.
    starting: mpsc::Receiver<()>,
    stop: watch::Sender<()>,
    serving: Option<RestServer>,
    /// The metrics server, which stops when this is dropped.
    _metrics: JoinSet<()>,
}

impl Flows {
    /// `rest` configures the inter-worker listener, and `metrics` is the metrics address.
    pub fn start(
        flows: Vec<FlowSettings>,
        rest: Option<Properties>,
        metrics: Option<String>,
        plugins: Vec<Plugin>,
        like_kafka: bool,
    ) -> Pending<'static, anyhow::Result<Flows>> {
        Box::pin(async move {
            let ports = if let Some(properties) = &rest {
                Some(BoundListeners::bind(properties, None).await?)
            } else {
                None
            };
            let metrics_port = if let Some(address) = &metrics {
                Some(MetricsPort::bind(address).await?)
            } else {
                None
            };
            let url = ports
                .as_ref()
                .map_or(NO_URL, BoundListeners::advertised_url);
            // The URL's `host:port` identifies this process, if it has one.
            let process_id = url.split('/').nth(2).map_or_else(
                || format!("{}-{}", std::process::id(), SystemClock::new().now_ms()),
                str::to_owned,
            );

            let plugins = Arc::new(Plugins::new(plugins));
            let mut herders = BTreeMap::new();
            let mut prepared = Vec::new();
            for flow in flows {
                let config = WorkerConfig::new(
                    Mode::Distributed,
                    flow.worker.clone(),
                    &|_| false,
                    like_kafka,
                );
                let config = Arc::new(config.with_context(|| flow.name())?);
                config
                    .warnings()
                    .iter()
                    .for_each(|warning| warn!("the worker of {}: {warning}", flow.name()));

                let set_log_level: SetLogLevel =
                    Arc::new(|logger, level| _ = rest::set_level(logger, level));
                let leader_client = ports
                    .as_ref()
                    .map(|ports| ports.leader_client(&[&flow.source, &flow.target]));
                let worker_id = format!("{process_id}/{}", flow.name());
                let announced = flow.connectors.iter().cloned().collect();
                let context = HerderContext {
                    worker_id,
                    url: url.to_owned(),
                    leader_client,
                    set_log_level,
                    announced,
                };

                let herder =
                    Herder::distributed(Arc::clone(&config), Arc::clone(&plugins), context)
                        .with_context(|| flow.name())?;
                herders.insert(
                    (flow.source.clone(), flow.target.clone()),
                    Arc::clone(&herder),
                );
                prepared.push((flow, config, herder));
            }

            let (started, starting) = mpsc::channel(1);
            let stop = watch::Sender::new(());
            let mut running = JoinSet::new();
            for (flow, config, herder) in prepared {
                let started = started.clone();
                let stopped = stop.subscribe();
                running.spawn(async move {
                    run(&flow, &config, &herder, started, stopped)
                        .await
                        .with_context(|| flow.name())
                });
            }

            let herders = Arc::new(herders);
            let mut metrics = JoinSet::new();
            if let Some(port) = metrics_port {
                metrics.spawn(port.serve(Arc::clone(&herders)));
            }

            Ok(Flows {
                running,
                starting,
                stop,
                serving: ports.map(|ports| ports.serve(RouteScope::Flows(herders))),
                _metrics: metrics,
            })
        })
    }

    /// Waits until all workers have joined, and the leaders have stored their connectors.
    pub fn ready(&mut self) -> Pending<'_, anyhow::Result<()>> {
        Box::pin(async move {
            // A failing flow reports its error before it drops its sender.
            match self.starting.recv().await {
                Some(()) => Err(self.failed().await),
                None => Ok(()),
            }
        })
    }

    /// Waits until a flow cannot continue, and returns the reason.
    pub fn failed(&mut self) -> Pending<'_, anyhow::Error> {
        Box::pin(async move {
            match self.running.join_next().await {
                Some(Ok(Err(error))) => error,
                Some(Err(panic)) => anyhow!(panic),
                _ => anyhow!("a worker has stopped"),
            }
        })
    }

    /// Stops the tasks, which store their offsets, and closes the port.
    pub fn stop(mut self) -> Pending<'static, ()> {
        Box::pin(async move {
            drop(self.stop);
            while self.running.join_next().await.is_some() {}
            if let Some(serving) = self.serving {
                serving.stop().await;
            }
        })
    }
}

/// Runs a flow's worker until `stopped` fires or a connector config is rejected. `started` is
/// dropped once the connectors are stored, and gets a message if the worker ends before that.
async fn run(
    flow: &FlowSettings,
    config: &WorkerConfig,
    herder: &Arc<Herder>,
    started: mpsc::Sender<()>,
    mut stopped: watch::Receiver<()>,
) -> anyhow::Result<()> {
    let mut started = Some(started);
    let mut refusal = None;
    let connected = tokio::select! {
        connected = cluster_id(config, BROKER_TIMEOUT) => connected,
        _ = stopped.changed() => return Ok(()),
    };
    let until_stopped_or_refused = async {
        tokio::select! {
            error = reconcile_configs(flow, herder, &mut started) => refusal = Some(error),
            _ = stopped.changed() => {}
        }
    };
    let result = match connected {
        Ok(_) => herder.run(Box::pin(until_stopped_or_refused)).await,
        Err(error) => {
            drop(until_stopped_or_refused);
            Err(error.context(format!("cannot connect to the cluster {}", flow.target)))
        }
    };

    if let Some(started) = started {
        let _ = started.try_send(());
    }

    refusal.map_or(result, Err)
}

/// Keeps the flow's connector configs stored. Returns only if one is rejected.
async fn reconcile_configs(
    flow: &FlowSettings,
    herder: &Herder,
    started: &mut Option<mpsc::Sender<()>>,
) -> anyhow::Error {
    herder.ready().await;
    loop {
        match configure(flow, herder, started.is_some()).await {
            // The connectors are stored, so startup is over: release the tasks that waited for
            // them.
            Ok(true) if started.is_some() => {
                flow.connectors
                    .iter()
                    .for_each(|(name, _)| herder.withdraw(name));
                *started = None;
            }
            Ok(_) => {}
            Err(error) => return error,
        }
        sleep(if started.is_some() {
            CHECK_INTERVAL / 10
        } else {
            CHECK_INTERVAL
        })
        .await;
    }
}

/// Returns true once the stored connectors match the file, or another worker is responsible.
async fn configure(
    flow: &FlowSettings,
    herder: &Herder,
    is_starting: bool,
) -> anyhow::Result<bool> {
    for (name, config) in &flow.connectors {
        let stored = herder.connector_info(name).await.ok();
        if stored
            .as_ref()
            .is_some_and(|stored| stored.config == *config)
        {
            continue;
        }

        match herder
            .put_connector_config(name, config.clone(), None, true)
            .await
        {
            Ok(_) => info!("{}: stored the config of {name}", flow.name()),
            Err(HerderError::Forward { .. }) => {
                if is_starting && stored.is_some() {
                    warn!(
                        "{}: the leader process has a different file, which takes precedence; \
                         restart all processes with one file",
                        flow.name()
                    );
                }
                return Ok(true);
            }
            Err(HerderError::BadRequest(reason)) => {
                bail!(
                    "{}",
                    reason
                        .lines()
                        .filter(|line| !line.contains("/validate"))
                        .collect::<Vec<_>>()
                        .join(" ")
                )
            }
            Err(HerderError::RebalanceNeeded(_)) => return Ok(false),
            Err(error) => {
                warn!(
                    "{}: cannot store the config of {name} for now: {error}",
                    flow.name()
                );
                sleep(CHECK_INTERVAL).await;
                return Ok(false);
            }
        }
    }

    Ok(true)
}
