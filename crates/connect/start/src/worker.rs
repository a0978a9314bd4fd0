//! Runs a worker, either as `ottla connect` or embedded in a broker.
//!
//! Prints one line to stdout once the worker and its startup connectors are ready, or one line to
//! stderr on failure.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, anyhow};
use ottla_cli::args::Options;
use ottla_cli::connect::{env_servers_unless_compat, properties_file};
use ottla_cli::exit::{Exit, Failure, Usage, one_line};
use ottla_cli::help::KAFKA_VERSION;
use ottla_cli::session::Session;
use ottla_connect::{Server, Settings, drop_reporting_classes};
use ottla_connect_api::{Plugin, Properties};
use ottla_connect_cli::read_connector_files;
use ottla_connect_rest::DEFAULT_PORT;
use ottla_connect_rest::bodies::{NewConnector, json_in_file};
use ottla_service::colocated::child::report_bound;
use ottla_service::colocated::{ReadyInfo, RunningService, ServiceContext};
use ottla_service::endpoint::Pending;
use ottla_service::http_server::BindError;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::rest_config::securing;
use ottla_service::signals::StopSignals;
use ottla_service::{open_files, variables};
use ottla_wire::common::properties;
use tokio::sync::oneshot;
use tracing::info;

use crate::defaults;
use crate::images::Container;

/// How long a worker configured by a file or the environment waits for its brokers.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
const ENV_PREFIX: &str = "CONNECT_";
const LOGGER: &str = "ottla_connect::server";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ConnectorFileError(String);

pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    plugins: Vec<Plugin>,
    like_kafka: bool,
) -> anyhow::Result<Exit> {
    match start(session, options, plugins, like_kafka) {
        Ok(()) => Ok(Exit::SUCCESS),
        Err(error) if is_port_taken(&error) => {
            Err(port_in_use_error(&error, "--port PORT or listeners").into())
        }
        Err(error) if like_kafka => {
            session.report(&error);
            Ok(Exit(if error.is::<ConnectorFileError>() {
                3
            } else {
                2
            }))
        }
        Err(error) => Err(error),
    }
}

fn is_port_taken(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(BindError::InUse(_)))
}

fn port_in_use_error(error: &anyhow::Error, option: &str) -> Failure {
    Failure::new(error.to_string()).advise(format!("stop it, or choose another port with {option}"))
}

fn start(
    session: &mut Session,
    options: &Options,
    plugins: Vec<Plugin>,
    like_kafka: bool,
) -> anyhow::Result<()> {
    let format = if options.last("log-format") == Some("json") {
        LogFormat::Json
    } else {
        LogFormat::Text
    };
    loggers::start(format, std::io::stderr).map_err(anyhow::Error::msg)?;

    let (worker_file, files) = match options.stray() {
        [first, others @ ..] if !is_connector_file(first) => (Some(first.as_str()), others),
        files => (None, files),
    };
    let mut properties = properties(session, options, worker_file, like_kafka)?;
    let connectors = read_connector_files(session, files)?;
    let is_standalone = options.value("mode")?.map_or_else(
        || defaults::is_standalone(&properties),
        |mode| mode == "standalone",
    );
    defaults::apply_defaults(&mut properties, is_standalone);

    let broker_timeout = if worker_file.is_some() || options.has("from-environment") {
        BROKER_TIMEOUT
    } else {
        Duration::ZERO
    };

    let settings = Settings {
        is_standalone,
        properties,
        plugins,
        users: None,
        broker_timeout,
        kafka_version: KAFKA_VERSION,
        like_kafka,
    };

    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(
        settings,
        files,
        &connectors,
        options.has("until-stdin-ends"),
    ));
    runtime.shutdown_background();
    result
}

/// A pipe, as in `<(envsubst < FILE)`, can be read only once, so assume a worker file.
fn is_connector_file(path: &str) -> bool {
    let Some(bytes) = std::path::Path::new(path)
        .is_file()
        .then(|| std::fs::read(path).ok())
        .flatten()
    else {
        return false;
    };
    json_in_file(&bytes).is_some()
        || properties::read(&bytes)
            .is_ok_and(|file| file.properties.contains_key("connector.class"))
}

/// Merges the worker's properties from its file, the environment and the command line.
fn properties(
    session: &mut Session,
    options: &Options,
    file: Option<&str>,
    like_kafka: bool,
) -> anyhow::Result<Properties> {
    let mut all = Properties::new();
    if let Some(path) = file {
        all = properties_file(session, path)?;
    }

    if options.has("from-environment") {
        securing::overlay(
            &mut all,
            Container::from_process().complete(variables::properties(ENV_PREFIX))?,
        )?;
    }

    // Listen on all interfaces like Java, as loopback is unreachable from outside a container.
    if options.has("from-environment") || (like_kafka && file.is_some()) {
        all.entry("listeners".to_owned())
            .or_insert_with(|| format!("http://:{DEFAULT_PORT}"));
    }

    securing::overlay(&mut all, securing::java_option_properties(|_| false)?)?;
    if let Some(path) = options.value("command-config")? {
        let mut client = properties_file(session, path)?;
        // Only profiles use the URLs of services.
        client.retain(|key, _| !(key.starts_with("ottla.") && key.ends_with(".url")));
        all.extend(defaults::apply_to_all_clients(&client));
    }

    all.extend(defaults::apply_to_all_clients(
        &options.connection().properties()?,
    ));
    options.conflict("port", &["listeners"])?;

    // Overriding the port must not disable TLS that the properties file enables.
    let scheme = if all
        .get("listeners")
        .is_some_and(|urls| urls.to_ascii_lowercase().contains("https://"))
    {
        "https"
    } else {
        "http"
    };

    let on_port = options
        .parsed::<u16>("port")?
        .map(|port| format!("{scheme}://localhost:{port}"));
    all.extend(
        options
            .value("listeners")?
            .map(str::to_owned)
            .or(on_port)
            .map(|urls| ("listeners".to_owned(), urls)),
    );

    all.extend(
        options
            .value("bootstrap-server")?
            .map(|servers| ("bootstrap.servers".to_owned(), servers.to_owned())),
    );
    if let Some(servers) = env_servers_unless_compat(session) {
        all.entry("bootstrap.servers".to_owned()).or_insert(servers);
    }

    for text in options.values("override") {
        let pair = text
            .split_once('=')
            .filter(|(key, _)| !key.trim().is_empty());
        let (key, value) = pair.ok_or_else(|| Usage::new("--override takes KEY=VALUE"))?;
        securing::overlay(&mut all, [(key.trim().to_owned(), value.to_owned())].into())?;
    }

    if !options.has("from-environment") {
        // A monitoring-only REST extension must not count as authentication.
        let mut in_effect = all.clone();
        drop_reporting_classes(&mut in_effect);
        securing::check_unread_variables(ENV_PREFIX, &in_effect, "add --from-environment")?;
    }

    Ok(all)
}

async fn serve(
    settings: Settings,
    files: &[String],
    connectors: &[NewConnector],
    until_stdin_ends: bool,
) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(until_stdin_ends)?;
    let mut server = Server::start(settings, connectors).await?;

    // Startup and shutdown scripts wait for these Kafka log lines.
    info!(target: LOGGER, "Kafka version: {KAFKA_VERSION}");
    info!(target: LOGGER, "Kafka Connect starting");

    let work = async {
        server.ready().await?;
        info!(target: LOGGER, "Herder started");
        info!(target: LOGGER, "REST resources initialized; server is started and ready to handle \
                               requests");

        for (path, connector) in files.iter().zip(connectors) {
            server
                .apply(connector)
                .await
                .map_err(|error| ConnectorFileError(format!("{path}: {}", one_line(&error))))?;
        }

        let ready = server.ready_line().await;
        let _ = writeln!(std::io::stdout(), "{ready}");
        info!(target: LOGGER, "Kafka Connect started");
        Err(server.failed().await)
    };

    let result = tokio::select! {
        result = work => result,
        () = stop.received() => Ok(()),
    };
    if result.is_ok() {
        info!(target: LOGGER, "Kafka Connect stopping");
    }

    tokio::select! {
        () = server.stop() => result.inspect(|()| info!(target: LOGGER, "Kafka Connect stopped")),
        () = stop.interrupted() => {
            Err(anyhow!("interrupted again: stopped without a clean shutdown"))
        }
    }
}

/// Starts the worker of `ottla serve --with connect`.
pub fn start_colocated(
    context: ServiceContext,
    plugins: Vec<Plugin>,
) -> Pending<'static, Result<RunningService, String>> {
    let explained = |error: anyhow::Error| match is_port_taken(&error) {
        true => port_in_use_error(&error, "--with connect=PORT").to_string(),
        false => one_line(&error),
    };
    Box::pin(async move {
        let settings = colocated_settings(&context, plugins).map_err(explained)?;
        let mut server = Server::start(settings, &[]).await.map_err(explained)?;
        report_bound(server.url(), server.topics());
        server.ready().await.map_err(explained)?;
        let ready = ReadyInfo {
            line: server.ready_line().await,
            url: server.url().to_owned(),
            topics: server.topics(),
            token: None,
        };

        let (fail, failure) = oneshot::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let running = tokio::spawn(async move {
            let reporting = server.report_failures();
            tokio::select! {
                error = server.failed() => drop(fail.send(one_line(&error))),
                () = reporting => {}
                _ = stopped => {}
            }
            server.stop().await;
        });

        let failed = Box::pin(async {
            failure
                .await
                .unwrap_or_else(|_| "the worker has stopped".to_owned())
        });
        let stop = Box::pin(async {
            drop(stop);
            let _ = running.await;
        });
        Ok(RunningService {
            ready,
            failed,
            stop,
        })
    })
}

/// Returns the settings of a worker that is embedded in a broker.
fn colocated_settings(context: &ServiceContext, plugins: Vec<Plugin>) -> anyhow::Result<Settings> {
    let mut properties = Properties::new();
    if let Some(security) = &context.security {
        properties = defaults::apply_to_all_clients(&security.client);
        properties.extend(
            security
                .tls
                .iter()
                .map(|(key, value)| (format!("listeners.https.{key}"), value.clone())),
        );
    }

    properties.insert(
        "bootstrap.servers".to_owned(),
        context.bootstrap_servers.clone(),
    );
    properties.insert("listeners".to_owned(), context.listener());

    // Each source overrides the ones before it.
    for overrides in [
        context.variables("connect", ENV_PREFIX)?,
        securing::java_option_properties(|_| false)?,
        context.properties.clone(),
    ] {
        securing::overlay(&mut properties, overrides)?;
    }

    let is_standalone = defaults::is_standalone(&properties);
    let users = context.users()?;
    defaults::apply_defaults(&mut properties, is_standalone);

    Ok(Settings {
        is_standalone,
        properties,
        plugins,
        users,
        broker_timeout: Duration::ZERO,
        kafka_version: KAFKA_VERSION,
        like_kafka: false,
    })
}
