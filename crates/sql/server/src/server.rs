//! Server startup and shutdown.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, bail};
use ottla_client_core::host_and_port;
use ottla_security::http as http_client;
use ottla_security::http::HttpClient;
use ottla_service::advertised::advertised_host;
use ottla_service::colocated::child::report_bound;
use ottla_service::endpoint::Pending;
use ottla_service::http_server::{self, BindError, Listener};
use ottla_service::shares::FairQuota;
use ottla_sql::{Engine, Properties};
use ottla_sql_formats::SchemaRegistry;
use ottla_streams_core::StreamsPool;
use ottla_wire::common::errors::one_line;
use parking_lot::RwLock;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use crate::api_error::{ApiError, SHUTTING_DOWN};
use crate::commands::CommandTopic;
use crate::config::{Config, InheritedSecurity, ListenerConfig};
use crate::connectors::Connectors;
use crate::kafka::Kafka;
use crate::node::{CatalogView, Node, ServerCounters};
use crate::persistent::{QueryEnv, QuerySupervisor, declared_topics};
use crate::registries::Registries;
use crate::rest::Rest;
use crate::session::Session;
use crate::{guarantee, headless, processing_log, statements};

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct StartError {
    pub message: String,
    /// Set if the port is already in use, so that the caller can suggest the right option.
    pub port_in_use: Option<u16>,
}

/// A server that is ready for clients. Dropping it closes its ports at once.
pub struct Server {
    urls: Vec<String>,
    persistent: Arc<QuerySupervisor>,
    /// `None` in headless mode.
    served: Option<ServingState>,
}

struct ServingState {
    node: Arc<Node>,
    following: JoinHandle<()>,
    serving: JoinHandle<()>,
    close_ports: Option<oneshot::Sender<()>>,
}

impl Server {
    /// Starts a server on the current runtime, and returns when it has read its statements.
    /// `properties` are those of ksql-server.properties; `listeners=http://localhost:0` takes a
    /// free port.
    pub async fn start(properties: BTreeMap<String, String>) -> Result<Server, StartError> {
        Server::start_with(properties, InheritedSecurity::default()).await
    }

    /// Returns a boxed future, so that it is not recompiled in every calling crate.
    #[inline(never)]
    pub(crate) fn start_with(
        properties: Properties,
        inherited: InheritedSecurity,
    ) -> Pending<'static, Result<Server, StartError>> {
        Box::pin(async {
            // Tools that launch ksqlDB wait for this exact log line.
            start(properties, inherited)
                .await
                .inspect(|_| info!("Server up and running"))
                .map_err(|error| {
                    let port_in_use = if let Some(BindError::InUse(port)) = error.downcast_ref() {
                        Some(*port)
                    } else {
                        None
                    };
                    StartError {
                        message: one_line(&error),
                        port_in_use,
                    }
                })
        })
    }

    /// Returns the first listener's URL, or an empty string in headless mode.
    pub fn url(&self) -> &str {
        self.urls.first().map_or("", String::as_str)
    }

    /// Reports the state of the queries to the node that runs this server, until the process ends.
    pub(crate) fn report_queries(&self) {
        if let Some(served) = &self.served {
            let node = Arc::clone(&served.node);
            tokio::spawn(async move { crate::health::report_queries(&node).await });
        }
    }

    /// The readiness message for stdout.
    pub fn ready_line(&self) -> String {
        match &self.persistent.query_env.config.queries_file {
            Some(file) => format!("sql runs the queries of {file}"),
            None => format!("sql ready on {}", self.urls.join(",")),
        }
    }

    /// Returns when a client has ended the service with `/ksql/terminate`.
    pub async fn terminated(&self) {
        let Some(ServingState { node, .. }) = &self.served else {
            return std::future::pending().await;
        };
        let mut progress = node.commands.progress.subscribe();
        while !node.commands.ledger().is_terminated && progress.changed().await.is_ok() {}
        let _turn = node.commands.writing.lock().await;
        node.persistent.await_removals().await;
    }

    /// Commits, leaves the groups and closes the ports.
    pub async fn stop(mut self) {
        info!("Server shutting down");
        if let Some(ServingState {
            node,
            following,
            serving,
            close_ports,
        }) = &mut self.served
        {
            end_requests(node);
            drop(close_ports.take());
            let _ = serving.await;
            following.abort();
            let _ = following.await;
        }
        self.persistent.stop().await;
    }
}

fn end_requests(node: &Node) {
    node.stopping.send_replace(true);
    node.transients.all().iter().for_each(|transient| {
        transient.end(Err(ApiError::new(
            SHUTTING_DOWN,
            "The server is shutting down.",
        )))
    });
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(ServingState {
            node,
            following,
            serving,
            ..
        }) = &self.served
        {
            end_requests(node);
            [following, serving].into_iter().for_each(JoinHandle::abort);
        }
        self.persistent.abort();
    }
}

struct BoundPorts {
    listeners: Vec<Listener>,
    urls: Vec<String>,
    scheme: &'static str,
    address: String,
    peers: HttpClient,
}

async fn bind(ports: &mut ListenerConfig, config: &Config) -> anyhow::Result<BoundPorts> {
    let mut listeners = Vec::new();
    for endpoint in &mut ports.listeners {
        let listener = endpoint.bind().await?;
        if ports.options.logins.is_none() && !listener.is_loopback() {
            warn!(
                "{} has no login, so all who reach it can read, write and delete topics; set \
                 authentication.password.file",
                endpoint.url()
            );
        }

        listeners.push(listener);
    }

    let advertised_scheme = ports.advertised.as_ref().and_then(|url| url.scheme_str());
    let main_listener = ports
        .listeners
        .iter()
        .find(|endpoint| Some(endpoint.scheme()) == advertised_scheme)
        .unwrap_or(&ports.listeners[0]);
    let machine_name = || {
        ports.host_name.clone().unwrap_or_else(|| {
            advertised_host(
                main_listener.tls.is_some(),
                &config.streams["bootstrap.servers"],
            )
        })
    };

    let (host, port) = match &ports.advertised {
        Some(url) => (
            url.host()
                .unwrap_or_default()
                .trim_matches(['[', ']'])
                .to_owned(),
            url.port_u16().unwrap_or(main_listener.port),
        ),
        None => (
            if main_listener.is_on_all_addresses() {
                machine_name()
            } else {
                main_listener.host.clone()
            },
            main_listener.port,
        ),
    };

    ports.options.names.own = ports
        .listeners
        .iter()
        .map(|endpoint| &endpoint.host)
        .chain([&host])
        .chain(&ports.host_name)
        .cloned()
        .collect();

    let limits = http_client::Limits {
        response_timeout: config.forward_timeout,
        ..Default::default()
    };
    Ok(BoundPorts {
        listeners,
        urls: ports
            .listeners
            .iter()
            .map(|endpoint| endpoint.url())
            .collect(),
        scheme: if advertised_scheme.unwrap_or(main_listener.scheme()) == "https" {
            "https"
        } else {
            "http"
        },
        address: host_and_port(&host, port),
        peers: HttpClient::new(main_listener.client_tls()?, limits),
    })
}

async fn start(properties: Properties, inherited: InheritedSecurity) -> anyhow::Result<Server> {
    let mut warnings = Vec::new();
    let (mut config, mut ports) = Config::read(properties, &inherited, &mut warnings)?;
    warnings.iter().for_each(|warning| warn!("{warning}"));
    let connectors = Connectors::new(config.connect.take());
    let config = Arc::new(config);
    let registries = Registries::new(&config.registry, inherited.has_registry_login)?;
    let registry = registries
        .own
        .clone()
        .map(|registry| registry as Arc<dyn SchemaRegistry>);
    let engine = Engine::new(&config.engine, registry.clone())?.with_budgets(
        config.budgets.client_rows.clone(),
        config.budgets.persistent_rows.clone(),
    );
    // With a queries file the server is headless: it has no ports and no command topic.
    let bound = if config.queries_file.is_none() {
        Some(bind(&mut ports, &config).await?)
    } else {
        None
    };

    StreamsPool::check(&config.streams)?;
    let url = bound.as_ref().map_or("", |bound| bound.urls[0].as_str());
    report_bound(url, BTreeMap::new());

    let pool = StreamsPool::connect(
        config.streams.clone(),
        std::thread::available_parallelism().map_or(1, usize::from),
    )
    .await?;
    let kafka = Kafka::connect(&config.streams).await?;
    let counts = ServerCounters::default();
    let loaded = match bound {
        Some(bound) => Some((
            bound,
            CommandTopic::load(&kafka, &config, engine.clone()).await?,
        )),
        None => None,
    };

    let log = processing_log::start(&kafka, &config.processing_log, &counts.processing_log).await?;
    let address = loaded.as_ref().map(|(bound, _)| bound.address.clone());
    let command_topic = loaded
        .as_ref()
        .map(|(_, (commands, _))| commands.topic_id());

    let mut query_env = QueryEnv::new(
        Arc::clone(&config),
        kafka.clone(),
        registry.clone(),
        pool,
        log,
        address,
        command_topic,
    );

    query_env.users = ports
        .options
        .logins
        .as_ref()
        .and_then(|logins| logins.cluster_users());

    let mut server = Server {
        urls: Vec::new(),
        persistent: Arc::new(QuerySupervisor::new(query_env)),
        served: None,
    };

    let Some((
        BoundPorts {
            listeners,
            urls,
            scheme,
            address,
            peers,
        },
        (commands, position),
    )) = loaded
    else {
        run_queries_file(config, kafka, engine, &server.persistent).await?;
        return Ok(server);
    };

    let node = Arc::new(Node {
        producer: kafka.producer(config.insert_timeout)?,
        persistent: Arc::clone(&server.persistent),
        transients: Default::default(),
        guarantees: Default::default(),
        view: RwLock::new(CatalogView::new(engine)),
        slow_pulls: FairQuota::new(config.pull_limit),
        stopping: watch::Sender::new(false),
        config,
        kafka,
        registries,
        connectors,
        commands,
        peers,
        scheme,
        address,
        counts,
    });
    node.follow(&node.commands.ledger());

    finish_removals(&node).await?;
    let follower = Arc::clone(&node);
    let (close_ports, closed) = oneshot::channel::<()>();
    let following = tokio::spawn(async move {
        follower
            .commands
            .follow(position, |ledger| follower.follow(ledger))
            .await
    });
    let api = Arc::new(Rest {
        node: Arc::clone(&node),
    });
    let serving = tokio::spawn(http_server::serve(
        api,
        ports.options,
        listeners,
        Box::pin(async { _ = closed.await }),
    ));

    server.urls = urls;
    server.served = Some(ServingState {
        node: Arc::clone(&node),
        following,
        serving,
        close_ports: Some(close_ports),
    });

    declare_processing_log(&node).await?;
    Ok(server)
}

/// Starts the queries of a server that has a queries file instead of ports.
async fn run_queries_file(
    config: Arc<Config>,
    kafka: Kafka,
    engine: Engine,
    supervisor: &Arc<QuerySupervisor>,
) -> anyhow::Result<()> {
    if kafka.describe(&config.command_topic()).await?.is_some() {
        bail!(
            "the service {} has a command topic, whose queries would share state with those in \
             the queries file; choose another ksql.service.id",
            config.service_id
        );
    }

    let groups = kafka.groups().await?;
    let load = move || {
        headless::load(
            config.queries_file.as_deref().unwrap_or_default(),
            engine,
            &kafka,
            &config,
            &groups,
        )
    };

    let engine = tokio::task::spawn_blocking(load).await??;
    for query in engine.queries().filter(|query| !query.has_own_guarantee) {
        warn!(
            "{}",
            guarantee::at_least_once_warning(
                &query.id,
                "it is in a queries file, where the server cannot store that decision"
            )
        );
    }

    supervisor.reconcile(
        engine
            .queries()
            .map(|query| (Arc::clone(query), false, 0))
            .collect(),
        &declared_topics(&engine),
    );
    Ok(())
}

/// Creates the stream over the processing log, if the service has run no statement yet.
async fn declare_processing_log(node: &Arc<Node>) -> anyhow::Result<()> {
    let log = &node.config.processing_log;
    let is_new = node.commands.ledger().counted == 0;
    if let Some((stream, topic)) = log
        .stream
        .as_ref()
        .zip(log.topic.as_ref())
        .filter(|_| is_new)
    {
        statements::run(
            node,
            &processing_log::create_stream_sql(stream, topic),
            Session::default(),
        )
        .await
        .context("cannot declare the processing log's stream")?;
    }

    Ok(())
}

/// Finishes the cleanup of queries terminated while this server was down or stopping.
async fn finish_removals(node: &Node) -> anyhow::Result<()> {
    let (retired, declared) = (
        node.commands.ledger().retired.clone(),
        declared_topics(&node.view().engine),
    );
    let groups = node.kafka.groups().await?;
    for application in retired {
        if groups.contains(&application) {
            node.persistent
                .remove_later(application, Arc::clone(&declared));
        } else {
            node.persistent.query_env.remove_state(&application).await;
        }
    }
    Ok(())
}
