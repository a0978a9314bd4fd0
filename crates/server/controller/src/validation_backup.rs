//! Backs up schema validation topic configs in a form that Apache Kafka preserves.
//!
//! Apache Kafka drops unknown topic configs when it replays them (KAFKA-19851), so they are missing
//! from its snapshots, and from every node that loads one. It keeps all broker configs, because
//! plug-ins may have any. So each config is stored again as `ottla.topic.TOPIC_ID.NAME` of a broker
//! with a negative id. No node applies or describes that broker's configs, and no request can
//! change them. With the topic's id in the name, a later topic of the same name inherits nothing.
//!
//! Invariant: a config and its backup change in one batch. Invariant: the active controller's image
//! has both, so only brokers need [`topic_configs`]. Sources: Kafka's
//! `DefaultSupportedConfigChecker`, `ControllerConfigurationValidator` and
//! `DynamicConfigPublisher`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage, TopicImage};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::common::validation_configs;
use ottla_wire::protocol::messages::ConfigRecord;

use super::Controller;
use super::configs::config_record;

const BACKUP_KEY_PREFIX: &str = "ottla.topic.";
/// The entry that lists a topic's [automatic overrides](super::tiering_default). It is no config.
pub(super) const AUTOMATIC_OVERRIDES: &str = "automatic.overrides";

/// Returns the pseudo-broker resource for a topic's backup. Topics are spread over many, because
/// replaying a record copies all of a resource's configs. Kafka's controller needs an `i32` name.
fn backup_resource(topic_id: Uuid) -> ConfigResource {
    let [.., a, b, c, d] = topic_id.0;
    ConfigResource::broker(i32::from_be_bytes([a, b, c, d]) | i32::MIN)
}

/// Returns whether a resource holds backups.
pub fn is_backup(resource: &ConfigResource) -> bool {
    resource.type_ == ConfigResourceType::Broker && is_negative_broker_id(&resource.name)
}

pub(super) fn is_backup_record(record: &ConfigRecord) -> bool {
    record.resource_type == ConfigResourceType::Broker.code()
        && is_negative_broker_id(&record.resource_name)
}

/// Returns whether a broker id is negative. `-0` is not, because requests can address it.
fn is_negative_broker_id(broker: &str) -> bool {
    broker.parse::<i32>().is_ok_and(|id| id < 0)
}

pub(super) fn backup_record(topic_id: Uuid, name: &str, value: Option<String>) -> VersionedRecord {
    config_record(
        &backup_resource(topic_id),
        &format!("{BACKUP_KEY_PREFIX}{topic_id}.{name}"),
        value,
    )
}

struct BackupEntry<'a> {
    topic_id: Uuid,
    name: &'a str,
    value: &'a str,
}

fn backup_entries<'a>(
    image: &'a MetadataImage,
    holder: &ConfigResource,
) -> impl Iterator<Item = BackupEntry<'a>> + use<'a> {
    image
        .configs
        .resource(holder)
        .into_iter()
        .flat_map(|configs| configs.iter())
        .filter_map(|(key, value)| {
            let (topic_id, name) = key.strip_prefix(BACKUP_KEY_PREFIX)?.split_once('.')?;
            let is_known = validation_configs::contains(name) || name == AUTOMATIC_OVERRIDES;
            is_known.then_some(BackupEntry {
                topic_id: topic_id.parse().ok()?,
                name,
                value,
            })
        })
}

fn topic_backup_entries(
    image: &MetadataImage,
    topic_id: Uuid,
) -> impl Iterator<Item = BackupEntry<'_>> {
    backup_entries(image, &backup_resource(topic_id))
        .filter(move |entry| entry.topic_id == topic_id)
}

pub(super) fn backup_value<'a>(
    image: &'a MetadataImage,
    topic_id: Uuid,
    name: &str,
) -> Option<&'a str> {
    let entry = topic_backup_entries(image, topic_id).find(|entry| entry.name == name)?;
    Some(entry.value)
}

/// Returns whether the backup has each of a topic's own configs, with the same value.
pub fn is_backed_up(image: &MetadataImage, topic: &str) -> bool {
    let (Some(known), Some(own)) = (
        image.topics.topic(topic),
        image.configs.resource(&ConfigResource::topic(topic)),
    ) else {
        return true;
    };
    let has = |name: &str, value: &str| {
        topic_backup_entries(image, known.id)
            .any(|entry| entry.name == name && entry.value == value)
    };
    validation_configs::all().all(|name| own.get(name).is_none_or(|value| has(name, value)))
}

/// Returns a topic's configs, including any that survive only in the backup. The topic's own value
/// wins, because older ottla releases do not update the backup.
pub fn topic_configs<'a>(
    image: &'a MetadataImage,
    topic: &str,
) -> Cow<'a, BTreeMap<String, String>> {
    let mut configs = image
        .configs
        .resource(&ConfigResource::topic(topic))
        .map_or_else(Cow::default, |own| Cow::Borrowed(&**own));
    let Some(topic) = image.topics.topic(topic) else {
        return configs;
    };

    for entry in topic_backup_entries(image, topic.id) {
        if entry.name != AUTOMATIC_OVERRIDES && !configs.contains_key(entry.name) {
            configs
                .to_mut()
                .insert(entry.name.to_owned(), entry.value.to_owned());
        }
    }
    configs
}

/// Returns the topics whose backup may have changed, possibly with duplicates. After loading an
/// Apache Kafka snapshot, this is the only sign that their configs changed.
pub fn changed_topics(delta: &MetadataDelta) -> impl Iterator<Item = &Arc<TopicImage>> {
    let holders = delta
        .changed_configs()
        .iter()
        .filter(|resource| is_backup(resource));
    let old_and_new = holders.flat_map(|holder| {
        backup_entries(delta.image(), holder).chain(backup_entries(delta.next(), holder))
    });
    old_and_new.filter_map(|entry| delta.next().topics.topic_by_id(entry.topic_id))
}

impl Controller {
    /// Appends backup updates for `records`. They are exempt from the per-operation record limit.
    pub(super) fn with_backups(&self, mut records: Vec<VersionedRecord>) -> Vec<VersionedRecord> {
        let mut backups = Vec::new();

        // A new topic's config records come right after its TopicRecord.
        let mut created = None;
        for record in &records {
            match &record.record {
                MetadataRecord::Topic(topic) => created = Some(topic.topic_id),
                MetadataRecord::Config(config)
                    if config.resource_type == ConfigResourceType::Topic.code()
                        && validation_configs::contains(&config.name) =>
                {
                    let existing = self.image.topics.topic(&config.resource_name);
                    let Some(topic_id) = existing.map(|topic| topic.id).or(created) else {
                        continue;
                    };

                    // A deletion needs a record only if there is a backup to remove.
                    let is_needed = config.value.is_some()
                        || topic_backup_entries(&self.image, topic_id)
                            .any(|entry| entry.name == config.name);
                    if is_needed {
                        backups.push(backup_record(topic_id, &config.name, config.value.clone()));
                    }
                }
                MetadataRecord::RemoveTopic(topic) => {
                    backups.extend(
                        topic_backup_entries(&self.image, topic.topic_id)
                            .map(|entry| backup_record(entry.topic_id, entry.name, None)),
                    );
                }
                _ => {}
            }
        }

        records.extend(backups);
        records
    }

    /// Returns the records that resynchronize configs and backups after a Kafka or older ottla
    /// controller. The records are independent, and do not change the result of [`topic_configs`].
    pub fn reconcile_backups(&self) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        for (resource, configs) in self.image.configs.iter() {
            if is_backup(resource) {
                records.extend(
                    backup_entries(&self.image, resource)
                        .filter_map(|entry| self.restore_or_remove(&entry)),
                );
            } else if resource.type_ == ConfigResourceType::Topic {
                let own =
                    validation_configs::all().filter_map(|name| Some((name, configs.get(name)?)));
                records.extend(
                    own.filter_map(|(name, value)| self.maybe_back_up(&resource.name, name, value)),
                );
            }
        }
        records
    }

    /// Restores a topic's lost config, or removes a deleted topic's backup entry.
    fn restore_or_remove(&self, entry: &BackupEntry<'_>) -> Option<VersionedRecord> {
        let Some(topic) = self.image.topics.topic_by_id(entry.topic_id) else {
            return Some(backup_record(entry.topic_id, entry.name, None));
        };
        let resource = ConfigResource::topic(&topic.name);
        let is_lost = entry.name != AUTOMATIC_OVERRIDES
            && self.image.configs.value(&resource, entry.name).is_none();
        is_lost.then(|| config_record(&resource, entry.name, Some(entry.value.to_owned())))
    }

    fn maybe_back_up(&self, topic: &str, name: &str, value: &str) -> Option<VersionedRecord> {
        let topic_id = self.image.topics.topic(topic)?.id;
        let is_backed_up = topic_backup_entries(&self.image, topic_id)
            .any(|entry| entry.name == name && entry.value == value);
        (!is_backed_up).then(|| backup_record(topic_id, name, Some(value.to_owned())))
    }
}
