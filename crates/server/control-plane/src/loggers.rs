//! The loggers of a node, as DescribeConfigs lists them and IncrementalAlterConfigs changes them
//! (KIP-412). Top-level loggers always exist. [`ottla_service::loggers`] keeps the levels and
//! writes the log.

use ottla_service::loggers::loggers;
pub use ottla_service::loggers::{LEVELS, ROOT};
use tracing::warn;

/// The audit logger. It uses Kafka's name for compatibility with log collectors.
pub const AUTHORIZER: &str = "kafka.authorizer.logger";

/// The loggers that always exist.
const TOP_LEVEL_LOGGERS: [&str; 13] = [
    AUTHORIZER,
    "ottla",
    "ottla::broker",
    "ottla::client",
    "ottla::common",
    "ottla::controller",
    "ottla::coordinator",
    "ottla::metadata",
    "ottla::protocol",
    "ottla::raft",
    "ottla::replication",
    "ottla::security",
    "ottla::storage",
];

/// Returns whether this logger or one of its descendants exists.
pub fn exists(name: &str) -> bool {
    TOP_LEVEL_LOGGERS.contains(&name) || loggers().exists(name)
}

/// Returns all loggers with their effective levels, sorted by name.
pub(crate) fn list() -> Vec<(String, String)> {
    loggers().list(&TOP_LEVEL_LOGGERS)
}

/// Sets or unsets a logger's level and logs the change. `name` and `level` must be valid.
pub fn set_level(name: &str, level: Option<&str>) {
    if let Err(error) = loggers().set_level(name, level) {
        warn!("the log levels could not be changed: {error}");
    }
    match level {
        Some(level) => warn!("updated the log level of {name} to {level}"),
        None => warn!("unset the log level of {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topmost_loggers_exist_before_they_are_used() {
        for name in ["ottla::raft", AUTHORIZER] {
            assert!(
                exists(name) && list().iter().any(|(listed, _)| listed == name),
                "{name}"
            );
        }
        assert!(!exists("ottla::nothing"));
    }
}
