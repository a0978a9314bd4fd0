//! `ottla serve`: runs a node from the command line.
//!
//! Standard output gets one line when the node is ready, one with connection details under
//! `--secure`, and one per service when that is ready. Everything else goes to standard error. A
//! startup failure prints a one-line reason and exits with code 1. Without a properties file, a
//! terminal gets only the warnings and errors of the log.

mod advice;
pub(crate) mod check;
mod command_line;
mod environment;
mod jmx;
mod listener_names;
mod nodes;
mod own_registry;
mod private_data;
mod remote;
mod secure;
mod secure_properties;
mod services;
mod stays_secure;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ottla_log::storage::privacy;
use ottla_log::workers::Workers;
use ottla_security::certificates::ADMIN;
use ottla_service::colocated::ColocatedService;
use ottla_service::loggers::{self, LogFormat};
use ottla_service::open_files;
use ottla_service::signals::StopSignals;
use tracing::{info, warn};

use self::command_line::{EarlyExit, Options};
use self::secure::SecureSetup;
use self::services::{Host, RunningServices};
use super::load_bar::{LoadBar, StderrLogWriter};
use super::missing_disk;
use super::self_format;
use super::server::{Server, StartOutcome};
pub(crate) use super::startup_topics::ReadTopics;
use ottla_control_plane::config::BrokerConfig;
use ottla_control_plane::schema_validation::registry;
use ottla_control_plane::schema_validation::validator::ValidatorFactory;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::load_progress::LoadProgress;
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::errors::one_line;
use ottla_wire::common::properties::PropertiesFile;

use super::startup_topics::StartupTopics;
use crate::service_states;

/// How long the process waits for its other threads after the node has stopped.
const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The file that the systemd unit gives the node.
const PACKAGE_FILE: &str = "/etc/ottla/server.properties";

/// Defines `ottla serve`, with a `--with` option for these services.
pub fn command(colocated_services: &[ColocatedService]) -> clap::Command {
    services::add_option(command_line::command(), colocated_services)
}

/// Runs a node with the arguments after `ottla serve`, until it ends.
pub fn main(
    args: Vec<OsString>,
    colocated_services: &[ColocatedService],
    open_validator: ValidatorFactory,
    read_topics: ReadTopics,
) -> ExitCode {
    let options = match Options::parse_with(args, colocated_services) {
        Ok(options) => options,
        Err(EarlyExit::Help(help)) => {
            let _ = help.print();
            return ExitCode::SUCCESS;
        }
        Err(EarlyExit::Mistake(text)) => {
            let _ = writeln!(
                std::io::stderr(),
                "ottla serve: {text}\nTry 'ottla serve --help' for the options."
            );
            return ExitCode::FAILURE;
        }
    };

    let log_format = if options.json_log {
        LogFormat::Json
    } else {
        LogFormat::Text
    };
    let result = loggers::start(log_format, || StderrLogWriter)
        .map_err(anyhow::Error::msg)
        .and_then(|()| run(options, colocated_services, open_validator, read_topics));

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "ottla serve: {}", one_line(&error));
            ExitCode::FAILURE
        }
    }
}

fn run(
    mut options: Options,
    colocated_services: &[ColocatedService],
    open_validator: ValidatorFactory,
    read_topics: ReadTopics,
) -> anyhow::Result<()> {
    privacy::protect_new_files();

    // The processes of the services follow the node's levels.
    if options.logs_only_warnings() {
        loggers::loggers().set_level(loggers::ROOT, Some("WARN"))?;
    }

    let temporary = options.temporary_dir()?;
    if let Some(count) = options.nodes {
        services::report_starting(&options.services);
        StartupTopics::read(read_topics, options.topics.as_deref(), 1, Some(count))?;
        return nodes::run(
            &options,
            count,
            temporary.as_ref().map(tempfile::TempDir::path),
        );
    }

    // Formatting a directory already starts threads.
    open_files::raise_limit();
    ottla_sys::limits::reserve_open_files();

    let mut file = options.properties(temporary.as_ref().map(tempfile::TempDir::path))?;
    options.take_services(colocated_services, &mut file)?;
    services::report_starting(&options.services);
    let secured = options
        .secure
        .then(|| SecureSetup::node(&options, &mut file.properties))
        .transpose()?;
    let mut config = parse_config(&file.properties)?;
    if options.ephemeral {
        config = config.ephemeral();
    }
    check_properties(&options, &file, &config)?;

    let brokers = (!config.roles_are_given()).then_some(1);
    let topics = StartupTopics::read(
        read_topics,
        options.topics.as_deref(),
        config.num_partitions,
        brokers,
    )?;
    if !options.expects_no_data() {
        missing_disk::check_node(&config, options.format_permit().as_ref())?;
    }

    private_data::protect(&config);
    self_format::format_from_properties(&config)?;

    let start = remote_start(&options, &config);
    let is_new_store = start.check()?;
    if is_new_store && config.is_broker() {
        // With a properties file, an empty node may be joining an existing cluster.
        let is_alone = [
            "controller.quorum.voters",
            "controller.quorum.bootstrap.servers",
        ]
        .iter()
        .all(|key| !file.properties.contains_key(*key));
        let is_new_cluster = is_alone && matches!(MetaProperties::read(start.dir), Ok(None));
        start
            .check_store_access(&config.log_dirs, is_new_cluster)
            .context("--remote")?;
    }

    let has_registry = services::has_registry(&options.services)
        || std::env::var_os(own_registry::READ_STDIN_ENV).is_some();
    registry::init_validator(open_validator, config.originals(), has_registry);
    let runtime = Workers::start().context("cannot start the runtime")?;
    let result = runtime.block_on(serve(config, secured.as_ref(), &options, &topics));

    // Let blocking tasks finish before the temporary data directory is deleted.
    Workers::stop(runtime, RUNTIME_STOP_TIMEOUT);
    drop(temporary);
    result
}

fn remote_start<'a>(options: &'a Options, config: &'a BrokerConfig) -> remote::RemoteStartup<'a> {
    remote::RemoteStartup {
        url: options.remote.as_deref(),
        properties: config.originals(),
        dir: &config.metadata_log_dir,
    }
}

/// Parses a node's properties. An error includes advice, if there is any.
pub(super) fn parse_config(properties: &BTreeMap<String, String>) -> anyhow::Result<BrokerConfig> {
    BrokerConfig::from_properties(properties).map_err(|error| {
        match advice::config_error_hint(&error, properties) {
            Some(advice) => anyhow!("{}; {advice}", error.to_string().trim_end_matches('.')),
            None => error.into(),
        }
    })
}

/// Logs config warnings, and rejects properties that conflict with the existing data.
fn check_properties(
    options: &Options,
    file: &PropertiesFile,
    config: &BrokerConfig,
) -> anyhow::Result<()> {
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for warning in file
        .warnings
        .iter()
        .chain(config.warnings())
        .chain(&environment::warning(variables))
    {
        warn!("{warning}");
    }
    if !options.has_file() {
        advice::warn_of_ignored_file(Path::new(PACKAGE_FILE), &config.log_dirs);
    }

    if let Some(advice) = advice::data_dir_hint(&file.properties, &config.log_dirs) {
        bail!(advice);
    }
    secure_properties::check_listeners(options, config)?;
    stays_secure::check_node(options, config)
}

/// Applies a line that the parent process of `--nodes` has sent on standard input.
fn handle_parent_line(line: &[u8]) {
    service_states::parse_state_line(line);
    own_registry::parse_settings_line(line);
}

/// Starts the node, prints the ready line, and runs until a shutdown signal.
async fn serve(
    config: BrokerConfig,
    secured: Option<&SecureSetup>,
    options: &Options,
    topics: &StartupTopics,
) -> anyhow::Result<()> {
    let mut stop = if options.has_parent() {
        StopSignals::with_lines(handle_parent_line)
    } else {
        StopSignals::new(options.until_stdin_ends)
    }?;
    let config = Arc::new(config);
    let progress = Arc::new(LoadProgress::default());
    let bar = (!options.json_log).then(|| LoadBar::on_terminal(&progress));

    let certificates = secured.map(SecureSetup::path);
    let before_ports = |config: &BrokerConfig, image: &MetadataImage| {
        if !options.ephemeral {
            missing_disk::record_locations(config);
        }
        if let Some(permit) = options.format_permit() {
            permit.consume();
        }
        remote_start(options, config)
            .update_marker()
            .map_err(|error| one_line(&error))?;
        stays_secure::check_and_mark_node(options, config, image, certificates.as_deref())
            .map_err(|error| one_line(&error))
    };

    let started = Server::start_until(
        Arc::clone(&config),
        SystemClock::shared(),
        progress,
        topics,
        options.ephemeral,
        before_ports,
        stop.received(),
    )
    .await;
    let StartOutcome::Ready(server) = started.map_err(advice::with_advice)? else {
        info!("stopped before the node was ready");
        return Ok(());
    };
    drop(bar);

    // Start the services first, because scripts treat the node's ready line as "all ready".
    let current = server.config();
    let mut colocated_services = RunningServices::default();
    let host = Host {
        bootstrap_servers: server.address(),
        addresses: &server.addresses,
        certificates: secured.map(|secured| &secured.directory),
        config: &current,
        json_log: options.json_log,
    };

    let starting = async {
        server.wait_for_topics(topics).await?;
        colocated_services.start(&options.services, host).await
    };
    let failure = tokio::select! {
        biased;
        started = starting => started.err(),
        () = stop.received() => Some(anyhow!("stopped before the topics and services were ready")),
    };

    if let Some(failure) = failure {
        colocated_services.stop().await;
        server.shutdown().await;
        return Err(failure);
    }

    let is_admin_password_changed = server.outdated_logins.iter().any(|user| user == ADMIN);
    print_ready_line(
        &server,
        &config,
        options.has_parent() && is_admin_password_changed,
    );
    if let Some(secured) = secured {
        secured.print_how_to_connect(server.address(), is_admin_password_changed);
    }
    colocated_services.print_ready();
    log_kafka_ready_lines(server.node_id());

    run_until_stopped(*server, colocated_services, &mut stop).await
}

fn print_ready_line(server: &Server, config: &BrokerConfig, reports_changed_password: bool) {
    let dirs = config.log_dirs.iter().map(|dir| dir.display().to_string());
    let dirs = dirs.collect::<Vec<_>>().join(",");

    // Ignore write errors, so that a closed standard output does not stop the node.
    let mut out = std::io::stdout().lock();
    if reports_changed_password {
        let _ = writeln!(out, "{}", nodes::ADMIN_PASSWORD_CHANGED);
    }
    let _ = writeln!(
        out,
        "ottla ready on {} (cluster {}, node {}, data in {dirs})",
        server.address(),
        server.cluster_id(),
        server.node_id()
    );
    let _ = out.flush();
}

/// Container tooling waits for one of these log lines from Apache Kafka.
fn log_kafka_ready_lines(id: i32) {
    info!(
        "[BrokerLifecycleManager id={id}] The broker has been unfenced. Transitioning from \
         RECOVERY to RUNNING."
    );
    info!("ottla version: {}", env!("CARGO_PKG_VERSION"));
    info!("[KafkaRaftServer nodeId={id}] Kafka Server started (kafka.server.KafkaRaftServer)");
    info!("[KafkaServer id={id}] started (kafka.server.KafkaServer)");
}

/// Waits for a signal or a fatal error, and then stops the services and the node.
async fn run_until_stopped(
    server: Server,
    colocated_services: RunningServices,
    stop: &mut StopSignals,
) -> anyhow::Result<()> {
    let id = server.node_id();
    let failure = tokio::select! {
        reason = server.failed() => Some(reason),
        () = stop.received() => None,
    };
    info!("[BrokerServer id={id}] shutting down");

    let shutdown = async {
        colocated_services.stop().await;
        server.shutdown().await;
    };
    tokio::select! {
        () = shutdown => info!("[BrokerServer id={id}] shut down completed"),
        () = stop.interrupted() => bail!("interrupted again: stopped without a clean shutdown"),
    }

    match failure {
        Some(reason) => bail!(reason),
        None => Ok(()),
    }
}
