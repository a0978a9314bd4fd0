//! The two ways to run a worker: `ottla connect`, and beside a broker.
//!
//! Standard output gets one line, when the worker is ready and has the connectors of its files. If it
//! cannot start, standard error gets the reason in one line.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, anyhow};
use ottla_cli::args::Options;
use ottla_cli::connect::{environment_unless_compat, properties_file};
use ottla_cli::exit::{Exit, Failure, Usage, one_line};
use ottla_cli::help::KAFKA_VERSION;
use ottla_cli::session::Session;
use ottla_connect::{DEFAULT_PORT, NewConnector, Server, Settings};
use ottla_connect_api::{Plugin, Properties};
use ottla_service::companion::{Running, Surroundings};
use ottla_service::endpoint::Pending;
use ottla_service::http_server::BindError;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::signals::StopSignals;
use ottla_service::{open_files, variables};
use ottla_wire::common::{properties, text};

use crate::changes::connectors_of;
use crate::defaults;

/// How long a worker with a file or in a container waits for its brokers.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
const VARIABLES: &str = "CONNECT_";

/// The file of a connector was refused.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct OfFile(String);

pub(crate) fn run(session: &mut Session, options: &Options, plugins: Vec<Plugin>, like_kafka: bool) -> anyhow::Result<Exit> {
    match start(session, options, plugins, like_kafka) {
        Ok(()) => Ok(Exit::SUCCESS),
        Err(error) if is_port_taken(&error) => Err(port_advice(&error, "--port PORT or listeners").into()),
        Err(error) if like_kafka => {
            session.report(&error);
            Ok(Exit(if error.is::<OfFile>() { 3 } else { 2 }))
        }
        Err(error) => Err(error),
    }
}

fn is_port_taken(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(BindError::InUse(_)))
}

fn port_advice(error: &anyhow::Error, option: &str) -> Failure {
    Failure::new(error.to_string()).advise(format!("stop it, or choose another port with {option}"))
}

fn start(session: &mut Session, options: &Options, plugins: Vec<Plugin>, like_kafka: bool) -> anyhow::Result<()> {
    let format = if options.last("log-format") == Some("json") { LogFormat::Json } else { LogFormat::Text };
    loggers::start(format, std::io::stderr).map_err(anyhow::Error::msg)?;
    let (own_file, files) = match options.stray() {
        [first, others @ ..] if !is_of_connector(first) => (Some(first.as_str()), others),
        files => (None, files),
    };
    let mut properties = properties(session, options, own_file)?;
    let connectors = connectors_of(session, files)?;
    let is_standalone = options.value("mode")?.map_or_else(|| defaults::is_standalone(&properties), |mode| mode == "standalone");
    defaults::complete(&mut properties, is_standalone);
    let broker_timeout = if own_file.is_some() || options.has("from-environment") { BROKER_TIMEOUT } else { Duration::ZERO };
    let settings = Settings { is_standalone, properties, plugins, user: None, broker_timeout, kafka_version: KAFKA_VERSION, like_kafka };
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")?;
    let result = runtime.block_on(serve(settings, files, &connectors, options.has("until-stdin-ends")));
    runtime.shutdown_background();
    result
}

/// A pipe, as in `<(envsubst < FILE)`, can be read only once, so it counts as the worker's.
fn is_of_connector(path: &str) -> bool {
    let Some(bytes) = std::path::Path::new(path).is_file().then(|| std::fs::read(path).ok()).flatten() else { return false };
    text::decode(&bytes).trim_start().starts_with('{')
        || properties::read(&bytes).is_ok_and(|file| file.properties.contains_key("connector.class"))
}

fn properties(session: &mut Session, options: &Options, file: Option<&str>) -> anyhow::Result<Properties> {
    let mut all = Properties::new();
    if let Some(path) = file {
        all = properties_file(session, path)?;
    }
    if options.has("from-environment") {
        all.extend(variables::properties(VARIABLES));
        // Nobody outside a container reaches its loopback address.
        all.entry("listeners".to_owned()).or_insert_with(|| format!("http://:{DEFAULT_PORT}"));
    }
    if let Some(path) = options.value("command-config")? {
        all.extend(defaults::for_all_clients(&properties_file(session, path)?));
    }
    options.conflict("port", &["listeners"])?;
    // A port for a test must not turn off the TLS of a file.
    let scheme = if all.get("listeners").is_some_and(|urls| urls.to_ascii_lowercase().contains("https://")) { "https" } else { "http" };
    let on_port = options.parsed::<u16>("port")?.map(|port| format!("{scheme}://localhost:{port}"));
    all.extend(options.value("listeners")?.map(str::to_owned).or(on_port).map(|urls| ("listeners".to_owned(), urls)));
    all.extend(options.value("bootstrap-server")?.map(|servers| ("bootstrap.servers".to_owned(), servers.to_owned())));
    if let Some(servers) = environment_unless_compat(session) {
        all.entry("bootstrap.servers".to_owned()).or_insert(servers);
    }
    for text in options.values("override") {
        let pair = text.split_once('=').filter(|(key, _)| !key.trim().is_empty());
        let (key, value) = pair.ok_or_else(|| Usage::new("--override takes KEY=VALUE"))?;
        all.insert(key.trim().to_owned(), value.to_owned());
    }
    Ok(all)
}

async fn serve(settings: Settings, files: &[String], connectors: &[NewConnector], until_stdin_ends: bool) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(until_stdin_ends)?;
    let mut server = Server::start(settings, connectors).await?;
    let work = async {
        server.ready().await?;
        for (path, connector) in files.iter().zip(connectors) {
            server.apply(connector).await.map_err(|error| OfFile(format!("{path}: {}", one_line(&error))))?;
        }
        let ready = server.ready_line().await;
        let _ = writeln!(std::io::stdout(), "{ready}");
        Err(server.failed().await)
    };
    let result = tokio::select! {
        result = work => result,
        () = stop.received() => Ok(()),
    };
    tokio::select! {
        () = server.stop() => result,
        () = stop.interrupted() => Err(anyhow!("interrupted again: stopped without a clean shutdown")),
    }
}

/// Starts the worker of `ottla serve --with connect`.
pub fn start_beside(surroundings: Surroundings, plugins: Vec<Plugin>) -> Pending<'static, Result<Running, String>> {
    let explained = |error: anyhow::Error| match is_port_taken(&error) {
        true => port_advice(&error, "--with connect=PORT").to_string(),
        false => one_line(&error),
    };
    Box::pin(async move {
        let mut server = Server::start(settings_beside(surroundings, plugins), &[]).await.map_err(explained)?;
        server.ready().await.map_err(explained)?;
        Ok(Running { ready: server.ready_line().await, url: server.url().to_owned(), stop: server.stop() })
    })
}

fn settings_beside(surroundings: Surroundings, plugins: Vec<Plugin>) -> Settings {
    let Surroundings { bootstrap_servers, listen, security, properties: own, in_container, .. } = surroundings;
    let scheme = if security.is_some() { "https" } else { "http" };
    let (mut properties, mut user) = (Properties::new(), None);
    if let Some(security) = security {
        properties = defaults::for_all_clients(&security.client);
        properties.extend(security.tls.into_iter().map(|(key, value)| (format!("listeners.https.{key}"), value)));
        user = Some((security.user, security.password));
    }
    properties.insert("bootstrap.servers".to_owned(), bootstrap_servers);
    // Nobody outside a container reaches its loopback address.
    let listen = listen.strip_prefix("localhost").filter(|_| in_container).unwrap_or(&listen);
    properties.insert("listeners".to_owned(), format!("{scheme}://{listen}"));
    if in_container {
        properties.extend(variables::properties(VARIABLES));
    }
    properties.extend(own);
    let is_standalone = defaults::is_standalone(&properties);
    defaults::complete(&mut properties, is_standalone);
    Settings { is_standalone, properties, plugins, user, broker_timeout: Duration::ZERO, kafka_version: KAFKA_VERSION, like_kafka: false }
}
