//! Configs of the background disk scrub. They are ottla-only and are read at startup.

use std::collections::BTreeMap;

use ottla_log::metadata::config::ConfigError;

const INTERVAL_MS: &str = "log.scrub.interval.ms";
const BYTES_PER_SECOND: &str = "log.scrub.io.max.bytes.per.second";
pub(super) const CONFIG_NAMES: [&str; 2] = [INTERVAL_MS, BYTES_PER_SECOND];

#[derive(Clone, Copy)]
#[doc(hidden)]
pub struct ScrubConfig {
    /// The time between scrub starts. `None` if scrubs are only started manually.
    pub interval_ms: Option<u64>,
    /// The scrub's read rate limit per log directory.
    pub bytes_per_second: u64,
}

impl Default for ScrubConfig {
    /// The default rate scrubs 20 TB in two weeks.
    fn default() -> ScrubConfig {
        ScrubConfig {
            interval_ms: Some(14 * 24 * 3_600_000),
            bytes_per_second: 16 << 20,
        }
    }
}

impl ScrubConfig {
    pub fn of(properties: &BTreeMap<String, String>) -> Result<ScrubConfig, ConfigError> {
        let positive = |name: &str, text: &str, or: &str| {
            let number = text.trim().parse().ok().filter(|&number: &u64| number > 0);
            number.ok_or_else(|| {
                ConfigError::Config(format!(
                    "{name}={text}: expected a whole number above 0{or}"
                ))
            })
        };
        let mut config = ScrubConfig::default();
        if let Some(text) = properties.get(INTERVAL_MS) {
            config.interval_ms = (text.trim() != "-1")
                .then(|| positive(INTERVAL_MS, text, ", or -1 for never"))
                .transpose()?;
        }
        if let Some(text) = properties.get(BYTES_PER_SECOND) {
            config.bytes_per_second = positive(BYTES_PER_SECOND, text, "")?;
        }
        Ok(config)
    }
}
