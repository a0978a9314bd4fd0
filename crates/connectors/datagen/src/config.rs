//! The config keys of the Datagen connector.

use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigType, Importance};
use ottla_generator::quickstarts;

pub(crate) const TOPIC: &str = "kafka.topic";
pub(crate) const QUICKSTART: &str = "quickstart";
pub(crate) const SCHEMA_STRING: &str = "schema.string";
pub(crate) const SCHEMA_FILENAME: &str = "schema.filename";
pub(crate) const KEY_FIELD: &str = "schema.keyfield";
pub(crate) const MAX_INTERVAL: &str = "max.interval";
pub(crate) const ITERATIONS: &str = "iterations";
pub(crate) const SEED: &str = "random.seed";

/// `ksql-datagen` and Confluent Cloud keys, each with its equivalent here. Confluent's tutorials
/// use them, although the Java connector ignores them too.
const IGNORED_KEYS: [(&str, &str); 3] = [
    ("maxInterval", MAX_INTERVAL),
    ("format", "value.converter"),
    ("output.data.format", "value.converter"),
];

pub(crate) fn config_def() -> ConfigDef {
    let not_empty = |text: &str| {
        if text.is_empty() {
            Err("String must be non-empty".to_owned())
        } else {
            Ok(())
        }
    };

    let is_quickstart = |name: &str| {
        if name.is_empty() {
            Ok(())
        } else {
            quickstarts::find(name).map(drop)
        }
    };

    let string = |name, doc| ConfigKey::new(name, ConfigType::String, doc);
    let long = |name, doc| ConfigKey::new(name, ConfigType::Long, doc);
    ConfigDef::new(&[
        string(TOPIC, "The topic that gets the records.")
            .required()
            .check(not_empty),
        string(
            QUICKSTART,
            "A ready-made schema, such as pageviews, users or orders.",
        )
        .check(is_quickstart)
        .importance(Importance::High),
        string(
            SCHEMA_STRING,
            "The Avro schema of a record, in place of a quickstart.",
        ),
        string(SCHEMA_FILENAME, "A file of the worker with that schema."),
        string(
            KEY_FIELD,
            "The field that is also the key. A quickstart has its own.",
        ),
        long(
            MAX_INTERVAL,
            "The longest pause before a record, in milliseconds. Each pause is random.",
        )
        .default("500"),
        long(
            ITERATIONS,
            "The records of each task, after which it stops. Below 1 there is no limit.",
        )
        .default("-1"),
        long(SEED, "With the same seed, a task makes the same records.")
            .importance(Importance::Low),
    ])
    .with_keys(&IGNORED_KEYS.map(|(name, _)| {
        string(name, "It has no effect, as in Confluent's connector.").importance(Importance::Low)
    }))
}

/// Returns a warning about the keys that are set and have no effect.
pub(crate) fn ignored_keys(config: &Config) -> Option<String> {
    let set = IGNORED_KEYS.iter().filter(|(name, _)| config.is_set(name));
    let sentences: Vec<_> = set
        .map(|(name, real)| {
            format!("{name} has no effect, as in Confluent's connector; set {real}.")
        })
        .collect();
    (!sentences.is_empty()).then(|| sentences.join(" "))
}
