//! The projected replica placement after all running and planned moves, and the move constraints.
//!
//! Brokers, volumes and partitions are identified by index, and a replica by its volume's index.
//! Each broker has an extra volume, at its own index, for replicas in an unknown directory.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::band::{BalancedRange, TINY_BYTES, Threshold, UNIT_WEIGHT};
use crate::cluster::{Cluster, Directory, PartitionName};
use crate::reasons::{Cause, LoadMetric, Reason};
use crate::volume::{self, DiskLimit};

/// The cap on reported sizes and rates, so that sums cannot overflow.
const MAX_LOAD: u64 = 1 << 43;

/// The constraints on what a plan may change.
#[derive(Clone, Debug, Default)]
pub struct PlanScope {
    /// Whether the plan is limited to reordering replicas and electing leaders.
    pub(crate) is_leaders_only: bool,
    pub(crate) disk_limit: DiskLimit,
    /// The broker and disk failures that have lasted long enough to replace their replicas.
    pub(crate) due: BTreeSet<Reason>,
    pub(crate) gates: BTreeMap<LoadMetric, Threshold>,
    /// The partitions that the balancer is moving.
    pub(crate) own: BTreeSet<PartitionName>,
    /// Recently moved partitions, which are exempt from load balancing.
    pub(crate) cooling_down: BTreeSet<PartitionName>,
    /// Partitions that are backing off after a failed move.
    pub(crate) barred: BTreeSet<PartitionName>,
    /// (partition, destination broker) pairs that the cluster rejected. These are tried last.
    pub(crate) refusing: BTreeSet<(PartitionName, i32)>,
    /// Brokers already freeing disk space, which continue even below the trigger threshold.
    pub(crate) freeing_space: BTreeSet<i32>,
    /// The bytes of moved replicas awaiting deletion, by broker and log directory.
    pub(crate) undeleted: BTreeMap<(i32, String), u64>,
}

impl PlanScope {
    /// Returns the scope for a plan that only detects significant skew.
    pub fn skew_detection_only() -> PlanScope {
        let high_threshold_metrics = [
            LoadMetric::LeaderTraffic,
            LoadMetric::Bytes,
            LoadMetric::Traffic,
            LoadMetric::Replicas,
            LoadMetric::Directories,
        ];
        let gates = high_threshold_metrics
            .map(|measure| (measure, Threshold::High))
            .into_iter()
            .chain([(LoadMetric::Leaders, Threshold::Active)]);
        PlanScope {
            gates: gates.collect(),
            ..PlanScope::default()
        }
    }

    pub(crate) fn threshold_for(&self, measure: LoadMetric) -> Threshold {
        self.gates.get(&measure).copied().unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) rack: Option<usize>,
    /// Why the broker is excluded from balancing. Brokers that are not excluded are called peers.
    pub(crate) obstacle: Option<Cause>,
    pub(crate) volumes: Vec<usize>,
    /// The broker's bytes, traffic and replica count.
    loads: [i64; 3],
}

#[derive(Clone, Debug)]
pub(crate) struct VolumeState<'a> {
    pub(crate) node: usize,
    pub(crate) directories: Vec<&'a Directory>,
    /// The volume's size in bytes, or 0 if unknown.
    pub(crate) capacity: i64,
    pub(crate) free: i64,
    /// The part of `free` that running moves have not released yet.
    pub(crate) leaving: i64,
    pub(crate) is_open: bool,
}

impl VolumeState<'_> {
    /// Returns how many more bytes fit before the volume is `percent` full.
    pub(crate) fn room(&self, percent: i64) -> i64 {
        if self.capacity == 0 {
            i64::MAX
        } else {
            volume::bytes_below_limit(self.capacity, self.free, percent)
        }
    }

    /// Returns the volume's usage in per mille.
    pub(crate) fn fullness(&self) -> i64 {
        1000 - (i128::from(self.free) * 1000 / i128::from(self.capacity.max(1))).clamp(-1000, 1000)
            as i64
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionState {
    /// The index range of the partition's replicas in `slots`.
    start: usize,
    end: usize,
    pub(crate) size: i64,
    pub(crate) rate: i64,
    /// Why the plan must not change this partition.
    pub(crate) fixed: Option<Cause>,
    pub(crate) out_of_sync: usize,
    /// Why this partition is exempt from load-balancing moves.
    pub(crate) exemption: Option<Cause>,
    /// Whether the plan restores `min.insync.replicas`, for which it may exceed the disk limit.
    pub(crate) is_urgent: bool,
    pub(crate) copied_for: Option<Reason>,
    pub(crate) reordered_for: Option<LoadMetric>,
}

#[derive(Clone)]
pub(crate) struct Layout<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) disk_limit: DiskLimit,
    pub(crate) nodes: Vec<Node>,
    pub(crate) spaces: Vec<VolumeState<'a>>,
    pub(crate) parts: Vec<PartitionState>,
    slots: Vec<usize>,
    /// The original replica placement: a copy of `slots` from before planning.
    origin: Rc<[usize]>,
    /// The size up to which a partition is cheap to move, and is used to balance replica counts.
    pub(crate) small: i64,
    pub(crate) has_too_many_down: bool,
    pub(crate) has_other_moves: bool,
    /// Why balancing is paused, so that only lost replicas and full volumes are handled.
    pub(crate) pause: Option<Cause>,
    /// Whether a move may rely on space that another frees. Not so if all moves start at once.
    pub(crate) reuses_space: bool,
    /// The number of changes so far.
    pub(crate) changes: usize,
}

/// Returns the brokers and the volumes. Volume `i`, for each broker index `i`, is a placeholder of
/// unknown size that stands for the broker when the real volume is not known.
fn build_nodes_and_volumes(cluster: &Cluster) -> (Vec<Node>, Vec<VolumeState<'_>>) {
    let racks: BTreeSet<&str> = cluster
        .brokers
        .values()
        .filter_map(|broker| broker.rack.as_deref())
        .collect();

    let placeholder = |node| VolumeState {
        node,
        directories: Vec::new(),
        capacity: 0,
        free: 0,
        leaving: 0,
        is_open: true,
    };

    let mut nodes = Vec::new();
    let mut spaces = (0..cluster.brokers.len())
        .map(placeholder)
        .collect::<Vec<_>>();
    for (node, (&id, broker)) in cluster.brokers.iter().enumerate() {
        let directories = cluster.directories(id);
        let first_volume = spaces.len();

        for (volume, directories) in volume::group_into_volumes(directories) {
            let is_open = directories.iter().any(|directory| !directory.is_cordoned);
            spaces.push(VolumeState {
                node,
                directories,
                capacity: volume.capacity(),
                free: volume.free(),
                leaving: 0,
                is_open,
            });
        }

        let obstacle = if !broker.is_running {
            Some(Cause::Down(id))
        } else if broker.is_cordoned {
            Some(Cause::Cordoned(id))
        } else if broker.directories.is_none() {
            Some(Cause::Silent(id))
        } else if !directories.is_empty()
            && directories
                .iter()
                .all(|directory| directory.is_cordoned || directory.is_offline)
        {
            Some(Cause::Cordoned(id))
        } else if directories.iter().any(|directory| directory.is_offline) {
            Some(Cause::Failed(id))
        } else {
            // Exclude a broker without a rack, since rack awareness cannot be guaranteed for it.
            (broker.rack.is_none() && !racks.is_empty()).then_some(Cause::NoRack(id))
        };

        let volumes = if spaces.len() == first_volume {
            vec![node]
        } else {
            (first_volume..spaces.len()).collect()
        };
        let rack = racks
            .iter()
            .position(|rack| Some(*rack) == broker.rack.as_deref());
        nodes.push(Node {
            id,
            rack,
            obstacle,
            volumes,
            loads: [0; 3],
        });
    }

    (nodes, spaces)
}

impl<'a> Layout<'a> {
    pub(crate) fn new(cluster: &'a Cluster, scope: &PlanScope) -> Layout<'a> {
        let (nodes, spaces) = build_nodes_and_volumes(cluster);
        let losses = cluster.losses();
        let mut layout = Layout {
            cluster,
            disk_limit: scope.disk_limit,
            nodes,
            spaces,
            parts: Vec::with_capacity(cluster.partitions.len()),
            slots: Vec::new(),
            origin: Rc::from([]),
            small: 0,
            has_too_many_down: cluster.has_too_many_down(&losses),
            has_other_moves: false,
            pause: None,
            reuses_space: true,
            changes: 0,
        };

        for loss in &losses {
            if let Reason::DiskFailed(id) = *loss {
                let node = layout.node(id);
                layout.nodes[node].obstacle.get_or_insert(Cause::Failed(id));
            }
        }

        layout.add_partitions();
        layout.add_directories(scope);
        layout.origin = layout.slots.as_slice().into();
        // A tenth of the mean partition size.
        layout.small = (layout.parts.iter().map(|part| part.size).sum::<i64>()
            / (10 * layout.parts.len().max(1) as i64))
            .max(TINY_BYTES);

        let mut moving = layout
            .parts
            .iter()
            .zip(&cluster.partitions)
            .filter(|(part, _)| part.fixed == Some(Cause::Moving));
        let has_other_moves = moving.any(|(_, partition)| !scope.own.contains(&partition.name));
        layout.has_other_moves = has_other_moves;

        // A broker that went down only recently suggests a rolling restart.
        let restarting = losses
            .iter()
            .filter(|loss| !scope.due.contains(loss))
            .find_map(|loss| match loss {
                Reason::BrokerDown(id) => Some(Cause::Down(*id)),
                _ => None,
            });

        let led = cluster
            .partitions
            .iter()
            .filter(|partition| partition.leader.is_some());
        let mut receivers = led.flat_map(|partition| {
            partition
                .target
                .iter()
                .flatten()
                .filter(|id| !partition.replicas.contains(id))
        });
        let down_receiver = receivers
            .find(|id| !cluster.is_running(**id))
            .map(|id| Cause::Down(*id));
        let silent = layout
            .nodes
            .iter()
            .filter_map(|node| node.obstacle)
            .find(|cause| matches!(cause, Cause::Silent(_)));
        layout.pause = layout
            .has_too_many_down
            .then_some(Cause::TooManyDown)
            .or(restarting)
            .or(has_other_moves.then_some(Cause::OthersMove))
            .or(down_receiver)
            .or(silent);

        for (names, cause) in [(&scope.own, Cause::Moving), (&scope.barred, Cause::Refused)] {
            for at in names.iter().filter_map(|name| cluster.find(name)) {
                layout.parts[at].fixed.get_or_insert(cause);
            }
        }

        scope
            .cooling_down
            .iter()
            .filter_map(|name| cluster.find(name))
            .for_each(|at| _ = layout.parts[at].exemption.get_or_insert(Cause::Cooldown));
        layout
    }

    fn add_partitions(&mut self) {
        for (at, partition) in self.cluster.partitions.iter().enumerate() {
            let start = self.slots.len();
            let mut out_of_sync = 0;
            for id in partition.target.as_ref().unwrap_or(&partition.replicas) {
                let node = self.node(*id);
                let is_lost = self.nodes[node].obstacle == Some(Cause::Down(*id))
                    || partition.offline.contains(id);
                out_of_sync += usize::from(is_lost || !partition.isr.contains(id));
                self.slots.push(node);
            }

            let has_leader = partition
                .leader
                .is_some_and(|id| self.cluster.loss(partition, id).is_none());
            let fixed = if partition.target.is_some() {
                Some(Cause::Moving)
            } else {
                (!has_leader).then_some(Cause::NoLeader)
            };
            let size = partition.size.min(MAX_LOAD) as i64;
            let rate = partition.rate.min(MAX_LOAD) as i64;
            let exemption = partition.is_excluded.then_some(Cause::Excluded);

            self.parts.push(PartitionState {
                start,
                end: self.slots.len(),
                size,
                rate,
                fixed,
                out_of_sync,
                exemption,
                ..PartitionState::default()
            });
            (start..self.slots.len()).for_each(|slot| self.load(at, self.slots[slot], 1));
        }
    }

    /// Finds each replica's volume, and accounts for the space of running moves.
    fn add_directories(&mut self, scope: &PlanScope) {
        let mut future_replicas = Vec::new();
        // Skip the placeholder volumes, which come first and have no directories.
        for volume in self.nodes.len()..self.spaces.len() {
            let VolumeState {
                node, directories, ..
            } = self.spaces[volume].clone();
            let id = self.nodes[node].id;
            let undeleted = scope
                .undeleted
                .get(&(id, directories[0].path.clone()))
                .copied()
                .unwrap_or(0);
            self.will_clear(volume, undeleted.min(MAX_LOAD) as i64);

            for stored in directories.iter().flat_map(|directory| &directory.replicas) {
                let part = self.parts[stored.partition];
                let size = stored.size.min(MAX_LOAD) as i64;
                let is_current_replica = || {
                    self.cluster.partitions[stored.partition]
                        .replicas
                        .contains(&id)
                };

                match self.slot(stored.partition, node) {
                    Some(slot) if stored.is_future => {
                        future_replicas.push((slot, volume, part.size, size))
                    }
                    Some(slot) => {
                        self.slots[slot] = volume;
                        if part.fixed == Some(Cause::Moving) && !is_current_replica() {
                            self.spaces[volume].free -= part.size - size;
                        }
                    }
                    None => self.will_clear(volume, size),
                }
            }
        }

        for (slot, volume, size, copied) in future_replicas {
            self.will_clear(self.slots[slot], size);
            self.spaces[volume].free -= size - copied;
            self.slots[slot] = volume;
        }

        for (at, partition) in self
            .cluster
            .partitions
            .iter()
            .enumerate()
            .filter(|(_, partition)| partition.target.is_some())
        {
            for slot in self.parts[at].start..self.parts[at].end {
                // A slot that is also a broker index is a placeholder volume. For a new replica,
                // that means that the broker has not created it yet.
                let Some(node) = self
                    .nodes
                    .get(self.slots[slot])
                    .filter(|node| !partition.replicas.contains(&node.id))
                else {
                    continue;
                };

                if let Some(volume) = node
                    .volumes
                    .iter()
                    .copied()
                    .min_by_key(|volume| self.spaces[*volume].fullness())
                {
                    self.spaces[volume].free -= self.parts[at].size;
                    self.slots[slot] = volume;
                }
            }
        }

        self.cluster
            .future_replicas()
            .for_each(|(at, ..)| self.parts[at].fixed = Some(Cause::Moving));
    }

    fn will_clear(&mut self, volume: usize, size: i64) {
        self.spaces[volume].free += size;
        self.spaces[volume].leaving += size;
    }

    /// Returns the index of a broker, which must exist.
    pub(crate) fn node(&self, id: i32) -> usize {
        self.nodes.partition_point(|node| node.id < id)
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].obstacle.is_none())
    }

    /// Returns the volumes of a partition's replicas.
    pub(crate) fn places(&self, at: usize) -> &[usize] {
        &self.slots[self.parts[at].start..self.parts[at].end]
    }

    pub(crate) fn volumes_before(&self, at: usize) -> &[usize] {
        &self.origin[self.parts[at].start..self.parts[at].end]
    }

    pub(crate) fn replica_brokers(&self, at: usize) -> impl Iterator<Item = usize> {
        self.places(at)
            .iter()
            .map(|volume| self.spaces[*volume].node)
    }

    pub(crate) fn holds(&self, at: usize, node: usize) -> bool {
        self.replica_brokers(at).any(|holder| holder == node)
    }

    fn slot(&self, at: usize, node: usize) -> Option<usize> {
        Some(self.parts[at].start + self.replica_brokers(at).position(|holder| holder == node)?)
    }

    pub(crate) fn preferred(&self, at: usize) -> usize {
        self.spaces[self.slots[self.parts[at].start]].node
    }

    /// Returns the load that one replica (or the leader, for leader metrics) contributes.
    pub(crate) fn weight(&self, at: usize, measure: LoadMetric) -> i64 {
        match measure {
            LoadMetric::Bytes | LoadMetric::Directories => self.parts[at].size,
            LoadMetric::Traffic | LoadMetric::LeaderTraffic => self.parts[at].rate,
            LoadMetric::Replicas | LoadMetric::Leaders => UNIT_WEIGHT,
        }
    }

    /// Returns a broker's bytes, traffic or replicas.
    pub(crate) fn load_of(&self, node: usize, measure: LoadMetric) -> i64 {
        let [bytes, traffic, replicas] = self.nodes[node].loads;
        match measure {
            LoadMetric::Traffic => traffic,
            LoadMetric::Replicas => replicas,
            _ => bytes,
        }
    }

    pub(crate) fn band(&self, measure: LoadMetric) -> BalancedRange {
        BalancedRange::from_loads(
            measure,
            self.peers().map(|node| self.load_of(node, measure)),
        )
    }

    fn load(&mut self, at: usize, node: usize, sign: i64) {
        let PartitionState { size, rate, .. } = self.parts[at];
        let loads = &mut self.nodes[node].loads;
        *loads = [
            loads[0] + sign * size,
            loads[1] + sign * rate,
            loads[2] + sign * UNIT_WEIGHT,
        ];
    }

    /// Returns what blocks replacing the partition's lost replica, if anything.
    pub(crate) fn repair_blocker(&self, at: usize) -> Option<Cause> {
        self.parts[at]
            .fixed
            .or(self.cluster.partitions[at].unthrottled)
    }

    /// Returns what blocks changing the partition's leader, if anything.
    pub(crate) fn reorder_blocker(&self, at: usize) -> Option<Cause> {
        self.parts[at]
            .fixed
            .or((self.parts[at].out_of_sync > 0).then_some(Cause::OutOfSync))
    }

    /// Returns what blocks a log directory move of the partition, if anything.
    pub(crate) fn dir_move_blocker(&self, at: usize) -> Option<Cause> {
        self.reorder_blocker(at).or(self.repair_blocker(at))
    }

    /// Returns what blocks an inter-broker move, if anything. Adding a replica can raise the
    /// effective `min.insync.replicas` before it is in sync, which would fail `acks=all` writes.
    pub(crate) fn move_blocker(&self, at: usize) -> Option<Cause> {
        self.dir_move_blocker(at).or(
            (self.places(at).len() < self.cluster.partitions[at].min_isr).then_some(Cause::MinIsr),
        )
    }

    /// Counts the partition's replicas in `rack`, excluding broker `except`.
    pub(crate) fn rack_count(&self, at: usize, except: usize, rack: Option<usize>) -> usize {
        if rack.is_none() {
            0
        } else {
            self.replica_brokers(at)
                .filter(|node| *node != except && self.nodes[*node].rack == rack)
                .count()
        }
    }

    /// Returns whether a replica can go to this rack without worsening the spread.
    pub(crate) fn keeps_rack_spread(&self, at: usize, from: usize, rack: Option<usize>) -> bool {
        let own = self.nodes[from].rack;
        rack == own || self.rack_count(at, from, rack) <= self.rack_count(at, from, own)
    }

    /// Returns a volume of the broker that stays within `percent` usage with the replica: its
    /// current volume, or else the emptiest.
    pub(crate) fn volume_for(&self, at: usize, node: usize, percent: i64) -> Option<usize> {
        let has_room = |volume: &usize| {
            self.spaces[*volume].is_open
                && self.spaces[*volume].room(percent) >= self.parts[at].size
        };
        match self.nodes[node].volumes.as_slice() {
            [only] => Some(*only).filter(has_room),
            all => all.iter().copied().filter(has_room).min_by_key(|volume| {
                (
                    !self.volumes_before(at).contains(volume),
                    self.spaces[*volume].fullness(),
                )
            }),
        }
    }

    /// Returns the destination volume for a load-balancing move, if the move is allowed.
    pub(crate) fn target_volume(&self, at: usize, from: usize, to: usize) -> Option<usize> {
        #[cfg(test)]
        crate::tests::count_visit();
        let is_possible = self.holds(at, from)
            && !self.holds(at, to)
            && self.keeps_rack_spread(at, from, self.nodes[to].rack);
        if is_possible {
            self.volume_for(at, to, self.disk_limit.target_percent())
        } else {
            None
        }
    }

    /// Moves a partition's replica from a broker to a volume. It keeps its position in the list.
    pub(crate) fn relocate(&mut self, at: usize, from: usize, volume: usize, reason: Reason) {
        let Some(slot) = self.slot(at, from) else {
            return;
        };
        let size = self.parts[at].size;
        for (volume, freed) in [(self.slots[slot], size), (volume, -size)] {
            if self.reuses_space || !self.volumes_before(at).contains(&volume) {
                self.spaces[volume].free += freed;
            }
        }
        self.load(at, from, -1);
        self.load(at, self.spaces[volume].node, 1);
        self.slots[slot] = volume;
        self.parts[at].copied_for = Some(
            self.parts[at]
                .copied_for
                .map_or(reason, |earlier| earlier.min(reason)),
        );
        self.changes += 1;
    }

    pub(crate) fn set_preferred_leader(&mut self, at: usize, node: usize, measure: LoadMetric) {
        let Some(slot) = self.slot(at, node) else {
            return;
        };
        self.slots.swap(self.parts[at].start, slot);
        self.parts[at].reordered_for = Some(measure);
        self.changes += 1;
    }
}
