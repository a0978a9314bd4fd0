//! A share consumer's properties, as values.
//!
//! Source: `ShareFetchConfig`, `ShareConsumerConfig`.

use std::time::Duration;

use super::ShareConsumerError;
use crate::cluster::AutoCreate;
use crate::config::{ClientConfig, ClientKind, ConfigError};

pub(super) struct Settings {
    pub(super) group_id: String,
    pub(super) client_rack: Option<String>,
    /// `share.acknowledgement.mode=explicit`: the caller acknowledges each record.
    pub(super) is_explicit: bool,
    /// `share.acquire.mode=record_limit`: no more than `max.poll.records` are acquired at once.
    pub(super) has_record_limit: bool,
    pub(super) auto_create: AutoCreate,
    pub(super) check_crcs: bool,
    pub(super) fetch_max_bytes: i32,
    pub(super) fetch_max_wait: Duration,
    pub(super) fetch_min_bytes: i32,
    pub(super) max_poll_records: i32,
    pub(super) max_poll_interval: Duration,
    pub(super) metadata_max_age: Duration,
}

impl Settings {
    pub(super) fn new(config: &ClientConfig) -> Result<Settings, ShareConsumerError> {
        config.require_kind(ClientKind::Consumer)?;
        let given = |key: &str| {
            config
                .string(key)
                .filter(|value| !value.is_empty())
                .map(str::to_owned)
        };

        let Some(group_id) = given("group.id") else {
            return Err(ConfigError::rule(
                "group.id",
                "You must provide a valid group.id in the consumer configuration.",
            )
            .into());
        };

        Ok(Settings {
            group_id,
            client_rack: given("client.rack"),
            is_explicit: config.string("share.acknowledgement.mode") == Some("explicit"),
            has_record_limit: config
                .string("share.acquire.mode")
                .is_some_and(|mode| mode.eq_ignore_ascii_case("record_limit")),
            auto_create: if config.boolean("allow.auto.create.topics") {
                AutoCreate::Allowed
            } else {
                AutoCreate::Never
            },
            check_crcs: config.boolean("check.crcs"),
            fetch_max_bytes: config.int("fetch.max.bytes"),
            fetch_max_wait: config.millis("fetch.max.wait.ms"),
            fetch_min_bytes: config.int("fetch.min.bytes"),
            max_poll_records: config.int("max.poll.records"),
            max_poll_interval: config.millis("max.poll.interval.ms"),
            metadata_max_age: config.millis("metadata.max.age.ms"),
        })
    }
}
