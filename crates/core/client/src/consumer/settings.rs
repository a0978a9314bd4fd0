//! A consumer's properties as typed values.
//!
//! Source: `ConsumerConfig`, `AutoOffsetResetStrategy`.

use std::time::Duration;

use ottla_wire::common::clock::Clock;
use ottla_wire::common::duration;

use super::ConsumerError;
use super::assignors::Assignor;
use super::fetched::ReadOptions;
use super::seek_target::SeekTarget;
use crate::admin::IsolationLevel;
use crate::cluster::AutoCreate;
use crate::config::{ClientConfig, ClientKind, ConfigError};

/// The reset policy for a missing or out-of-range position (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// No reset: [`Consumer::poll`](super::Consumer::poll) fails.
    None,
    /// Reset to the first record that is at most this old.
    ByDuration(Duration),
}

impl OffsetReset {
    fn parse(text: &str) -> Result<OffsetReset, ConfigError> {
        let by_duration = || {
            let length = duration::parse(text.strip_prefix("by_duration:")?)?;
            Some(OffsetReset::ByDuration(Duration::try_from(length).ok()?))
        };

        match text {
            "earliest" => Ok(OffsetReset::Earliest),
            "latest" => Ok(OffsetReset::Latest),
            "none" => Ok(OffsetReset::None),
            _ => by_duration().ok_or_else(|| {
                ConfigError::invalid("auto.offset.reset", text, "not an ISO 8601 duration")
            }),
        }
    }

    /// Returns the seek target at the current time; `None` if automatic resets are disabled.
    pub(super) fn seek_target(self, clock: &dyn Clock) -> Option<SeekTarget> {
        match self {
            OffsetReset::Earliest => Some(SeekTarget::Beginning),
            OffsetReset::Latest => Some(SeekTarget::End),
            OffsetReset::None => None,
            OffsetReset::ByDuration(duration) => {
                let millis = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
                let timestamp = clock.now_ms().saturating_sub(millis).max(0);
                Some(SeekTarget::Time(timestamp))
            }
        }
    }
}

pub(super) struct Settings {
    pub(super) group_id: Option<String>,
    pub(super) group_instance_id: Option<String>,
    /// Whether `group.protocol` is `consumer`, the protocol of KIP-848.
    pub(super) by_consumer_protocol: bool,
    pub(super) group_remote_assignor: Option<String>,
    pub(super) client_rack: String,
    pub(super) auto_offset_reset: OffsetReset,
    /// Whether `auto.offset.reset` is `latest` only by default. It then applies to where reading
    /// first starts, and skips no records after that.
    pub(super) avoids_skipping: bool,
    pub(super) auto_create: AutoCreate,
    pub(super) exclude_internal_topics: bool,
    /// `None` disables automatic commits.
    pub(super) auto_commit_interval: Option<Duration>,
    /// Whether `enable.auto.offset.store` is false.
    pub(super) commits_stored_offsets: bool,
    pub(super) reading: ReadOptions,
    pub(super) fetch_max_bytes: i32,
    pub(super) fetch_max_wait: Duration,
    pub(super) fetch_min_bytes: i32,
    pub(super) max_partition_fetch_bytes: i32,
    pub(super) max_poll_records: usize,
    pub(super) max_poll_interval: Duration,
    pub(super) session_timeout: Duration,
    pub(super) heartbeat_interval: Duration,
    pub(super) metadata_max_age: Duration,
    pub(super) assignors: Vec<Assignor>,
    /// Whether the caller polls individual partitions, one whole fetch response at a time.
    pub(super) polls_by_partition: bool,
}

impl Settings {
    pub(super) fn new(config: &ClientConfig) -> Result<Settings, ConsumerError> {
        config.require_kind(ClientKind::Consumer)?;
        let given = |key: &str| config.string(key).map(str::to_owned);

        let group_id = given("group.id");
        let auto_commit = config.boolean("enable.auto.commit");
        if group_id.is_none() && auto_commit && config.is_set("enable.auto.commit") {
            let message =
                "enable.auto.commit cannot be set to true when default group id (null) is used.";
            return Err(ConfigError::rule("enable.auto.commit", message).into());
        }
        if group_id.as_deref() == Some("") {
            let message = "The configured group.id should not be an empty string or whitespace.";
            return Err(ConfigError::rule("group.id", message).into());
        }

        let by_consumer_protocol = config
            .string("group.protocol")
            .is_some_and(|protocol| protocol.eq_ignore_ascii_case("consumer"));
        let assignors = parse_assignors(config)?;
        if assignors.is_empty() && group_id.is_some() {
            let message = "At least one assignor must be configured";
            return Err(ConfigError::rule("partition.assignment.strategy", message).into());
        }

        let session_timeout = config.millis("session.timeout.ms");
        let heartbeat_interval = config.millis("heartbeat.interval.ms");
        if !by_consumer_protocol && heartbeat_interval >= session_timeout {
            let message = "Heartbeat must be set lower than the session timeout";
            return Err(ConfigError::rule("heartbeat.interval.ms", message).into());
        }

        let auto_offset_reset =
            OffsetReset::parse(config.string("auto.offset.reset").unwrap_or("latest"))?;

        Ok(Settings {
            auto_commit_interval: (auto_commit && group_id.is_some())
                .then(|| config.millis("auto.commit.interval.ms")),
            commits_stored_offsets: !config.boolean("enable.auto.offset.store"),
            group_id,
            group_instance_id: given("group.instance.id"),
            by_consumer_protocol,
            group_remote_assignor: given("group.remote.assignor"),
            client_rack: given("client.rack").unwrap_or_default(),
            auto_offset_reset,
            avoids_skipping: auto_offset_reset == OffsetReset::Latest
                && !config.is_set("auto.offset.reset"),
            auto_create: if config.boolean("allow.auto.create.topics") {
                AutoCreate::Allowed
            } else {
                AutoCreate::Never
            },
            exclude_internal_topics: config.boolean("exclude.internal.topics"),
            reading: ReadOptions {
                isolation_level: match config.string("isolation.level") {
                    Some("read_committed") => IsolationLevel::ReadCommitted,
                    _ => IsolationLevel::ReadUncommitted,
                },
                check_crcs: config.boolean("check.crcs"),
            },
            fetch_max_bytes: config.int("fetch.max.bytes"),
            fetch_max_wait: config.millis("fetch.max.wait.ms"),
            fetch_min_bytes: config.int("fetch.min.bytes"),
            max_partition_fetch_bytes: config.int("max.partition.fetch.bytes"),
            max_poll_records: config.size("max.poll.records"),
            max_poll_interval: config.millis("max.poll.interval.ms"),
            session_timeout,
            heartbeat_interval,
            metadata_max_age: config.millis("metadata.max.age.ms"),
            assignors,
            polls_by_partition: false,
        })
    }
}

fn parse_assignors(config: &ClientConfig) -> Result<Vec<Assignor>, ConfigError> {
    const KEY: &str = "partition.assignment.strategy";

    let mut assignors = Vec::new();
    for name in config.list(KEY) {
        let Some(assignor) = Assignor::parse(name) else {
            let known = "the built-in ones are range, roundrobin, sticky and cooperative-sticky";
            let reason = format!("Class {name} could not be found; {known}");
            return Err(ConfigError::invalid(KEY, name, reason));
        };
        if assignors.contains(&assignor) {
            let message = format!("The assignor {} is listed twice", assignor.name());
            return Err(ConfigError::rule(KEY, message));
        }
        assignors.push(assignor);
    }
    Ok(assignors)
}
