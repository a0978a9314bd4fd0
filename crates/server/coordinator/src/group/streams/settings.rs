//! The streams group settings added in Kafka 4.4. Adding fields to `GroupCoordinatorConfig` would
//! break users' struct literals, so they are separate. Source: `GroupCoordinatorConfig`.

use ottla_log::metadata::image::ConfigResource;

use super::assignor;
use crate::group::GroupShard;
use crate::group::config::Bounded;

/// Static broker-level settings for streams groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    /// `group.streams.task.offset.interval.ms`, with the bound for per-group overrides.
    pub task_offset_interval_ms: Bounded,
    /// `group.streams.acceptable.recovery.lag`
    pub acceptable_recovery_lag: i64,
    /// `group.streams.rack.aware.assignment.tags`
    pub rack_tags: Vec<String>,
    /// Whether `group.streams.topology.description.plugin.class` is set.
    pub keeps_descriptions: bool,
}

impl Default for StreamsSettings {
    fn default() -> StreamsSettings {
        StreamsSettings {
            task_offset_interval_ms: Bounded {
                default: 60_000,
                min: 15_000,
                max: i32::MAX,
            },
            acceptable_recovery_lag: 10_000,
            rack_tags: Vec::new(),
            keeps_descriptions: false,
        }
    }
}

impl StreamsSettings {
    pub fn apply_to(&self, shard: &mut GroupShard) {
        shard.streams_settings.clone_from(self);
    }
}

impl GroupShard {
    pub(super) fn streams_task_offset_interval_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.task.offset.interval.ms",
            self.streams_settings.task_offset_interval_ms,
        )
    }

    pub(super) fn streams_acceptable_recovery_lag(&self, group_id: &str) -> i64 {
        let configured = self.topics.image().configs.value(
            &ConfigResource::group(group_id),
            "streams.acceptable.recovery.lag",
        );
        configured
            .and_then(|lag| lag.trim().parse().ok())
            .unwrap_or(self.streams_settings.acceptable_recovery_lag)
    }

    /// Warns about group configs that the assignor ignores. An Apache Kafka controller may have
    /// accepted an assignor that only Kafka brokers have.
    pub(super) fn warn_of_unused_streams_configs(&self, group_id: &str) {
        for (name, in_effect) in [
            ("streams.assignor.name", assignor::NAME),
            ("streams.num.warmup.replicas", "0"),
        ] {
            let configured = self
                .topics
                .image()
                .configs
                .value(&ConfigResource::group(group_id), name);
            if let Some(configured) = configured.filter(|configured| configured.trim() != in_effect)
            {
                tracing::warn!(
                    group = group_id,
                    "{name}={configured} has no effect: the group uses {in_effect}"
                );
            }
        }
    }

    /// Returns the comma-separated client tag keys for rack-aware assignment.
    pub(super) fn streams_rack_tags(&self, group_id: &str) -> String {
        let configured = self.topics.image().configs.value(
            &ConfigResource::group(group_id),
            "streams.rack.aware.assignment.tags",
        );
        match configured {
            Some(tags) => tags.split(',').map(str::trim).collect::<Vec<_>>().join(","),
            None => self.streams_settings.rack_tags.join(","),
        }
    }
}
