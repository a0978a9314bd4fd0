//! `ottla sql server`. Standard output gets one line, when the server is ready.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, anyhow};
use ottla_cli::args::Options;
use ottla_cli::connect::{env_servers_unless_compat, properties_file};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::session::Session;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::rest_config::{listeners, securing};
use ottla_service::signals::StopSignals;
use ottla_service::{open_files, variables};
use ottla_sql_server::{DEFAULT_PORT, ENV_PREFIX, JAVA_OPTIONS, Server, java_properties, overlay};

pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    file: Option<&str>,
) -> anyhow::Result<Exit> {
    ottla_wire::common::java_options::add_service_variable(JAVA_OPTIONS);
    let format = if options.last("log-format") == Some("json") {
        LogFormat::Json
    } else {
        LogFormat::Text
    };
    loggers::start(format, std::io::stderr).map_err(anyhow::Error::msg)?;
    let properties = properties(session, options, file)?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(properties, options.has("until-stdin-ends")));
    runtime.shutdown_background();
    result.map(|()| Exit::SUCCESS)
}

/// Merges the server's properties from the file, the environment and the command line.
fn properties(
    session: &mut Session,
    options: &Options,
    file: Option<&str>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut all = file
        .map(|path| properties_file(session, path))
        .transpose()?
        .unwrap_or_default();
    if options.has("from-environment") {
        overlay(&mut all, variables::properties(ENV_PREFIX))?;
        // Listen on all interfaces: loopback is unreachable from outside a container.
        all.entry("listeners".to_owned())
            .or_insert_with(|| format!("http://0.0.0.0:{DEFAULT_PORT}"));
    }

    overlay(&mut all, java_properties()?)?;
    if let Some(path) = options.value("command-config")? {
        overlay(&mut all, properties_file(session, path)?)?;
    }

    overlay(&mut all, options.connection().properties()?)?;
    options.conflict("port", &["listeners"])?;

    if let Some(port) = options.parsed::<u16>("port")? {
        all.insert(
            "listeners".to_owned(),
            listeners::localhost_listener(&all, port),
        );
    }

    for (flag, key) in [
        ("listeners", "listeners"),
        ("bootstrap-server", "bootstrap.servers"),
        ("schema-registry", "ksql.schema.registry.url"),
        ("queries-file", "ksql.queries.file"),
    ] {
        overlay(
            &mut all,
            options
                .value(flag)?
                .map(|value| (key.to_owned(), value.to_owned())),
        )?;
    }

    if let Some(servers) = env_servers_unless_compat(session) {
        all.entry("bootstrap.servers".to_owned()).or_insert(servers);
    }

    for text in options.values("override") {
        let pair = text
            .split_once('=')
            .filter(|(key, _)| !key.trim().is_empty());
        let (key, value) = pair.ok_or_else(|| Usage::new("--override takes KEY=VALUE"))?;
        overlay(&mut all, [(key.trim().to_owned(), value.to_owned())])?;
    }

    if !options.has("from-environment") {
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
