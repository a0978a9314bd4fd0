//! Shorthand constructors for config keys and validation errors.

use ottla_connect_api::{ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError};

/// Parsed settings, or the first validation error.
pub type ConfigResult<T> = Result<T, ConfigProblem>;

pub const fn text(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::String, doc)
}

pub const fn secret(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Password, doc)
}

pub const fn list(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::List, doc)
}

pub const fn flag(name: &'static str, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Boolean, doc).default(default)
}

pub const fn number(
    name: &'static str,
    default: &'static str,
    min: i64,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey::new(name, ConfigType::Long, doc)
        .default(default)
        .at_least(min)
}

/// An enumerated key. The first value is the default.
pub const fn choice(
    name: &'static str,
    words: &'static [&'static str],
    doc: &'static str,
) -> ConfigKey {
    text(name, doc).default(words[0]).one_of(words)
}

/// A key of the Java connector for which only the default is supported.
pub const fn default_only(
    name: &'static str,
    default: &'static str,
    reason: &'static str,
) -> ConfigKey {
    text(name, "Only the default is supported.")
        .default(default)
        .fixed(reason)
}

/// Accepts the license and reporter topic keys of Confluent's commercial connectors, unused here.
pub fn with_confluent_keys(def: ConfigDef) -> ConfigDef {
    const NO_EFFECT_DOC: &str =
        "Has no effect, because the connector needs no licence and writes no topic of responses.";
    const NO_REPORTS: &str = "responses are not written to a topic; \
                              errors.deadletterqueue.topic.name gets the records that fail";
    def.with_prefix("confluent.topic.").with_keys(&[
        secret("confluent.license", NO_EFFECT_DOC),
        text("reporter.bootstrap.servers", NO_EFFECT_DOC),
        text("reporter.result.topic.replication.factor", NO_EFFECT_DOC),
        text("reporter.error.topic.replication.factor", NO_EFFECT_DOC),
        default_only("reporter.result.topic.name", "", NO_REPORTS),
        default_only("reporter.error.topic.name", "", NO_REPORTS),
    ])
}

/// Like [`with_confluent_keys`], for a sink whose responses the worker writes to topics.
pub fn with_reporter_keys(def: ConfigDef) -> ConfigDef {
    with_confluent_keys(def).with_keys(&[
        text(
            "reporter.bootstrap.servers",
            "Has no effect: responses are written to the worker's cluster.",
        ),
        text(
            "reporter.result.topic.name",
            "The topic for the response to each accepted record. It may hold ${connector}.",
        ),
        text(
            "reporter.error.topic.name",
            "The topic for the error of each bad record. It may hold ${connector}.",
        ),
        text(
            "reporter.result.topic.replication.factor",
            "The replicas of a new result topic. The default is the broker's.",
        ),
        text(
            "reporter.error.topic.replication.factor",
            "The replicas of a new error topic. The default is the broker's.",
        ),
        number(
            "reporter.result.topic.partitions",
            "1",
            1,
            "The partitions of a new result topic.",
        ),
        number(
            "reporter.error.topic.partitions",
            "1",
            1,
            "The partitions of a new error topic.",
        ),
        choice(
            "reporter.result.topic.value.format",
            &["json", "string"],
            "Whether a response is a JSON string, or unchanged.",
        ),
        choice(
            "reporter.error.topic.value.format",
            &["json", "string"],
            "Whether an error is a JSON string, or plain text.",
        ),
    ])
}

/// Builds a validation error that names the key but omits its value.
pub fn problem(key: &str, reason: &str) -> ConfigProblem {
    ConfigProblem::new(key, format!("Invalid configuration {key}: {reason}"))
}

pub fn config_error(problem: ConfigProblem) -> ConnectError {
    ConnectError::config(problem.message)
}
