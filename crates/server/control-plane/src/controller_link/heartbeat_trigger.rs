//! Pure logic for what a broker reports to the controller between regular heartbeats.

use std::collections::BTreeMap;

use ottla_controller::brokers::serves;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::{BrokerRegistration, Endpoint, MetadataImage};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::AssignReplicasToDirsRequest;
use ottla_wire::protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};

use crate::controller_link::link::QuorumLeader;

/// The broker state whose change triggers an immediate heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeartbeatTrigger {
    pub(crate) leader: QuorumLeader,
    pub(crate) is_registered: bool,
    pub(crate) is_fenced: bool,
    /// Whether metadata.version has begun to support log directories since the broker registered.
    /// It must then register them. Source: `BrokerRegistrationTracker`.
    pub(crate) lacks_directories: bool,
    /// Whether a delayed registration from this broker's previous process has replaced the current
    /// one (same endpoints and directories, no session). Heartbeats then fail until the broker
    /// re-registers. A replacement on another machine keeps the id, even while fenced.
    pub(crate) is_replaced: bool,
    /// The (id, epoch) of other brokers in controlled shutdown that have finished their handover.
    pub(crate) stopping: Vec<(i32, i64)>,
    pub(crate) cordoned: Option<Vec<Uuid>>,
}

/// A broker process's endpoints and log directories.
#[derive(Clone, Copy)]
pub(crate) struct BrokerLocation<'a> {
    pub(crate) listeners: &'a [Endpoint],
    pub(crate) directories: &'a [Uuid],
}

impl HeartbeatTrigger {
    /// Computes the state of the broker `(id, epoch)` from `image`.
    pub(crate) fn new(
        (id, epoch): (i32, i64),
        place: BrokerLocation<'_>,
        image: &MetadataImage,
        leader: &QuorumLeader,
        cordoned: impl FnOnce() -> Vec<Uuid>,
    ) -> HeartbeatTrigger {
        let own = image
            .cluster
            .broker(id)
            .filter(|broker| broker.epoch == epoch);

        let stopping =
            image.cluster.brokers.values().filter(|broker| {
                broker.in_controlled_shutdown && !broker.fenced && broker.id != id
            });
        let stopping = stopping.filter(|broker| {
            !image.topics.iter().any(|topic| {
                topic
                    .partitions
                    .values()
                    .any(|partition| serves(partition, broker.id))
            })
        });

        let supports = |feature: fn(MetadataVersion) -> bool| {
            image
                .features
                .metadata_version
                .is_some_and(|level| feature(MetadataVersion(level)))
        };

        // Whether a registration has our listeners and, if it lists directories, one of ours.
        let is_predecessor = |broker: &BrokerRegistration| {
            let has_listeners = broker
                .listeners
                .iter()
                .all(|listener| place.listeners.contains(listener));
            has_listeners
                && (broker.directories.is_empty()
                    || broker
                        .directories
                        .iter()
                        .any(|id| place.directories.contains(id)))
        };

        HeartbeatTrigger {
            leader: leader.clone(),
            is_registered: own.is_some(),
            is_fenced: own.is_none_or(|broker| broker.fenced),
            lacks_directories: own.is_some_and(|broker| broker.directories.is_empty())
                && supports(MetadataVersion::has_directories),
            is_replaced: image.cluster.broker(id).is_some_and(|broker| {
                broker.epoch > epoch && broker.fenced && is_predecessor(broker)
            }),
            stopping: stopping.map(|broker| (broker.id, broker.epoch)).collect(),
            // The cordoned directories are unknown until the broker has loaded its dynamic configs.
            cordoned: (own.is_some() && supports(MetadataVersion::has_cordoned_directories))
                .then(cordoned),
        }
    }

    /// Returns whether the broker must re-register.
    pub(crate) fn wants_registration(&self) -> bool {
        self.lacks_directories || self.is_replaced
    }
}

/// (topic id, partition index, directory id).
pub(crate) type ReplicaDirectory = (Uuid, i32, Uuid);

/// Returns the broker's replicas whose actual directory differs from the metadata.
pub fn unreported_directories(
    broker_id: i32,
    image: &MetadataImage,
    replicas: impl Iterator<Item = ReplicaDirectory>,
) -> Vec<ReplicaDirectory> {
    let is_unreported = |&(topic, index, directory): &ReplicaDirectory| {
        let registration = image
            .topics
            .topic_by_id(topic)
            .and_then(|topic| topic.partition(index));
        let registered = registration.and_then(|registration| registration.directory(broker_id));
        !directory.is_zero() && registered.is_some_and(|registered| registered != directory)
    };
    replicas.filter(is_unreported).collect()
}

pub fn directories_request(
    (broker_id, broker_epoch): (i32, i64),
    replicas: &[ReplicaDirectory],
) -> AssignReplicasToDirsRequest {
    let mut by_directory: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for &(topic, partition_index, directory) in replicas {
        let partitions = by_directory
            .entry(directory)
            .or_default()
            .entry(topic)
            .or_default();
        partitions.push(PartitionData {
            partition_index,
            ..Default::default()
        });
    }

    let directories = by_directory.into_iter().map(|(id, topics)| DirectoryData {
        id,
        topics: topics
            .into_iter()
            .map(|(topic_id, partitions)| TopicData {
                topic_id,
                partitions,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });

    AssignReplicasToDirsRequest {
        broker_id,
        broker_epoch,
        directories: directories.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    use super::*;

    #[test]
    fn a_replica_on_another_disk_is_reported() {
        let [topic_id, old_disk, new_disk] = [7, 1_000, 2_000].map(Uuid::from_u128);
        let mut delta = MetadataDelta::new(Default::default());
        delta
            .replay(
                &TopicRecord {
                    name: "a".to_owned(),
                    topic_id,
                    ..Default::default()
                }
                .into(),
            )
            .expect("a topic");

        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas: vec![1],
            directories: vec![old_disk],
            ..Default::default()
        };
        delta.replay(&partition.into()).expect("a partition");

        let untold = |directory| {
            unreported_directories(1, delta.next(), [(topic_id, 0, directory)].into_iter())
        };
        assert_eq!(untold(old_disk), []);

        // A broker whose only disk was replaced must report the new directory too.
        assert_eq!(untold(new_disk), [(topic_id, 0, new_disk)]);
        assert_eq!(untold(Uuid::ZERO), []);
    }

    #[test]
    fn a_broker_registers_again_after_a_late_registration_of_its_last_process() {
        let leader = QuorumLeader {
            id: 2,
            epoch: 1,
            address: None,
        };
        let mut image = MetadataImage::default();

        let mut update = |registered: i64, fenced| {
            let broker = BrokerRegistration {
                id: 1,
                epoch: registered,
                fenced,
                ..Default::default()
            };
            image.cluster.brokers.insert(1, Arc::new(broker));

            HeartbeatTrigger::new(
                (1, 20),
                BrokerLocation {
                    listeners: &[],
                    directories: &[],
                },
                &image,
                &leader,
                Vec::new,
            )
        };

        assert!(update(21, true).wants_registration());

        // The metadata does not show this process yet.
        assert!(!update(19, true).wants_registration());
        assert!(!update(20, true).wants_registration());

        // Another broker with this ID is alive.
        assert!(!update(21, false).wants_registration());
    }

    #[test]
    fn a_replaced_broker_leaves_the_id_to_its_fenced_successor() {
        let leader = QuorumLeader {
            id: 2,
            epoch: 1,
            address: None,
        };

        let listeners = |host: &str| {
            vec![Endpoint {
                name: "PLAINTEXT".to_owned(),
                host: host.to_owned(),
                port: 9092,
                security_protocol: 0,
            }]
        };

        let own = Uuid::from_u128(1_000);
        let other = Uuid::from_u128(2_000);
        for (host, directory, registers) in [
            ("old", own, true),
            ("new", own, false),
            ("old", other, false),
        ] {
            let mut image = MetadataImage::default();
            let broker = BrokerRegistration {
                id: 1,
                epoch: 21,
                fenced: true,
                listeners: listeners(host),
                directories: vec![directory],
                ..Default::default()
            };
            image.cluster.brokers.insert(1, Arc::new(broker));

            let update = HeartbeatTrigger::new(
                (1, 20),
                BrokerLocation {
                    listeners: &listeners("old"),
                    directories: &[own],
                },
                &image,
                &leader,
                Vec::new,
            );
            assert_eq!(update.wants_registration(), registers, "{host} {directory}");
        }
    }
}
