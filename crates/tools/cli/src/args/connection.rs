//! ottla-only connection syntax: `--connect-to`, and shorthands such as `-b localhost` and
//! `--timeout 5s`, which are expanded to Kafka's syntax before a tool reads them.

use clap::{Arg, Command};
use ottla_client::internal::{AddressMap, with_default_port};

use super::Options;
use crate::exit::Usage;
use crate::{advertised, time};

const OTTLA: &str = "ottla";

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

/// Expands shorthand addresses and timeouts in `--name=value` arguments.
pub(super) fn expand(command: &Command, words: &mut [String]) {
    // When invoked as `kafka-*`, an address without a port stays an error.
    let is_ottla =
        command.get_bin_name() == Some(OTTLA) || !command.get_name().starts_with("kafka-");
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
            "--timeout" | "--timeout-ms" => match time::duration_ms(value) {
                // In the console producer a plain `--timeout` is linger.ms; `5s` means a real
                // timeout.
                Ok(millis) if has("max-block-ms") => format!("--max-block-ms={millis}"),
                Ok(millis) => format!("{flag}={millis}"),
                Err(_) => continue,
            },
            _ => continue,
        };
    }
}

impl Options {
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
