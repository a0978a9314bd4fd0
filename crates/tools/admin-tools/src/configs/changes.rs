//! Parses the config changes for `--alter` from the command line and from files.

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_cli::units;
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known;
use ottla_wire::common::properties;
use ottla_wire::common::scram::Mechanism;

use super::pairs;

/// Parses config pairs. For duplicate keys the last value wins, as in Kafka, because scripts append
/// overrides to a list of defaults.
fn parse_last_wins(session: &mut Session, text: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let mut configs = BTreeMap::new();
    for (name, value) in pairs::parse(text)? {
        if configs
            .insert(name.clone(), value.clone())
            .is_some_and(|earlier| earlier != value)
            && !session.quiet()
        {
            session.warn(format_args!("{name} is set twice; using the last value"));
        }
    }
    Ok(configs)
}

/// Reads the changes from the flags and any referenced files.
pub(super) fn parse(
    session: &mut Session,
    options: &Options,
    type_: EntityType,
) -> anyhow::Result<Changes> {
    let mut changes = Changes::default();
    if session.compat() {
        if let Some(path) = options.value("add-config-file")? {
            changes.set = properties_as_kafka(path)?;
        }
        if let Some(text) = options.value("add-config")? {
            changes.set.extend(pairs::parse_as_kafka(text)?);
        }
    } else {
        for path in options.values("add-config-file") {
            let read = connect::properties_file(session, path)?;
            changes.set.extend(read.into_iter().map(|(name, value)| {
                // List values in the file may be bracketed, as in `--add-config`.
                let value = if known::is_list(type_, &name) {
                    pairs::without_brackets(&value).to_owned()
                } else {
                    value
                };
                (name, value)
            }));
        }

        for text in options.values("add-config") {
            changes
                .set
                .extend(parse_last_wins(session, &with_bare_mechanisms(text))?);
        }

        for (name, value) in &mut changes.set {
            *value = units::resolve(name, value)?;
            // Levels may be written in lower case.
            if type_ == EntityType::BrokerLoggers {
                value.make_ascii_uppercase();
            }
        }

        for (flag, into) in [
            ("append-config", &mut changes.appended),
            ("subtract-config", &mut changes.subtracted),
        ] {
            for text in options.values(flag) {
                into.extend(parse_last_wins(session, text)?);
            }
        }
    }

    let names = changes
        .set
        .keys()
        .chain(changes.appended.keys())
        .chain(changes.subtracted.keys());

    // Differs: Kafka's tool rejects colons, but ottla's logger names contain them.
    let allowed_punctuation = if type_ == EntityType::BrokerLoggers {
        "$._-:"
    } else {
        "$._-"
    };

    if let Some(name) = names.into_iter().find(|name| {
        !name.chars().all(|character| {
            character.is_ascii_alphanumeric() || allowed_punctuation.contains(character)
        })
    }) {
        return Err(Failure::new(format!("Invalid character found for config key: {name}")).into());
    }

    changes.deleted = options
        .values("delete-config")
        .into_iter()
        .flat_map(split_names)
        .collect();
    Ok(changes)
}

/// Splits `--delete-config` at commas. Repeated commas count as one, as in Kafka's parser.
fn split_names(text: &str) -> Vec<String> {
    let names: Vec<String> = text
        .split(',')
        .filter(|name| !name.is_empty())
        .map(|name| name.trim().to_owned())
        .collect();
    if names.is_empty() {
        vec![text.trim().to_owned()]
    } else {
        names
    }
}

/// Adds `=` to SCRAM mechanisms that have no value: `SCRAM-SHA-256` becomes `SCRAM-SHA-256=`. Users
/// may leave out the value because the password can come from elsewhere.
fn with_bare_mechanisms(text: &str) -> String {
    let are_mechanisms = text
        .split(',')
        .all(|name| Mechanism::from_name(name.trim()).is_some());
    if are_mechanisms {
        text.replace(',', "=,") + "="
    } else {
        text.to_owned()
    }
}

/// Reads a file as Latin-1, as Java does. A byte order mark becomes a part of the first name.
fn properties_as_kafka(path: &str) -> Result<BTreeMap<String, String>, ConnectError> {
    let bytes = std::fs::read(path).map_err(|source| ConnectError::File {
        path: path.to_owned(),
        source,
    })?;
    let text: String = bytes.into_iter().map(char::from).collect();
    properties::parse(&text).map_err(|source| ConnectError::Malformed {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_to_delete_are_split_as_in_kafka() {
        assert_eq!(split_names("a, b,,c,"), ["a", "b", "c"]);
        assert_eq!(split_names(""), [""]);
        assert_eq!(split_names(","), [","]);
    }
}
