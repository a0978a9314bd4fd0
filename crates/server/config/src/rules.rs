//! Validates all configs of a resource together: their names must exist and their values must
//! agree.
//!
//! Sources: `LogConfig.validate`, `GroupConfig.validate`, `ClientMetricsConfigs.validate`.

use std::collections::BTreeMap;

use ottla_wire::common::java::regex::Regex;

use super::value::TypedValues;
use super::{ConfigError, ConfigValues, client_metrics, group, topic};

/// Unparsed config values by name.
pub type Properties = BTreeMap<String, String>;

/// Validates a topic's proposed configs.
///
/// `existing` holds the topic's current configs, and `broker_defaults` the broker-level defaults.
/// Returns the effective values.
pub fn validate_topic(
    existing: &Properties,
    configs: &Properties,
    broker_defaults: &Properties,
    remote_storage_system: bool,
) -> Result<ConfigValues, ConfigError> {
    if let Some(unknown) = configs.keys().find(|name| topic().get(name).is_none()) {
        return Err(ConfigError::InvalidConfiguration(format!(
            "Unknown topic config name: {unknown}"
        )));
    }

    let mut combined = broker_defaults.clone();
    combined.extend(configs.clone());

    let values = topic().parse(&combined)?;
    compaction_lags(&values)?;

    if values.boolean("remote.storage.enable") {
        validate_remote_storage(&values, remote_storage_system)?;
    } else {
        let was_enabled = existing
            .get("remote.storage.enable")
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
        if was_enabled && !values.boolean("remote.log.delete.on.disable") {
            return Err(ConfigError::InvalidConfiguration(
                "It is invalid to disable remote storage without deleting remote data. If you want \
                 to keep the remote data and turn to read only, please set \
                 `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
                 remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                    .to_owned(),
            ));
        }
    }

    Ok(values)
}

/// Checks that `min.compaction.lag.ms` does not exceed `max.compaction.lag.ms`.
pub fn compaction_lags(values: &ConfigValues) -> Result<(), ConfigError> {
    let min = values.long("min.compaction.lag.ms");
    let max = values.long("max.compaction.lag.ms");
    if min > max {
        return Err(ConfigError::InvalidConfiguration(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms \
             ({max})"
        )));
    }
    Ok(())
}

/// Checks that the local retention does not exceed the whole retention, and that a segment is due
/// for remote storage before it is deleted locally.
///
/// `prefix` is `log.` for a broker's configs. `retentions` has the units `ms` and `bytes`, each
/// with its whole retention.
pub fn validate_local_retention(
    values: &ConfigValues,
    prefix: &str,
    retentions: [(&str, i64); 2],
) -> Result<(), ConfigError> {
    for (unit, whole) in retentions {
        let name = format!("{prefix}local.retention.{unit}");
        let local = values.long(&name);
        let reason = if whole > -1 && local == -1 {
            format!("Value must not be -1 as {prefix}retention.{unit} value is set as {whole}.")
        } else if whole > -1 && local > whole {
            format!("Value must not be more than {prefix}retention.{unit} property value: {whole}")
        } else {
            continue;
        };
        return Err(ConfigError::invalid_value(&name, local, &reason));
    }

    for (unit, whole) in retentions {
        let local_name = format!("{prefix}local.retention.{unit}");
        let kept = match values.long(&local_name) {
            -2 => whole,
            local => local,
        };

        let name = format!("{prefix}remote.copy.lag.{unit}");
        let lag = values.long(&name);
        if kept >= 0 && lag > kept {
            let reason = format!("Value must not exceed {local_name} (effective value: {kept})");
            return Err(ConfigError::invalid_value(&name, lag, &reason));
        }
    }

    Ok(())
}

fn validate_remote_storage(
    values: &ConfigValues,
    remote_storage_system: bool,
) -> Result<(), ConfigError> {
    if !remote_storage_system {
        return Err(ConfigError::Config(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage."
                .to_owned(),
        ));
    }

    let policies = values.list("cleanup.policy");
    if policies.iter().any(|policy| policy != "delete") {
        return Err(ConfigError::Config(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy \
             being an empty list."
                .to_owned(),
        ));
    }

    let retentions = ["bytes", "ms"].map(|unit| (unit, values.long(&format!("retention.{unit}"))));
    validate_local_retention(values, "", retentions)?;

    for (unit, whole) in retentions {
        let local = values.long(&format!("local.retention.{unit}"));
        if values.boolean("remote.log.copy.disable") && local != -2 && local != whole {
            return Err(ConfigError::InvalidConfiguration(format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
                 `retention.{unit}` must be set to the identical value because there will be no \
                 more logs copied to the remote storage."
            )));
        }
    }

    Ok(())
}

/// The limits that a broker sets for group configs: the group config, the brokers' minimum and
/// maximum configs, and whether the limits apply only if the group sets the config itself.
const GROUP_BOUNDS: [(&str, &str, &str, bool); 12] = [
    (
        "consumer.heartbeat.interval.ms",
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
        false,
    ),
    (
        "consumer.session.timeout.ms",
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
        false,
    ),
    (
        "consumer.assignment.interval.ms",
        "group.consumer.min.assignment.interval.ms",
        "group.consumer.max.assignment.interval.ms",
        true,
    ),
    (
        "share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
        false,
    ),
    (
        "share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
        false,
    ),
    (
        "share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
        false,
    ),
    (
        "share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
        false,
    ),
    (
        "share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
        false,
    ),
    (
        "share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
        true,
    ),
    (
        "streams.heartbeat.interval.ms",
        "group.streams.min.heartbeat.interval.ms",
        "group.streams.max.heartbeat.interval.ms",
        false,
    ),
    (
        "streams.session.timeout.ms",
        "group.streams.min.session.timeout.ms",
        "group.streams.max.session.timeout.ms",
        false,
    ),
    (
        "streams.assignment.interval.ms",
        "group.streams.min.assignment.interval.ms",
        "group.streams.max.assignment.interval.ms",
        true,
    ),
];

/// Validates a group's proposed configs against the broker's config values.
pub fn validate_group(configs: &Properties, broker: &ConfigValues) -> Result<(), ConfigError> {
    if let Some(unknown) = configs.keys().find(|name| group().get(name).is_none()) {
        return Err(ConfigError::InvalidConfiguration(format!(
            "Unknown group config name: {unknown}"
        )));
    }

    let mut combined: Properties = group()
        .iter()
        .filter_map(|definition| {
            Some((
                definition.name.to_owned(),
                broker.get(definition.synonym?)?.to_text()?,
            ))
        })
        .collect();

    combined.extend(configs.clone());

    let values = group().parse(&combined)?;
    let refuse = |text: String| Err(ConfigError::InvalidConfiguration(text));
    for (name, min, max, only_if_set) in GROUP_BOUNDS {
        if only_if_set && !configs.contains_key(name) {
            continue;
        }
        if values.long(name) < broker.long(min) {
            return refuse(format!("{name} must be greater than or equal to {min}"));
        }
        if values.long(name) > broker.long(max) {
            return refuse(format!("{name} must be less than or equal to {max}"));
        }
    }

    if values.long("streams.num.standby.replicas")
        > broker.long("group.streams.max.standby.replicas")
    {
        return refuse(
            "streams.num.standby.replicas must be less than or equal to \
             group.streams.max.standby.replicas"
                .to_owned(),
        );
    }

    validate_streams_group(configs, &values, broker).map_err(ConfigError::InvalidConfiguration)?;
    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        if values.long(&session) <= values.long(&heartbeat) {
            return refuse(format!("{session} must be greater than {heartbeat}"));
        }
    }

    if configs
        .get("errors.deadletterqueue.topic.name")
        .is_some_and(|name| name.trim().starts_with("__"))
    {
        return refuse(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'".to_owned(),
        );
    }

    Ok(())
}

fn validate_streams_group(
    configs: &Properties,
    values: &ConfigValues,
    broker: &ConfigValues,
) -> Result<(), String> {
    let min = broker.long("group.streams.min.task.offset.interval.ms");
    let max = broker.long("group.streams.max.warmup.replicas");

    if values.long("streams.task.offset.interval.ms") < min {
        return Err(format!(
            "streams.task.offset.interval.ms must be greater than or equal to {min}"
        ));
    }

    if values.long("streams.num.warmup.replicas") > max {
        return Err(format!(
            "streams.num.warmup.replicas must be less than or equal to {max}"
        ));
    }

    if let Some(name) = configs
        .get("streams.assignor.name")
        .map(|name| name.trim())
        .filter(|name| *name != "sticky")
    {
        return Err(format!(
            "streams.assignor.name '{name}' is not a registered task assignor. Registered \
             assignors are: [sticky]."
        ));
    }

    let tags = "streams.rack.aware.assignment.tags";

    // Parsing has removed the duplicates.
    let distinct = values.list(tags).len();

    if configs
        .get(tags)
        .is_some_and(|text| text.split(',').count() > distinct.max(1))
    {
        return Err(format!("{tags} must not contain duplicate tag keys."));
    }

    Ok(())
}

/// The parameters by which a client metrics subscription can match clients.
const MATCH_PARAMETERS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Validates the proposed configs of a client metrics subscription.
pub fn validate_client_metrics(
    subscription: &str,
    configs: &Properties,
) -> Result<(), ConfigError> {
    if subscription.is_empty() {
        return Err(ConfigError::InvalidRequest(
            "Subscription name can't be empty".to_owned(),
        ));
    }

    if let Some(unknown) = configs
        .keys()
        .find(|name| client_metrics().get(name).is_none())
    {
        return Err(ConfigError::InvalidRequest(format!(
            "Unknown client metrics configuration: {unknown}"
        )));
    }

    let values = client_metrics().parse(configs)?;
    let interval_ms = values.long("interval.ms");
    if configs.contains_key("interval.ms") && !(100..=3_600_000).contains(&interval_ms) {
        return Err(ConfigError::InvalidRequest(format!(
            "Invalid value {interval_ms} for interval.ms, interval must be between 100 and 3600000 \
             (1 hour)"
        )));
    }

    for pattern in values.list("match") {
        let valid = pattern
            .split_once('=')
            .is_some_and(|(parameter, expression)| {
                MATCH_PARAMETERS.contains(&parameter.trim())
                    && !expression.is_empty()
                    && !expression.contains('=')
                    && Regex::new(expression.trim()).is_ok()
            });
        if !valid {
            return Err(ConfigError::InvalidConfiguration(format!(
                "Illegal client matching pattern: {pattern}"
            )));
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::broker;
    use super::*;

    fn properties(pairs: &[(&str, &str)]) -> Properties {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn topic_error(pairs: &[(&str, &str)]) -> String {
        validate_topic(
            &Properties::new(),
            &properties(pairs),
            &Properties::new(),
            false,
        )
        .expect_err("invalid")
        .to_string()
    }

    #[test]
    fn unknown_names_are_refused() {
        assert_eq!(
            topic_error(&[("nope", "1")]),
            "Unknown topic config name: nope"
        );
        let error = validate_client_metrics("s", &properties(&[("x", "1")])).expect_err("unknown");
        assert_eq!(
            error,
            ConfigError::InvalidRequest("Unknown client metrics configuration: x".to_owned())
        );
    }

    #[test]
    fn min_compaction_lag_must_not_exceed_max() {
        assert_eq!(
            topic_error(&[
                ("min.compaction.lag.ms", "10"),
                ("max.compaction.lag.ms", "5")
            ]),
            "conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (5)"
        );
    }

    #[test]
    fn tiered_topics_need_a_tiered_broker() {
        assert_eq!(
            topic_error(&[("remote.storage.enable", "true")]),
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage."
        );
        let existing = properties(&[("remote.storage.enable", "true")]);
        validate_topic(&existing, &Properties::new(), &Properties::new(), true)
            .expect_err("the remote data would be orphaned");
    }

    #[test]
    fn topic_configs_override_broker_defaults() {
        let values = validate_topic(
            &Properties::new(),
            &properties(&[("retention.ms", "5")]),
            &properties(&[("retention.ms", "7"), ("segment.ms", "9")]),
            false,
        )
        .expect("valid");
        assert_eq!(
            (values.long("retention.ms"), values.long("segment.ms")),
            (5, 9)
        );
    }

    #[test]
    fn group_configs_must_be_within_broker_limits() {
        let node = properties(&[
            ("process.roles", "broker"),
            ("node.id", "1"),
            ("controller.listener.names", "C"),
        ]);
        let node = broker().parse(&node).expect("valid");
        validate_group(
            &properties(&[("consumer.session.timeout.ms", "50000")]),
            &node,
        )
        .expect("in bounds");
        assert_eq!(
            validate_group(
                &properties(&[("consumer.session.timeout.ms", "60001")]),
                &node
            )
            .expect_err("too long")
            .to_string(),
            "consumer.session.timeout.ms must be less than or equal to \
             group.consumer.max.session.timeout.ms"
        );

        assert_eq!(
            validate_group(&properties(&[("session.timeout.ms", "1")]), &node)
                .expect_err("unknown")
                .to_string(),
            "Unknown group config name: session.timeout.ms"
        );
    }

    #[test]
    fn client_metrics_have_an_interval_and_patterns() {
        validate_client_metrics("s", &properties(&[("match", "client_id=app.*")])).expect("valid");
        assert_eq!(
            validate_client_metrics("s", &properties(&[("interval.ms", "10")]))
                .expect_err("too short")
                .to_string(),
            "Invalid value 10 for interval.ms, interval must be between 100 and 3600000 (1 hour)"
        );
        assert_eq!(
            validate_client_metrics("s", &properties(&[("match", "host=x")]))
                .expect_err("unknown parameter")
                .to_string(),
            "Illegal client matching pattern: host=x"
        );
    }
}
