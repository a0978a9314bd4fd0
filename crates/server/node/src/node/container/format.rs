//! Chooses the options with which [`self_format`] formats a container's new log directories.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Error, bail};
use ottla_control_plane::config::BrokerConfig;
use ottla_log::metadata::config::container::{
    Account, Accounts, ContainerEnv, INITIAL_CONTROLLERS_ENV, SKIP_FORMAT_ENV,
    requested_broker_count,
};
use ottla_log::metadata::config::directory_names;
use ottla_log::metadata::config::variables::CLUSTER_ID;
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_wire::common::config_providers;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::print_notice;
use crate::node::{bootstrap_check, memory_file, missing_disk, self_format};

/// The default cluster id of the `apache/kafka` image, on which the nodes of a cluster agree.
const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// The default role properties of a standalone node, which `kafka-storage` needs spelled out.
const ROLES_OF_SOLE_NODE: &str = "\
    process.roles=broker,controller\n\
    controller.listener.names=CONTROLLER\n\
    listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
    controller.quorum.bootstrap.servers=localhost:9093\n";

/// Returns the config or environment variable that refers to other nodes, if any.
pub(super) fn find_multi_node_setting(
    config: &BrokerConfig,
    variables: ContainerEnv<'_>,
) -> anyhow::Result<Option<String>> {
    let initial = variables
        .get(INITIAL_CONTROLLERS_ENV)
        .map_err(Error::msg)?
        .unwrap_or_default();
    let own = format!("{}@", config.node_id);
    if let Some(other) = initial
        .split(',')
        .map(str::trim)
        .find(|voter| !voter.is_empty() && !voter.starts_with(&own))
    {
        return Ok(Some(format!("{INITIAL_CONTROLLERS_ENV} names {other}")));
    }

    // The first controller of a cluster begins without brokers.
    let found = if config.is_broker() {
        bootstrap_check::find_multi_node_setting(config).map(|(found, _)| found)
    } else {
        bootstrap_check::other_controllers(config)
    };
    Ok(found)
}

/// Formats the directories if all are unformatted. `others` comes from [`find_multi_node_setting`].
pub(super) fn format_if_new(
    program: &Path,
    file: &Path,
    config: &BrokerConfig,
    variables: ContainerEnv<'_>,
    others: Option<&str>,
) -> anyhow::Result<()> {
    // With `format.cluster.id`, the node formats itself.
    if self_format::cluster_id(config).is_some() {
        return Ok(());
    }

    // Treat an unreadable directory as already formatted. Node startup will report the error.
    let mut dirs = config.log_dirs.iter().chain([&config.metadata_log_dir]);
    if dirs.any(|dir| dir.join(META_PROPERTIES).try_exists().unwrap_or(true)) {
        return Ok(());
    }

    directory_names::check(config.originals())?;

    // A restarted container keeps its recorded disk locations; a recreated one has none.
    missing_disk::check(
        &missing_disk::directories(config),
        "create the container again to start with an empty volume",
    )?;

    if variables.flag(SKIP_FORMAT_ENV).map_err(Error::msg)? == Some(true) {
        bail!(
            "{} is not formatted, and {SKIP_FORMAT_ENV} forbids it; run kafka-storage format first",
            config.metadata_log_dir.display()
        );
    }

    let is_sole_node = others.is_none()
        && config.is_broker()
        && requested_broker_count(config.originals()).is_none_or(|count| count <= 1);
    let mut storage = self_format::storage_command(program, &cluster_id(variables, is_sole_node)?);
    storage.args(quorum_option(config, variables, others)?);

    // Pass passwords in files, because command lines are visible to all local users.
    let mut open_files = Vec::new();
    let mut write_file = |text: &str| -> anyhow::Result<String> {
        let (kept, path) =
            memory_file::create(text.as_bytes()).context("cannot create a temporary file")?;
        open_files.push(kept);
        Ok(path.display().to_string())
    };

    // Ignore errors: `ottla environment` already rejected incomplete accounts if a listener needs
    // them.
    let accounts = Accounts::read(variables).ok();
    for (mechanism, Account { name, password }) in accounts
        .iter()
        .flat_map(|accounts| scram_users(config, accounts))
    {
        let password = resolved_password(config, name, password)?;
        let path = write_file(&password)?;
        storage
            .arg("--add-scram")
            .arg(format!("{mechanism}=[name={name},password-file={path}]"));
    }

    if config.roles_are_given() {
        storage.arg("--config").arg(file);
    } else {
        let own = config.originals().iter().filter(|(name, _)| {
            *name == "node.id" || directory_names::DIRECTORY_CONFIGS.contains(&name.as_str())
        });
        let own: Vec<String> = own
            .map(|(name, value)| format!("{name}={}\n", value.trim().replace('\\', r"\\")))
            .collect();
        let path = write_file(&format!("{ROLES_OF_SOLE_NODE}{}", own.concat()))?;
        storage.arg("--config").arg(path);
    }

    self_format::run(storage, config, config.is_controller() && others.is_some())
}

/// Returns the value of the first cluster id variable that is set, or else a default. That of a
/// sole node is random, so that clients can tell it from other clusters.
fn cluster_id(variables: ContainerEnv<'_>, is_sole_node: bool) -> anyhow::Result<String> {
    let ids: Result<Vec<Option<String>>, String> =
        CLUSTER_ID.iter().map(|name| variables.get(name)).collect();
    let id = ids.map_err(Error::msg)?.into_iter().flatten().next();
    Ok(id.unwrap_or_else(|| match is_sole_node {
        true => Uuid::random(&mut Random::from_entropy()).to_string(),
        false => DEFAULT_CLUSTER_ID.to_owned(),
    }))
}

/// Resolves a config reference in a password, which would otherwise itself become the password.
fn resolved_password(config: &BrokerConfig, user: &str, text: &str) -> anyhow::Result<String> {
    let providers = config
        .originals()
        .iter()
        .filter(|(name, _)| name.starts_with("config.providers"));
    let mut values: BTreeMap<String, String> = providers
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    let key = format!("user_{user}.password");
    values.insert(key.clone(), text.to_owned());
    config_providers::resolve_strictly(&mut values, |_| true)?;
    values.remove(&key).context("a password is missing")
}

/// Returns the `kafka-storage format` option that selects the initial quorum voters.
/// `others` describes the setting that refers to other nodes, if there is one.
fn quorum_option(
    config: &BrokerConfig,
    variables: ContainerEnv<'_>,
    others: Option<&str>,
) -> anyhow::Result<Option<String>> {
    let initial = variables.get(INITIAL_CONTROLLERS_ENV).map_err(Error::msg)?;
    let voters: Vec<i32> = config.quorum_voters().map(|(id, _)| id).collect();

    if !config.roles_are_given() {
        let Some(found) = others else {
            return Ok(Some("--standalone".to_owned()));
        };
        bail!(
            "{found}, and process.roles is not set; set KAFKA_PROCESS_ROLES and the listener for \
             controllers on each node"
        );
    }

    if let Some(found) = others
        && voters == [config.node_id]
    {
        bail!(
            "{found}, but this node is the only one in controller.quorum.voters and would \
             bootstrap a cluster of its own; set KAFKA_PROCESS_ROLES and the listeners, and either \
             all voters or only the bootstrap servers"
        );
    }

    if !config.is_controller() || !voters.is_empty() {
        if initial.is_some() && config.is_controller() {
            print_notice(&format!(
                "{INITIAL_CONTROLLERS_ENV} has no effect, because controller.quorum.voters names \
                 the voters"
            ));
        }
        return Ok(None);
    }

    Ok(Some(match (initial, others) {
        (Some(voters), _) => format!("--initial-controllers={voters}"),
        (None, None) => "--standalone".to_owned(),
        (None, Some(found)) => {
            print_notice(&format!(
                "{found}, so this node joins a quorum that exists; the nodes of a new one need \
                 {INITIAL_CONTROLLERS_ENV} and empty volumes"
            ));
            "--no-initial-controllers".to_owned()
        }
    }))
}

/// Returns the (SCRAM mechanism, account) pairs to bootstrap a new cluster with.
fn scram_users<'a>(
    config: &BrokerConfig,
    accounts: &'a Accounts,
) -> Vec<(&'static str, &'a Account)> {
    let mut users = Vec::new();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let has_mechanism = |setting: &str| {
            config
                .originals()
                .iter()
                .any(|(name, value)| name.ends_with(setting) && value.contains(mechanism))
        };
        let mut add = |account| users.push((mechanism, account));

        if has_mechanism("sasl.enabled.mechanisms") {
            accounts.clients.iter().for_each(&mut add);
        }
        if has_mechanism("sasl.mechanism.inter.broker.protocol") {
            accounts.inter_broker.iter().for_each(&mut add);
        }
        if has_mechanism("sasl.mechanism.controller.protocol") {
            accounts.controller.iter().for_each(&mut add);
        }
    }

    users
}
