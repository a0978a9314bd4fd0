//! Container environment variables that do not map to properties: the initial voters and the
//! `bitnami/kafka` users. They are used both to generate properties and to format directories.

use std::collections::BTreeMap;
use std::path::Path;

use crate::storage::fs;

/// The variable that tells `ottla serve` that its properties already include the environment.
pub const IN_CONTAINER_ENV: &str = "OTTLA_CONTAINER";
/// The voters of a new dynamic quorum, as `kafka-storage format --initial-controllers` takes them.
pub const INITIAL_CONTROLLERS_ENV: &str = "KAFKA_INITIAL_CONTROLLERS";
/// The environment variable that disables storage formatting.
pub const SKIP_FORMAT_ENV: &str = "KAFKA_SKIP_KRAFT_STORAGE_INIT";
/// The environment variables that define [`Accounts`].
pub const ACCOUNT_ENV_VARS: [&str; 6] = [
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CONTROLLER_PASSWORD",
];

/// The environment of a container.
#[derive(Clone, Copy)]
pub struct ContainerEnv<'a>(pub &'a BTreeMap<String, String>);

impl ContainerEnv<'_> {
    /// Returns the contents of the file that `NAME_FILE` names, or else the value of `NAME`. An
    /// empty variable counts as not set.
    pub fn get(self, name: &str) -> Result<Option<String>, String> {
        let set = |name: &str| self.0.get(name).filter(|value| !value.trim().is_empty());
        let Some(path) = set(&format!("{name}_FILE")) else {
            return Ok(set(name).cloned());
        };
        let bytes =
            fs::read_if_exists(Path::new(path)).map_err(|error| format!("{name}_FILE: {error}"))?;
        let bytes = bytes.ok_or_else(|| format!("{name}_FILE: {path} does not exist"))?;
        match String::from_utf8_lossy(&bytes).trim_end_matches(['\r', '\n']) {
            "" => Err(format!("{name}_FILE: {path} is empty")),
            text => Ok(Some(text.to_owned())),
        }
    }

    /// Parses a boolean (yes or no) variable.
    pub fn flag(self, name: &str) -> Result<Option<bool>, String> {
        let parse = |text: String| match text
            .trim()
            .trim_matches(['"', '\''])
            .to_lowercase()
            .as_str()
        {
            "yes" | "true" | "1" => Ok(true),
            "no" | "false" | "0" => Ok(false),
            _ => Err(format!("{name}={text}: expected yes or no")),
        };
        self.get(name)?.map(parse).transpose()
    }
}

/// Returns the number of brokers that the replication factors in `properties` imply, if any.
pub fn requested_broker_count(properties: &BTreeMap<String, String>) -> Option<usize> {
    let number = |name: &str| properties.get(name)?.trim().parse::<usize>().ok();
    // A default replication factor of 1 is Kafka's default, so it implies no cluster size.
    number("offsets.topic.replication.factor")
        .or_else(|| number("default.replication.factor").filter(|&replicas| replicas > 1))
}

/// A user with a password.
pub struct Account {
    pub name: String,
    pub password: String,
}

/// The users defined by `bitnami/kafka` environment variables. Differs: that image falls back to a
/// well-known default password, whereas ottla skips a user that has no password.
pub struct Accounts {
    pub clients: Vec<Account>,
    pub inter_broker: Option<Account>,
    pub controller: Option<Account>,
}

impl Accounts {
    pub fn read(variables: ContainerEnv<'_>) -> Result<Accounts, String> {
        // These are the names of the variables, not their values.
        let [
            users,
            passwords,
            inter_broker_user,
            inter_broker_password,
            controller_user,
            controller_password,
        ] = ACCOUNT_ENV_VARS;

        let list = |name: &str| -> Result<Vec<String>, String> {
            let text = variables.get(name)?.unwrap_or_default();
            Ok(text
                .split([',', ';', ' ', '\n'])
                .filter(|item| !item.is_empty())
                .map(str::to_owned)
                .collect())
        };

        let mut names = list(users)?;
        let secrets = list(passwords)?;
        if names.is_empty() && secrets.len() == 1 {
            names.push("user".to_owned());
        }

        if names.len() != secrets.len() {
            return Err(format!(
                "{users} has {} entries and {passwords} has {}; give each user a password",
                names.len(),
                secrets.len()
            ));
        }

        let read_account = |user: &str, password: &str, default: &str| match (
            variables.get(user)?,
            variables.get(password)?,
        ) {
            (None, None) => Ok(None),
            (Some(_), None) => Err(format!(
                "{user} is set, and {password} is not; this image has no default password"
            )),
            (name, Some(password)) => {
                parse_account(user, name.unwrap_or_else(|| default.to_owned()), password).map(Some)
            }
        };

        Ok(Accounts {
            clients: names
                .into_iter()
                .zip(secrets)
                .map(|(name, password)| parse_account(users, name, password))
                .collect::<Result<_, _>>()?,
            inter_broker: read_account(inter_broker_user, inter_broker_password, "user")?,
            controller: read_account(controller_user, controller_password, "controller_user")?,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.clients.is_empty() && self.inter_broker.is_none() && self.controller.is_none()
    }
}

fn parse_account(variable: &str, name: String, password: String) -> Result<Account, String> {
    if !name
        .chars()
        .all(|c| c.is_alphanumeric() || "-_.@".contains(c))
    {
        return Err(format!(
            "{variable}: the name {name:?} may have only letters, digits and the characters -_.@"
        ));
    }
    Ok(Account { name, password })
}
