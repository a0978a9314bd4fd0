//! The Streams properties that a session may override.

use ottla_sql_language::{SqlError, SqlResult};

#[derive(Clone, Copy)]
enum ValueRule {
    OneOf(&'static [&'static str]),
    Between(i64, i64),
}

const ANY_COUNT: ValueRule = ValueRule::Between(0, i64::MAX);
const SIZE: ValueRule = ValueRule::Between(1, i32::MAX as i64);

/// An allowlist, because a session must not set addresses, credentials or file paths.
const ALLOWED: [(&str, ValueRule); 19] = [
    (
        "auto.offset.reset",
        ValueRule::OneOf(&["earliest", "latest"]),
    ),
    ("batch.size", SIZE),
    ("commit.interval.ms", ANY_COUNT),
    (
        "compression.type",
        ValueRule::OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]),
    ),
    ("emit.final.compat", ValueRule::OneOf(&["true", "false"])),
    ("fetch.max.bytes", SIZE),
    ("fetch.max.wait.ms", SIZE),
    ("fetch.min.bytes", SIZE),
    (
        "isolation.level",
        ValueRule::OneOf(&["read_committed", "read_uncommitted"]),
    ),
    ("linger.ms", ANY_COUNT),
    ("max.partition.fetch.bytes", SIZE),
    ("max.request.size", SIZE),
    ("max.task.idle.ms", ValueRule::Between(-1, i64::MAX)),
    (
        "num.standby.replicas",
        ValueRule::Between(0, i16::MAX as i64),
    ),
    (
        "processing.guarantee",
        ValueRule::OneOf(&["at_least_once", "exactly_once_v2"]),
    ),
    (
        "replication.factor",
        ValueRule::Between(-1, i16::MAX as i64),
    ),
    ("statestore.cache.max.bytes", ANY_COUNT),
    ("task.timeout.ms", ANY_COUNT),
    ("windowstore.changelog.additional.retention.ms", ANY_COUNT),
];

/// Removes a `consumer.` or `producer.` prefix from a property that only that client has.
pub(crate) fn strip_client_prefix(name: &str) -> &str {
    let is_for_consumers = name.contains("fetch.") || name.ends_with("isolation.level");
    let is_for_producers = [
        "batch.size",
        "compression.type",
        "linger.ms",
        "max.request.size",
    ]
    .iter()
    .any(|end| name.ends_with(end));
    let own = name
        .strip_prefix("consumer.")
        .filter(|_| is_for_consumers)
        .or(name.strip_prefix("producer.").filter(|_| is_for_producers));
    own.unwrap_or(name)
}

fn rule(name: &str) -> Option<ValueRule> {
    ALLOWED
        .iter()
        .find(|(allowed, _)| *allowed == strip_client_prefix(name))
        .map(|(_, rule)| *rule)
}

pub(crate) fn is_known(name: &str) -> bool {
    rule(name).is_some()
}

/// Validates a property, given its unprefixed Streams name.
pub(crate) fn check(name: &str, value: &str) -> SqlResult<()> {
    let expected = match rule(name) {
        None => {
            let message = format!(
                "Not recognizable as ksql, streams, consumer, or producer property that a session \
                 can set: '{name}'"
            );
            return Err(SqlError::new(message));
        }
        Some(ValueRule::OneOf(words))
            if !words
                .iter()
                .any(|word| word.eq_ignore_ascii_case(value.trim())) =>
        {
            format!("String must be one of: {}", words.join(", "))
        }
        Some(ValueRule::Between(least, most))
            if !value
                .trim()
                .parse()
                .is_ok_and(|number: i64| (least..=most).contains(&number)) =>
        {
            format!("Value must be a whole number from {least} to {most}")
        }
        _ => return Ok(()),
    };

    Err(SqlError::new(format!(
        "Invalid value {value} for configuration {name}: {expected}"
    )))
}
