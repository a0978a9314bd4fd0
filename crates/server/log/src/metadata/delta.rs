//! Applies records to an image, and tracks what they change.
//!
//! Invariant: `replay` accepts records in log order, and either applies a record completely or
//! fails. A failure means that the log is damaged or newer than this build, and stops the node.
//! Source: Kafka's `MetadataDelta` and its parts (KIP-631 for what each record does).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use ottla_wire::common::uuid::Uuid;

use super::image::{ConfigResource, ConfigResourceType, MetadataImage, Provenance, TopicImage};

/// The changes of one topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicChanges {
    /// The partitions that are new or changed.
    pub partitions: BTreeSet<i32>,
    /// The topic is new.
    pub created: bool,
}

/// The difference between an image and the next one.
#[derive(Debug, Clone)]
pub struct MetadataDelta {
    pub(super) image: Arc<MetadataImage>,
    pub(super) next: MetadataImage,
    pub(super) topics: BTreeMap<Uuid, TopicChanges>,
    /// Removed topics, including those that were also created within the delta.
    pub(crate) deleted_topics: BTreeSet<Uuid>,
    pub(super) brokers: BTreeSet<i32>,
    pub(super) controllers: BTreeSet<i32>,
    pub(super) configs: BTreeSet<ConfigResource>,
    pub(super) features: bool,
    pub(super) client_quotas: bool,
    pub(super) acls: bool,
    pub(super) scram: bool,
    pub(crate) possibly_unclean_elections: BTreeMap<(Uuid, i32), i32>,
    /// The snapshot that the delta begins with, if any.
    pub(crate) snapshot: Option<Arc<MetadataImage>>,
}

impl MetadataDelta {
    /// Returns a delta without changes, based on `image`.
    pub fn new(image: Arc<MetadataImage>) -> MetadataDelta {
        MetadataDelta {
            next: (*image).clone(),
            image,
            topics: BTreeMap::new(),
            deleted_topics: BTreeSet::new(),
            brokers: BTreeSet::new(),
            controllers: BTreeSet::new(),
            configs: BTreeSet::new(),
            features: false,
            client_quotas: false,
            acls: false,
            scram: false,
            possibly_unclean_elections: BTreeMap::new(),
            snapshot: None,
        }
    }

    /// Computes the difference between two images, for when `next` was loaded from a snapshot.
    pub fn between(image: Arc<MetadataImage>, next: MetadataImage) -> MetadataDelta {
        let mut delta = MetadataDelta::new(Arc::clone(&image));
        delta.snapshot = Some(Arc::new(next.clone()));

        for topic in next.topics.iter() {
            let known = image.topics.topic_by_id(topic.id);
            let partitions = topic.partitions.iter().filter(|&(&index, partition)| {
                known.and_then(|known| known.partition(index)) != Some(partition)
            });
            let changes = TopicChanges {
                partitions: partitions.map(|(&index, _)| index).collect(),
                created: known.is_none(),
            };

            // The images do not show how a leader was elected in between.
            for &index in &changes.partitions {
                if let Some(before) = known.and_then(|known| known.partition(index))
                    && let Some(after) = topic.partition(index)
                    && before.leader_epoch != after.leader_epoch
                {
                    delta
                        .possibly_unclean_elections
                        .insert((topic.id, index), after.leader_epoch);
                }
            }

            if changes.created || !changes.partitions.is_empty() {
                delta.topics.insert(topic.id, changes);
            }
        }

        let is_gone = |topic: &&Arc<TopicImage>| next.topics.topic_by_id(topic.id).is_none();
        delta.deleted_topics = image
            .topics
            .iter()
            .filter(is_gone)
            .map(|topic| topic.id)
            .collect();
        delta.brokers = changed_keys(&image.cluster.brokers, &next.cluster.brokers);
        delta.controllers = changed_keys(&image.cluster.controllers, &next.cluster.controllers);
        delta.configs = changed_keys(&image.configs.by_resource, &next.configs.by_resource);

        let is_deleted_topic = |resource: &ConfigResource| {
            resource.type_ == ConfigResourceType::Topic
                && next.topics.topic(&resource.name).is_none()
        };
        delta.configs.retain(|resource| !is_deleted_topic(resource));

        delta.features = image.features != next.features;
        delta.client_quotas = image.client_quotas != next.client_quotas;
        delta.acls = image.acls != next.acls;
        delta.scram = image.scram != next.scram;
        delta.next = next;
        delta
    }

    /// Returns the image before the changes.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Returns the image with the changes so far. Its offset and epoch are not updated until
    /// [`MetadataDelta::apply`].
    pub fn next(&self) -> &MetadataImage {
        &self.next
    }

    /// Returns the image after the changes.
    pub fn apply(&self, provenance: Provenance) -> MetadataImage {
        MetadataImage {
            provenance,
            ..self.next.clone()
        }
    }

    /// Bases the delta on `image`, which already contains some of its changes. The delta may then
    /// report too many changes, but never too few.
    pub(super) fn rebase(&mut self, image: &Arc<MetadataImage>) {
        self.image = Arc::clone(image);
        for (id, changes) in &mut self.topics {
            changes.created = image.topics.topic_by_id(*id).is_none();
        }
    }

    /// Returns the created or changed topics, excluding topics that were later deleted.
    pub fn changed_topics(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &TopicChanges)> {
        self.topics
            .iter()
            .filter_map(|(id, changes)| Some((self.next.topics.topic_by_id(*id)?, changes)))
    }

    /// Returns the topics of the old image that were removed, in their old state.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.deleted_topics
            .iter()
            .filter_map(|id| self.image.topics.topic_by_id(*id))
    }

    /// Returns the brokers that registered, changed or were removed.
    pub fn changed_brokers(&self) -> &BTreeSet<i32> {
        &self.brokers
    }

    /// Returns the controllers that registered.
    pub fn changed_controllers(&self) -> &BTreeSet<i32> {
        &self.controllers
    }

    /// Returns the resources whose configs changed, excluding deleted topics.
    pub fn changed_configs(&self) -> &BTreeSet<ConfigResource> {
        &self.configs
    }

    pub fn features_changed(&self) -> bool {
        self.features
    }

    pub fn client_quotas_changed(&self) -> bool {
        self.client_quotas
    }

    pub fn acls_changed(&self) -> bool {
        self.acls
    }

    pub fn scram_changed(&self) -> bool {
        self.scram
    }
}

fn changed_keys<K: Ord + Clone, V: PartialEq + Clone>(
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
) -> BTreeSet<K> {
    old.keys()
        .chain(new.keys())
        .filter(|&key| old.get(key) != new.get(key))
        .cloned()
        .collect()
}

impl MetadataDelta {
    /// Returns the snapshot that a delta begins with, if any.
    pub fn loaded_snapshot(&self) -> Option<&MetadataImage> {
        self.snapshot.as_deref()
    }

    /// Returns the topics whose deletion record is in this delta. A topic that a snapshot merely
    /// lacks may have been lost with the quorum.
    pub fn replayed_deletions(&self) -> impl Iterator<Item = Uuid> {
        let has = |image: &MetadataImage, id: Uuid| image.topics.topic_by_id(id).is_some();
        self.deleted_topics.iter().copied().filter(move |&id| {
            !has(self.image(), id)
                || self
                    .loaded_snapshot()
                    .is_none_or(|snapshot| has(snapshot, id))
        })
    }

    /// Returns the leader epoch of the last possibly unclean election, by topic id and partition.
    /// Elections that a snapshot skips count as possibly unclean.
    pub fn maybe_unclean_elections(&self) -> &BTreeMap<(Uuid, i32), i32> {
        &self.possibly_unclean_elections
    }
}
