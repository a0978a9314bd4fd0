//! Chooses the target topic's configs, and detects any that would alter or delete records.

use ottla_cli::time;
use ottla_client_core::admin::ConfigEntry;
use ottla_operations::configs::values::{Configs, topic_overrides, values};
use ottla_operations::produce::retention_limit;
use ottla_record_tools::relay::Description;
use ottla_wire::common::validation_configs;

pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The configs that control which records a topic accepts and retains. The target gets the source's
/// effective values, even if they are cluster defaults.
const INHERITED_CONFIGS: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    TIMESTAMP_TYPE,
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

pub(super) fn describe(entries: &[ConfigEntry], description: &mut Description) {
    description.configs = topic_overrides(entries);
    description.inherited_configs = values(entries);
    description.inherited_configs.retain(|name, _| {
        INHERITED_CONFIGS.contains(&name.as_str()) && !description.configs.contains_key(name)
    });
}

fn number(value: Option<&str>) -> Option<i64> {
    value?.parse().ok()
}

fn value<'a>(configs: &'a Configs, name: &str) -> Option<&'a str> {
    configs.get(name).map(String::as_str)
}

/// Returns the new topic's configs, and the skipped source configs with reasons. `defaults` are the
/// target cluster's default topic configs.
pub(super) fn new_topic_configs(
    source: &Description,
    given: &Configs,
    defaults: &Configs,
    replicas: i16,
) -> (Configs, Configs) {
    let mut set = given.clone();
    let mut left_out = Configs::new();
    let inherited = source
        .inherited_configs
        .iter()
        .filter(|(name, value)| defaults.get(*name) != Some(value));

    for (name, value) in source
        .configs
        .iter()
        .chain(inherited)
        .filter(|(name, _)| !given.contains_key(*name))
    {
        let reason = match name.as_str() {
            _ if name.ends_with(".throttled.replicas") => "it names the source's brokers",
            _ if name.starts_with("remote.") || name.starts_with("local.retention.") => {
                "it is about tiered storage"
            }
            // ottla's brokers know these configs, but list them only for a topic that sets them.
            _ if validation_configs::contains(name) && !defaults.contains_key(name) => {
                "set it once the target's subjects have the schemas"
            }
            _ if !defaults.contains_key(name) => "the target does not know it",
            "min.insync.replicas" if number(Some(value)) > Some(replicas.into()) => {
                "the target has fewer replicas"
            }
            _ => {
                set.insert(name.clone(), value.clone());
                continue;
            }
        };
        left_out.insert(name.clone(), reason.to_owned());
    }

    (set, left_out)
}

/// Returns the temporary configs that the target needs to accept the source's timestamps.
pub(super) fn timestamp_overrides(target: &Configs, source: &Description, now_ms: i64) -> Configs {
    let mut needed = Configs::new();
    if value(target, TIMESTAMP_TYPE) == Some("LogAppendTime") {
        needed.insert(TIMESTAMP_TYPE.to_owned(), "CreateTime".to_owned());
    }
    // Only the first record's timestamp is known, and a later one may be older. Future timestamps
    // may be an hour ahead by default, so most copies need no permission to change that limit.
    let ahead_ms = source
        .newest_ms
        .map_or(0, |newest| newest.saturating_sub(now_ms));
    for (side, needed_limit_ms) in [
        ("before", i64::MAX),
        ("difference", i64::MAX),
        ("after", ahead_ms),
    ] {
        let name = format!("message.timestamp.{side}.max.ms");
        if number(value(target, &name)).is_some_and(|limit| limit < needed_limit_ms) {
            needed.insert(name, i64::MAX.to_string());
        }
    }
    needed
}

pub(super) fn max_batch_bytes(target: &Configs) -> usize {
    let limits = ["max.message.bytes", "segment.bytes"]
        .into_iter()
        .filter_map(|name| number(value(target, name))?.try_into().ok());
    limits.min().unwrap_or(1 << 20)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CleanupKind {
    Retention,
    Compaction,
}

/// A target topic config that would delete copied records.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CleanupRisk {
    pub(super) kind: CleanupKind,
    pub(super) what: String,
    /// The `NAME=VALUE` setting that would prevent the deletion.
    pub(super) remedy: &'static str,
    /// Whether the source topic is about to delete the same records.
    pub(super) is_as_source: bool,
}

/// Returns the target's configs that would delete copied records. `is_live` means that the source
/// is a topic rather than a file.
pub(super) fn find_cleanup_risks(
    target: &Configs,
    source: &Description,
    is_live: bool,
    now_ms: i64,
) -> Vec<CleanupRisk> {
    let has = |policy: Option<&str>, part: &str| policy.is_some_and(|policy| policy.contains(part));
    let policy = value(target, "cleanup.policy");
    let source_policy = source.config("cleanup.policy");
    let limit = |name: &str| retention_limit(target, name);
    let is_as_source = |name: &str, limit: i64| {
        is_live
            && has(source_policy, "delete")
            && number(source.config(name)).is_some_and(|own| (0..=limit).contains(&own))
    };
    let mut found = Vec::new();

    if let (Some(limit), Some(oldest)) = (limit("retention.ms"), source.oldest_ms)
        && now_ms.saturating_sub(oldest) > limit
    {
        let what = format!(
            "the target's retention.ms={limit} will delete the oldest records, from {}",
            time::local_text(oldest)
        );
        found.push(CleanupRisk {
            kind: CleanupKind::Retention,
            what,
            remedy: "retention.ms=-1",
            is_as_source: is_as_source("retention.ms", limit),
        });
    }

    if let Some(limit) = limit("retention.bytes")
        && source.partitions.iter().any(|extent| {
            extent
                .bytes
                .is_none_or(|bytes| bytes > limit.unsigned_abs())
        })
    {
        let what = format!(
            "the target's retention.bytes={limit} will delete the oldest records of a larger \
             partition"
        );
        found.push(CleanupRisk {
            kind: CleanupKind::Retention,
            what,
            remedy: "retention.bytes=-1",
            is_as_source: is_as_source("retention.bytes", limit),
        });
    }

    if has(policy, "compact") && !has(source_policy, "compact") {
        let what =
            "the target is compacted, and will keep only the last record of each key".to_owned();
        found.push(CleanupRisk {
            kind: CleanupKind::Compaction,
            what,
            remedy: "cleanup.policy=delete",
            is_as_source: false,
        });
    }

    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_validation_configs_are_not_reported_as_unknown() {
        for name in [
            "confluent.value.schema.validation",
            "confluent.key.subject.name.strategy",
            "value.schema.validation.mode",
        ] {
            let source = Description {
                configs: Configs::from([(name.to_owned(), "x".to_owned())]),
                ..Description::default()
            };
            let (set, left_out) = new_topic_configs(&source, &Configs::new(), &Configs::new(), 1);
            assert!(
                set.is_empty() && left_out[name].contains("subjects"),
                "{left_out:?}"
            );
        }
    }
}
