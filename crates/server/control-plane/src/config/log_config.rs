//! Computes a topic's log config from its overrides and the node's defaults.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use ottla_log::metadata::config::{self, ConfigValue, ConfigValues};
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::settings::TypedValues;
use ottla_log::storage::config::{CleanupPolicy, CompressionType, LogConfig, TimestampType};
use ottla_log::storage::log::tier::TierConfig;

use super::{BrokerConfig, fallbacks};

pub(super) const SKIP_UPLOADED: &str = "follower.fetch.last.tiered.offset.enable";

const MAX_DECOMPRESSED: &str = "max.decompressed.message.bytes";
/// The default of that config, which is the size of Java's largest array.
const UNLIMITED_DECOMPRESSED_BYTES: u32 = 2_147_483_639;

impl BrokerConfig {
    /// Returns the log config for a topic with the given overrides.
    ///
    /// The controller checks configs before it writes them to records. An override may still be
    /// invalid here, because another release wrote it or because only its own broker accepts it. It
    /// is then ignored or replaced by a value that keeps records, because the log must open in any
    /// case. Topics without overrides share one value, because a node may have hundreds of
    /// thousands of partitions.
    pub fn log_config(&self, overrides: &BTreeMap<String, String>) -> Arc<LogConfig> {
        let parsed = overrides.iter().filter_map(|(name, text)| {
            let definition = config::topic().get(name)?;
            let value = fallbacks::parse_or_fallback(definition, text)?;
            Some((definition.name, value))
        });
        let parsed: Vec<_> = parsed.collect();
        if parsed.is_empty() {
            return Arc::clone(&self.log_defaults);
        }

        let sets_flush_messages = parsed.iter().any(|(name, _)| *name == "flush.messages");
        let syncs_sole_replica = self.log_defaults.syncs_sole_replica && !sets_flush_messages;

        let mut values = self.topic_values.clone();
        values.extend(parsed);
        Arc::new(from_values(&values, syncs_sole_replica))
    }

    /// Returns the config for a node whose data ends with it, and so needs no syncs for `acks=all`.
    pub fn ephemeral(mut self) -> BrokerConfig {
        self.is_ephemeral = true;
        Arc::make_mut(&mut self.log_defaults).syncs_sole_replica = false;
        self
    }

    /// Returns a topic's tiering config. Only tiered logs have one.
    pub fn tier_config(&self, image: &MetadataImage, topic: &str) -> TierConfig {
        let resource = ConfigResource::topic(topic);
        let own = |name: &str| {
            fallbacks::parse_or_fallback(
                config::topic().get(name)?,
                image.configs.value(&resource, name)?,
            )
        };
        let value = |name: &str| {
            own(name)
                .or_else(|| self.topic_values.get(name).cloned())
                .unwrap_or(ConfigValue::Null)
        };
        let long = |name: &str| value(name).as_i64().unwrap_or(-1);
        let local = |name: &str, whole: &str| match long(name) {
            -2 => long(whole),
            limit => limit,
        };

        TierConfig {
            local_retention_ms: local("local.retention.ms", "retention.ms"),
            local_retention_bytes: local("local.retention.bytes", "retention.bytes"),
            copy_disable: value("remote.log.copy.disable").as_bool() == Some(true),
            copy_lag_ms: long("remote.copy.lag.ms"),
            copy_lag_bytes: long("remote.copy.lag.bytes"),
            upload_interval_ms: long("remote.upload.interval.ms"),
            skips_uploaded: self.values.boolean(SKIP_UPLOADED),
        }
    }
}

pub(super) fn from_values(values: &ConfigValues, syncs_sole_replica: bool) -> LogConfig {
    let value = |name| values.value(name);
    let int = |name| values.int(name);
    let long = |name| values.long(name);
    let policies = values.list("cleanup.policy");
    let has_policy = |policy: &str| policies.iter().any(|set| set == policy);

    LogConfig {
        // Kafka's tests use the internal config to go below the minimum of `segment.bytes`.
        segment_bytes: value("internal.segment.bytes")
            .as_i32()
            .unwrap_or_else(|| int("segment.bytes")),
        segment_ms: long("segment.ms"),
        segment_jitter_ms: long("segment.jitter.ms"),
        segment_index_bytes: int("segment.index.bytes"),
        flush_messages: long("flush.messages"),
        flush_ms: long("flush.ms"),
        syncs_sole_replica,
        retention_bytes: long("retention.bytes"),
        retention_ms: long("retention.ms"),
        max_message_bytes: int("max.message.bytes"),
        max_decompressed_message_bytes: NonZeroU32::new(int(MAX_DECOMPRESSED).unsigned_abs())
            .filter(|limit| limit.get() < UNLIMITED_DECOMPRESSED_BYTES),
        index_interval_bytes: int("index.interval.bytes"),
        file_delete_delay_ms: long("file.delete.delay.ms"),
        delete_retention_ms: long("delete.retention.ms"),
        min_compaction_lag_ms: long("min.compaction.lag.ms"),
        max_compaction_lag_ms: long("max.compaction.lag.ms"),
        min_cleanable_dirty_ratio: value("min.cleanable.dirty.ratio")
            .as_f64()
            .unwrap_or_default(),
        cleanup_policy: CleanupPolicy {
            compact: has_policy("compact"),
            delete: has_policy("delete"),
        },
        unclean_leader_election_enable: values.boolean("unclean.leader.election.enable"),
        min_insync_replicas: int("min.insync.replicas"),
        compression_type: match value("compression.type").as_str() {
            Some("uncompressed") => CompressionType::Uncompressed,
            Some("gzip") => CompressionType::Gzip {
                level: int("compression.gzip.level"),
            },
            Some("snappy") => CompressionType::Snappy,
            Some("lz4") => CompressionType::Lz4 {
                level: int("compression.lz4.level"),
            },
            Some("zstd") => CompressionType::Zstd {
                level: int("compression.zstd.level"),
            },
            _ => CompressionType::Producer,
        },
        preallocate: values.boolean("preallocate"),
        message_timestamp_type: match value("message.timestamp.type").as_str() {
            Some("LogAppendTime") => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        },
        message_timestamp_before_max_ms: long("message.timestamp.before.max.ms"),
        message_timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn broker_defaults_match_log_config_defaults() {
        let config = BrokerConfig::from_properties(&BTreeMap::new()).expect("defaults are valid");
        assert_eq!(*config.log_config(&BTreeMap::new()), LogConfig::default());
    }

    #[test]
    fn topic_configs_override_broker_configs() {
        let node = properties(&[
            ("log.retention.hours", "2"),
            ("log.segment.bytes", "2000000"),
            ("compression.type", "zstd"),
        ]);
        let config = BrokerConfig::from_properties(&node).expect("valid");
        let log = config.log_config(&properties(&[
            ("segment.bytes", "3000000"),
            ("cleanup.policy", "compact"),
        ]));
        assert_eq!(
            (log.retention_ms, log.segment_bytes),
            (7_200_000, 3_000_000)
        );
        assert_eq!(log.compression_type, CompressionType::Zstd { level: 3 });
        assert_eq!(
            log.cleanup_policy,
            CleanupPolicy {
                compact: true,
                delete: false
            }
        );
    }

    #[test]
    fn a_sole_replica_syncs_unless_flush_messages_is_set_or_the_node_is_ephemeral() {
        const NEVER: &str = "9223372036854775807";
        let node = |pairs| BrokerConfig::from_properties(&properties(pairs)).expect("valid");
        let syncs = |node: &BrokerConfig, topic: &[(&str, &str)]| {
            node.log_config(&properties(topic)).syncs_sole_replica
        };

        let usual = node(&[]);
        assert!(syncs(&usual, &[]) && syncs(&usual, &[("flush.ms", "5")]));
        assert!(!syncs(&usual, &[("flush.messages", NEVER)]));

        let explicit = [("log.flush.interval.messages", NEVER)];
        let ephemeral = node(&[]).ephemeral();
        for config in [
            usual.reparse(
                properties(&explicit)
                    .into_iter()
                    .chain(usual.originals.clone())
                    .collect(),
            ),
            ephemeral.reparse(ephemeral.originals.clone()),
            Ok(node(&explicit)),
            Ok(ephemeral),
        ] {
            let config = config.expect("valid");
            assert!(!syncs(&config, &[]) && !syncs(&config, &[("retention.ms", "5")]));
        }
    }

    #[test]
    fn an_invalid_override_is_ignored() {
        let config = BrokerConfig::from_properties(&BTreeMap::new()).expect("defaults are valid");
        let log = config.log_config(&properties(&[
            ("segment.bytes", "1"),
            ("retention.ms", "5"),
        ]));
        assert_eq!((log.segment_bytes, log.retention_ms), (1 << 30, 5));
        assert_eq!(
            config
                .log_config(&properties(&[("retention.ms", "-2")]))
                .retention_ms,
            -1
        );
    }
}
