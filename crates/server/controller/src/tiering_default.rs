//! Enables tiered storage on new topics if `log.remote.storage.enable` is set.

use std::collections::BTreeMap;

use ottla_log::metadata::image::ConfigResource;

use super::Controller;
use super::config_names::{CLEANUP_POLICY, REMOTE_STORAGE_ENABLE};

impl Controller {
    /// Sets tiering explicitly on the topic, because Apache Kafka has no broker default for it, and
    /// because a later change of the default must not delete remote records.
    pub(super) fn maybe_tier_new_topic(&self, topic: &str, configs: &mut BTreeMap<String, String>) {
        let (broker, cluster) =
            (self.configs_of(&ConfigResource::broker(self.node_id)), self.configs_of(&ConfigResource::broker_default()));
        if self.topic_policy.tiers_new_topics([broker, cluster]) && !topic.starts_with("__") && !configs.contains_key(REMOTE_STORAGE_ENABLE)
        {
            let policy = self.schema.effective_topic_value(CLEANUP_POLICY, configs, broker, cluster).unwrap_or_default();
            if !policy.contains("compact") {
                configs.insert(REMOTE_STORAGE_ENABLE.to_owned(), "true".to_owned());
                // Tiering is implicit here, so a retention below the default local retention must
                // stay valid.
                for (whole, local) in [("retention.ms", "local.retention.ms"), ("retention.bytes", "local.retention.bytes")] {
                    let limit = |name: &str| self.schema.effective_topic_value(name, configs, broker, cluster)?.trim().parse::<i64>().ok();
                    if limit(whole).zip(limit(local)).is_some_and(|(whole, local)| whole >= 0 && (local == -1 || local > whole)) {
                        configs.entry(local.to_owned()).or_insert_with(|| "-2".to_owned());
                    }
                }
            }
        }
    }
}
