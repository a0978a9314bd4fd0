//! Completes `NAME=VALUE`: first the name, and after the `=` the values, if there are only a few.

use crate::configs;
use crate::console_consumer::{deserializer, formatter};
use crate::console_producer::READER_PROPERTIES;
use crate::metadata::config::{ConfigType, Validator};

const BOOLEANS: &[&str] = &["true", "false"];
const DESERIALIZERS: [&str; 3] = ["key.deserializer", "value.deserializer", "headers.deserializer"];

/// Returns the completions of a config of an entity of this type.
pub(super) fn of_entity(type_: &str, typed: &str) -> Vec<String> {
    complete(typed, configs::names_of(type_), |name| {
        let Some(definition) = configs::definition_of(type_, name) else { return Vec::new() };
        let values = match definition.validator {
            Validator::OneOf(values) | Validator::OneOfIgnoreCase(values) => values,
            Validator::SubsetOf(values) | Validator::NonEmptySubsetOf(values) => values,
            Validator::ShareOffsetReset => &["earliest", "latest", "by_duration:"],
            _ if definition.config_type == ConfigType::Boolean => BOOLEANS,
            _ => &[],
        };
        owned(values)
    })
}

/// Returns the completions of a property of the consumers' formatter.
pub(super) fn of_formatter(typed: &str) -> Vec<String> {
    complete(typed, formatter::KEYS.into_iter().chain(DESERIALIZERS), |name| match name {
        "timestamp.format" => owned(&["utc", "local", "ms"]),
        _ if name.starts_with("print.") => owned(BOOLEANS),
        _ if DESERIALIZERS.contains(&name) => deserializer::names().split(", ").map(str::to_owned).collect(),
        _ => Vec::new(),
    })
}

/// Returns the completions of a property of the producer's line reader.
pub(super) fn of_reader(typed: &str) -> Vec<String> {
    let is_boolean = |name: &str| name.starts_with("parse.") || name == "ignore.error";
    complete(typed, READER_PROPERTIES.iter().copied(), |name| if is_boolean(name) { owned(BOOLEANS) } else { Vec::new() })
}

fn complete(typed: &str, names: impl IntoIterator<Item = &'static str>, values: impl Fn(&str) -> Vec<String>) -> Vec<String> {
    match typed.split_once('=') {
        Some((name, _)) => values(name).iter().map(|value| format!("{name}={value}")).collect(),
        None => names.into_iter().map(|name| format!("{name}=")).collect(),
    }
}

fn owned(values: &[&str]) -> Vec<String> {
    values.iter().map(|value| (*value).to_owned()).collect()
}
