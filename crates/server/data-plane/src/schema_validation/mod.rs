//! Broker-side schema validation: topics can reject records that do not reference or match a schema
//! in a Schema Registry. This file tracks which topics enable it.
//!
//! [`topic`] checks a batch, and [`deferred`] preserves a producer's order across retries. Schema
//! formats are behind the validator traits of `ottla-control-plane`.
//!
//! Invariant: only client produce requests are validated, not replica, marker or coordinator
//! writes.
//! Invariant: if validation is unavailable, the topic's records are rejected.

mod deferred;
pub(crate) mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_control_plane::config::schema_validation::{REGISTRY_URL, settings};
use ottla_control_plane::schema_validation::registry;
use ottla_controller::schema_validation::{
    MISSING_FEATURE_ADVICE, VALIDATION_FEATURE, ValidationRules, is_exempt,
};
use ottla_controller::validation_backup;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResourceType, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_service::exposition::{Exposition, Labels};
use parking_lot::RwLock;
use tracing::{error, info, warn};

use self::topic::ValidatedTopic;

type Topics = BTreeMap<String, Arc<ValidatedTopic>>;

/// The topics that validate schemas.
#[derive(Default)]
pub struct SchemaValidation {
    /// Lets produce requests skip the lock if no topic validates schemas.
    is_used: AtomicBool,
    topics: RwLock<Topics>,
}

impl SchemaValidation {
    #[inline]
    pub(crate) fn of(&self, topic: &str) -> Option<Arc<ValidatedTopic>> {
        if self.is_used.load(Ordering::Acquire) {
            self.topics.read().get(topic).cloned()
        } else {
            None
        }
    }

    /// Reloads a topic's rules. Unchanged ones keep their id cache, as the registry may be down.
    fn update(&self, image: &MetadataImage, topic: &str) {
        let rules = if is_exempt(topic) {
            Ok(ValidationRules::default())
        } else {
            ValidationRules::of(&validation_backup::topic_configs(image, topic))
        };
        let mut topics = self.topics.write();

        if rules.as_ref().is_ok_and(ValidationRules::is_empty) {
            // Keep the entry until it is idle, or a batch could overtake a deferred one.
            if let Some(known) = topics
                .remove(topic)
                .filter(|_| image.topics.topic(topic).is_some())
            {
                if !known.is_off() {
                    info!("the topic {topic} no longer validates schemas");
                }
                topics.insert(
                    topic.to_owned(),
                    Arc::new(ValidatedTopic::new(rules, Some(&known))),
                );
            }
        } else if topics.get(topic).is_none_or(|known| known.rules != rules) {
            if let Err(problem) = &rules {
                error!(
                    "topic {topic} rejects all records until its configs are corrected: {problem}"
                );
            }
            let validated = ValidatedTopic::new(rules, topics.get(topic).map(Arc::as_ref));
            topics.insert(topic.to_owned(), Arc::new(validated));
        }

        self.is_used.store(!topics.is_empty(), Ordering::Release);
    }

    fn forget_idle_topics(&self) {
        if self.topics.read().values().any(|topic| topic.is_off()) {
            let mut topics = self.topics.write();
            topics.retain(|_, topic| !(topic.is_off() && topic.is_idle()));
            self.is_used.store(!topics.is_empty(), Ordering::Release);
        }
    }

    fn any_topic(&self) -> Option<String> {
        self.topics
            .read()
            .iter()
            .find(|(_, topic)| !topic.is_off())
            .map(|(name, _)| name.clone())
    }

    /// Returns the topics whose validation configs are not fully backed up after a node registered
    /// or changed. The controller has then lost them, or is too old to back them up. Broker
    /// registrations count too, because controllers do not register before metadata.version
    /// 3.7-IV0.
    fn topics_without_full_backup(&self, delta: &MetadataDelta) -> Vec<String> {
        if delta.changed_controllers().is_empty() && delta.changed_brokers().is_empty() {
            return Vec::new();
        }
        // A broker's first image can be older than the backups that a new controller makes.
        let is_lost = |name: &str| {
            delta.image().topics.topic(name).is_some()
                && !validation_backup::is_backed_up(delta.next(), name)
        };
        self.topics
            .read()
            .iter()
            .filter(|(name, topic)| !topic.is_off() && is_lost(name))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Logs the selected brokers that registered without a schema registry.
    fn warn_of_brokers_without_registry(
        &self,
        image: &MetadataImage,
        is_selected: impl Fn(i32) -> bool,
    ) {
        let Some(topic) = self.any_topic() else {
            return;
        };
        for id in brokers_without_validation(image).filter(|&id| is_selected(id)) {
            error!(
                "broker {id} cannot validate schemas for topics such as {topic}, so it refuses \
                 their records, or appends them unchecked if it is Apache Kafka or an older ottla: \
                 {MISSING_FEATURE_ADVICE}"
            );
        }
    }

    /// Writes the validation metrics, if any topic validates schemas.
    pub fn metrics(&self, out: &mut Exposition, image: &MetadataImage) {
        let mut topics = self.topics.read().clone();
        topics.retain(|_, topic| !topic.is_off());
        if topics.is_empty() {
            return;
        }

        let each = |counter: fn(&ValidatedTopic) -> &AtomicU64| {
            topics.iter().map(move |(name, topic)| {
                (
                    Labels::one("topic", name),
                    counter(topic).load(Ordering::Relaxed) as f64,
                )
            })
        };

        let help = "Records that were refused because of their schema.";
        out.counter(
            "ottla_schema_validation_invalid_records",
            help,
            each(|topic| &topic.invalid_records),
        );

        let help = "Batches that could not be checked, and that their producers must retry.";
        out.counter(
            "ottla_schema_validation_deferred_batches",
            help,
            each(|topic| &topic.deferred_batches),
        );

        let help = "Registered brokers that cannot validate schemas.";
        out.value(
            "ottla_schema_validation_unable_brokers",
            help,
            brokers_without_validation(image).count() as f64,
        );

        if let Ok(validator) = registry::validator() {
            let (lookups, failures) = validator.lookups();
            out.count(
                "ottla_schema_validation_lookups",
                "Schema ids looked up in the registry.",
                lookups as f64,
            );
            out.count(
                "ottla_schema_validation_failed_lookups",
                "Lookups that the registry did not answer.",
                failures as f64,
            );
        }
    }
}

fn brokers_without_validation(image: &MetadataImage) -> impl Iterator<Item = i32> {
    image
        .cluster
        .brokers
        .values()
        .filter(|broker| !broker.supported_features.contains_key(VALIDATION_FEATURE))
        .map(|broker| broker.id)
}

/// Warns about validating topics that a broker with these properties could not serve. If Apache
/// Kafka has run, their rules may exist only in the config backup, which tools do not show.
pub fn warn_of_missing_registry(image: &MetadataImage, properties: &BTreeMap<String, String>) {
    let validates = |name: &&str| {
        !ValidationRules::of(&validation_backup::topic_configs(image, name))
            .is_ok_and(|rules| rules.is_empty())
    };
    let topics: Vec<&str> = image
        .topics
        .iter()
        .map(|topic| topic.name.as_str())
        .filter(validates)
        .collect();

    if let Some(first) = topics
        .first()
        .filter(|_| !settings(properties).contains_key(REGISTRY_URL))
    {
        warn!(
            "topics that validate schemas ({} in all, such as {first}) would take no records on \
             this broker; set {REGISTRY_URL}, start with --with schema-registry, or delete those \
             configs while the active controller is ottla",
            topics.len()
        );
    }
}

impl Publisher for SchemaValidation {
    fn name(&self) -> &str {
        "SchemaValidation"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let was_used = self.any_topic().is_some();
        let configured = delta
            .changed_configs()
            .iter()
            .filter(|resource| resource.type_ == ConfigResourceType::Topic);
        let others = delta
            .deleted_topics()
            .chain(validation_backup::changed_topics(delta))
            .map(|topic| &topic.name);
        let changed: BTreeSet<&String> = configured
            .map(|resource| &resource.name)
            .chain(others)
            .collect();
        for topic in changed {
            self.update(image, topic);
        }

        self.forget_idle_topics();
        let lost = self.topics_without_full_backup(delta);
        if !lost.is_empty() {
            error!(
                "the schema validation of some topics has no full backup, so if Apache Kafka has \
                 run on a controller, other brokers may append their records unchecked: upgrade \
                 the controllers, and if it has, set all validation configs of these topics again: \
                 {}",
                lost.join(", ")
            );
        }

        if !was_used {
            self.warn_of_brokers_without_registry(image, |_| true);
        } else if !delta.changed_brokers().is_empty() {
            self.warn_of_brokers_without_registry(image, |id| {
                delta.changed_brokers().contains(&id)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::register_controller_record::ControllerFeature;
    use ottla_wire::protocol::messages::{ConfigRecord, RegisterControllerRecord, TopicRecord};

    const SWITCH: (&str, &str) = ("confluent.value.schema.validation", "true");
    const FULL: (&str, &str) = ("value.schema.validation.mode", "full");

    /// Returns a snapshot like Apache Kafka's, in which topic `a` has lost its configs and only the
    /// backup for topic id 1 remains. The backup keys are hard-coded because they are an on-disk
    /// format.
    fn apache_kafka_snapshot(topic_id: u128, backup: &[(&str, &str)]) -> MetadataImage {
        let mut delta = MetadataDelta::new(Arc::default());
        let topic = TopicRecord {
            name: "a".to_owned(),
            topic_id: Uuid::from_u128(topic_id),
            ..Default::default()
        };
        delta
            .replay(&MetadataRecord::Topic(topic))
            .expect("replayed");

        for (name, value) in backup {
            let config = ConfigRecord {
                resource_type: ConfigResourceType::Broker.code(),
                resource_name: "-2147483647".to_owned(),
                name: format!("ottla.topic.AAAAAAAAAAAAAAAAAAAAAQ.{name}"),
                value: Some((*value).to_owned()),
                ..Default::default()
            };
            delta
                .replay(&MetadataRecord::Config(config))
                .expect("replayed");
        }

        delta.next().clone()
    }

    #[test]
    fn a_check_warns_of_rules_that_only_the_backup_has() {
        let warnings = |backup: &[(&str, &str)], url: Option<&str>| {
            let properties = url
                .map(|url| (REGISTRY_URL.to_owned(), url.to_owned()))
                .into_iter()
                .collect();
            ottla_service::loggers::capture_warnings(&mut || {
                warn_of_missing_registry(&apache_kafka_snapshot(1, backup), &properties)
            })
            .len()
        };
        assert_eq!(
            [
                warnings(&[SWITCH], None),
                warnings(&[SWITCH], Some("http://localhost:8081")),
                warnings(&[], None)
            ],
            [1, 0, 0]
        );
        assert_eq!(warnings(&[SWITCH], Some("")), 1);
    }

    #[test]
    fn rules_without_a_backup_are_lost_when_a_controller_returns() {
        let controller = |features: &[&str]| {
            let feature = |name: &&str| ControllerFeature {
                name: (*name).to_owned(),
                ..Default::default()
            };
            MetadataRecord::RegisterController(RegisterControllerRecord {
                features: features.iter().map(feature).collect(),
                ..Default::default()
            })
        };

        let own = MetadataRecord::Config(ConfigRecord {
            resource_type: ConfigResourceType::Topic.code(),
            resource_name: "a".to_owned(),
            name: SWITCH.0.to_owned(),
            value: Some(SWITCH.1.to_owned()),
            ..Default::default()
        });

        let lost = |backup: &[(&str, &str)], last: &[MetadataRecord]| {
            let validation = SchemaValidation::default();
            let mut delta = MetadataDelta::new(Arc::new(apache_kafka_snapshot(1, backup)));
            for records in [&[own.clone(), controller(&[])], last] {
                delta = MetadataDelta::new(Arc::new(delta.next().clone()));
                records
                    .iter()
                    .for_each(|record| delta.replay(record).expect("replayed"));
                validation.publish(&delta, &Arc::new(delta.next().clone()));
            }
            validation.topics_without_full_backup(&delta)
        };
        assert_eq!(lost(&[], &[controller(&[VALIDATION_FEATURE])]), ["a"]);
        assert_eq!(
            lost(&[], &[controller(&[])]),
            ["a"],
            "it has returned without a registry"
        );
        assert!(lost(&[SWITCH], &[controller(&[VALIDATION_FEATURE])]).is_empty());
        assert_eq!(
            lost(&[(SWITCH.0, "false")], &[controller(&[])]),
            ["a"],
            "an older controller has changed it"
        );
        assert_eq!(
            lost(&[FULL], &[own.clone(), controller(&[VALIDATION_FEATURE])]),
            ["a"],
            "only another config has a backup"
        );
    }

    #[test]
    fn the_rules_follow_apache_kafkas_snapshots() {
        let validation = SchemaValidation::default();
        let mut image = Arc::<MetadataImage>::default();
        let mut is_full_after = |snapshot: MetadataImage| {
            let delta = MetadataDelta::between(Arc::clone(&image), snapshot.clone());
            image = Arc::new(snapshot);
            validation.publish(&delta, &image);
            Some(
                validation
                    .of("a")?
                    .rules
                    .as_ref()
                    .expect("valid rules")
                    .value?
                    .is_full,
            )
        };

        assert_eq!(
            is_full_after(apache_kafka_snapshot(1, &[SWITCH, FULL])),
            Some(true)
        );
        assert_eq!(is_full_after(apache_kafka_snapshot(1, &[])), None);
        assert_eq!(
            is_full_after(apache_kafka_snapshot(1, &[SWITCH])),
            Some(false)
        );
        assert_eq!(
            is_full_after(apache_kafka_snapshot(2, &[SWITCH])),
            None,
            "another topic of the same name"
        );
    }
}
