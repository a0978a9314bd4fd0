//! Runs the planner for an operator's request: to fill or drain brokers, or to change a replication
//! factor. Replicas that must leave their broker, or do not exist yet, are planned as lost ones.
//!
//! Invariant: only `Open` brokers receive replicas, and only up to their free space.

use std::collections::{BTreeMap, BTreeSet};

use crate::band::Threshold;
use crate::cluster::{self, Cluster, Partition, PartitionName};
use crate::layout::{Layout, PlanScope};
use crate::planner;
use crate::reasons::{Cause, LoadMetric};

/// The replica list of each partition, preferred leader first.
pub type Assignment<K> = BTreeMap<K, Vec<i32>>;

/// The error when too few brokers are eligible to host a partition's replicas.
#[derive(Debug)]
pub struct TooFewBrokers<K> {
    pub partition: K,
    pub count: usize,
    pub usable: usize,
    /// An example of why a broker is ineligible.
    pub obstacle: Option<String>,
}

/// Whether a broker may receive replicas and leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The broker may receive replicas and leaders.
    #[default]
    Open,
    /// The broker may lead its existing replicas, but receives no new ones.
    Settled,
    /// All of the broker's log directories are cordoned or offline.
    Cordoned,
    Full,
    Down,
}

impl State {
    /// Returns why a broker in this state cannot receive replicas.
    pub fn obstacle(self) -> Option<&'static str> {
        match self {
            State::Open | State::Settled => None,
            State::Cordoned => Some("is cordoned"),
            State::Full => Some("is too full"),
            State::Down => Some("is down"),
        }
    }
}

/// A broker that may keep its replicas.
#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub rack: Option<String>,
    pub state: State,
    /// The bytes that the broker can accept, or `None` if it does not report its disk space.
    pub room: Option<u64>,
}

/// The brokers that may hold replicas. Replicas on all others must move.
pub type Brokers = BTreeMap<i32, Broker>;

/// The requirements for the new replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlacementGoal {
    /// `None` keeps each partition's current number of replicas.
    pub replication_factor: Option<usize>,
    /// Whether all brokers should have the same load, even if that moves replicas that could stay.
    pub is_even: bool,
}

/// Computes a new assignment for `partitions`. `others` add to broker load but never move.
pub fn spread<K: Clone + Ord>(
    partitions: &Assignment<K>,
    others: &Assignment<K>,
    sizes: &BTreeMap<K, u64>,
    brokers: &Brokers,
    goal: PlacementGoal,
    name: impl Fn(&K) -> PartitionName,
) -> Result<Assignment<K>, TooFewBrokers<K>> {
    let wanted_count = |replicas: &[i32]| goal.replication_factor.unwrap_or(replicas.len());
    let to_partition = |key: &K, replicas: Vec<i32>| {
        let leader = replicas.first().copied();
        let size = sizes.get(key).copied().unwrap_or(0);
        Partition {
            name: name(key),
            leader,
            isr: replicas.clone(),
            replicas,
            size,
            ..Partition::default()
        }
    };

    let mut all: Vec<Partition> = others
        .iter()
        .map(|(key, replicas)| to_partition(key, replicas.clone()))
        .collect();

    // One replica more than there are brokers is enough to fail.
    all.extend(partitions.iter().map(|(key, old)| {
        to_partition(
            key,
            resize(old, wanted_count(old).clamp(1, brokers.len() + 1), brokers),
        )
    }));

    let mut cluster = Cluster::new(all);
    for (id, broker) in brokers {
        cluster.add(
            *id,
            cluster::Broker {
                rack: broker.rack.clone(),
                is_running: true,
                is_cordoned: false,
                directories: Some(Vec::new()),
            },
        );
    }

    let chosen: Vec<_> = partitions
        .iter()
        .filter_map(|(key, old)| Some((cluster.find(&name(key))?, key, old)))
        .collect();
    let layout = place(
        &cluster,
        &chosen.iter().map(|(at, ..)| *at).collect(),
        brokers,
        goal.is_even,
    );
    let mut assignment = Assignment::new();

    for (at, key, old) in chosen {
        let new: Vec<i32> = layout
            .replica_brokers(at)
            .map(|node| layout.nodes[node].id)
            .collect();
        let count = wanted_count(old);

        if new.len() != count || !new.iter().all(|id| brokers.contains_key(id)) {
            let obstacle = brokers
                .iter()
                .find(|(id, _)| count > 0 && !new.contains(id))
                .map(|(id, broker)| match broker.state {
                    State::Settled => format!(
                        "only added brokers get replicas, and not broker {id}; first decommission \
                         a broker that is gone"
                    ),
                    state => format!("broker {id} {}", state.obstacle().unwrap_or("is too full")),
                });

            let usable = brokers
                .keys()
                .filter(|id| count == 0 || new.contains(id))
                .count();
            return Err(TooFewBrokers {
                partition: key.clone(),
                count,
                usable,
                obstacle,
            });
        }

        assignment.insert(key.clone(), new);
    }

    Ok(assignment)
}

/// Returns `count` replicas. Additional ones get ids that no broker has.
fn resize(replicas: &[i32], count: usize, brokers: &Brokers) -> Vec<i32> {
    let mut replicas = replicas.to_vec();

    // Drop replicas in this order: those that are down (they may lack records), those that must
    // leave, those in the fullest rack, then from the end of the list.
    while replicas.len() > count {
        let in_rack = |broker: &Broker| {
            replicas
                .iter()
                .filter_map(|id| brokers.get(id))
                .filter(|other| other.rack == broker.rack)
                .count()
        };

        let rank = |at: &usize| {
            brokers
                .get(&replicas[*at])
                .map_or((false, usize::MAX), |broker| {
                    (broker.state == State::Down, in_rack(broker))
                })
        };
        let surplus = (0..replicas.len()).max_by_key(rank).unwrap_or_default();
        replicas.remove(surplus);
    }

    replicas
        .into_iter()
        .chain(i32::MIN..0)
        .take(count)
        .collect()
}

/// Plans the `chosen` partitions, without the safety rules for moves that nobody has requested.
fn place<'a>(
    cluster: &'a Cluster,
    chosen: &BTreeSet<usize>,
    brokers: &Brokers,
    is_even: bool,
) -> Layout<'a> {
    let gates = [LoadMetric::Bytes, LoadMetric::Replicas].map(|metric| {
        (
            metric,
            if is_even {
                Threshold::Active
            } else {
                Threshold::Off
            },
        )
    });

    let scope = PlanScope {
        due: cluster.losses(),
        gates: gates.into(),
        ..PlanScope::default()
    };
    let mut layout = Layout::new(cluster, &scope);
    layout.has_too_many_down = false;
    layout.pause = None;
    layout.reuses_space = false;
    for (at, part) in layout.parts.iter_mut().enumerate() {
        part.fixed = (!chosen.contains(&at)).then_some(Cause::Excluded);
    }

    for (&id, broker) in brokers {
        let node = layout.node(id);
        let is_drained =
            broker.state == State::Cordoned && layout.load_of(node, LoadMetric::Replicas) == 0;
        layout.nodes[node].obstacle = (broker.state == State::Down)
            .then_some(Cause::Down(id))
            .or(is_drained.then_some(Cause::Cordoned(id)));
        let space = &mut layout.spaces[node];
        space.is_open = broker.state == State::Open;
        if let Some(room) = broker.room {
            // `room` already excludes the reserve. With this capacity, no limit subtracts another.
            space.capacity = 1;
            space.free = i64::try_from(room).unwrap_or(i64::MAX);
        }
    }

    planner::place_replicas(&mut layout, &scope);

    // A full or cordoned broker may lose replicas, but must not gain leaders.
    for node in layout.nodes.iter_mut().filter(|node| {
        brokers
            .get(&node.id)
            .is_some_and(|broker| broker.state.obstacle().is_some())
    }) {
        node.obstacle.get_or_insert(Cause::Cordoned(node.id));
    }

    // Unless balancing load, change the preferred leader only if its replica was moved.
    for &at in chosen {
        if !is_even && layout.places(at)[0] == layout.volumes_before(at)[0] {
            layout.parts[at].fixed = Some(Cause::Excluded);
        }
    }

    planner::place_leaders(&mut layout, &scope);
    layout
}

#[cfg(test)]
mod tests;
