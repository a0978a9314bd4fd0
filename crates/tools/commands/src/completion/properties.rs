//! Completes `NAME=VALUE`: first the name, and after the `=` the values, if there are only a few.

use ottla_admin_tools::{client_metrics, configs};
use ottla_client_core as client;
use ottla_log::metadata::config::{self, ConfigType, Definition, Validator, documentation};
use ottla_log::metadata::features::{FEATURES, METADATA_VERSION, MetadataVersion};
use ottla_record_tools::console_consumer::{deserializer, formatter};
use ottla_record_tools::console_producer::READER_PROPERTIES;

use super::answer::Candidate;
use super::kinds::PropertyScope;

const BOOLEANS: &[&str] = &["true", "false"];
const DESERIALIZERS: [&str; 3] = [
    "key.deserializer",
    "value.deserializer",
    "headers.deserializer",
];
const LOG_LEVELS: &[&str] = &["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];

/// Returns the names of the properties. `entity_type` matters only for [`PropertyScope::Entity`].
pub(super) fn names(scope: PropertyScope, entity_type: &str) -> Vec<Candidate> {
    let names: Vec<&str> = match scope {
        PropertyScope::Entity => configs::config_names(entity_type),
        PropertyScope::Node => config::broker()
            .described()
            .map(|definition| definition.name)
            .collect(),
        PropertyScope::Client(kind) => client::properties(kind)
            .into_iter()
            .map(|(name, _)| name)
            .collect(),
        PropertyScope::Formatter => formatter::PROPERTY_NAMES
            .into_iter()
            .chain(DESERIALIZERS)
            .collect(),
        PropertyScope::Reader => READER_PROPERTIES.to_vec(),
        PropertyScope::Features => FEATURES
            .iter()
            .map(|feature| feature.name)
            .chain([METADATA_VERSION])
            .collect(),
        PropertyScope::Selectors => client_metrics::SELECTORS.to_vec(),
        PropertyScope::Mechanisms => vec!["SCRAM-SHA-256", "SCRAM-SHA-512"],
    };

    let help = |name| {
        documentation::of(name)
            .filter(|_| matches!(scope, PropertyScope::Entity | PropertyScope::Node))
            .unwrap_or_default()
    };
    names
        .into_iter()
        .map(|name| Candidate::new(name).described(help(name)))
        .collect()
}

/// Returns a property's possible values, if they can be enumerated.
pub(super) fn values(scope: PropertyScope, entity_type: &str, name: &str) -> Vec<String> {
    let values = match scope {
        PropertyScope::Entity if entity_type == "broker-loggers" => LOG_LEVELS,
        PropertyScope::Entity => config_choices(configs::config_definition(entity_type, name)),
        PropertyScope::Node => config_choices(config::broker().get(name)),
        PropertyScope::Client(kind) => {
            client::properties(kind)
                .into_iter()
                .find(|(known, _)| *known == name)
                .unwrap_or_default()
                .1
        }
        PropertyScope::Formatter if name == "timestamp.format" => &["utc", "local", "ms"],
        PropertyScope::Formatter if name.starts_with("print.") => BOOLEANS,
        PropertyScope::Formatter if DESERIALIZERS.contains(&name) => {
            return parse_help_list(&deserializer::names());
        }
        PropertyScope::Reader if name.starts_with("parse.") || name == "ignore.error" => BOOLEANS,
        PropertyScope::Features if name == METADATA_VERSION => {
            return MetadataVersion::all()
                .map(|(version, _)| version.0.to_string())
                .collect();
        }
        PropertyScope::Features => {
            let levels = FEATURES
                .iter()
                .filter(|feature| feature.name == name)
                .flat_map(|feature| feature.levels);
            return levels.map(|(level, _)| level.to_string()).collect();
        }
        _ => &[],
    };

    values.iter().map(|value| (*value).to_owned()).collect()
}

fn config_choices(definition: Option<&Definition>) -> &'static [&'static str] {
    let Some(definition) = definition else {
        return &[];
    };
    match definition.validator {
        Validator::OneOf(values) | Validator::OneOfIgnoreCase(values) => values,
        Validator::SubsetOf(values) | Validator::NonEmptySubsetOf(values) => values,
        Validator::ShareOffsetReset => &["earliest", "latest", "by_duration:"],
        _ if definition.config_type == ConfigType::Boolean => BOOLEANS,
        _ => &[],
    }
}

pub(super) fn parse_help_list(names: &str) -> Vec<String> {
    names.split(", ").map(str::to_owned).collect()
}
