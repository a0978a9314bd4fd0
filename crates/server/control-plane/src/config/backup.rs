//! Backup configs. They are ottla-only and are read at startup.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_log::metadata::config::ConfigError;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::internal::topic_owner::may_be_connect_configs;

const ENABLE: &str = "remote.backup.enable";
const INTERVAL_MS: &str = "remote.backup.interval.ms";
const SECRET_TOPICS: &str = "remote.backup.secret.topics";
const SHUTDOWN_TIMEOUT_MS: &str = "remote.backup.shutdown.timeout.ms";
const VERSION_RETENTION_MS: &str = "remote.backup.version.retention.ms";
pub(super) const CONFIG_NAMES: [&str; 5] = [
    ENABLE,
    INTERVAL_MS,
    SECRET_TOPICS,
    SHUTDOWN_TIMEOUT_MS,
    VERSION_RETENTION_MS,
];

/// Matches the usual Connect and MirrorMaker config topics, which contain passwords.
const CONNECT_CONFIG_TOPICS: &str = ".*connect.*config.*|mm2-configs.*";

pub struct BackupConfig {
    pub interval: Duration,
    /// How long the final backup may delay a shutdown. The default is below Docker's 10 s.
    pub shutdown_timeout: Duration,
    /// How long superseded versions stay in the bucket, if not for the default time.
    pub version_retention_ms: Option<u32>,
    secret_topics: Pattern,
    has_default_topics: bool,
}

impl BackupConfig {
    /// Returns `None` if backups are disabled.
    pub(crate) fn from_properties(
        properties: &BTreeMap<String, String>,
    ) -> Result<Option<BackupConfig>, ConfigError> {
        let text = |name: &str| properties.get(name).map(|text| text.trim());
        let invalid = |name: &str, reason: &str| {
            ConfigError::Config(format!(
                "{name}={}: {reason}",
                text(name).unwrap_or_default()
            ))
        };
        let is_on = |name: &str| {
            text(name).map_or(Ok(false), |text| text.to_ascii_lowercase().parse::<bool>())
        };

        if !is_on(ENABLE).map_err(|_| invalid(ENABLE, "expected true or false"))? {
            let orphan = CONFIG_NAMES
                .into_iter()
                .find(|name| text(name).is_some() && text(ENABLE).is_none());
            return orphan.map_or(Ok(None), |name| {
                Err(invalid(
                    name,
                    "there are no backups without remote.backup.enable=true",
                ))
            });
        }

        if is_on("remote.log.storage.system.enable") != Ok(true) {
            return Err(invalid(
                ENABLE,
                "backups go to the bucket of tiered storage; set \
                 remote.log.storage.system.enable=true",
            ));
        }

        let interval_ms = text(INTERVAL_MS).map_or(Some(60_000), |text| {
            text.parse::<u32>().ok().filter(|&ms| ms > 0)
        });
        let interval_ms =
            interval_ms.ok_or_else(|| invalid(INTERVAL_MS, "expected a whole number above 0"))?;
        let shutdown_timeout_ms = text(SHUTDOWN_TIMEOUT_MS).map_or(Ok(8000), str::parse::<u32>);
        let shutdown_timeout_ms = shutdown_timeout_ms
            .map_err(|_| invalid(SHUTDOWN_TIMEOUT_MS, "expected a non-negative integer"))?;
        let version_retention_ms = text(VERSION_RETENTION_MS)
            .map(str::parse::<u32>)
            .transpose()
            .map_err(|_| invalid(VERSION_RETENTION_MS, "expected a non-negative integer"))?;
        let secret_topics = Pattern::whole(text(SECRET_TOPICS).unwrap_or(CONNECT_CONFIG_TOPICS));
        let secret_topics =
            secret_topics.map_err(|error| invalid(SECRET_TOPICS, &error.to_string()))?;
        Ok(Some(BackupConfig {
            interval: Duration::from_millis(interval_ms.into()),
            shutdown_timeout: Duration::from_millis(shutdown_timeout_ms.into()),
            version_retention_ms,
            secret_topics,
            has_default_topics: text(SECRET_TOPICS).is_none(),
        }))
    }

    /// Returns whether a topic may only be backed up encrypted. `exists` checks for a topic by
    /// name.
    pub fn is_secret(&self, topic: &str, exists: &dyn Fn(&str) -> bool) -> bool {
        self.secret_topics.is_match(topic).unwrap_or(true)
            || (self.has_default_topics && may_be_connect_configs(topic, exists))
    }
}
