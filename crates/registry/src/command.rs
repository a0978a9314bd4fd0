//! Runs the registry standalone (`ottla schema-registry`) or co-located with a broker.
//!
//! Prints one line to stdout once the instance is serving lookups. If startup fails, prints a
//! one-line error to stderr and exits with code 1.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use ottla_service::colocated::{ColocatedService, RunningService, ServiceContext};
use ottla_service::endpoint::Pending;
use ottla_service::http_server::BindError;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::rest_config::{listeners, securing};
use ottla_service::signals::StopSignals;
use ottla_service::{open_files, variables};
use ottla_wire::common::errors::one_line;
use ottla_wire::common::properties;
use tracing::info;

use crate::config::{BOOTSTRAP_SERVERS, Config, DEFAULT_PORT, JAVA_OPTIONS};
use crate::server;

const NAME: &str = "schema-registry";
const ENV_PREFIX: &str = "SCHEMA_REGISTRY_";

/// The registry for `ottla serve --with`.
pub const SERVICE: ColocatedService = ColocatedService {
    name: NAME,
    default_port: DEFAULT_PORT,
    stays_on_localhost: false,
    is_in_all: true,
    is_parallel: false,
    java_options: Some(JAVA_OPTIONS),
    start: start_boxed,
};

#[inline(never)]
fn start_boxed(context: ServiceContext) -> Pending<'static, Result<RunningService, String>> {
    Box::pin(async {
        start_colocated(context)
            .await
            .map_err(|error| with_port_hint(&error, "--with schema-registry=PORT"))
    })
}

pub fn command() -> Command {
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .help(help)
            .action(ArgAction::SetTrue)
    };
    let file = Arg::new("file")
        .value_name("FILE")
        .help("Confluent schema-registry.properties file. Options take precedence");

    Command::new(NAME)
        .about("Run a Schema Registry for a Kafka cluster")
        .long_about(
            "Runs a Schema Registry with Confluent's REST API until SIGTERM or Ctrl-C.\n\nBy \
             default, it listens on localhost:8081 and stores schemas in the _schemas topic on \
             localhost:9092. It prints its URL when it is ready for clients.\n\nLogs go to \
             standard error. Set KAFKA_LOG to change the log level (default: info).",
        )
        .args([
            file.value_parser(value_parser!(PathBuf))
                .value_hint(ValueHint::FilePath),
            option(
                "bootstrap-server",
                "HOST:PORT",
                "Brokers to connect to [default: localhost:9092]",
            )
            .short('b')
            .value_hint(ValueHint::Hostname),
            option(
                "listeners",
                "URLS",
                "URLs to listen on [default: http://localhost:8081]",
            ),
            option(
                "port",
                "PORT",
                "Port to listen on at localhost. Use 0 to pick a free port",
            )
            .value_parser(value_parser!(u16))
            .conflicts_with("listeners"),
            option(
                "override",
                "KEY=VALUE",
                "Override a property. Takes precedence over the file and other options; may be \
                 repeated",
            )
            .action(ArgAction::Append),
            option("log-format", "FORMAT", "Log format [default: text]")
                .value_parser(["text", "json"]),
            flag(
                "from-environment",
                "Read SCHEMA_REGISTRY_* environment variables. They override the file",
            ),
            flag(
                "until-stdin-ends",
                "Exit when standard input is closed. Use it to stop together with a parent process",
            ),
        ])
        .after_help(
            "Examples:\n  \
             ottla schema-registry --bootstrap-server kafka:9092\n  \
             ottla schema-registry schema-registry.properties\n  \
             ottla serve --with schema-registry",
        )
}

/// The entry point of `ottla schema-registry`. `words` are its command-line arguments.
pub fn main(words: Vec<OsString>) -> ExitCode {
    let program = OsString::from("ottla schema-registry");
    let matches = command()
        .bin_name("ottla schema-registry")
        .get_matches_from(std::iter::once(&program).chain(&words));
    match run(&matches) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(
                std::io::stderr(),
                "ottla schema-registry: {}",
                with_port_hint(&error, "--port PORT or listeners")
            );
            ExitCode::FAILURE
        }
    }
}

fn with_port_hint(error: &anyhow::Error, port_option: &str) -> String {
    if matches!(error.downcast_ref(), Some(BindError::InUse(_))) {
        format!("{error}; stop it, or choose another port with {port_option}")
    } else {
        one_line(error)
    }
}

fn run(matches: &ArgMatches) -> anyhow::Result<()> {
    ottla_wire::common::java_options::add_service_variable(JAVA_OPTIONS);
    let is_json = matches
        .get_one::<String>("log-format")
        .is_some_and(|format| format == "json");
    loggers::start(
        if is_json {
            LogFormat::Json
        } else {
            LogFormat::Text
        },
        std::io::stderr,
    )
    .map_err(anyhow::Error::msg)?;

    open_files::raise_limit();
    let config = Config::new(
        properties(matches)?,
        matches.contains_id("file") || matches.get_flag("from-environment"),
        None,
    )?;

    // One runtime thread is enough, because slow work is offloaded to other threads.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(config, matches.get_flag("until-stdin-ends")));
    runtime.shutdown_background();
    result
}

async fn serve(config: Config, until_stdin_ends: bool) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(until_stdin_ends)?;
    let running = tokio::select! {
        running = server::start(config) => running?,
        () = stop.received() => return Ok(()),
    };
    let _ = writeln!(std::io::stdout(), "{}", running.ready.line);
    // Keep this exact line: container tooling for Confluent's registry waits for it.
    info!("Server started, listening for requests...");
    stop.received().await;
    info!("shutting down");
    tokio::select! {
        () = running.stop => Ok(()),
        () = stop.interrupted() => {
            Err(anyhow!("interrupted again: stopped without a clean shutdown"))
        }
    }
}

/// Merges the properties. Each source overrides those before it: the file, the environment, Java
/// options, flags, and `--override`.
fn properties(matches: &ArgMatches) -> anyhow::Result<BTreeMap<String, String>> {
    let mut all = BTreeMap::new();
    if let Some(path) = matches.get_one::<PathBuf>("file") {
        let bytes =
            std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let file =
            properties::read(&bytes).with_context(|| format!("{} is malformed", path.display()))?;
        file.warnings
            .iter()
            .for_each(|warning| tracing::warn!("{}: {warning}", path.display()));
        all = file.properties;
    }

    if matches.get_flag("from-environment") {
        securing::overlay(&mut all, variables::properties(ENV_PREFIX))?;
    }

    securing::overlay(&mut all, securing::java_option_properties(|_| false)?)?;
    let on_port = matches
        .get_one::<u16>("port")
        .map(|port| listeners::localhost_listener(&all, *port));
    all.extend(
        matches
            .get_one("listeners")
            .cloned()
            .or(on_port)
            .map(|urls| ("listeners".to_owned(), urls)),
    );

    let servers = matches
        .get_one::<String>("bootstrap-server")
        .map(|servers| ottla_client_core::with_default_port(servers));
    all.extend(servers.map(|servers| (BOOTSTRAP_SERVERS.to_owned(), servers)));

    for text in matches.get_many::<String>("override").into_iter().flatten() {
        let (key, value) = text
            .split_once('=')
            .filter(|(key, _)| !key.trim().is_empty())
            .context("--override takes KEY=VALUE")?;
        securing::overlay(&mut all, [(key.trim().to_owned(), value.to_owned())].into())?;
    }

    if !matches.get_flag("from-environment") {
        securing::check_unread_variables(ENV_PREFIX, &all, "add --from-environment")?;
    }

    Ok(all)
}

async fn start_colocated(context: ServiceContext) -> anyhow::Result<RunningService> {
    let mut all = BTreeMap::from([
        (
            BOOTSTRAP_SERVERS.to_owned(),
            context.bootstrap_servers.clone(),
        ),
        ("listeners".to_owned(), context.listener()),
    ]);

    if let Some(security) = context.security.clone() {
        all.extend(
            security
                .client
                .into_iter()
                .map(|(key, value)| (format!("kafkastore.{key}"), value)),
        );
        all.extend(security.tls);
    }

    for overrides in [
        context.variables(NAME, ENV_PREFIX)?,
        securing::java_option_properties(|_| false)?,
        context.properties.clone(),
    ] {
        securing::overlay(&mut all, overrides)?;
    }

    server::start(Config::new(all, false, context.users()?)?).await
}
