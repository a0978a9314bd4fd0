//! Reads a node's directory and quorum settings from its properties.
//!
//! Source: the parts of `KafkaConfig` that `StorageTool` uses, with their error messages.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_log::metadata::config::{self, ConfigValues, formatting};
use ottla_log::settings::TypedValues;
use ottla_security::secret::Secret;
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::{config_providers, properties};

#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node_id: i32,
    pub is_broker: bool,
    pub is_controller: bool,
    pub log_dirs: Vec<String>,
    /// All data directories, including the metadata log's, sorted.
    pub(super) directories: Vec<String>,
    pub metadata_log_dir: String,
    pub(super) controller_listener_names: Vec<String>,
    /// Whether `controller.quorum.voters` is set.
    pub has_static_voters: bool,
    pub(super) unstable_features: bool,
    /// The host and port of the node's controller.
    pub(super) controller_address: Option<(String, u16)>,
    /// `format.initial.controllers`.
    pub(super) initial_controllers: Option<String>,
    /// `format.scram.credentials`.
    pub(super) scram_credentials: Option<Secret>,
}

/// Reads a node's properties, and resolves config provider references.
pub fn read_properties(
    session: &mut Session,
    path: &Path,
) -> anyhow::Result<BTreeMap<String, String>> {
    let name = || path.display().to_string();
    let mut file = properties::read(&std::fs::read(path).with_context(name)?).with_context(name)?;
    let mut config_warnings = config_providers::resolve(&mut file.properties)
        .map_err(|error| Failure::new(error.to_string()))?;
    match config::directory_names::check(&file.properties) {
        Ok(warnings) => config_warnings.extend(warnings),
        Err(error) if session.compat() => config_warnings.push(error.to_string()),
        Err(error) => return Err(Failure::new(error.to_string()).into()),
    }
    for warning in file.warnings.iter().chain(&config_warnings) {
        session.warn(format_args!("{}: {warning}", path.display()));
    }
    Ok(file.properties)
}

impl NodeConfig {
    pub(super) fn read(session: &mut Session, path: &Path) -> anyhow::Result<NodeConfig> {
        Ok(NodeConfig::from_properties(&read_properties(
            session, path,
        )?)?)
    }

    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<NodeConfig, Failure> {
        for (name, other) in [("process.roles", "process.roles"), ("node.id", "broker.id")] {
            if ![name, other]
                .iter()
                .any(|name| properties.contains_key(*name))
            {
                return Err(Failure::new(format!(
                    "Missing required configuration \"{name}\" which has no default value."
                )));
            }
        }

        let values = config::broker()
            .parse(properties)
            .map_err(|error| Failure::new(error.to_string()))?;
        let list = |name| values.list(name).to_vec();

        let roles = list("process.roles");
        let is_controller = roles.iter().any(|role| role == "controller");
        let log_dirs = Some(list("log.dirs"))
            .filter(|dirs| !dirs.is_empty())
            .unwrap_or_else(|| list("log.dir"));
        let metadata_log_dir = values
            .value("metadata.log.dir")
            .to_text()
            .or_else(|| log_dirs.first().cloned())
            .unwrap_or_default();
        let mut directories = log_dirs.clone();
        directories.push(metadata_log_dir.clone());
        directories.sort();
        directories.dedup();

        let has_static_voters = !list("controller.quorum.voters").is_empty();
        if !has_static_voters && list("controller.quorum.bootstrap.servers").is_empty() {
            return Err(Failure::new(
                "If using process.roles, either controller.quorum.bootstrap.servers must contain \
                 the set of bootstrap controllers or controller.quorum.voters must contain a \
                 parseable set of controllers.",
            ));
        }

        let controller_listener_names = list("controller.listener.names");
        let controller_address = controller_address(&values, &controller_listener_names)?;
        if is_controller && controller_address.is_none() {
            return Err(Failure::new(
                "controller.listener.names must contain at least one value appearing in the \
                 'listeners' configuration when running the KRaft controller role",
            ));
        }

        let id_config = if properties.contains_key("node.id") {
            "node.id"
        } else {
            "broker.id"
        };

        Ok(NodeConfig {
            node_id: values.int(id_config),
            is_broker: roles.iter().any(|role| role == "broker"),
            is_controller,
            log_dirs,
            directories,
            metadata_log_dir,
            controller_listener_names,
            has_static_voters,
            unstable_features: values.boolean("unstable.feature.versions.enable"),
            controller_address,
            initial_controllers: properties.get(formatting::INITIAL_CONTROLLERS).cloned(),
            scram_credentials: properties
                .get(formatting::SCRAM_CREDENTIALS)
                .map(Secret::new),
        })
    }
}

/// Parses `NAME://HOST:PORT` into name, host and port.
pub(crate) fn parse_listener(text: &str) -> Option<(&str, &str, &str)> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = split_host_port(address, BracketMode::Any)?;
    Some((name, host, port))
}

/// Returns the advertised address of the node's first controller listener.
fn controller_address(
    values: &ConfigValues,
    names: &[String],
) -> Result<Option<(String, u16)>, Failure> {
    let Some(controller) = names.first() else {
        return Ok(None);
    };
    for setting in ["advertised.listeners", "listeners"] {
        for text in values.list(setting) {
            let malformed = || Failure::new(format!("Unable to parse {text} to a broker endpoint"));
            let (name, host, port) = parse_listener(text).ok_or_else(malformed)?;
            if !name.eq_ignore_ascii_case(controller) {
                continue;
            }

            let host = if host.is_empty() || host == "0.0.0.0" {
                "localhost"
            } else {
                host
            };
            return Ok(Some((
                host.to_owned(),
                port.parse().map_err(|_| malformed())?,
            )));
        }
    }

    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_config(lines: &[(&str, &str)]) -> Result<NodeConfig, String> {
        let mut properties: BTreeMap<String, String> = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
        for (name, value) in lines {
            match value.is_empty() {
                true => drop(properties.remove(*name)),
                false => drop(properties.insert(name.to_string(), value.to_string())),
            }
        }
        NodeConfig::from_properties(&properties).map_err(|error| error.to_string())
    }

    #[test]
    fn directories_are_sorted_and_include_the_metadata_dir() {
        let config =
            parse_config(&[("log.dirs", "/b,/a"), ("metadata.log.dir", "/m")]).expect("parsed");
        assert_eq!(config.directories, ["/a", "/b", "/m"]);
        assert_eq!(config.metadata_log_dir, "/m");
        assert_eq!(
            parse_config(&[("log.dirs", "/b,/a")])
                .expect("parsed")
                .metadata_log_dir,
            "/b"
        );
        assert_eq!(
            config.controller_address,
            Some(("localhost".to_owned(), 9093))
        );
    }

    #[test]
    fn advertised_controller_listener_takes_precedence() {
        let advertised = "PLAINTEXT://h:1,CONTROLLER://[::1]:7";
        assert_eq!(
            parse_config(&[("advertised.listeners", advertised)])
                .expect("parsed")
                .controller_address,
            Some(("::1".to_owned(), 7))
        );
    }

    #[test]
    fn error_names_the_missing_property() {
        let error = parse_config(&[("process.roles", "")]).expect_err("refused");
        assert_eq!(
            error,
            "Missing required configuration \"process.roles\" which has no default value."
        );
        assert!(parse_config(&[("controller.quorum.bootstrap.servers", "")]).is_err());
        assert!(
            parse_config(&[("listeners", "PLAINTEXT://:9092")])
                .expect_err("refused")
                .starts_with("controller.listener.names must contain")
        );
        assert!(parse_config(&[("node.id", "x")]).is_err());
    }
}
