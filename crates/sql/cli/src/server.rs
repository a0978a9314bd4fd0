//! `ottla sql server`. Standard output gets one line, when the server is ready.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, anyhow};
use ottla_cli::connect::{Connection, env_servers_unless_compat, properties_file};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::rest_config::{listeners, securing};
use ottla_service::signals::StopSignals;
use ottla_service::{open_files, variables};
use ottla_sql_server::{DEFAULT_PORT, ENV_PREFIX, JAVA_OPTIONS, Server, java_properties, overlay};

pub(crate) struct Request<'a> {
    pub(crate) file: Option<&'a str>,
    pub(crate) reads_environment: bool,
    /// Its client file and properties take precedence over `file`.
    pub(crate) connection: &'a Connection,
    pub(crate) port: Option<u16>,
    /// The properties that have their own flags.
    pub(crate) settings: Vec<(&'static str, &'a str)>,
    /// The properties that take precedence over all others.
    pub(crate) overrides: Vec<(&'a str, &'a str)>,
    pub(crate) log_format: LogFormat,
    pub(crate) stops_with_stdin: bool,
}

pub(crate) fn run(session: &mut Session, request: &Request<'_>) -> anyhow::Result<Exit> {
    ottla_wire::common::java_options::add_service_variable(JAVA_OPTIONS);

    loggers::start(request.log_format, std::io::stderr).map_err(anyhow::Error::msg)?;
    let properties = properties(session, request)?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(properties, request.stops_with_stdin));
    runtime.shutdown_background();
    result.map(|()| Exit::SUCCESS)
}

/// Merges the server's properties from the file, the environment and the command line.
fn properties(
    session: &mut Session,
    request: &Request<'_>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut all = request
        .file
        .map(|path| properties_file(session, path))
        .transpose()?
        .unwrap_or_default();
    if request.reads_environment {
        overlay(&mut all, variables::properties(ENV_PREFIX))?;
        // Listen on all interfaces: loopback is unreachable from outside a container.
        all.entry("listeners".to_owned())
            .or_insert_with(|| format!("http://0.0.0.0:{DEFAULT_PORT}"));
    }

    overlay(&mut all, java_properties()?)?;
    if let Some(path) = request.connection.config_file()? {
        overlay(&mut all, properties_file(session, path)?)?;
    }

    overlay(&mut all, request.connection.properties()?)?;

    if let Some(port) = request.port {
        all.insert(
            "listeners".to_owned(),
            listeners::localhost_listener(&all, port),
        );
    }

    for &(key, value) in &request.settings {
        overlay(&mut all, [(key.to_owned(), value.to_owned())])?;
    }

    if let Some(servers) = env_servers_unless_compat(session) {
        all.entry("bootstrap.servers".to_owned()).or_insert(servers);
    }

    for &(key, value) in &request.overrides {
        overlay(&mut all, [(key.trim().to_owned(), value.to_owned())])?;
    }

    if !request.reads_environment {
        securing::check_unread_variables(ENV_PREFIX, &all, "add --from-environment")?;
    }

    Ok(all)
}

async fn serve(properties: BTreeMap<String, String>, until_stdin_ends: bool) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(until_stdin_ends)?;
    let server = tokio::select! {
        started = Server::start(properties) => started.map_err(|error| match error.port_in_use {
            Some(_) => Failure::new(error.message)
                .advise("stop it, or choose another port with --port PORT or listeners"),
            None => Failure::new(error.message),
        })?,
        () = stop.received() => return Ok(()),
    };
    let _ = writeln!(std::io::stdout(), "{}", server.ready_line());
    tokio::select! {
        () = server.terminated() => {}
        () = stop.received() => {}
    }
    tokio::select! {
        () = server.stop() => Ok(()),
        () = stop.interrupted() => {
            Err(anyhow!("interrupted again: stopped without a clean shutdown"))
        }
    }
}
