//! Obtains a password or token by running an external command.
//!
//! Invariant: only the user who starts a client can choose the command. Commands run only after
//! [`runner::allow_commands`] is called, and are never expanded by config providers.

pub(crate) mod runner;
pub(crate) mod words;

pub use self::runner::wrap_commands;
pub use self::words::split_command;

use std::collections::BTreeMap;
use std::time::Duration;

use self::runner::Runner;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};

pub const PASSWORD_COMMAND: &str = "sasl.password.command";
pub const TOKEN_COMMAND: &str = "sasl.oauthbearer.token.command";
pub const COMMAND_TIMEOUT: &str = "sasl.login.command.timeout.ms";
pub const COMMAND_REUSE: &str = "sasl.login.command.reuse.ms";

const COMMANDS: [&str; 2] = [PASSWORD_COMMAND, TOKEN_COMMAND];

/// Returns whether this property, with any prefix, holds a command to run.
pub fn is_command(name: &str) -> bool {
    COMMANDS
        .iter()
        .any(|command| name.trim().ends_with(command))
}

/// Removes and returns the command properties, so that config providers do not expand them. A
/// provider reference is an error: write access to a secret must not allow running commands.
pub fn take_commands(
    properties: &mut BTreeMap<String, String>,
) -> Result<Vec<(String, String)>, SettingError> {
    let commands: Vec<(String, String)> = properties
        .extract_if(.., |name, _| is_command(name))
        .collect();
    for provider in properties
        .get("config.providers")
        .into_iter()
        .flat_map(|names| names.split(','))
    {
        if let Some((name, _)) = commands
            .iter()
            .find(|(_, line)| line.contains(&format!("${{{}:", provider.trim())))
        {
            return Err(SettingError(format!(
                "{name}: commands cannot come from a config provider; write the command itself"
            )));
        }
    }
    Ok(commands)
}

/// Rejects all command properties except `used`, the one that the SASL mechanism reads.
pub(crate) fn reject_unused(settings: &Settings, used: Option<&str>) -> Result<(), SettingError> {
    match COMMANDS
        .into_iter()
        .find(|key| Some(*key) != used && settings.text(key).is_some())
    {
        Some(PASSWORD_COMMAND) => Err(settings.error(
            PASSWORD_COMMAND,
            "needs sasl.mechanism=PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512",
        )),
        Some(key) => Err(settings.error(
            key,
            "needs sasl.mechanism=OAUTHBEARER without an AWS or Strimzi handler class",
        )),
        None => Ok(()),
    }
}

/// Rejects commands in a node's own SASL settings. These can be altered over the network, and a
/// program that allows commands for its clients may embed a node.
pub(crate) fn reject_in_node_config(settings: &Settings) -> Result<(), SettingError> {
    match COMMANDS
        .into_iter()
        .find(|key| settings.text(key).is_some())
    {
        Some(key) => Err(settings.error(
            key,
            "nodes run no commands to obtain credentials: remove this property",
        )),
        None => Ok(()),
    }
}

/// A configured command that prints a password or a token.
pub(crate) struct SecretCommand {
    key: &'static str,
    words: Vec<String>,
    runner: Runner,
    /// How long to cache an output that has no expiry time.
    pub(crate) reuse_ms: i64,
}

impl SecretCommand {
    /// Parses the command in property `key` without running it. Returns `None` if unset.
    pub(crate) fn new(
        settings: &Settings,
        key: &'static str,
    ) -> Result<Option<SecretCommand>, SettingError> {
        let Some(line) = settings.text(key) else {
            return Ok(None);
        };
        runner::check_allowed().map_err(|problem| settings.error(key, problem))?;
        Ok(Some(SecretCommand {
            key,
            words: split_command(line).map_err(|problem| settings.error(key, problem))?,
            runner: Runner::new(time_limit(settings)?),
            reuse_ms: settings.number(COMMAND_REUSE, 180_000u32)?.into(),
        }))
    }

    pub(crate) async fn output(&self) -> Result<Secret, String> {
        self.runner
            .output(&self.words)
            .await
            .map_err(|problem| format!("{}: {problem}", self.key))
    }

    /// Builds the error for invalid command output, without including the output.
    pub(crate) fn printed(&self, what: &str) -> String {
        format!(
            "{}: {} printed {what}",
            self.key,
            runner::program_name(&self.words)
        )
    }
}

/// Returns how long a command may run. The default leaves time to type a passphrase.
pub(crate) fn time_limit(settings: &Settings) -> Result<Duration, SettingError> {
    match settings.number(COMMAND_TIMEOUT, 45_000u32)? {
        0 => Err(settings.error(COMMAND_TIMEOUT, "must be at least 1")),
        millis => Ok(Duration::from_millis(millis.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Relies on no other test in this crate calling `allow_commands`.
    #[tokio::test]
    async fn commands_are_disabled_by_default() {
        for key in COMMANDS {
            let settings: Settings = [(key, "true")].into_iter().collect();
            assert!(
                SecretCommand::new(&settings, key)
                    .is_err_and(|error| error.0.contains("allow_commands"))
            );
        }
        // A `credential_process` bypasses the properties and calls the runner directly.
        let output = Runner::new(Duration::from_secs(60))
            .output(&["true".to_owned()])
            .await;
        assert!(output.is_err_and(|problem| problem.contains("allow_commands")));
    }
}
