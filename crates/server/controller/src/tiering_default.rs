//! Enables tiered storage on new topics if `log.remote.storage.enable` is set, and keeps it on.

use std::collections::BTreeMap;

use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};

use super::Controller;
use super::config_names::{CLEANUP_POLICY, REMOTE_STORAGE_ENABLE};

impl Controller {
    /// Sets tiering explicitly on the topic, because Apache Kafka has no broker default for it, and
    /// because a later change of the default must not delete remote records.
    pub(super) fn maybe_tier_new_topic(&self, topic: &str, configs: &mut BTreeMap<String, String>) {
        let broker = self.configs_of(&ConfigResource::broker(self.node_id));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        if !self.topic_policy.tiers_new_topics(broker, cluster)
            || topic.starts_with("__")
            || configs.contains_key(REMOTE_STORAGE_ENABLE)
        {
            return;
        }

        let policy = self
            .schema
            .effective_topic_value(CLEANUP_POLICY, configs, broker, cluster)
            .unwrap_or_default();
        if policy.contains("compact") {
            return;
        }
        configs.insert(REMOTE_STORAGE_ENABLE.to_owned(), "true".to_owned());

        // Tiering is implicit here, so a retention below the default local retention must stay
        // valid.
        for (total_name, local_name) in [
            ("retention.ms", "local.retention.ms"),
            ("retention.bytes", "local.retention.bytes"),
        ] {
            let limit = |name: &str| {
                let value = self
                    .schema
                    .effective_topic_value(name, configs, broker, cluster)?;
                value.trim().parse::<i64>().ok()
            };
            let (Some(total), Some(local)) = (limit(total_name), limit(local_name)) else {
                continue;
            };

            // -1 is unlimited, and a local retention of -2 equals the total one.
            if total >= 0 && (local == -1 || local > total) {
                configs
                    .entry(local_name.to_owned())
                    .or_insert_with(|| "-2".to_owned());
            }
        }
    }

    /// Drops the deletions of overrides that the default would set again. Tools that manage topics
    /// delete each override that they have not declared.
    pub(super) fn keep_tiering_default(
        &self,
        resource: &ConfigResource,
        records: &mut Vec<VersionedRecord>,
    ) {
        let current = self.configs_of(resource);
        let is_tiered = current
            .get(REMOTE_STORAGE_ENABLE)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        if resource.type_ != ConfigResourceType::Topic || !is_tiered {
            return;
        }

        let mut configs = self.configs_after(resource, records);
        self.maybe_tier_new_topic(&resource.name, &mut configs);

        let is_kept = |name: &str| {
            configs
                .get(name)
                .zip(current.get(name))
                .is_some_and(|(new, old)| new.eq_ignore_ascii_case(old.trim()))
        };
        records.retain(|record| match &record.record {
            MetadataRecord::Config(change) if change.value.is_none() => !is_kept(&change.name),
            _ => true,
        });
    }
}
