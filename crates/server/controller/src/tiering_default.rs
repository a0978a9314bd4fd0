//! Makes `log.remote.storage.enable=true` behave as a default for topics.
//!
//! Apache Kafka has no such default, and a later change of it must not delete remote records. So
//! the controller stores *automatic* overrides on the topic, beside those that a user has
//! *declared*. Requests change only the declared ones, and the automatic ones are then derived
//! again. Brokers describe those as inherited, so tools that manage topics leave them alone.
//!
//! Usually the only automatic override is `remote.storage.enable=true`. A topic for which that does
//! not hold has a list of its automatic overrides in its [backup](super::validation_backup).
//!
//! Invariant: the list never changes a value, so releases and restores may ignore or lose it.
//! Invariant: without the default, all overrides count as declared.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage, TopicImage};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::common::validation_configs;
use ottla_wire::protocol::error_code::ErrorCode;

use super::Controller;
use super::api_error::ApiError;
use super::config_names::{CLEANUP_POLICY, REMOTE_STORAGE_ENABLE};
use super::config_policy::{changes_of, configs_after};
use super::configs::config_record;
use super::topic_policy::is_true;
use super::validation_backup::{AUTOMATIC_OVERRIDES, backup_record, backup_value};

type Configs = BTreeMap<String, String>;

/// The feature of a broker that downloads remote records when tiering is disabled. It is never
/// finalized, and only shows in the broker's registration.
pub const DOWNLOAD_FEATURE: &str = "ottla.tiering.download";

/// The feature of a broker that backs up to a bucket, and so can serve tiered topics.
pub const BACKUP_FEATURE: &str = "ottla.backup";

/// Kafka requires this config to disable tiering.
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The names of each total retention and of its local part.
const RETENTIONS: [(&str, &str); 2] = [
    ("retention.ms", "local.retention.ms"),
    ("retention.bytes", "local.retention.bytes"),
];
/// The local retention that equals the total one. Other negative values are unlimited.
const SAME_AS_TOTAL: &str = "-2";

/// Returns the automatic overrides of a topic in a cluster that has the default.
pub fn automatic_overrides(image: &MetadataImage, topic: &str) -> Configs {
    let stored = image.configs.resource(&ConfigResource::topic(topic));
    let (Some(stored), Some(known)) = (stored, image.topics.topic(topic)) else {
        return Configs::new();
    };
    let Some(list) = backup_value(image, known.id, AUTOMATIC_OVERRIDES) else {
        return usual_overrides(topic, stored);
    };

    // A controller that ignores the list may have changed a value.
    list.split(',')
        .filter_map(|entry| entry.split_once('='))
        .filter(|(name, value)| stored.get(*name).is_some_and(|current| current == value))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the automatic overrides of a topic that has no list of them.
fn usual_overrides(topic: &str, stored: &Configs) -> Configs {
    let entry = stored.get_key_value(REMOTE_STORAGE_ENABLE);
    let entry = entry.filter(|_| is_tiered(stored) && !is_exempt(topic));
    Configs::from_iter(entry.map(|(name, value)| (name.clone(), value.clone())))
}

fn is_tiered(configs: &Configs) -> bool {
    is_true(configs.get(REMOTE_STORAGE_ENABLE))
}

fn is_exempt(topic: &str) -> bool {
    topic.starts_with("__")
}

/// The overrides of a topic.
pub(super) struct Overrides {
    /// Both the declared and the automatic ones.
    pub(super) stored: Configs,
    pub(super) automatic: Configs,
}

impl Overrides {
    fn add_unless_declared(&mut self, name: &str, value: &str) {
        if !self.stored.contains_key(name) {
            self.stored.insert(name.to_owned(), value.to_owned());
            self.automatic.insert(name.to_owned(), value.to_owned());
        }
    }
}

impl Controller {
    /// Returns the config source of the default, if it applies to `topic`.
    pub(super) fn tiering_default_source(&self, topic: &str) -> Option<i8> {
        let broker = self.configs_of(&ConfigResource::broker(self.node_id));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        let source = self.topic_policy.tiering_default_source(broker, cluster);
        source.filter(|_| !is_exempt(topic))
    }

    fn has_tiering_default(&self, resource: &ConfigResource) -> bool {
        resource.type_ == ConfigResourceType::Topic
            && self.tiering_default_source(&resource.name).is_some()
    }

    /// Returns a resource's configs without the automatic overrides.
    pub(super) fn declared_configs(&self, resource: &ConfigResource) -> Cow<'_, Configs> {
        let mut configs = Cow::Borrowed(self.configs_of(resource));
        if self.has_tiering_default(resource) {
            for name in automatic_overrides(&self.image, &resource.name).keys() {
                configs.to_mut().remove(name);
            }
        }
        configs
    }

    pub(super) fn overrides_of_new_topic(&self, topic: &str, declared: Configs) -> Overrides {
        let mut overrides = Overrides {
            stored: declared,
            automatic: Configs::new(),
        };
        if self.tiering_default_source(topic).is_some() && !self.is_compacted(&overrides.stored) {
            overrides.add_unless_declared(REMOTE_STORAGE_ENABLE, "true");
            self.cap_local_retention(&mut overrides);
        }
        overrides
    }

    /// Returns the records that apply the default to topics from before it, so that the backup
    /// covers them. A topic waits until all its replicas have the bucket, or they would go offline.
    pub fn tier_existing_topics(&self) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        for topic in self.image.topics.iter() {
            let resource = ConfigResource::topic(&topic.name);
            let stored = self.configs_of(&resource);
            if !self.has_tiering_default(&resource)
                || stored.contains_key(REMOTE_STORAGE_ENABLE)
                || self.is_compacted(stored)
                || self.broker_without(BACKUP_FEATURE, topic).is_some()
            {
                continue;
            }

            let declared = self.declared_configs(&resource).into_owned();
            let overrides = self.overrides_of_new_topic(&topic.name, declared);
            let automatic = overrides.automatic.iter();
            records.extend(
                automatic.map(|(name, value)| config_record(&resource, name, Some(value.clone()))),
            );
            records.extend(self.list_record(&topic.name, topic.id, &overrides));
        }
        records
    }

    /// Turns `changes` of the declared configs into the records that change the stored ones.
    pub(super) fn with_automatic_overrides(
        &self,
        resource: &ConfigResource,
        changes: Vec<VersionedRecord>,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let topic = self.image.topics.topic(&resource.name);
        let Some(topic) = topic.filter(|_| self.has_tiering_default(resource)) else {
            return Ok(changes);
        };

        let stored = self.configs_of(resource);
        let declared = self.declared_configs(resource);
        // This includes a topic that is not tiered only because it has become compacted.
        let follows_default = is_tiered(stored) || declared.len() < stored.len();

        let mut after = Overrides {
            stored: configs_after(&declared, resource, &changes),
            automatic: Configs::new(),
        };
        if follows_default && !after.stored.contains_key(REMOTE_STORAGE_ENABLE) {
            // A change of the brokers' cleanup policy does not end the tiering of a topic.
            let may_end = after.stored.contains_key(CLEANUP_POLICY) || !is_tiered(stored);
            if may_end && self.is_compacted(&after.stored) {
                self.disable_tiering(topic, stored, &mut after)?;
            } else {
                after.add_unless_declared(REMOTE_STORAGE_ENABLE, "true");
            }
        }
        self.cap_local_retention(&mut after);

        // Some configs need a record even if their value stays.
        let mut names = BTreeSet::from_iter(stored.keys().chain(after.stored.keys()));
        names.retain(|name| stored.get(*name) != after.stored.get(*name));
        let requested = changes_of(resource, &changes).map(|change| &change.name);
        names.extend(requested.filter(|name| validation_configs::contains(name)));

        let mut records: Vec<VersionedRecord> = names
            .into_iter()
            .map(|name| config_record(resource, name, after.stored.get(name).cloned()))
            .collect();
        records.extend(self.list_record(&topic.name, topic.id, &after));
        Ok(records)
    }

    /// Returns the record that updates a topic's list of automatic overrides, if that is needed.
    pub(super) fn list_record(
        &self,
        topic: &str,
        id: Uuid,
        overrides: &Overrides,
    ) -> Option<VersionedRecord> {
        self.tiering_default_source(topic)?;

        let entries: Vec<String> = overrides
            .automatic
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let is_usual = overrides.automatic == usual_overrides(topic, &overrides.stored);
        let list = (!is_usual).then(|| entries.join(","));

        let is_current = list.as_deref() == backup_value(&self.image, id, AUTOMATIC_OVERRIDES);
        (!is_current).then(|| backup_record(id, AUTOMATIC_OVERRIDES, list))
    }

    /// Keeps a tiered topic valid if its retention is below the default local retention.
    fn cap_local_retention(&self, overrides: &mut Overrides) {
        for (total_name, local_name) in RETENTIONS {
            let total = self.limit(total_name, &overrides.stored);
            let local = self.limit(local_name, &overrides.stored);
            if is_tiered(&overrides.stored) && total >= 0 && (local == -1 || local > total) {
                overrides.add_unless_declared(local_name, SAME_AS_TOTAL);
            }
        }
    }

    /// Disables tiering for a compacted topic. The replicas then download the remote records within
    /// local retention, so this fails unless that covers all records and every replica can do so.
    fn disable_tiering(
        &self,
        topic: &TopicImage,
        before: &Configs,
        after: &mut Overrides,
    ) -> Result<(), ApiError> {
        let accepts_loss =
            is_true(after.stored.get(DELETE_ON_DISABLE)) && !is_true(before.get(DELETE_ON_DISABLE));
        let must_keep_records = is_tiered(before) && !accepts_loss;
        after.add_unless_declared(DELETE_ON_DISABLE, "true");

        for (total_name, local_name) in RETENTIONS {
            let total = self.limit(total_name, &after.stored);
            let local = self.limit(local_name, &after.stored);

            // The brokers may have a lower default than this node, or get one before the download.
            if !is_tiered(before) || local < 0 || (0..=local).contains(&total) {
                after.add_unless_declared(local_name, SAME_AS_TOTAL);
            }

            let local = self.limit(local_name, &after.stored);
            if must_keep_records && local >= 0 && local != total {
                let text = format!(
                    "A compacted topic cannot be tiered, and {local_name}={local} would drop the \
                     records that are only in remote storage. To download them, also set \
                     {local_name}=-2. To delete them, also set \
                     {REMOTE_STORAGE_ENABLE}=false,{DELETE_ON_DISABLE}=true."
                );
                return Err(ApiError::new(ErrorCode::InvalidConfig, text));
            }
        }

        // An Apache Kafka leader deletes the remote segments at once. Followers count too, because
        // they keep only their local segments and can be elected.
        if must_keep_records && let Some(broker) = self.broker_without(DOWNLOAD_FEATURE, topic) {
            let text = format!(
                "A compacted topic cannot be tiered, and broker {broker} runs Apache Kafka or an \
                 older ottla, so it may drop the records that are only in remote storage. To keep \
                 them, finish the migration or upgrade first. To delete them, also set \
                 {REMOTE_STORAGE_ENABLE}=false,{DELETE_ON_DISABLE}=true."
            );
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }

        Ok(())
    }

    /// Returns a broker that has a replica of `topic` and lacks `feature`.
    fn broker_without(&self, feature: &str, topic: &TopicImage) -> Option<i32> {
        topic
            .partitions
            .values()
            .flat_map(|partition| &partition.replicas)
            .filter_map(|&id| self.image.cluster.broker(id))
            .find(|broker| !broker.supported_features.contains_key(feature))
            .map(|broker| broker.id)
    }

    fn is_compacted(&self, overrides: &Configs) -> bool {
        self.effective_value(CLEANUP_POLICY, overrides)
            .contains("compact")
    }

    /// Returns a retention. An invalid one counts as unlimited, and fails the later validation.
    fn limit(&self, name: &str, overrides: &Configs) -> i64 {
        let value = self.effective_value(name, overrides);
        value.trim().parse().unwrap_or(i64::MIN)
    }

    fn effective_value(&self, name: &str, overrides: &Configs) -> String {
        let broker = self.configs_of(&ConfigResource::broker(self.node_id));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        self.schema
            .effective_topic_value(name, overrides, broker, cluster)
            .unwrap_or_default()
    }
}
