//! The flags of a connection. ottla adds `--connect-to`, `-X`, and shorthands like `-b localhost`
//! and `--timeout 5s`, which are expanded to Kafka's syntax before a tool reads them.

use std::collections::BTreeMap;

use clap::{Arg, Command};
use ottla_client_core::{AddressMap, with_default_port};

use super::{FORMER_COMMAND_CONFIG, Options};
use crate::exit::Usage;
use crate::{advertised, misspelled_property, time};

const OTTLA: &str = "ottla";

/// The clap id of the `--command-property` flag that ottla adds to tools that lack it in Kafka.
pub const CLIENT_PROPERTY: &str = "client-property";

pub(super) fn client_property() -> Arg {
    let help = "Set a client property (also -X). Overrides --command-config; may be repeated";
    super::value(CLIENT_PROPERTY, "NAME=VALUE", help)
        .long("command-property")
        .help_heading("Connection")
}

/// Expands kcat's `-X` and `-XNAME=VALUE` in a command that has `--command-property`.
pub(super) fn expand_property(command: &Command, word: &str) -> Option<String> {
    let attached = word.strip_prefix("-X")?.trim_start_matches('=');
    command
        .get_arguments()
        .find(|arg| arg.get_long() == Some("command-property"))?;

    let separator = if attached.is_empty() { "" } else { "=" };
    Some(format!("--command-property{separator}{attached}"))
}

pub(super) fn connect_to() -> Arg {
    super::value(
        advertised::FLAG,
        "ADVERTISED=ACTUAL",
        "Reach a broker at another address",
    )
    .help_heading("Connection")
    .long_help(
        "Connect to ACTUAL whenever the cluster advertises ADVERTISED, for example through a \
         forwarded port: kafka:9092=localhost:19092. Repeat it for each broker. TLS and Kerberos \
         still verify the advertised name",
    )
}

/// Marks a Kafka tool as invoked through `ottla`, which affects how its arguments are parsed.
pub fn called_through_ottla(command: Command) -> Command {
    command.bin_name(OTTLA)
}

pub(super) fn is_called_through_ottla(command: &Command) -> bool {
    command.get_bin_name() == Some(OTTLA)
}

/// Expands shorthand addresses and timeouts in `--name=value` arguments.
pub(super) fn expand(command: &Command, words: &mut [String]) {
    // When invoked as `kafka-*`, an address without a port stays an error.
    let is_ottla = is_called_through_ottla(command) || !command.get_name().starts_with("kafka-");
    let has = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id);
    for word in words {
        let Some((flag, value)) = word.split_once('=') else {
            continue;
        };
        *word = match flag {
            // In tools that also have `--bootstrap-server`, `--broker-list` takes broker ids.
            "--broker-list" if has("bootstrap-server") => continue,
            "--bootstrap-server" | "--to-bootstrap-server" | "--broker-list" if is_ottla => {
                format!("{flag}={}", with_default_port(value))
            }
            "--timeout" | "--timeout-ms" | "--query-timeout" => match time::duration_ms(value) {
                // In `kafka-console-producer` a plain `--timeout` is linger.ms; `5s` means a real
                // timeout.
                Ok(millis) if has("max-block-ms") => format!("--max-block-ms={millis}"),
                Ok(millis) => format!("{flag}={millis}"),
                Err(_) => continue,
            },
            _ => continue,
        };
    }
}

/// The flags that select a cluster and configure its clients.
///
/// A mistake in a flag is reported when its value is used, in the order of Kafka's tools.
#[derive(Clone, Debug)]
pub struct Connection {
    pub(crate) servers: SingleValue,
    pub(crate) controllers: SingleValue,
    pub(crate) config_file: SingleValue,
    /// The name and the value of the tool's deprecated alias for `--command-config`.
    pub(crate) former_config_file: (String, SingleValue),
    /// `--consumer.config` and its like, which take precedence over `--command-config`.
    pub(crate) client_files: Vec<SingleValue>,
    properties: Result<BTreeMap<String, String>, Usage>,
    /// Every properties file and typed property that may contain an address.
    pub(crate) address_files: Vec<String>,
    pub(crate) typed_keys: Vec<String>,
    pub(crate) has_profile: bool,
    pub(crate) registry: RegistryFlags,
}

/// The flags for a schema registry's URL, user, password file and certificate authority.
pub const REGISTRY_FLAGS: [&str; 4] = [
    "schema-registry",
    "schema-registry-user",
    "schema-registry-password-file",
    "schema-registry-ca",
];

/// What the command line says about the schema registry.
#[derive(Clone, Debug)]
pub(crate) struct RegistryFlags {
    /// The values of [`REGISTRY_FLAGS`].
    pub(crate) values: [SingleValue; 4],
    /// The brokers of a tool that has `--broker-list` in place of `--bootstrap-server`.
    pub(crate) broker_list: SingleValue,
    /// The files of `--consumer.config` and its like.
    pub(crate) client_files: Vec<String>,
    /// The files of `--command-config`, which take precedence here.
    pub(crate) command_files: Vec<String>,
    /// The typed properties of a tool that reads them by Kafka's rules.
    pub(crate) properties: Vec<String>,
}

type SingleValue = Result<Option<String>, Usage>;

impl Connection {
    /// Returns the value of `--bootstrap-server`.
    pub fn servers(&self) -> Result<Option<&str>, Usage> {
        borrowed(&self.servers)
    }

    /// Returns the value of `--bootstrap-controller`.
    pub fn controllers(&self) -> Result<Option<&str>, Usage> {
        borrowed(&self.controllers)
    }

    /// Returns whether `--profile` was given.
    pub fn has_profile(&self) -> bool {
        self.has_profile
    }

    /// Returns the value of `--command-config`.
    pub fn config_file(&self) -> Result<Option<&str>, Usage> {
        borrowed(&self.config_file)
    }

    /// Returns the properties of the [`CLIENT_PROPERTY`] flag. Tools that have the flag in Kafka
    /// read it themselves, by Kafka's rules.
    pub fn properties(&self) -> Result<BTreeMap<String, String>, Usage> {
        self.properties.clone()
    }

    /// Returns the first of [`REGISTRY_FLAGS`] that was given.
    pub fn registry_flag(&self) -> Option<&'static str> {
        let mut flags = REGISTRY_FLAGS.into_iter().zip(&self.registry.values);
        let (flag, _) = flags.find(|(_, value)| **value != Ok(None))?;
        Some(flag)
    }
}

fn borrowed(value: &SingleValue) -> Result<Option<&str>, Usage> {
    value.as_ref().map(Option::as_deref).map_err(Usage::clone)
}

fn parse_property(pair: &str) -> Result<(String, String), Usage> {
    // The text may be a password without its name, so the error does not repeat it.
    let (key, value) = pair
        .split_once('=')
        .filter(|(key, _)| !key.trim().is_empty())
        .ok_or_else(|| Usage::new("-X and --command-property take NAME=VALUE"))?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

impl Options {
    /// Returns the connection flags, which every request carries.
    pub fn connection(&self) -> &Connection {
        self.connection.get_or_init(|| self.read_connection())
    }

    fn read_connection(&self) -> Connection {
        let single = |name| Ok(self.value_if_defined(name)?.map(str::to_owned));
        let former = self.long_name(FORMER_COMMAND_CONFIG);
        let files = [
            "command-config",
            "consumer.config",
            "consumer-config",
            former,
        ];
        let typed = self.occurrences(&["command-property", "consumer-property"]);
        let properties = self.values_if_defined(CLIENT_PROPERTY);
        let all = |names: &[&str]| -> Vec<String> {
            let values = names.iter().flat_map(|name| self.values_if_defined(name));
            values.map(str::to_owned).collect()
        };

        Connection {
            servers: single("bootstrap-server"),
            controllers: single("bootstrap-controller"),
            config_file: single("command-config"),
            former_config_file: (former.to_owned(), single(FORMER_COMMAND_CONFIG)),
            client_files: ["consumer.config", "producer.config"].map(single).into(),
            properties: properties.into_iter().map(parse_property).collect(),
            address_files: self
                .occurrences(&files)
                .into_iter()
                .map(|(_, path)| path.to_owned())
                .collect(),
            typed_keys: typed
                .into_iter()
                .filter_map(|(_, pair)| Some(pair.split_once('=')?.0.trim().to_owned()))
                .collect(),
            has_profile: self.profile().is_some(),
            registry: RegistryFlags {
                values: REGISTRY_FLAGS.map(single),
                broker_list: single("broker-list"),
                client_files: all(&["consumer.config", "consumer-config", "producer.config"]),
                command_files: all(&["command-config"]),
                properties: all(&["consumer-property", "producer-property", "command-property"]),
            },
        }
    }

    /// Returns an error if the name of a client property on the command line is misspelled.
    pub fn check_property_names(self) -> Result<Options, Usage> {
        let flags = [
            CLIENT_PROPERTY,
            "command-property",
            "consumer-property",
            "producer-property",
            "producer-props",
        ];
        let pairs = flags.iter().flat_map(|flag| self.values_if_defined(flag));
        for (name, _) in pairs.filter_map(|pair| pair.split_once('=')) {
            misspelled_property::check(name.trim())?;
        }
        Ok(self)
    }

    /// Returns all values of `--connect-to` or `--to-connect-to`, separated by commas.
    pub fn mappings(&self, flag: &str) -> Option<String> {
        Some(self.values_if_defined(flag))
            .filter(|values| !values.is_empty())
            .map(|values| values.join(","))
    }

    /// Returns an error if a value of `--connect-to` or `--to-connect-to` is malformed.
    pub(super) fn check_mappings(self) -> Result<Options, Usage> {
        // With several profiles, `ottla ui` takes PROFILE=VALUE, and parses each profile's flags
        // again.
        if self.values_if_defined("profile").len() < 2 {
            for flag in [advertised::FLAG, advertised::TARGET_FLAG] {
                self.mappings(flag)
                    .map(|text| AddressMap::parse(&text))
                    .transpose()
                    .map_err(|reason| Usage(format!("--{flag}: {reason}")))?;
            }
        }
        Ok(self)
    }
}
