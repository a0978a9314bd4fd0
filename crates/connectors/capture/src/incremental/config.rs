//! Config keys for signals and incremental snapshots.
//!
//! Source: `CommonConnectorConfig`, `KafkaSignalChannel`.

use ottla_client_core::{ClientKind, properties};
use ottla_connect_api::ConfigType::{Boolean, Int, List, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigKey, ConfigProblem};

use crate::filter::signal_table;

pub(crate) const CONSUMER_PREFIX: &str = "signal.consumer.";
const CHANNELS: &str = "signal.enabled.channels";
const TABLE: &str = "signal.data.collection";
const READ_ONLY_DOC: &str = "Any value is right: a snapshot writes nothing to the database.";

const fn secret(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, Password, "A secret of the consumer of signals.")
}

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        TABLE,
        Text,
        "The qualified name of the table of signals, which is then captured too.",
    ),
    ConfigKey::new(
        CHANNELS,
        List,
        "Where signals come from: source, which is that table, and kafka.",
    )
    .default("source"),
    ConfigKey::new(
        "signal.poll.interval.ms",
        Long,
        "An upper limit that always holds: signals are taken as they come.",
    )
    .default("5000")
    .at_least(1),
    ConfigKey::new(
        "signal.kafka.topic",
        Text,
        "The topic of signals. The default is PREFIX-signal.",
    ),
    ConfigKey::new(
        "signal.kafka.bootstrap.servers",
        Text,
        "That topic's cluster. The default is the worker's.",
    ),
    ConfigKey::new(
        "signal.kafka.groupId",
        Text,
        "The group whose committed offsets say where the first task begins to read signals.",
    )
    .default("kafka-signal"),
    ConfigKey::new(
        "signal.kafka.poll.timeout.ms",
        Int,
        "Any limit is right: the stream never waits for signals.",
    )
    .default("0")
    .at_least(0),
    secret("signal.consumer.sasl.jaas.config"),
    secret("signal.consumer.ssl.key.password"),
    secret("signal.consumer.ssl.keystore.key"),
    secret("signal.consumer.ssl.keystore.password"),
    secret("signal.consumer.ssl.truststore.password"),
    ConfigKey::new(
        "incremental.snapshot.chunk.size",
        Int,
        "The most rows in one query of an incremental snapshot.",
    )
    .default("1024")
    .at_least(1),
    ConfigKey::new(
        "incremental.snapshot.allow.schema.changes",
        Boolean,
        "Any value is right: a table may always change.",
    )
    .default("false"),
    ConfigKey::new(
        "incremental.snapshot.watermarking.strategy",
        Text,
        READ_ONLY_DOC,
    )
    .default("insert_insert")
    .check(|word| {
        match ["insert_insert", "insert_delete"]
            .iter()
            .any(|known| known.eq_ignore_ascii_case(word))
        {
            true => Ok(()),
            false => Err("use insert_insert or insert_delete".to_owned()),
        }
    }),
    ConfigKey::new("read.only", Boolean, READ_ONLY_DOC).default("false"),
];

pub(super) fn has_channel(config: &Config, channel: &str) -> bool {
    config
        .list(CHANNELS)
        .iter()
        .any(|enabled| enabled == channel)
}

pub(super) fn signal_topic(config: &Config) -> String {
    config.optional("signal.kafka.topic").map_or_else(
        || format!("{}-signal", config.string("topic.prefix")),
        str::to_owned,
    )
}

pub(crate) fn problems(config: &Config) -> Vec<ConfigProblem> {
    let mut problems = Vec::new();
    let mut refuse = |key: &str, message: String| problems.push(ConfigProblem::new(key, message));
    for channel in config
        .list(CHANNELS)
        .iter()
        .filter(|channel| !["source", "kafka"].contains(&channel.as_str()))
    {
        refuse(
            CHANNELS,
            format!(
                "The channel {channel} is not supported: use source or kafka, or run ottla connect \
                 snapshot."
            ),
        );
    }

    if config
        .optional(TABLE)
        .is_some_and(|name| !name.contains('.') || name.contains(','))
    {
        refuse(
            TABLE,
            format!("{TABLE} takes one table, with its schema or database, as in public.signals."),
        );
    }

    if signal_table(config).is_some()
        && config
            .list("skipped.operations")
            .iter()
            .any(|code| code == "c")
    {
        refuse(
            TABLE,
            "A signal is an insert, and skipped.operations leaves those out: send signals through \
             Kafka."
                .to_owned(),
        );
    }

    if config.optional("signal.kafka.topic").is_some() && !has_channel(config, "kafka") {
        refuse(
            CHANNELS,
            format!("Add kafka to {CHANNELS}, or signal.kafka.topic has no effect."),
        );
    }

    let known = properties(ClientKind::Consumer);
    for key in config.with_prefix(CONSUMER_PREFIX).into_keys() {
        if !known.iter().any(|(name, _)| *name == key)
            && !key.starts_with("sasl.")
            && !key.starts_with("ssl.")
        {
            refuse(
                &format!("{CONSUMER_PREFIX}{key}"),
                format!("The consumer of signals does not have {key}. Remove it."),
            );
        }
    }

    problems
}
