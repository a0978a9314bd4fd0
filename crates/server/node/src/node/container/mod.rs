//! `ottla container`: the entry point and the health check of the container image.
//!
//! `run` chooses the role, and runs a node with properties that are kept in memory. `configure`
//! and `launch` are its two halves, with a file between them that a user's script may edit.

mod format;
mod health;
mod image;
mod role;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};

use anyhow::{Context, bail};
use clap::{Arg, ArgMatches, Command};
use ottla_control_plane::config::{BrokerConfig, SINGLE_NODE_REPLICA_CONFIGS};
use ottla_control_plane::loggers::AUTHORIZER;
use ottla_log::metadata::config::container::{
    ContainerEnv, IN_CONTAINER_ENV, INITIAL_CONTROLLERS_ENV, requested_broker_count,
};
use ottla_sys::process::{ottla_command, run_in_place};
use ottla_wire::common::errors::one_line;
use ottla_wire::common::loggers::checked_filter;
use ottla_wire::common::properties;

use self::image::Image;
use super::memory_file;
use super::serve::parse_config;

/// Returns the subcommand definition. Hidden, because only the container image's scripts use it.
pub fn command() -> Command {
    Command::new("container")
        .about("Run the node or service of a container, or check its health")
        .hide(true)
        .arg(
            Arg::new("root")
                .long("root")
                .help("The directory with the image's files")
                .default_value("/"),
        )
        .arg(
            Arg::new("scripts")
                .long("scripts")
                .help("The directory whose configure and launch are run if they were edited")
                .default_value(image::SCRIPTS),
        )
        .arg(
            Arg::new("action")
                .value_name("ACTION")
                .required(true)
                .value_parser(["run", "configure", "launch", "health"]),
        )
        .arg(
            Arg::new("words")
                .value_name("WORD")
                .help("NAME=VALUE for run, a properties file for launch and health")
                .num_args(1..),
        )
}

/// Runs the command with the arguments after `ottla container`.
pub fn main(words: Vec<OsString>) -> ExitCode {
    let matches =
        command().get_matches_from(std::iter::once(OsString::from("ottla container")).chain(words));

    match run_action(&matches) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_notice(&one_line(&error));
            ExitCode::FAILURE
        }
    }
}

fn run_action(matches: &ArgMatches) -> anyhow::Result<()> {
    if cfg!(windows) {
        bail!("this command runs only in the Linux image; use 'ottla serve' on Windows");
    }

    let text = |name: &str| matches.get_one::<String>(name).map_or("", String::as_str);
    let words: Vec<&str> = matches
        .get_many::<String>("words")
        .into_iter()
        .flatten()
        .map(String::as_str)
        .collect();
    let image = Image(Path::new(text("root")));
    let file = words
        .first()
        .map_or_else(|| image.properties_file(), PathBuf::from);

    match text("action") {
        "run" => run(&image, text("scripts"), &words),
        "configure" => configure(&image),
        "launch" => launch(&file, &image.addresses_files(&file)),
        // The remaining action is `health`.
        _ if words.is_empty() => check_container(&image),
        _ => check_node(&image, &file),
    }
}

/// Returns a command that runs this program.
fn ottla() -> anyhow::Result<process::Command> {
    ottla_command().context("cannot find the current executable")
}

/// Replaces this process with the node or service that the environment describes.
fn run(image: &Image<'_>, scripts: &str, assignments: &[&str]) -> anyhow::Result<()> {
    let mut command = ottla()?;
    if !assignments.is_empty() {
        // Config providers read this process's environment, so it starts again with a new one.
        command
            .args(["container", "run", "--scripts", scripts, "--root"])
            .arg(image.0);
        for assignment in assignments {
            match assignment.split_once('=') {
                Some((name, value)) if !name.is_empty() => _ = command.env(name, value),
                // Like the shell's `export` in Apache's image, accept a name without a value.
                None if assignment.chars().all(|c| c.is_alphanumeric() || c == '_') => {}
                _ => bail!("'{assignment}' is not a variable; write NAME=VALUE"),
            }
        }
    } else if let Some(service) = role::sole_service(image.has_mounted_properties()) {
        command
            .args(service.command.split(' '))
            .arg("--from-environment");
    } else if image.has_edited_scripts(scripts) {
        command = process::Command::new("bash");
        command
            .args(["-c", r#""$0"/configure && exec "$0"/launch"#])
            .arg(image.path(scripts));
    } else {
        return run_node(image);
    }

    Err(run_in_place(&mut command)).context("cannot start the container's program")
}

/// Writes the node's properties, for a script that launches the node itself.
fn configure(image: &Image<'_>) -> anyhow::Result<()> {
    // That script would start an empty broker in the place of a registry or a worker.
    if let Some(service) = role::sole_service(true) {
        bail!(
            "the variables describe 'ottla {}' and no node; start it with the image's own {}/run, or \
             set KAFKA_LISTENERS to run a node",
            service.command,
            image::SCRIPTS
        );
    }

    image.write_properties(&image.generate_properties(ottla()?)?)
}

fn run_node(image: &Image<'_>) -> anyhow::Result<()> {
    let text = image.generate_properties(ottla()?)?;
    let copy = image.properties_file();

    // The copy is only for users to read. But a file that cannot be replaced was mounted by a user
    // who expects it to apply.
    if let Err(error) = image.write_properties(&text)
        && copy.exists()
    {
        return Err(error);
    }

    let (_file, path) = memory_file::create(&text).context("cannot keep the properties")?;
    launch(&path, &image.addresses_files(&copy))
}

/// Succeeds if the container's services serve, and its node if it has one.
fn check_container(image: &Image<'_>) -> anyhow::Result<()> {
    if let Some(service) = role::sole_service(image.has_mounted_properties()) {
        return service
            .sole_address()
            .map_or(Ok(()), |address| health::check_service(&address));
    }

    for address in role::colocated_addresses() {
        health::check_service(&address)?;
    }
    check_node(image, &image.properties_file())
}

fn check_node(image: &Image<'_>, file: &Path) -> anyhow::Result<()> {
    let addresses = image
        .addresses_files(file)
        .into_iter()
        .find(|path| path.exists());
    health::check(read(addresses.as_deref().unwrap_or(file))?)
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
fn launch(file: &Path, addresses_files: &[PathBuf; 2]) -> anyhow::Result<()> {
    let environment: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let variables = ContainerEnv(&environment);
    let filter = log_filter(variables).map_err(anyhow::Error::msg)?;
    let written = read(file)?;
    let config = parse_config(&written)?;

    let mut node = ottla()?;
    let others = format::find_multi_node_setting(&config, variables)?;
    let program = Path::new(node.get_program());
    format::format_if_new(program, file, &config, variables, others.as_deref())?;
    if let Err(error) = health::write_addresses_file(addresses_files, &config) {
        print_notice(&format!("the health check may not find this node: {error}"));
    }

    node.args(["serve", "--config"])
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
        let defaults = small_cluster_defaults(&config, variables, others.is_none());
        for (name, value) in defaults.map_err(anyhow::Error::msg)? {
            if !config.originals().contains_key(name) {
                node.arg("--override").arg(format!("{name}={value}"));
            }
        }
    }

    Err(run_in_place(&mut node)).context("cannot run the node")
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

    let mut defaults = Vec::new();
    for name in SINGLE_NODE_REPLICA_CONFIGS {
        let value = if name.ends_with(".min.isr") {
            1
        } else {
            brokers
        };
        defaults.push((name, value));
    }
    if is_alone && brokers == 1 {
        defaults.push(("group.initial.rebalance.delay.ms", 0));
    }
    Ok(defaults)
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
    let (ours, java_only): (Vec<&str>, Vec<&str>) = loggers.partition(exists);

    if !java_only.is_empty() {
        print_notice(&format!(
            "KAFKA_LOG4J_LOGGERS: these loggers of Java do not exist here: {}",
            java_only.join(", ")
        ));
    }

    let root = if root.is_empty() { "info" } else { &root };
    checked("KAFKA_LOG4J_LOGGERS", &format!("{root},{}", ours.join(",")))
}
