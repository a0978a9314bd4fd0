//! Builds a client's configuration from flags, files and the environment.
//!
//! Precedence: flag, `--command-property`, `--command-config` file, `--profile`, environment,
//! the profile in use, default (KIP-1147). Only the commands of `ottla` have a default address
//! ([`Session::default_to_local_broker`]).

mod waiting;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::admin::Admin;
use ottla_client_core::{
    ApiError, ClientConfig, ClientConfigBuilder, ClientError, ClientKind, Profile, ProfileChooser,
};
use ottla_wire::protocol::error_code::ErrorCode;

use super::client_properties::{BOOTSTRAP_PROPERTIES, read_file};
use super::connect_error::has_no_address;
use super::exit::{Exit, Failure, Usage, is_broken_pipe};
use super::session::{Session, runtime};
use super::{java_exception, profile};

pub use super::args::Connection;
pub use super::client_properties::read_properties;
pub use super::connect_error::{
    ADMIN_CREATION_ERROR, ConnectError, advice, is_unresolvable, to_kafka_error,
    unwrap_client_error,
};
pub use waiting::{Client, call_timeout, connect_or_defer, connect_with_retry, connect_within};

pub fn describe_servers(config: &ClientConfig) -> String {
    config
        .bootstrap_servers()
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// Reads a properties file, and warns about lines that are probably mistakes.
pub fn properties_file(
    session: &mut Session,
    path: &str,
) -> Result<BTreeMap<String, String>, ConnectError> {
    let file = read_file(path)?;
    for warning in file.warnings {
        session.warn(format_args!("{path}: {warning}"));
    }

    if let Some(local) = session.local_broker() {
        for name in file.properties.keys() {
            local.check_property(name);
        }
    }
    Ok(file.properties)
}

fn servers_from_env(session: &Session) -> Option<String> {
    session
        .variable("KAFKA_BOOTSTRAP_SERVERS")
        .map(str::to_owned)
}

/// Returns `KAFKA_BOOTSTRAP_SERVERS`, except in compatibility mode: Kafka's tools ignore it.
pub fn env_servers_unless_compat(session: &Session) -> Option<String> {
    servers_from_env(session).filter(|_| !session.compat())
}

/// Returns the profile chooser. Every client config must use it, as profiles can forbid changes.
pub fn profile(session: &Session) -> anyhow::Result<ProfileChooser> {
    profile::active(session, session.requested_profile())
}

/// Returns the profile with the properties of all sources, in the tools' order of precedence.
pub fn resolve_profile(session: &mut Session, connection: &Connection) -> anyhow::Result<Profile> {
    const SERVERS: &str = "bootstrap.servers";

    let mut given = match connection.config_file()? {
        Some(path) => properties_file(session, path)?,
        None => BTreeMap::new(),
    };
    given.extend(connection.properties()?);
    if let Some(servers) = connection.servers()? {
        given.insert(SERVERS.to_owned(), servers.to_owned());
    }

    let env_servers =
        env_servers_unless_compat(session).filter(|servers| !servers.trim().is_empty());
    let choose_profile = profile(session)?;
    let given_servers = given.get(SERVERS).map(String::as_str);
    let mut profile =
        choose_profile(given_servers, env_servers.as_deref()).map_err(Failure::new)?;

    // Only a profile that `--profile` names takes precedence over the environment.
    let keeps_address = connection.has_profile && profile.properties.contains_key(SERVERS);
    if let Some(servers) = env_servers
        && !keeps_address
    {
        profile.properties.insert(SERVERS.to_owned(), servers);
    }
    profile.properties.extend(given);

    if !profile.properties.contains_key(SERVERS) {
        return Err(Usage::new("name the brokers with --bootstrap-server or --profile").into());
    }
    Ok(profile)
}

/// Builds a client config from the environment, the connection flags and the files that they name.
pub fn client_builder(
    session: &mut Session,
    connection: &Connection,
    kind: ClientKind,
) -> anyhow::Result<ClientConfigBuilder> {
    let mut builder = ClientConfig::builder(kind)
        .profile_from(profile(session)?)
        .environment(env_servers_unless_compat(session))
        // A file that is shared with a librdkafka program must not stop a tool's commits.
        .flag("enable.auto.offset.store", "true");

    for file in [&connection.config_file]
        .into_iter()
        .chain(&connection.client_files)
    {
        if let Some(path) = file.clone()? {
            builder = builder.file(properties_file(session, &path)?);
        }
    }

    if let Some(servers) = connection.servers()? {
        builder = builder.flag("bootstrap.servers", servers);
    }
    Ok(with_properties(builder, &connection.properties()?))
}

/// Adds the properties of `-X`, which take precedence over those of a file.
pub fn with_properties(
    builder: ClientConfigBuilder,
    properties: &BTreeMap<String, String>,
) -> ClientConfigBuilder {
    properties.iter().fold(builder, |builder, (key, value)| {
        builder.property(key, value)
    })
}

/// Returns whether bootstrap servers are configured by any source.
pub fn has_servers(session: &Session, connection: &Connection) -> bool {
    if connection.servers != Ok(None) || matches!(connection.controllers, Ok(Some(_))) {
        return true;
    }

    // Kafka's tools accept only the flags.
    if session.compat() {
        return false;
    }

    // Skip unreadable files.
    let mut config_keys = connection
        .address_files
        .iter()
        .flat_map(|path| read_properties(path))
        .flat_map(BTreeMap::into_keys)
        .chain(connection.typed_keys.iter().cloned());

    // Treat an invalid profile as having an address, so that its own error is reported later.
    session.local_broker().is_some()
        || servers_from_env(session).is_some()
        || profile::ProfileSelection::read(session, session.requested_profile())
            .map_or(true, |choice| choice.has_address())
        || config_keys.any(|key| BOOTSTRAP_PROPERTIES.contains(&key.as_str()))
}

/// Returns an error if no bootstrap servers are configured.
pub fn require_servers(session: &Session, connection: &Connection) -> Result<(), Usage> {
    require_servers_or(
        session,
        connection,
        "Missing required argument \"[bootstrap-server]\"",
    )
}

/// Like [`require_servers`], but with a tool-specific Kafka error message.
pub fn require_servers_or(
    session: &Session,
    connection: &Connection,
    kafkas: &str,
) -> Result<(), Usage> {
    if has_servers(session, connection) {
        return Ok(());
    }

    let ours = "--bootstrap-server must be specified (or KAFKA_BOOTSTRAP_SERVERS, or \
                bootstrap.servers in the --command-config file)";
    Err(Usage::new(if session.compat() { kafkas } else { ours }))
}

/// Validates bootstrap addresses like Kafka's `ToolsUtils.validateBootstrapServer`, in
/// compatibility mode only.
pub fn check_addresses(session: &Session, servers: Option<&str>) -> Result<(), Usage> {
    let servers = servers.unwrap_or_default();
    if !session.compat() {
        return Ok(());
    }

    if servers.trim().is_empty() {
        return Err(Usage::new("Error while validating the bootstrap address"));
    }
    match ClientConfig::with_servers(ClientKind::Admin, servers) {
        Ok(_) => Ok(()),
        Err(_) => Err(Usage::new(
            "Please provide valid host:port like host1:9091,host2:9092",
        )),
    }
}

/// Returns an admin client's configuration from `--bootstrap-server` or `--bootstrap-controller`,
/// `--command-config` and the environment, and prints its warnings. `timeout_ms` limits each call.
pub fn admin_config(
    session: &mut Session,
    connection: &Connection,
    timeout_ms: Option<u64>,
) -> anyhow::Result<ClientConfig> {
    let properties = match command_config(session, connection)? {
        Some(path) => properties_file(session, path)?,
        None => BTreeMap::new(),
    };

    let mut config = admin_builder(session, connection, properties)?
        .build()
        .map_err(ConnectError::from)?;
    session.set_cluster(config.profile());
    if let Some(timeout_ms) = timeout_ms {
        config = config.with_call_timeout(Duration::from_millis(timeout_ms));
    }

    session.print_config_warnings(config.warnings());
    Ok(config)
}

/// Returns the path given by `--command-config` or its deprecated alias.
fn command_config<'a>(
    session: &mut Session,
    connection: &'a Connection,
) -> anyhow::Result<Option<&'a str>> {
    let current = connection.config_file()?;
    let (former, path) = &connection.former_config_file;
    let Some(path) = path.as_ref().map_err(Usage::clone)? else {
        return Ok(current);
    };

    if current.is_some() {
        return Err(Usage(format!(
            "--{former} and --command-config cannot be specified together."
        ))
        .into());
    }

    session.deprecated(&format!(
        "Option --{former} has been deprecated and will be removed in a future version. Use \
         --command-config instead."
    ))?;
    Ok(Some(path))
}

/// Builds an admin client config from `properties`, plus addresses from flags and the environment.
pub fn admin_builder(
    session: &Session,
    connection: &Connection,
    mut properties: BTreeMap<String, String>,
) -> anyhow::Result<ClientConfigBuilder> {
    let servers = connection.servers()?;
    let controllers = connection.controllers()?;

    let mut cli_properties = connection.properties()?;

    // An address overrides both `bootstrap.servers` and `bootstrap.controllers` of the sources
    // below it, because the two are exclusive.
    let is_address = |key: &String| BOOTSTRAP_PROPERTIES.contains(&key.as_str());
    let has_address_flag = servers.is_some() || controllers.is_some();
    if has_address_flag || cli_properties.keys().any(is_address) {
        properties.retain(|key, _| !is_address(key));
    }
    cli_properties.retain(|key, _| !(has_address_flag && is_address(key)));

    let mut builder = ClientConfig::builder(ClientKind::Admin).profile_from(profile(session)?);
    let names_controllers = [&properties, &cli_properties]
        .iter()
        .any(|source| source.contains_key("bootstrap.controllers"));
    if controllers.is_none() && !names_controllers {
        builder = builder.environment(servers_from_env(session));
    }
    builder = with_properties(builder.file(properties), &cli_properties);

    if let Some(servers) = servers {
        builder = builder.flag("bootstrap.servers", servers);
    }
    if let Some(controllers) = controllers {
        builder = builder.flag("bootstrap.controllers", controllers);
    }
    Ok(builder)
}

/// Connects an admin client as [`connect_with_retry`] does. With `KAFKA_CLI_COMPAT`, an unreachable
/// cluster is reported as the timeout of `call`, the first admin call of Kafka's tool.
pub async fn admin(
    session: &Session,
    config: &ClientConfig,
    call: &str,
) -> Result<Admin, ClientError> {
    let connected = connect_with_retry(session, config).await;
    connected.map_err(|error| {
        if session.compat() && is_unreachable_error(&error) {
            node_assignment_timeout(call)
        } else {
            error
        }
    })
}

/// Returns whether Kafka's client would have retried until its call timed out.
fn is_unreachable_error(error: &ClientError) -> bool {
    match error {
        ClientError::Connect(failures) => {
            failures.authentication().is_none() && !has_no_address(failures)
        }
        ClientError::TimedOut { call, .. } => *call == "connect",
        _ => false,
    }
}

/// Builds the Java admin client's timeout error for a call that reached no broker.
fn node_assignment_timeout(call: &str) -> ClientError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        Some(format!(
            "Timed out waiting for a node assignment. Call: {call}"
        )),
    )
    .into()
}

/// Connects an admin client and runs `work` with it. With `KAFKA_CLI_COMPAT`, errors use the
/// message of Kafka's exception; `call` is the first admin call that Kafka's tool makes.
pub fn with_admin(
    session: &mut Session,
    connection: &Connection,
    call: &str,
    work: impl AsyncFnOnce(&mut Session, &Admin) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let result = admin_config(session, connection, None)
        .and_then(|config| with_client(session, &config, work));
    result.map_err(|error| as_java_exception(session, error, call))
}

/// Like [`with_admin`], but takes an already built client config.
pub fn with_client(
    session: &mut Session,
    config: &ClientConfig,
    work: impl AsyncFnOnce(&mut Session, &Admin) -> anyhow::Result<Exit>,
) -> anyhow::Result<Exit> {
    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin = connect_with_retry::<Admin>(session, config).await?;
        let _lost_broker_notices = session.report_lost_brokers(admin.cluster());
        work(session, &admin).await
    });

    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

const TIMEOUT_EXCEPTION: &str = "org.apache.kafka.common.errors.TimeoutException: ";

/// Returns the message if an error of [`with_admin`] is a Java `TimeoutException`.
pub fn timeout_message(error: &anyhow::Error) -> Option<String> {
    error
        .to_string()
        .strip_prefix(TIMEOUT_EXCEPTION)
        .map(str::to_owned)
}

/// In compatibility mode, converts an error to the exception that Kafka's tool gets from `call`.
pub fn as_java_exception(session: &Session, error: anyhow::Error, call: &str) -> anyhow::Error {
    if !session.compat() || is_broken_pipe(&error) {
        return error;
    }

    match error.downcast_ref::<ClientError>() {
        Some(cause) if is_unreachable_error(cause) => {
            Failure::new(java_exception::exception(&node_assignment_timeout(call))).into()
        }
        _ => java_exception::with_kafka_message(&error),
    }
}
