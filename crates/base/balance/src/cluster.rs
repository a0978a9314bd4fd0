//! What a plan knows of a cluster. Only the metadata is needed; sizes and rates improve a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::reasons::{Cause, Reason};

/// The name of a partition. The partitions of a topic share its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub topic: Arc<str>,
    pub partition: i32,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub name: Name,
    /// Without those that a reassignment is adding. The first one is the preferred leader.
    pub replicas: Vec<i32>,
    /// The replicas at the end of the reassignment under way.
    pub target: Option<Vec<i32>>,
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
    /// The replicas that a running broker cannot serve.
    pub offline: Vec<i32>,
    /// Whether the throttles mark the move under way as the balancer's.
    pub is_marked: bool,
    /// Why a copy could not be throttled.
    pub unthrottled: Option<Cause>,
    pub min_isr: usize,
    /// Whether it is left as it is for the sake of an even load.
    pub is_excluded: bool,
    /// The bytes of the largest replica on a disk. What is only in a bucket does not count.
    pub size: u64,
    /// The bytes that producers write in a second.
    pub rate: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    pub is_running: bool,
    /// Whether the metadata says so of all its directories, which counts even if it is silent.
    pub is_cordoned: bool,
    /// `None` if it has not described them.
    pub directories: Option<Vec<Directory>>,
}

/// A log directory.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub path: String,
    /// The total and the usable bytes of its volume. Kafka before 3.3 does not tell them.
    pub space: Option<(u64, u64)>,
    pub is_offline: bool,
    pub is_cordoned: bool,
    pub replicas: Vec<Stored>,
}

/// A replica in a log directory.
#[derive(Clone, Copy, Debug)]
pub struct Stored {
    /// Its [`Cluster::position`].
    pub partition: usize,
    pub size: u64,
    /// Whether it is a copy that will replace the replica in another directory.
    pub is_future: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// Sorted by name.
    pub(crate) partitions: Vec<Partition>,
    /// Includes those that are not registered, but have a replica.
    pub(crate) brokers: BTreeMap<i32, Broker>,
    /// Whether the metadata has every change that the balancer has made. A broker's may lag.
    pub is_current: bool,
}

impl Cluster {
    /// Returns a cluster whose brokers are all down until they are [added](Cluster::add).
    pub fn new(mut partitions: Vec<Partition>) -> Cluster {
        partitions.retain(|it| !it.replicas.is_empty() && it.target.as_ref().is_none_or(|target| !target.is_empty()));
        partitions.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let mut cluster = Cluster { partitions, ..Cluster::default() };
        for id in cluster.partitions.iter().flat_map(|it| it.replicas.iter().chain(it.target.iter().flatten())) {
            cluster.brokers.entry(*id).or_default();
        }
        cluster
    }

    /// Adds a broker, and takes the sizes of partitions from its directories.
    pub fn add(&mut self, id: i32, broker: Broker) {
        for stored in broker.directories.iter().flatten().flat_map(|directory| &directory.replicas) {
            let partition = &mut self.partitions[stored.partition];
            partition.size = partition.size.max(stored.size);
            // Metadata that is a moment old calls the replicas of a returning broker offline.
            partition.offline.retain(|other| *other != id);
        }
        self.brokers.insert(id, broker);
    }

    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// Sets the rate of each partition.
    pub fn set_rates(&mut self, rate: &dyn Fn(&Name) -> u64) {
        self.partitions.iter_mut().for_each(|it| it.rate = rate(&it.name));
    }

    pub fn position(&self, topic: &str, partition: i32) -> Option<usize> {
        self.partitions.binary_search_by(|it| (&*it.name.topic, it.name.partition).cmp(&(topic, partition))).ok()
    }

    pub(crate) fn find(&self, name: &Name) -> Option<usize> {
        self.position(&name.topic, name.partition)
    }

    pub fn is_running(&self, id: i32) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.is_running)
    }

    pub(crate) fn directories(&self, id: i32) -> &[Directory] {
        self.brokers.get(&id).and_then(|broker| broker.directories.as_deref()).unwrap_or_default()
    }

    /// Returns whether a broker has told the size of a partition. Otherwise it looks empty.
    pub(crate) fn is_sized(&self, partition: &Partition) -> bool {
        partition.isr.iter().any(|id| !self.directories(*id).is_empty())
    }

    /// Returns the brokers that describe a directory for new replicas, and have no replica.
    pub(crate) fn empty_brokers(&self) -> BTreeSet<i32> {
        let is_open = |id: &i32| self.directories(*id).iter().any(|it| !it.is_cordoned && !it.is_offline);
        self.brokers.keys().copied().filter(|id| is_open(id) && self.directories(*id).iter().all(|it| it.replicas.is_empty())).collect()
    }

    /// Returns why a replica is lost, if it is.
    pub(crate) fn loss(&self, partition: &Partition, id: i32) -> Option<Reason> {
        if self.is_running(id) { partition.offline.contains(&id).then_some(Reason::DiskFailed(id)) } else { Some(Reason::BrokerDown(id)) }
    }

    /// Returns the reasons for which replicas are lost.
    pub(crate) fn losses(&self) -> BTreeSet<Reason> {
        let are_all_running = self.brokers.values().all(|broker| broker.is_running);
        let suspects = self.partitions.iter().filter(|it| !are_all_running || !it.offline.is_empty());
        let mut losses = BTreeSet::new();
        losses.extend(suspects.flat_map(|it| it.replicas.iter().filter_map(|id| self.loss(it, *id))));
        losses
    }

    /// Returns whether over a third of the brokers are down, which is more often the network than
    /// the brokers. One that is down and has no replicas is as good as gone, and does not count.
    pub(crate) fn has_too_many_down(&self, losses: &BTreeSet<Reason>) -> bool {
        let down = losses.iter().filter(|loss| matches!(loss, Reason::BrokerDown(_))).count();
        2 * down > self.brokers.values().filter(|broker| broker.is_running).count()
    }

    /// Returns each copy between two directories: its partition, its broker and its directory.
    pub(crate) fn futures(&self) -> impl Iterator<Item = (usize, i32, &Directory)> {
        let directories = self.brokers.keys().flat_map(|id| self.directories(*id).iter().map(move |it| (*id, it)));
        directories.flat_map(|(id, it)| it.replicas.iter().filter(|stored| stored.is_future).map(move |stored| (stored.partition, id, it)))
    }
}
