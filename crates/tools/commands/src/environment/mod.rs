//! `ottla environment` generates `server.properties` from a container's environment variables. It
//! makes ottla's image a drop-in replacement for Kafka's.
//!
//! Precedence: environment variables, then a mounted file, then the image's defaults. Listener
//! defaults are all-or-nothing, because mixing them with user settings would make the node
//! unreachable. Single-node defaults do not apply in a cluster. `ottla container` starts the node.
//!
//! Source: Kafka's `KafkaDockerWrapper` and `docker/resources/common-scripts/configure`.

mod bitnami;
mod cluster;
mod names;
mod volumes;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use anyhow::{Context, Error, bail};
use clap::{Arg, Command, ValueHint};
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_log::metadata::config::container::ContainerEnv;
use ottla_log::metadata::config::variables;
use ottla_wire::common::{config_providers, properties};

type Properties = BTreeMap<String, String>;

/// The directory of the key and password files that environment variables refer to.
const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// The properties that hold PEM text, each with the property that names a file instead.
const PEM_LOCATIONS: [(&str, &str); 6] = [
    ("ssl.keystore.key", "ssl.key.location"),
    ("ssl.key.pem", "ssl.key.location"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.location"),
    ("ssl.certificate.pem", "ssl.certificate.location"),
    ("ssl.truststore.certificates", "ssl.ca.location"),
    ("ssl.ca.pem", "ssl.ca.location"),
];

/// The listener settings, whose defaults apply all together or not at all.
const LISTENER_CONFIGS: [&str; 7] = [
    "process.roles",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "controller.listener.names",
    "controller.quorum.voters",
];

pub(super) fn command() -> Command {
    let file = |name: &'static str, id: &'static str| {
        Arg::new(id)
            .value_name(name)
            .required(true)
            .value_hint(ValueHint::FilePath)
    };
    Command::new("environment")
        .about("Convert container environment variables to server.properties")
        .arg(file("DEFAULTS", "defaults").help("Properties file with default values"))
        .arg(file("FILE", "file").help("A server.properties file, ignored if missing"))
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(words) = ottla_cli::help::parse_operands(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let defaults = words[0].to_string_lossy().into_owned();
    let file = words[1].to_string_lossy().into_owned();
    let environment = session.variables().clone();
    let variables = ContainerEnv(&environment);
    let mut defaults = connect::properties_file(session, &defaults)?;
    let uses_bitnami_file = !Path::new(&file).exists();
    let file = [file, bitnami::properties_file(variables)]
        .into_iter()
        .find(|file| Path::new(file).exists());
    let mounted = with_newer_names(
        file.map(|file| connect::properties_file(session, &file))
            .transpose()?
            .unwrap_or_default(),
    );

    let mut from_env = properties_from_env(&property_variables(&environment, &mounted), read_file)?;
    from_env.extend(bitnami::run_value_commands(variables)?);
    let mut from_env = with_newer_names(from_env);
    volumes::choose(
        session,
        &mut defaults,
        &mounted,
        uses_bitnami_file,
        &mut from_env,
    );
    let node = resolve_providers(&merge_properties(
        defaults.clone(),
        mounted.clone(),
        from_env.clone(),
    ));
    let mut from_env = names::restore_listener_names(from_env, &node)?;
    bitnami::configure_security(
        session,
        variables,
        &names::listeners(&node),
        &mounted,
        &mut from_env,
    )?;

    // The properties that the user chose, without the defaults.
    let given = resolve_providers(
        &mounted
            .clone()
            .into_iter()
            .chain(from_env.clone())
            .collect(),
    );
    if cluster::has_other_nodes(&given, variables).map_err(Error::msg)? {
        defaults.retain(|name, _| !cluster::is_for_sole_node(name));
    }
    let mut all = merge_properties(defaults, mounted, from_env);
    volumes::avoid_anonymous_volume(session, &mut all)?;
    cluster::check_zookeeper(
        session,
        &given,
        volumes::is_formatted(&resolve_providers(&all)),
    )?;
    for (name, value) in all
        .into_iter()
        .filter(|(name, _)| !name.starts_with("zookeeper."))
    {
        writeln!(session.out, "{name}={}", escape_value(&value))?;
    }
    Ok(Exit::SUCCESS)
}

/// Resolves config provider references. Failures are left for the node to report.
fn resolve_providers(properties: &Properties) -> Properties {
    let mut resolved = properties.clone();
    config_providers::resolve(&mut resolved).map_or_else(|_| properties.clone(), |_| resolved)
}

/// Returns the variables that set properties. Excludes Bitnami's script variables and the targets
/// of references such as `${env:KAFKA_APP_PASSWORD}`.
fn property_variables(environment: &Properties, mounted: &Properties) -> Properties {
    let is_referred_to = |variable: &str| {
        let end = format!(":{variable}}}");
        mounted
            .values()
            .chain(environment.values())
            .any(|value| value.contains(&end))
    };
    let is_property = |variable: &str| {
        variables::property(variable)
            .is_some_and(|name| variables::is_known(&name) || !is_referred_to(variable))
            && !bitnami::is_special_variable(variable)
    };
    environment
        .iter()
        .filter(|(variable, _)| is_property(variable))
        .map(|(variable, value)| (variable.clone(), value.clone()))
        .collect()
}

fn read_file(path: &str) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))
}

/// Sets the property `name` to `text`, the content of the file at `path`. Keys and certificates are
/// set by their path instead, so that the node picks up a renewal.
fn set_from_file(all: &mut Properties, name: String, path: &str, mut text: &str) {
    for (inline, location) in PEM_LOCATIONS {
        if let Some(prefix) = name.strip_suffix(inline)
            && Path::new(path).is_file()
        {
            all.insert(format!("{prefix}{location}"), path.to_owned());
            // The empty value overrides that of a mounted file, which would conflict.
            text = "";
        }
    }
    all.insert(name, text.trim_end_matches(['\r', '\n']).to_owned());
}

/// Returns the properties that these variables set. `read` reads a file that a variable names.
fn properties_from_env(
    variables: &BTreeMap<String, String>,
    read: impl Fn(&str) -> anyhow::Result<String>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let secret = |path: &str| read(path).map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
    let mut all = BTreeMap::new();
    for (variable, value) in variables {
        if let Some(name) = variables::property_from_file(variable) {
            set_from_file(&mut all, name, value, &read(value)?);
        } else if let Some(name) = variables::property(variable) {
            let is_about_security = [
                "ssl.",
                "sasl.",
                "authorizer.",
                "protocol.map",
                "super.users",
                ".acl.",
            ]
            .iter()
            .any(|part| name.contains(part));

            // Both `KAFKA_CFG_X` and `KAFKA_X` set the property. Security ones must agree.
            let twin = variable
                .strip_prefix("KAFKA_CFG_")
                .map(|rest| format!("KAFKA_{rest}"));
            if let Some(twin) = twin.filter(|twin| {
                is_about_security && variables.get(twin).is_some_and(|other| other != value)
            }) {
                bail!("{variable} and {twin} give {name} different values; remove one of them");
            }
            all.entry(name).or_insert_with(|| written_to_a_file(value));
        }
    }

    // `*.filename` and `*.credentials` name files in the secrets directory.
    for (store, key) in [("ssl.keystore", "ssl.key"), ("ssl.truststore", "")] {
        if let Some(name) = all.remove(&format!("{store}.filename")) {
            all.insert(format!("{store}.location"), format!("{SECRETS_DIR}/{name}"));
        }
        for owner in [store, key] {
            if let Some(name) = all.remove(&format!("{owner}.credentials")) {
                all.insert(
                    format!("{owner}.password"),
                    secret(&format!("{SECRETS_DIR}/{name}"))?,
                );
            }
        }
    }

    Ok(all)
}

/// Emulates Kafka's image, which round-trips values through a properties file: single backslashes
/// are dropped, and line breaks (common in YAML) become spaces.
fn written_to_a_file(value: &str) -> String {
    let line: Vec<&str> = value
        .lines()
        .map(|line| line.trim().trim_end_matches('\\'))
        .collect();
    let read = properties::parse(&format!("value={}", line.join(" ")))
        .ok()
        .and_then(|mut all| all.remove("value"));
    read.unwrap_or_else(|| value.to_owned())
}

/// Renames two legacy settings. For example, `kafka-storage` does not read `broker.id`.
fn with_newer_names(mut all: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for (old, new) in [("broker.id", "node.id"), ("log.dir", "log.dirs")] {
        if let Some(value) = all.remove(old) {
            all.entry(new.to_owned()).or_insert(value);
        }
    }
    all
}

/// Returns the complete properties of a node in a container.
fn merge_properties(
    defaults: BTreeMap<String, String>,
    file: BTreeMap<String, String>,
    from_variables: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = with_newer_names(file);
    all.extend(with_newer_names(from_variables));

    let has_listener_config = LISTENER_CONFIGS.iter().any(|name| all.contains_key(*name));
    for (name, value) in defaults {
        if !(has_listener_config && LISTENER_CONFIGS.contains(&name.as_str())) {
            all.entry(name).or_insert(value);
        }
    }

    // With the default listeners, this node is the voter, whatever its ID is.
    if let Some(node) = all.get("node.id").filter(|_| !has_listener_config)
        && let Some((_, address)) = all
            .get("controller.quorum.voters")
            .and_then(|voters| voters.split_once('@'))
    {
        let voters = format!("{node}@{address}");
        all.insert("controller.quorum.voters".to_owned(), voters);
    }

    let is_controller_only = all
        .get("process.roles")
        .is_some_and(|roles| roles.trim() == "controller");
    if !is_controller_only && !all.contains_key("listeners") {
        let listeners = match all.get("advertised.listeners") {
            Some(advertised) => bind_all_interfaces(advertised),
            None => "PLAINTEXT://0.0.0.0:9092".to_owned(),
        };
        all.insert("listeners".to_owned(), listeners);
    }

    all
}

/// Replaces each host in a listener list with 0.0.0.0.
fn bind_all_interfaces(advertised: &str) -> String {
    let listener = |text: &str| match (text.split_once("://"), text.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{}://0.0.0.0:{port}", name.trim()),
        _ => text.to_owned(),
    };
    advertised
        .split(',')
        .map(listener)
        .collect::<Vec<_>>()
        .join(",")
}

fn escape_value(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('\n', "\\n")
        .replace('\r', "\\r")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn defaults() -> BTreeMap<String, String> {
        map(&[
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            (
                "listeners",
                "PLAINTEXT://0.0.0.0:9092,CONTROLLER://localhost:9093",
            ),
            ("advertised.listeners", "PLAINTEXT://localhost:9092"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:9093"),
            ("log.dirs", "/var/lib/kafka/data"),
        ])
    }

    #[test]
    fn variables_override_the_file_which_overrides_defaults() {
        let file = map(&[
            ("num.partitions", "2"),
            ("log.dir", "/old"),
            ("background.threads", "3"),
        ]);
        let all = merge_properties(
            defaults(),
            file,
            map(&[("num.partitions", "5"), ("node.id", "7")]),
        );
        assert_eq!(
            (
                &*all["num.partitions"],
                &*all["background.threads"],
                &*all["log.dirs"]
            ),
            ("5", "3", "/old")
        );
        assert_eq!(all["controller.quorum.voters"], "7@localhost:9093");
    }

    #[test]
    fn custom_listeners_disable_the_default_listeners() {
        let advertised = map(&[
            (
                "advertised.listeners",
                "IN://kafka:29092,OUT://localhost:9092",
            ),
            ("broker.id", "4"),
        ]);

        let all = merge_properties(defaults(), BTreeMap::new(), advertised);
        assert_eq!(all["listeners"], "IN://0.0.0.0:29092,OUT://0.0.0.0:9092");
        assert!(
            ["process.roles", "controller.quorum.voters", "broker.id"]
                .iter()
                .all(|name| !all.contains_key(*name)),
            "{all:?}"
        );
        assert_eq!(all["node.id"], "4");

        let controller = merge_properties(
            defaults(),
            BTreeMap::new(),
            map(&[("process.roles", "controller")]),
        );
        assert_eq!(controller.get("listeners"), None);
    }

    #[test]
    fn secrets_come_from_files() {
        let read = |path: &str| Ok(format!("<{path}>\n"));
        let variables = map(&[
            ("KAFKA_SSL_KEYSTORE_FILENAME", "store.jks"),
            ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "store"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "key"),
            ("KAFKA_SSL_TRUSTSTORE_PASSWORD_FILE", "/run/secrets/trust"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("HOME", "/root"),
        ]);
        let expected = map(&[
            ("ssl.keystore.location", "/etc/kafka/secrets/store.jks"),
            ("ssl.keystore.password", "</etc/kafka/secrets/store>"),
            ("ssl.key.password", "</etc/kafka/secrets/key>"),
            ("ssl.truststore.password", "</run/secrets/trust>"),
        ]);
        assert_eq!(
            properties_from_env(&variables, read).expect("readable"),
            expected
        );
    }

    #[test]
    fn variables_are_unescaped_like_properties_files() {
        for (value, read) in [
            ("x\\\\d", "x\\d"),
            ("a=b;\n  c \\\n  d\n", "a=b; c  d"),
            (" 7 ", "7"),
            ("", ""),
        ] {
            assert_eq!(written_to_a_file(value), read, "{value:?}");
        }
        assert_eq!(escape_value("x\\d"), "x\\\\d");
    }
}
