//! Reassigns given partitions while copying as little as possible. Does no I/O.
//!
//! A replica stays on its broker if that is allowed, and if the partition is spread evenly over the
//! racks. Otherwise its replacement takes the same position in the list. Among the possible
//! brokers, those in the rack with the fewest replicas of the partition are chosen first, and then
//! the one with the lowest load.
//!
//! Partitions up to a tenth of the average size are balanced by count, because they may grow and
//! are cheap to move. All others are balanced by bytes.
//!
//! Invariants:
//! - A partition's replica counts across usable racks differ by at most one.
//! - Only `Open` brokers receive replicas, and only up to their free space.
//! - The running time is O(partitions * brokers).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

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

/// Whether a partition is balanced by count or by bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Number,
    Bytes,
}

struct Partition {
    size: u64,
    measure: Measure,
    replicas: Vec<i32>,
}

impl Partition {
    fn weight(&self) -> u64 {
        if self.measure == Measure::Bytes { self.size } else { 1 }
    }
}

/// A broker's planned load so far.
struct BrokerLoad {
    /// A numeric id for the broker's rack.
    rack: Option<usize>,
    state: State,
    room: u64,
    /// The broker's total replica weight for each `Measure`.
    weights: [u64; 2],
    /// The number of partitions with this broker as preferred leader.
    leader_count: usize,
}

impl BrokerLoad {
    fn can_accept(&self, size: u64) -> bool {
        self.state == State::Open && self.room >= size
    }
}

/// How much load one move may shift between two brokers. The first limit never takes a broker past
/// the mean, so no move has to be compensated. The others handle large partitions.
#[derive(Clone, Copy)]
enum StepLimit {
    UpToMean,
    HalfOfGap,
    MostOfGap,
}

/// The maximum number of passes over the brokers per step limit. Later passes gain little.
const MAX_PASSES: usize = 8;

/// Brokers count as balanced if their bytes differ by less than `mean / TOLERANCE_DIVISOR`.
const TOLERANCE_DIVISOR: u64 = 20;

struct Planner {
    loads: BTreeMap<i32, BrokerLoad>,
}

/// Computes a new assignment for `partitions`. `others` add to broker load but never move.
pub fn spread<K: Clone + Ord>(
    partitions: &Assignment<K>,
    others: &Assignment<K>,
    sizes: &BTreeMap<K, u64>,
    brokers: &Brokers,
    wish: PlacementGoal,
) -> Result<Assignment<K>, TooFewBrokers<K>> {
    let all = partitions.iter().chain(others);
    let mut all: Vec<Partition> = all
        .map(|(name, replicas)| Partition {
            size: sizes.get(name).copied().unwrap_or(0),
            measure: Measure::Number,
            replicas: replicas.clone(),
        })
        .collect();
    let small = all.iter().map(|it| it.size).sum::<u64>() / (10 * all.len().max(1) as u64);
    let mut planner = Planner::new(brokers);
    for partition in &mut all {
        if partition.size > small {
            partition.measure = Measure::Bytes;
        }
        planner.add(partition);
    }
    all.truncate(partitions.len());

    // The large partitions come first, so that the small ones can fill the gaps.
    let mut order: Vec<_> = partitions.keys().enumerate().collect();
    order.sort_unstable_by_key(|(at, _)| (Reverse(all[*at].size), *at));
    for (at, name) in order {
        let partition = &mut all[at];
        let count = wish.replication_factor.unwrap_or(partition.replicas.len());
        planner.remove(partition);
        let placed = planner.place(partition, count);
        if placed.len() < count || count == 0 {
            let (usable, obstacle) = planner.count_eligible_brokers(partition);
            return Err(TooFewBrokers { partition: name.clone(), count, usable, obstacle });
        }
        planner.settle(partition, placed);
    }
    if wish.is_even {
        for measure in [Measure::Bytes, Measure::Number] {
            for step in [StepLimit::UpToMean, StepLimit::HalfOfGap, StepLimit::MostOfGap] {
                for _ in 0..MAX_PASSES {
                    if !planner.balance_replicas(&mut all, measure, step) {
                        break;
                    }
                }
            }
        }
    }
    // Unless balancing load, change the preferred leader only if its replica was moved.
    let has_lost_leader = |new: &Partition, old: &[i32]| new.replicas.first() != old.first();
    let free = all.iter_mut().zip(partitions.values()).filter(|(new, old)| wish.is_even || has_lost_leader(new, old));
    planner.balance_leaders(free.map(|(new, _)| new).collect());
    Ok(partitions.keys().cloned().zip(all.into_iter().map(|it| it.replicas)).collect())
}

impl Planner {
    fn new(brokers: &Brokers) -> Planner {
        let load = |broker: &Broker| BrokerLoad {
            rack: brokers.values().position(|other| other.rack.is_some() && other.rack == broker.rack),
            state: broker.state,
            room: broker.room.unwrap_or(u64::MAX),
            weights: [0; 2],
            leader_count: 0,
        };
        Planner { loads: brokers.iter().map(|(id, broker)| (*id, load(broker))).collect() }
    }

    fn add(&mut self, partition: &Partition) {
        for (at, id) in partition.replicas.iter().enumerate() {
            if let Some(load) = self.loads.get_mut(id) {
                load.weights[partition.measure as usize] += partition.weight();
                load.leader_count += usize::from(at == 0);
            }
        }
    }

    fn remove(&mut self, partition: &Partition) {
        for (at, id) in partition.replicas.iter().enumerate() {
            if let Some(load) = self.loads.get_mut(id) {
                load.weights[partition.measure as usize] -= partition.weight();
                load.leader_count -= usize::from(at == 0);
            }
        }
    }

    /// Assigns replicas to a partition and adds its load back. A removed replica frees no space,
    /// because it is deleted only after the move completes.
    fn settle(&mut self, partition: &mut Partition, replicas: Vec<i32>) {
        for id in replicas.iter().filter(|id| !partition.replicas.contains(id)) {
            if let Some(load) = self.loads.get_mut(id) {
                load.room -= partition.size;
            }
        }
        partition.replicas = replicas;
        self.add(partition);
    }

    fn weight(&self, id: i32, measure: Measure) -> u64 {
        self.loads.get(&id).map_or(0, |load| load.weights[measure as usize])
    }

    fn rack(&self, id: i32) -> Option<usize> {
        self.loads.get(&id)?.rack
    }

    fn is_down(&self, id: i32) -> bool {
        self.loads.get(&id).is_some_and(|load| load.state == State::Down)
    }

    /// Returns how many of the other replicas are in the same rack as the broker.
    fn rack_count(&self, places: &[Option<i32>], id: i32) -> usize {
        let Some(rack) = self.rack(id) else { return 0 };
        places.iter().flatten().filter(|other| **other != id && self.rack(**other) == Some(rack)).count()
    }

    /// Returns the number of eligible brokers, and the reason for the first ineligible broker.
    fn count_eligible_brokers(&self, partition: &Partition) -> (usize, Option<String>) {
        let unusable: Vec<_> =
            self.loads.iter().filter(|(id, load)| !partition.replicas.contains(id) && !load.can_accept(partition.size)).collect();
        let obstacle = unusable.first().map(|(id, load)| match load.state {
            State::Settled => format!("only added brokers get replicas, and not broker {id}; first decommission a broker that is gone"),
            state => format!("broker {id} {}", state.obstacle().unwrap_or("is too full")),
        });
        (self.loads.len() - unusable.len(), obstacle)
    }

    /// Returns the best broker for an unfilled position in the replica list.
    fn best_broker(&self, partition: &Partition, places: &[Option<i32>], at: usize) -> Option<i32> {
        let racks: Vec<usize> = places.iter().flatten().filter_map(|id| self.rack(*id)).collect();
        let counts_firsts = at == 0 && partition.measure == Measure::Number;
        let rank = |(id, load): (&i32, &BrokerLoad)| {
            let is_new = !partition.replicas.contains(id);
            if places.contains(&Some(*id)) || (is_new && !load.can_accept(partition.size)) {
                return None;
            }
            let rack_count = racks.iter().filter(|rack| Some(**rack) == load.rack).count();
            let leader_count = if counts_firsts { load.leader_count } else { 0 };
            Some((rack_count, load.state == State::Down, is_new, leader_count, load.weights[partition.measure as usize], *id))
        };
        self.loads.iter().filter_map(rank).min().map(|(.., id)| id)
    }

    /// Returns `count` brokers for the partition, or fewer if there are not enough.
    fn place(&self, partition: &Partition, count: usize) -> Vec<i32> {
        if count > self.loads.len() {
            return Vec::new();
        }
        let mut places: Vec<Option<i32>> = partition.replicas.iter().map(|id| self.loads.contains_key(id).then_some(*id)).collect();
        // Drop surplus replicas in this order: replicas that are down (they may lack records),
        // unfilled positions, replicas in the fullest rack, then from the end of the list.
        while places.len() > count {
            let spare = |at: &usize| places[*at].map_or((false, usize::MAX), |id| (self.is_down(id), self.rack_count(&places, id)));
            let gone = (0..places.len()).max_by_key(spare).unwrap_or_default();
            places.remove(gone);
        }
        places.resize(count, None);
        while let Some(at) = places.iter().position(Option::is_none) {
            let Some(best_broker) = self.best_broker(partition, &places, at) else { return Vec::new() };
            places[at] = Some(best_broker);
        }
        // The loop terminates because each iteration moves a replica to an emptier rack.
        loop {
            let moves = (0..count).filter_map(|at| {
                let from = places[at].filter(|id| self.rack_count(&places, *id) > 0)?;
                let mut others = places.clone();
                others[at] = None;
                let to = self.best_broker(partition, &others, at)?;
                (self.rack_count(&others, to) < self.rack_count(&others, from) && !self.is_down(to)).then_some((at, from, to))
            });
            let chosen = moves.max_by_key(|(at, from, _)| {
                (self.rack_count(&places, *from), self.is_down(*from), *at != 0, self.weight(*from, partition.measure))
            });
            let Some((at, _, to)) = chosen else { return places.into_iter().flatten().collect() };
            places[at] = Some(to);
        }
    }

    /// Returns whether broker `to` can replace `from` without worsening the rack spread.
    fn can_replace(&self, partition: &Partition, from: i32, to: i32) -> bool {
        #[cfg(test)]
        crate::tests::count_visit();
        let rack_count = |id: i32| {
            let rack = self.rack(id);
            partition.replicas.iter().filter(|other| **other != from && rack.is_some() && self.rack(**other) == rack).count()
        };
        let has_room = || self.loads.get(&to).is_some_and(|load| load.can_accept(partition.size));
        partition.replicas.contains(&from) && !partition.replicas.contains(&to) && rack_count(to) <= rack_count(from) && has_room()
    }

    /// Moves single replicas from the fullest brokers to the emptiest, each time the largest one
    /// that the step allows. Returns whether any has moved.
    fn balance_replicas(&mut self, partitions: &mut [Partition], measure: Measure, step: StepLimit) -> bool {
        // The replicas of each broker, from light to heavy.
        let mut shelves: BTreeMap<i32, Vec<(u64, usize)>> = BTreeMap::new();
        for (at, partition) in partitions.iter().enumerate().filter(|(_, it)| it.measure == measure) {
            partition.replicas.iter().for_each(|id| shelves.entry(*id).or_default().push((partition.weight(), at)));
        }
        shelves.values_mut().for_each(|shelf| shelf.sort_unstable());
        let running = self.loads.keys().copied().filter(|id| !self.is_down(*id));
        let mut by_weight: BTreeSet<(u64, i32)> = running.map(|id| (self.weight(id, measure), id)).collect();
        let mean = by_weight.iter().map(|(weight, _)| weight).sum::<u64>() / by_weight.len().max(1) as u64;
        let tolerance = if measure == Measure::Bytes { mean / TOLERANCE_DIVISOR } else { 1 };
        // Each pair of brokers scans the candidates only once, which keeps the cost linear.
        let mut cursors: BTreeMap<(i32, i32), usize> = BTreeMap::new();
        let mut has_moved = false;
        while let Some((low, to)) = by_weight.pop_first() {
            if self.loads.get(&to).is_none_or(|load| load.state != State::Open) {
                continue;
            }
            let mut fuller = by_weight.iter().rev().take_while(|(high, _)| high - low > tolerance);
            let found = fuller.find_map(|&(high, from)| {
                let limit = match step {
                    StepLimit::UpToMean => high.saturating_sub(mean).min(mean.saturating_sub(low)),
                    StepLimit::HalfOfGap => (high - low) / 2,
                    StepLimit::MostOfGap => (high - low) * 3 / 4,
                };
                let shelf = shelves.get(&from)?;
                let cursor = cursors.entry((from, to)).or_insert(shelf.len());
                let end = shelf[..*cursor].partition_point(|(weight, _)| *weight <= limit);
                let position = shelf[..end].iter().rposition(|(_, at)| self.can_replace(&partitions[*at], from, to));
                *cursor = position.unwrap_or(0);
                Some((high, from, shelf[position?].1))
            });
            let Some((high, from, at)) = found else { continue };
            let partition = &mut partitions[at];
            let replicas = partition.replicas.iter().map(|id| if *id == from { to } else { *id }).collect();
            self.remove(partition);
            self.settle(partition, replicas);
            by_weight.remove(&(high, from));
            by_weight.insert((high - partition.weight(), from));
            by_weight.insert((low + partition.weight(), to));
            has_moved = true;
        }
        has_moved
    }

    /// Balances preferred leaders by reordering replicas, until each leader's broker leads at most
    /// one more partition than any eligible follower's broker.
    fn balance_leaders(&mut self, mut partitions: Vec<&mut Partition>) {
        // The first rounds close only wide gaps, so that few partitions change their leader twice.
        let mut gap = partitions.len().max(2);
        loop {
            let mut has_changed = false;
            for partition in &mut partitions {
                #[cfg(test)]
                crate::tests::count_visit();
                let leader_count = |id: &i32| self.loads.get(id).map_or(0, |load| load.leader_count);
                let may_lead = |id: &i32| self.loads.get(id).is_some_and(|load| load.state.obstacle().is_none());
                let others = partition.replicas.iter().enumerate().skip(1).filter(|(_, id)| may_lead(id));
                let Some((fewest, at)) = others.map(|(at, id)| (leader_count(id), at)).min() else { continue };
                if leader_count(&partition.replicas[0]) >= fewest + gap {
                    self.remove(partition);
                    partition.replicas.swap(0, at);
                    self.add(partition);
                    has_changed = true;
                }
            }
            if gap == 2 && !has_changed {
                return;
            }
            gap = (gap / 4).max(2);
        }
    }
}

#[cfg(test)]
mod tests;
