//! Rejects settings that are unsupported or contradict each other.
//!
//! Source: `KafkaConfig.validateValues`.

use std::path::PathBuf;

use ottla_log::metadata::config::ConfigError;
use ottla_log::settings;
use ottla_log::settings::TypedValues;

use super::listeners::{self, require};
use super::{BackupConfig, BrokerConfig, group_bounds};

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    BackupConfig::of(config)?;
    for (name, text) in &config.originals {
        if let Some(definition) = settings::kafka_definition(name) {
            definition.check_effect(text)?;
        }
    }

    if config.value("broker.id") != config.value("node.id") {
        return Err(ConfigError::Config(
            "You must set `node.id` to the same value as `broker.id`.".to_owned(),
        ));
    }

    check_logs(config)?;
    check_replication(config)?;
    check_connections(config)?;
    check_cordoned_log_dirs(config)?;
    group_bounds::validate(&config.values)?;
    listeners::validate(config)
}

fn check_logs(config: &BrokerConfig) -> Result<(), ConfigError> {
    require(
        config.topic_default_ms("segment.ms") >= 1,
        "log.roll.ms must be greater than or equal to 1",
    )?;
    require(
        config.topic_default_ms("segment.jitter.ms") >= 0,
        "log.roll.jitter.ms must be greater than or equal to 0",
    )?;
    require(
        config.log_retention_ms() != 0,
        "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
    )?;

    // Kafka cannot start with 0 cleaner threads (division by zero). ottla uses at least one.
    let cleaner_threads = i64::from(config.log_cleaner_threads.max(1));
    require(
        config.log_cleaner_dedupe_buffer_size / cleaner_threads > 1024 * 1024,
        "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
    )
}

fn check_replication(config: &BrokerConfig) -> Result<(), ConfigError> {
    let fetch_wait_ms = config.long("replica.fetch.wait.max.ms");
    require(
        fetch_wait_ms <= config.long("replica.socket.timeout.ms"),
        "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to prevent \
         unnecessary socket timeouts",
    )?;
    require(
        fetch_wait_ms <= config.replica_lag_time_max_ms,
        "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms \
         to prevent frequent changes in ISR",
    )
}

fn check_connections(config: &BrokerConfig) -> Result<(), ConfigError> {
    let queued_bytes = config.queued_max_request_bytes;
    require(
        queued_bytes <= 0 || queued_bytes >= i64::from(config.socket_request_max_bytes),
        "queued.max.bytes must be larger or equal to socket.request.max.bytes",
    )?;

    let overrides = config.value("max.connections.per.ip.overrides").as_str();
    require(
        config.max_connections_per_ip != 0 || overrides != Some(""),
        "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides \
         property is set.",
    )?;

    let delay_ms = config.long("connection.failed.authentication.delay.ms");
    let max_idle_ms = config.connections_max_idle_ms;
    require(
        max_idle_ms < 0 || delay_ms < max_idle_ms,
        &format!(
            "connection.failed.authentication.delay.ms={delay_ms} should always be less than \
             connections.max.idle.ms={max_idle_ms} to prevent failed authentication responses \
             from timing out"
        ),
    )
}

fn check_cordoned_log_dirs(config: &BrokerConfig) -> Result<(), ConfigError> {
    let cordoned = config.values.list("cordoned.log.dirs");
    if cordoned.iter().any(|dir| dir == "*") {
        return require(
            cordoned.len() == 1,
            "When cordoned.log.dirs is set to *, it must not contain other values",
        );
    }

    let mut unknown = cordoned.to_vec();
    unknown.retain(|dir| !config.log_dirs.contains(&PathBuf::from(dir)));
    require(
        unknown.is_empty(),
        &format!(
            "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
             entries : {}",
            unknown.join(", ")
        ),
    )
}
