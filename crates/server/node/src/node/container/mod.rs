//! `ottla container`: the container image's launcher and health check. Both read the properties
//! file written by `ottla environment`, using the node's own parser and validation.

mod format;
mod health;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};

use anyhow::{Context, anyhow};
use clap::{Arg, Command, value_parser};
use ottla_control_plane::config::{BrokerConfig, SINGLE_NODE_REPLICA_CONFIGS};
use ottla_control_plane::loggers::AUTHORIZER;
use ottla_log::metadata::config::container::{
    ContainerEnv, IN_CONTAINER_ENV, INITIAL_CONTROLLERS_ENV, requested_broker_count,
};
use ottla_wire::common::errors::one_line;
use ottla_wire::common::loggers::checked_filter;
use ottla_wire::common::properties;
use ottla_wire::internal::Collect;

use super::serve::advice;

/// Returns the subcommand definition. Hidden, because only the container image's scripts use it.
pub fn command() -> Command {
    Command::new("container")
        .about("Format and run the node of a container, or check its health")
        .hide(true)
        .arg(
            Arg::new("action")
                .value_name("ACTION")
                .required(true)
                .value_parser(["launch", "health"]),
        )
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .required(true)
                .value_parser(value_parser!(PathBuf)),
        )
}

/// Runs the command with the arguments after `ottla container`.
pub fn main(words: Vec<OsString>) -> ExitCode {
    let matches =
        command().get_matches_from(std::iter::once(OsString::from("ottla container")).chain(words));
    let file = matches
        .get_one::<PathBuf>("file")
        .cloned()
        .unwrap_or_default();
    let is_launch = matches
        .get_one::<String>("action")
        .is_some_and(|action| action == "launch");
    let result = if is_launch {
        launch(&file)
    } else {
        read(&health::properties_file(&file)).and_then(health::check)
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_notice(&one_line(&error));
            ExitCode::FAILURE
        }
    }
}

fn print_notice(text: &str) {
    let _ = writeln!(std::io::stderr(), "ottla container: {text}");
}

fn read(file: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(properties::read(&bytes)
        .with_context(|| format!("{} is malformed", file.display()))?
        .properties)
}

/// Formats new directories, and replaces this process with the node. The node keeps the whole
/// environment, because its properties may refer to any variable.
fn launch(file: &Path) -> anyhow::Result<()> {
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect_map();
    let variables = ContainerEnv(&environment);
    let filter = log_filter(variables).map_err(anyhow::Error::msg)?;
    let written = read(file)?;
    let config =
        BrokerConfig::from_properties(&written).map_err(
            |error| match advice::config_error_hint(&error, &written) {
                Some(advice) => anyhow!("{}; {advice}", error.to_string().trim_end_matches('.')),
                None => error.into(),
            },
        )?;
    let program = ottla_wire::internal::process::executable_path()
        .context("cannot find the current executable")?;
    let others = format::find_multi_node_setting(&config, variables)?;
    format::format_if_new(&program, file, &config, variables, others.as_deref())?;
    if let Err(error) = health::write_addresses_file(file, &config) {
        print_notice(&format!("the health check may not find this node: {error}"));
    }
    let mut node = process::Command::new(program);
    node.arg0("ottla")
        .args(["serve", "--config"])
        .arg(file)
        .env(IN_CONTAINER_ENV, "1")
        .env("KAFKA_LOG", filter);
    for (variable, option) in [
        ("OTTLA_WITH", "--with"),
        ("OTTLA_REMOTE", "--remote"),
        ("OTTLA_TOPICS", "--topics"),
    ] {
        if let Some(value) = environment.get(variable).filter(|value| !value.is_empty()) {
            node.arg(option).arg(value);
        }
    }
    if config.is_broker() {
        for (name, value) in small_cluster_defaults(&config, variables, others.is_none())
            .map_err(anyhow::Error::msg)?
        {
            if !config.originals().contains_key(name) {
                node.arg("--override").arg(format!("{name}={value}"));
            }
        }
    }
    Err(node.exec()).context("cannot run the node")
}

/// Returns config defaults for clusters with fewer than three brokers, where Kafka's replication
/// factor of 3 for internal topics would break groups and transactions.
fn small_cluster_defaults(
    config: &BrokerConfig,
    variables: ContainerEnv<'_>,
    is_alone: bool,
) -> Result<Vec<(&'static str, usize)>, String> {
    let initial = variables.get(INITIAL_CONTROLLERS_ENV)?.map_or(0, |list| {
        list.split(',')
            .filter(|voter| !voter.trim().is_empty())
            .count()
    });
    let voters = config.quorum_voters().count().max(initial);
    // If this node has both roles, assume that the other voters are brokers too.
    let counted = if is_alone {
        Some(1)
    } else {
        Some(voters).filter(|&voters| voters > 1 && config.is_controller())
    };
    let brokers = counted.max(requested_broker_count(config.originals()));
    if brokers.is_none() && voters < 3 {
        print_notice(
            "groups and transactions need three brokers; with fewer, set \
             KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR to their number",
        );
    }
    let Some(brokers) = brokers.filter(|brokers| (1..3).contains(brokers)) else {
        return Ok(Vec::new());
    };
    let replicas = SINGLE_NODE_REPLICA_CONFIGS.into_iter().map(|name| {
        (
            name,
            if name.ends_with(".min.isr") {
                1
            } else {
                brokers
            },
        )
    });
    Ok(replicas
        .chain((is_alone && brokers == 1).then_some(("group.initial.rebalance.delay.ms", 0)))
        .collect())
}

/// Returns the log filter from `KAFKA_LOG`, or else from the log4j environment variables.
fn log_filter(variables: ContainerEnv<'_>) -> Result<String, String> {
    // Strip quotes, which Docker Compose's list syntax passes through as part of the value.
    let text = |name: &str| {
        variables
            .0
            .get(name)
            .map_or("", |text| text.trim().trim_matches(['"', '\'']))
    };
    let checked = |name: &str, text: &str| {
        checked_filter(text).map_err(|problem| format!("{name}: {problem}"))
    };
    let own = checked("KAFKA_LOG", text("KAFKA_LOG"))?;
    if !own.is_empty() {
        return Ok(own);
    }
    let root = checked(
        "KAFKA_LOG4J_ROOT_LOGLEVEL",
        text("KAFKA_LOG4J_ROOT_LOGLEVEL"),
    )?;
    let exists = |logger: &&str| {
        logger.starts_with("ottla") || logger.split('=').next().map(str::trim) == Some(AUTHORIZER)
    };
    let loggers = text("KAFKA_LOG4J_LOGGERS")
        .split(',')
        .map(str::trim)
        .filter(|logger| !logger.is_empty());
    let (ours, of_java): (Vec<&str>, Vec<&str>) = loggers.partition(exists);
    if !of_java.is_empty() {
        print_notice(&format!(
            "KAFKA_LOG4J_LOGGERS: these loggers of Java do not exist here: {}",
            of_java.join(", ")
        ));
    }
    checked(
        "KAFKA_LOG4J_LOGGERS",
        &format!(
            "{},{}",
            if root.is_empty() { "info" } else { &root },
            ours.join(",")
        ),
    )
}
