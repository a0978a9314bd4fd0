//! The planner's view of a cluster. Only metadata is required; sizes and rates improve a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::reasons::{Cause, Reason};

/// A topic name and partition index. The partitions of a topic share the string.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub name: PartitionName,
    /// The replicas, excluding those being added. The first is the preferred leader.
    pub replicas: Vec<i32>,
    /// The target replicas of the ongoing reassignment, if any.
    pub target: Option<Vec<i32>>,
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
    /// The offline replicas on live brokers.
    pub offline: Vec<i32>,
    /// Whether the throttle configs mark the running reassignment as the balancer's own.
    pub is_marked: bool,
    /// Why a move of this partition cannot be throttled, if so.
    pub unthrottled: Option<Cause>,
    pub min_isr: usize,
    /// Whether the partition is excluded from load balancing.
    pub is_excluded: bool,
    /// The local size of the largest replica in bytes, without data that is only in tiered storage.
    pub size: u64,
    /// The produce rate in bytes per second.
    pub rate: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    pub is_running: bool,
    /// Whether all log directories are cordoned. Comes from metadata, so the broker need not
    /// respond.
    pub is_cordoned: bool,
    /// `None` if the broker has not described its log directories.
    pub directories: Option<Vec<Directory>>,
}

#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub path: String,
    /// The volume's total and usable bytes. Not reported by Kafka before 3.3.
    pub space: Option<(u64, u64)>,
    pub is_offline: bool,
    pub is_cordoned: bool,
    pub replicas: Vec<StoredReplica>,
}

/// A replica in a log directory.
#[derive(Clone, Copy, Debug)]
pub struct StoredReplica {
    /// The partition's index; see [`Cluster::position`].
    pub partition: usize,
    pub size: u64,
    /// Whether this is a future replica, created by a log directory move.
    pub is_future: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Sorted by name.
    pub(crate) partitions: Vec<Partition>,
    /// All brokers by id, including unregistered brokers that still have replicas.
    pub(crate) brokers: BTreeMap<i32, Broker>,
    /// Whether the metadata reflects all of the balancer's changes. Broker metadata may lag.
    pub is_current: bool,
}

impl Cluster {
    /// Returns a cluster whose brokers are all down until they are [added](Cluster::add).
    pub fn new(mut partitions: Vec<Partition>) -> Cluster {
        partitions.retain(|partition| {
            !partition.replicas.is_empty()
                && partition
                    .target
                    .as_ref()
                    .is_none_or(|target| !target.is_empty())
        });
        partitions.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let mut cluster = Cluster {
            partitions,
            ..Cluster::default()
        };
        for id in cluster.partitions.iter().flat_map(|partition| {
            partition
                .replicas
                .iter()
                .chain(partition.target.iter().flatten())
        }) {
            cluster.brokers.entry(*id).or_default();
        }
        cluster
    }

    /// Adds a broker and updates partition sizes from its log directories.
    pub fn add(&mut self, id: i32, broker: Broker) {
        for stored in broker
            .directories
            .iter()
            .flatten()
            .flat_map(|directory| &directory.replicas)
        {
            let partition = &mut self.partitions[stored.partition];
            partition.size = partition.size.max(stored.size);
            // Slightly stale metadata still lists a restarted broker's replicas as offline.
            partition.offline.retain(|other| *other != id);
        }
        self.brokers.insert(id, broker);
    }

    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    pub fn set_rates(&mut self, rate: &dyn Fn(&PartitionName) -> u64) {
        self.partitions
            .iter_mut()
            .for_each(|partition| partition.rate = rate(&partition.name));
    }

    pub fn position(&self, topic: &str, partition: i32) -> Option<usize> {
        self.partitions
            .binary_search_by(|candidate| {
                (&*candidate.name.topic, candidate.name.partition).cmp(&(topic, partition))
            })
            .ok()
    }

    pub(crate) fn find(&self, name: &PartitionName) -> Option<usize> {
        self.position(&name.topic, name.partition)
    }

    pub fn is_running(&self, id: i32) -> bool {
        self.brokers
            .get(&id)
            .is_some_and(|broker| broker.is_running)
    }

    pub(crate) fn directories(&self, id: i32) -> &[Directory] {
        self.brokers
            .get(&id)
            .and_then(|broker| broker.directories.as_deref())
            .unwrap_or_default()
    }

    /// Returns each broker that is down or has not reported its disks, and whether it is running.
    pub(crate) fn absent_brokers(&self) -> impl Iterator<Item = (i32, bool)> {
        self.brokers
            .iter()
            .filter(|(_, broker)| !broker.is_running || broker.directories.is_none())
            .map(|(id, broker)| (*id, broker.is_running))
    }

    /// Returns whether any broker has reported the partition's size. Otherwise it looks empty.
    pub(crate) fn has_known_size(&self, partition: &Partition) -> bool {
        partition
            .isr
            .iter()
            .any(|id| !self.directories(*id).is_empty())
    }

    /// Returns the brokers that have no replicas, but a log directory that accepts them.
    pub(crate) fn empty_brokers(&self) -> BTreeSet<i32> {
        let is_open = |id: &i32| {
            self.directories(*id)
                .iter()
                .any(|directory| !directory.is_cordoned && !directory.is_offline)
        };
        self.brokers
            .keys()
            .copied()
            .filter(|id| {
                is_open(id)
                    && self
                        .directories(*id)
                        .iter()
                        .all(|directory| directory.replicas.is_empty())
            })
            .collect()
    }

    /// Returns why the replica on broker `id` is lost, or `None` if it is not.
    pub(crate) fn loss(&self, partition: &Partition, id: i32) -> Option<Reason> {
        if self.is_running(id) {
            partition
                .offline
                .contains(&id)
                .then_some(Reason::DiskFailed(id))
        } else {
            Some(Reason::BrokerDown(id))
        }
    }

    /// Returns the broker and disk failures that have caused lost replicas.
    pub(crate) fn losses(&self) -> BTreeSet<Reason> {
        let are_all_running = self.brokers.values().all(|broker| broker.is_running);
        let suspects = self
            .partitions
            .iter()
            .filter(|partition| !are_all_running || !partition.offline.is_empty());
        let mut losses = BTreeSet::new();
        losses.extend(suspects.flat_map(|partition| {
            partition
                .replicas
                .iter()
                .filter_map(|id| self.loss(partition, *id))
        }));
        losses
    }

    /// Returns whether over a third of the brokers are down, which suggests a network failure. Down
    /// brokers without replicas are not counted.
    pub(crate) fn has_too_many_down(&self, losses: &BTreeSet<Reason>) -> bool {
        let down = losses
            .iter()
            .filter(|loss| matches!(loss, Reason::BrokerDown(_)))
            .count();
        2 * down
            > self
                .brokers
                .values()
                .filter(|broker| broker.is_running)
                .count()
    }

    /// Returns the partition, broker and log directory of each future replica.
    pub(crate) fn future_replicas(&self) -> impl Iterator<Item = (usize, i32, &Directory)> {
        let directories = self.brokers.keys().flat_map(|id| {
            self.directories(*id)
                .iter()
                .map(move |directory| (*id, directory))
        });
        directories.flat_map(|(id, directory)| {
            directory
                .replicas
                .iter()
                .filter(|stored| stored.is_future)
                .map(move |stored| (stored.partition, id, directory))
        })
    }
}
