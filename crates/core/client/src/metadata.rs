//! An immutable snapshot of brokers, topics and leaders, cached by [`super::cluster::Cluster`].
//!
//! Invariant: for the same topic id a partition's leader epoch never decreases, and neither does
//! the number of partitions, so that a broker with old metadata cannot replace newer information.
//!
//! Source: `MetadataSnapshot`, `Metadata.update`; KIP-320 (epochs), KIP-951 (leaders in responses).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::MetadataResponse;
use ottla_wire::protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};
use tokio::time::Instant;

/// A broker's advertised endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

/// A partition's metadata. Negative ids and epochs on the wire become `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMetadata {
    pub partition: i32,
    /// For example `LeaderNotAvailable`; [`ErrorCode::None`] if there is no error.
    pub error: ErrorCode,
    pub leader: Option<i32>,
    pub leader_epoch: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline_replicas: Vec<i32>,
}

/// A topic's metadata.
#[derive(Clone, Debug)]
pub struct TopicMetadata {
    pub name: String,
    /// Zero if the brokers do not support topic ids.
    pub id: Uuid,
    pub is_internal: bool,
    /// Sorted by partition index.
    pub partitions: Vec<PartitionMetadata>,
    /// When this metadata was fetched.
    pub fetched: Instant,
}

impl TopicMetadata {
    pub fn partition(&self, partition: i32) -> Option<&PartitionMetadata> {
        let at = self
            .partitions
            .binary_search_by_key(&partition, |metadata| metadata.partition)
            .ok()?;
        self.partitions.get(at)
    }

    /// Returns whether every partition has a leader.
    pub fn is_complete(&self) -> bool {
        !self.partitions.is_empty()
            && self
                .partitions
                .iter()
                .all(|partition| partition.leader.is_some())
    }
}

/// A snapshot of the client's cluster metadata.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub cluster_id: Option<String>,
    pub controller_id: Option<i32>,
    pub brokers: BTreeMap<i32, Broker>,
    pub topics: BTreeMap<String, Arc<TopicMetadata>>,
    names: HashMap<Uuid, String>,
    /// How often the client has followed a recreated cluster. State from another incarnation, such
    /// as a producer id or a position, must be discarded.
    pub(crate) incarnation: u64,
}

impl Metadata {
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicMetadata>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicMetadata>> {
        self.topics.get(self.names.get(&id)?)
    }

    pub fn partition(&self, topic_partition: &TopicPartition) -> Option<&PartitionMetadata> {
        self.topic(&topic_partition.topic)?
            .partition(topic_partition.partition)
    }

    /// Returns whether this replica of a partition is on a broker that is up.
    pub(super) fn is_online(&self, topic_partition: &TopicPartition, replica: i32) -> bool {
        let offline = |partition: &PartitionMetadata| partition.offline_replicas.contains(&replica);
        self.brokers.contains_key(&replica)
            && self
                .partition(topic_partition)
                .is_some_and(|partition| !offline(partition))
    }

    /// Returns the leader and its epoch (-1 if the brokers are too old to send it). A leader whose
    /// address is unknown does not count.
    pub fn leader(&self, topic_partition: &TopicPartition) -> Option<(i32, i32)> {
        let partition = self.partition(topic_partition)?;
        let leader = partition
            .leader
            .filter(|leader| self.brokers.contains_key(leader))?;
        Some((leader, partition.leader_epoch.unwrap_or(-1)))
    }

    /// Returns this snapshot updated with a Metadata response. Topics reported as unknown are
    /// removed; with `all`, so are topics missing from the response.
    pub(super) fn updated(&self, response: &MetadataResponse, version: i16, all: bool) -> Metadata {
        let mut next = Metadata {
            cluster_id: response
                .cluster_id
                .clone()
                .or_else(|| self.cluster_id.clone()),
            controller_id: non_negative(response.controller_id),
            brokers: BTreeMap::new(),
            topics: if all {
                BTreeMap::new()
            } else {
                self.topics.clone()
            },
            names: HashMap::new(),
            incarnation: self.incarnation,
        };

        for broker in &response.brokers {
            let rack = broker.rack.clone();
            next.brokers.insert(
                broker.node_id,
                Broker {
                    id: broker.node_id,
                    host: broker.host.clone(),
                    port: broker.port,
                    rack,
                },
            );
        }

        let fetched = Instant::now();
        for topic in &response.topics {
            let Some(name) = topic.name.clone() else {
                continue;
            };
            if ErrorCode::from_code(topic.error_code).is_error() {
                // An error without partitions keeps the cached topic, unless it no longer exists.
                if matches!(
                    ErrorCode::from_code(topic.error_code),
                    ErrorCode::UnknownTopicOrPartition
                        | ErrorCode::UnknownTopicId
                        | ErrorCode::InvalidTopicException
                ) {
                    next.topics.remove(&name);
                }
                continue;
            }

            // A recreated topic has a new id, and must not inherit the old leader epochs.
            let old = self
                .topics
                .get(&name)
                .filter(|old| old.id == topic.topic_id);
            next.topics.insert(
                name.clone(),
                Arc::new(topic_metadata(name, topic, version, old, fetched)),
            );
        }

        next.names = next
            .topics
            .values()
            .filter(|topic| !topic.id.is_zero())
            .map(|topic| (topic.id, topic.name.clone()))
            .collect();
        next
    }

    /// Returns this snapshot with a partition's leader replaced, if the new epoch is higher.
    pub(super) fn with_leader(
        &self,
        topic_partition: &TopicPartition,
        leader: i32,
        leader_epoch: i32,
    ) -> Option<Metadata> {
        self.partition(topic_partition)
            .filter(|old| old.leader_epoch < Some(leader_epoch))?;
        self.with_partition(topic_partition, leader, Some(leader_epoch))
    }

    /// Applies a newer leader hint for `topic_id`. A deleted topic's epoch would make the recreated
    /// topic's metadata look stale, so hints with a different id are ignored, and hints without an
    /// id update only the leader.
    pub(super) fn with_leader_hint(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        leader: i32,
        leader_epoch: i32,
    ) -> Option<Metadata> {
        if !topic_id.is_zero() {
            return self
                .with_leader(partition, leader, leader_epoch)
                .filter(|_| self.names.get(&topic_id) == Some(&partition.topic));
        }
        let old = self
            .partition(partition)
            .filter(|old| old.leader_epoch < Some(leader_epoch) && old.leader != Some(leader))?;
        self.with_partition(partition, leader, old.leader_epoch)
    }

    /// Returns a copy in which one partition has this leader and epoch, or `None` if the topic is
    /// unknown.
    fn with_partition(
        &self,
        topic_partition: &TopicPartition,
        leader: i32,
        leader_epoch: Option<i32>,
    ) -> Option<Metadata> {
        let mut topic = TopicMetadata::clone(self.topic(&topic_partition.topic)?);
        for partition in topic
            .partitions
            .iter_mut()
            .filter(|metadata| metadata.partition == topic_partition.partition)
        {
            partition.leader = Some(leader);
            partition.leader_epoch = leader_epoch;
            partition.error = ErrorCode::None;
        }
        let mut next = self.clone();
        next.topics.insert(topic.name.clone(), Arc::new(topic));
        Some(next)
    }

    /// Returns this snapshot with a topic's fetch time replaced; `None` if the topic is unknown.
    pub(super) fn with_topic_fetched(&self, name: &str, fetched: Instant) -> Option<Metadata> {
        let topic = TopicMetadata {
            fetched,
            ..TopicMetadata::clone(self.topic(name)?)
        };
        let mut next = self.clone();
        next.topics.insert(topic.name.clone(), Arc::new(topic));
        Some(next)
    }

    pub(super) fn with_broker(&self, broker: Broker) -> Metadata {
        let mut next = self.clone();
        next.brokers.insert(broker.id, broker);
        next
    }

    /// Returns the first, empty snapshot of the cluster that has replaced this one.
    pub(super) fn replaced_by(&self, cluster_id: &str) -> Metadata {
        Metadata {
            cluster_id: Some(cluster_id.to_owned()),
            incarnation: self.incarnation + 1,
            ..Metadata::default()
        }
    }

    pub(super) fn without_brokers(&self) -> Metadata {
        Metadata {
            brokers: BTreeMap::new(),
            controller_id: None,
            ..self.clone()
        }
    }

    pub(super) fn without_topic(&self, name: &str) -> Metadata {
        let mut next = self.clone();
        if let Some(topic) = next.topics.remove(name) {
            next.names.remove(&topic.id);
        }
        next
    }
}

/// The first version of Metadata with reliable leader epochs. Brokers before Kafka 2.4 may send old
/// epochs while replicas are reassigned.
///
/// Source: `MetadataResponse.hasReliableLeaderEpochs`, KAFKA-9212.
const RELIABLE_EPOCHS_VERSION: i16 = 9;

/// Maps the protocol's negative "unknown" value to `None`.
fn non_negative(number: i32) -> Option<i32> {
    (number >= 0).then_some(number)
}

pub(super) fn partition_metadata(partition: &MetadataResponsePartition) -> PartitionMetadata {
    PartitionMetadata {
        partition: partition.partition_index,
        error: ErrorCode::from_code(partition.error_code),
        leader: non_negative(partition.leader_id),
        leader_epoch: non_negative(partition.leader_epoch),
        replicas: partition.replica_nodes.clone(),
        isr: partition.isr_nodes.clone(),
        offline_replicas: partition.offline_replicas.clone(),
    }
}

/// Converts a topic of a response, keeping each partition of `old` that has a newer leader epoch or
/// that the response lacks at its end.
fn topic_metadata(
    name: String,
    topic: &MetadataResponseTopic,
    version: i16,
    old: Option<&Arc<TopicMetadata>>,
    fetched: Instant,
) -> TopicMetadata {
    let mut partitions: Vec<PartitionMetadata> =
        topic.partitions.iter().map(partition_metadata).collect();
    partitions.sort_by_key(|partition| partition.partition);

    for partition in &mut partitions {
        if version < RELIABLE_EPOCHS_VERSION {
            partition.leader_epoch = None;
        }
        if let Some(old) = old.and_then(|old| old.partition(partition.partition))
            && old.leader_epoch > partition.leader_epoch
            && partition.leader_epoch.is_some()
        {
            *partition = old.clone();
        }
    }

    // Without an id, the topic may have been recreated with fewer partitions.
    if let Some(old) = old.filter(|old| !old.id.is_zero()) {
        let last = partitions.last().map_or(-1, |last| last.partition);
        partitions.extend(
            old.partitions
                .iter()
                .filter(|metadata| metadata.partition > last)
                .cloned(),
        );
    }

    TopicMetadata {
        name,
        id: topic.topic_id,
        is_internal: topic.is_internal,
        partitions,
        fetched,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::metadata_response::MetadataResponseBroker;

    fn response(epoch: i32, leader: i32) -> MetadataResponse {
        let partition = MetadataResponsePartition {
            partition_index: 0,
            leader_id: leader,
            leader_epoch: epoch,
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            topic_id: Uuid::from_u128(7),
            partitions: vec![partition],
            ..Default::default()
        };
        let broker = |node_id| MetadataResponseBroker {
            node_id,
            ..Default::default()
        };
        MetadataResponse {
            brokers: (1..=3).map(broker).collect(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    #[test]
    fn an_older_leader_epoch_changes_nothing() {
        let metadata = Metadata::default()
            .updated(&response(5, 1), 12, false)
            .updated(&response(4, 2), 12, false);
        assert_eq!(metadata.leader(&TopicPartition::new("t", 0)), Some((1, 5)));
        assert!(
            metadata
                .with_leader(&TopicPartition::new("t", 0), 3, 5)
                .is_none()
        );
        let newer = metadata
            .with_leader(&TopicPartition::new("t", 0), 3, 6)
            .expect("newer");
        assert_eq!(newer.leader(&TopicPartition::new("t", 0)), Some((3, 6)));
        assert_eq!(
            newer
                .topic_by_id(Uuid::from_u128(7))
                .map(|topic| topic.name.as_str()),
            Some("t")
        );
    }

    #[test]
    fn a_topic_only_gets_fewer_partitions_with_another_id() {
        let mut grown = response(5, 1);
        grown.topics[0].partitions.push(MetadataResponsePartition {
            partition_index: 1,
            ..Default::default()
        });

        let metadata = Metadata::default().updated(&grown, 12, false);
        let mut answer = response(5, 1);
        assert_eq!(
            metadata.updated(&answer, 12, false).topics["t"]
                .partitions
                .len(),
            2
        );

        answer.topics[0].topic_id = Uuid::from_u128(8);
        assert_eq!(
            metadata.updated(&answer, 12, false).topics["t"]
                .partitions
                .len(),
            1
        );
    }

    #[test]
    fn leader_epochs_from_old_brokers_are_ignored() {
        let metadata = Metadata::default()
            .updated(&response(5, 1), 8, false)
            .updated(&response(4, 2), 8, false);
        assert_eq!(metadata.leader(&TopicPartition::new("t", 0)), Some((2, -1)));
    }

    #[test]
    fn leader_without_address_is_treated_as_unknown() {
        let metadata = Metadata::default().updated(&response(5, 9), 12, false);
        assert_eq!(metadata.leader(&TopicPartition::new("t", 0)), None);
    }

    #[test]
    fn a_topic_that_is_gone_is_forgotten() {
        let metadata = Metadata::default().updated(&response(5, 1), 12, false);
        let mut gone = response(5, 1);
        gone.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
        assert!(metadata.updated(&gone, 12, false).topic("t").is_none());
        gone.topics[0].error_code = ErrorCode::LeaderNotAvailable.code();
        assert!(metadata.updated(&gone, 12, false).topic("t").is_some());
        assert!(
            metadata
                .updated(&MetadataResponse::default(), 12, true)
                .topic("t")
                .is_none()
        );
    }
}
