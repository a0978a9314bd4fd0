//! Checks that the broker's group config defaults are within its own min/max bounds.
//!
//! Sources: `GroupCoordinatorConfig`, `ShareGroupConfig`.

use ottla_log::metadata::config::{ConfigError, ConfigValues};
use ottla_log::settings::TypedValues;

/// Rejects a default that is below its minimum or above its maximum.
pub(super) fn validate(values: &ConfigValues) -> Result<(), ConfigError> {
    for kind in ["consumer", "share", "streams"] {
        for setting in [
            "heartbeat.interval.ms",
            "session.timeout.ms",
            "assignment.interval.ms",
        ] {
            check_within_bounds(values, kind, setting)?;
        }

        let heartbeat = format!("group.{kind}.heartbeat.interval.ms");
        let session = format!("group.{kind}.session.timeout.ms");
        if values.long(&heartbeat) >= values.long(&session) {
            return Err(ConfigError::Config(format!(
                "{heartbeat} must be less than {session}"
            )));
        }
    }

    for setting in [
        "delivery.count.limit",
        "partition.max.record.locks",
        "record.lock.duration.ms",
    ] {
        check_within_bounds(values, "share", setting)?;
    }

    let assignors = values.list("group.share.assignors").len();
    if assignors != 1 {
        return Err(ConfigError::Config(format!(
            "group.share.assignors must contain exactly one assignor, but found {assignors}"
        )));
    }

    check_not_above(
        values,
        "group.streams.num.standby.replicas",
        "group.streams.max.standby.replicas",
    )?;
    check_not_below(
        values,
        "group.streams.task.offset.interval.ms",
        "group.streams.min.task.offset.interval.ms",
    )?;
    check_not_above(
        values,
        "group.streams.num.warmup.replicas",
        "group.streams.max.warmup.replicas",
    )?;

    check_not_below(
        values,
        "group.share.max.share.sessions",
        "group.share.max.size",
    )?;

    let protocols = values.list("group.coordinator.rebalance.protocols");
    if !protocols.iter().any(|protocol| protocol == "classic") {
        return Err(ConfigError::Config(
            "Disabling the 'classic' protocol is not supported.".to_owned(),
        ));
    }

    Ok(())
}

fn check_within_bounds(
    values: &ConfigValues,
    kind: &str,
    setting: &str,
) -> Result<(), ConfigError> {
    let min = format!("group.{kind}.min.{setting}");
    let max = format!("group.{kind}.max.{setting}");
    let own = format!("group.{kind}.{setting}");
    check_not_below(values, &max, &min)?;
    check_not_below(values, &own, &min)?;
    check_not_above(values, &own, &max)
}

fn check_not_below(values: &ConfigValues, name: &str, min: &str) -> Result<(), ConfigError> {
    if values.long(name) >= values.long(min) {
        return Ok(());
    }
    Err(ConfigError::Config(format!(
        "{name} must be greater than or equal to {min}"
    )))
}

fn check_not_above(values: &ConfigValues, name: &str, max: &str) -> Result<(), ConfigError> {
    if values.long(name) <= values.long(max) {
        return Ok(());
    }
    Err(ConfigError::Config(format!(
        "{name} must be less than or equal to {max}"
    )))
}
