//! Backup configs. They are ottla-only and are read at startup.

use std::time::Duration;

use ottla_log::metadata::config::ConfigError;
use ottla_log::settings;
use ottla_log::settings::TypedValues;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_owner::may_be_connect_configs;

use super::BrokerConfig;

const ENABLE: &str = "remote.backup.enable";
const SECRET_TOPICS: &str = "remote.backup.secret.topics";

pub struct BackupConfig {
    pub interval: Duration,
    /// How long the final backup may delay a shutdown.
    pub shutdown_timeout: Duration,
    /// How long superseded versions stay in the bucket.
    pub version_retention_ms: u32,
    secret_topics: Pattern,
    has_default_topics: bool,
}

impl BrokerConfig {
    pub fn is_backup_enabled(&self) -> bool {
        self.values.boolean(ENABLE)
    }
}

impl BackupConfig {
    /// Returns `None` if backups are disabled.
    pub(crate) fn of(config: &BrokerConfig) -> Result<Option<BackupConfig>, ConfigError> {
        let properties = &config.originals;
        let invalid = |name: &str, reason: &str| {
            ConfigError::Config(format!("{name}={}: {reason}", properties[name].trim()))
        };

        let is_of_backups =
            |name: &&String| name.starts_with("remote.backup.") && settings::is_known(name);
        if !properties.contains_key(ENABLE)
            && let Some(name) = properties.keys().find(is_of_backups)
        {
            return Err(invalid(
                name,
                "there are no backups without remote.backup.enable=true",
            ));
        }

        if !config.is_backup_enabled() {
            return Ok(None);
        }
        if !config.is_remote_storage_enabled() {
            return Err(invalid(
                ENABLE,
                "backups go to the bucket of tiered storage; set \
                 remote.log.storage.system.enable=true",
            ));
        }

        let millis = |name| settings::read_number(name, properties);
        let secret_topics = config.value(SECRET_TOPICS).as_str().unwrap_or_default();
        Ok(Some(BackupConfig {
            interval: Duration::from_millis(millis("remote.backup.interval.ms")?),
            shutdown_timeout: Duration::from_millis(millis("remote.backup.shutdown.timeout.ms")?),
            version_retention_ms: millis("remote.backup.version.retention.ms")? as u32,
            secret_topics: Pattern::whole(secret_topics)
                .map_err(|error| invalid(SECRET_TOPICS, &error.to_string()))?,
            has_default_topics: !properties.contains_key(SECRET_TOPICS),
        }))
    }

    /// Returns whether a topic may only be backed up encrypted. `exists` checks for a topic by
    /// name.
    pub fn is_secret(&self, topic: &str, exists: &dyn Fn(&str) -> bool) -> bool {
        self.secret_topics.is_match(topic).unwrap_or(true)
            || (self.has_default_topics && may_be_connect_configs(topic, exists))
    }
}
