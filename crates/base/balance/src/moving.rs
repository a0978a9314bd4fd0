//! Checks a move against the current cluster state: whether it may start, and its progress.

use std::collections::BTreeMap;

use crate::cluster::{Cluster, Directory, Partition, PartitionName, StoredReplica};
use crate::layout::Layout;
use crate::planner::{Destination, Move};
use crate::reasons::{Cause, Reason};
use crate::volume::{self, MAX_USAGE_PERCENT};

/// The limit on concurrent moves, so that throttled replica lists fit in a config value.
const MAX_MOVES: usize = 500;

/// The concurrency slots that a move uses. A move of at most `SMALL_MOVE_BYTES` bytes uses only
/// one.
const SLOTS_PER_MOVE: usize = 20;
const SMALL_MOVE_BYTES: u64 = 1 << 20;

/// A move is cancelled when its destination volume exceeds this usage.
const CANCEL_DISK_USAGE_PERCENT: i64 = 97;

/// Limits the number of concurrent moves per sending and receiving broker.
pub(crate) struct MoveSlots {
    of_broker: usize,
    moves: usize,
    taken: BTreeMap<i32, usize>,
}

impl MoveSlots {
    pub(crate) fn new(max_moves: usize) -> MoveSlots {
        MoveSlots {
            of_broker: max_moves * SLOTS_PER_MOVE,
            moves: 0,
            taken: BTreeMap::new(),
        }
    }

    fn brokers(one: &Move, leader: Option<i32>) -> impl Iterator<Item = i32> {
        let sender = leader.filter(|_| {
            one.copies
                .iter()
                .any(|copy| !one.from.contains(&copy.broker))
        });
        one.copies.iter().map(|copy| copy.broker).chain(sender)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.moves == 0
    }

    pub(crate) fn has_capacity_for(&self, one: &Move, leader: Option<i32>) -> bool {
        self.moves < MAX_MOVES
            && MoveSlots::brokers(one, leader).all(|id| {
                self.taken
                    .get(&id)
                    .is_none_or(|taken| *taken < self.of_broker)
            })
    }

    /// Reserves slots for a move. `size` is `None` if the partition size is unknown.
    pub(crate) fn take(&mut self, one: &Move, leader: Option<i32>, size: Option<u64>) {
        self.moves += 1;
        for id in MoveSlots::brokers(one, leader) {
            *self.taken.entry(id).or_default() +=
                if size.is_some_and(|size| size <= SMALL_MOVE_BYTES) {
                    1
                } else {
                    SLOTS_PER_MOVE
                };
        }
    }
}

pub(crate) enum Blocker {
    Temporary(Cause),
    Permanent(Cause),
}

/// Returns a planned move's destination volumes, or why it cannot start yet. `outgoing` has
/// the bytes that blocked moves will take off each volume; see [`outgoing_bytes`].
pub(crate) fn may_begin(
    layout: &Layout<'_>,
    at: usize,
    one: &Move,
    outgoing: &BTreeMap<usize, i64>,
) -> Result<Vec<usize>, Blocker> {
    let cluster = layout.cluster;
    let partition = &layout.cluster.partitions[at];
    if partition.replicas != one.from || partition.target.is_some() {
        return Err(Blocker::Permanent(Cause::Changed));
    }
    if let Some(id) = find_recovered_broker(cluster, partition, one) {
        return Err(Blocker::Permanent(Cause::Returned(id)));
    }

    // The reasons before `Racks` are lost replicas and full volumes. They ignore most pauses.
    let obeys_pause = layout.has_too_many_down || one.reason >= Reason::Racks;
    match layout.pause.filter(|_| obeys_pause) {
        Some(cause @ Cause::Silent(_)) => return Err(Blocker::Temporary(cause)),
        Some(cause) => return Err(Blocker::Permanent(cause)),
        None => {}
    }

    let mut volumes = Vec::new();
    for Destination { broker, directory } in &one.copies {
        let node = layout
            .nodes
            .get(layout.node(*broker))
            .filter(|node| node.id == *broker)
            .ok_or(Blocker::Permanent(Cause::Down(*broker)))?;
        if let Some(cause @ (Cause::Down(_) | Cause::Cordoned(_))) = node.obstacle {
            return Err(Blocker::Permanent(cause));
        }

        // The plan relies on space that other moves may not have freed yet.
        let can_take_replica = |volume: &usize| {
            let space = &layout.spaces[*volume];
            let has_planned_directory = directory.as_ref().is_none_or(|path| {
                space
                    .directories
                    .iter()
                    .any(|directory| directory.path == *path && !directory.is_cordoned)
            });

            let room = match outgoing.get(volume) {
                _ if one.may_exceed_limit => space.room(MAX_USAGE_PERCENT),
                Some(bytes) => space
                    .room(layout.disk_limit.full())
                    .saturating_add(*bytes)
                    .min(space.room(layout.disk_limit.swap_percent())),
                None => space.room(layout.disk_limit.full()),
            };
            has_planned_directory
                && space.is_open
                && (space.capacity == 0 || room - space.leaving >= layout.parts[at].size)
        };

        volumes.push(
            node.volumes
                .iter()
                .copied()
                .find(can_take_replica)
                .ok_or(Blocker::Temporary(Cause::NoRoom))?,
        );
    }

    let blocker = if one.reason.is_replica_repair() {
        layout.repair_blocker(at)
    } else if one.copies.is_empty() {
        layout.reorder_blocker(at)
    } else if one
        .copies
        .iter()
        .all(|copy| one.from.contains(&copy.broker))
    {
        layout.dir_move_blocker(at)
    } else {
        layout.move_blocker(at)
    };
    blocker.map_or(Ok(volumes), |cause| Err(Blocker::Temporary(cause)))
}

/// Returns the bytes that the queued moves take off each volume, if all of them wait for space that
/// only they can free. Two volumes that swap replicas would otherwise wait for each other forever.
pub(crate) fn outgoing_bytes(layout: &Layout<'_>, queue: &[Move]) -> Option<BTreeMap<usize, i64>> {
    let mut outgoing = BTreeMap::new();
    for one in queue {
        let at = layout.cluster.find(&one.name)?;
        if !matches!(
            may_begin(layout, at, one, &BTreeMap::new()),
            Err(Blocker::Temporary(Cause::NoRoom))
        ) {
            return None;
        }
        for (volume, id) in layout.places(at).iter().zip(&one.from) {
            if !one.to.contains(id) || one.copies.iter().any(|copy| copy.broker == *id) {
                *outgoing.entry(*volume).or_default() += layout.parts[at].size;
            }
        }
    }

    layout
        .spaces
        .iter()
        .all(|space| space.leaving == 0)
        .then_some(outgoing)
}

fn find_recovered_broker(cluster: &Cluster, partition: &Partition, one: &Move) -> Option<i32> {
    one.lost
        .iter()
        .copied()
        .find(|id| cluster.loss(partition, *id).is_none())
}

/// Returns the partially copied replica on the destination broker.
fn find_destination_replica<'a>(
    cluster: &'a Cluster,
    at: usize,
    one: &Move,
    copy: &Destination,
) -> Option<(&'a Directory, &'a StoredReplica)> {
    // In a move within one broker, only the target directory holds the copy.
    let is_meant = |directory: &&Directory| {
        !one.from.contains(&copy.broker) || copy.directory.as_ref() == Some(&directory.path)
    };
    let mut directories = cluster.directories(copy.broker).iter().filter(is_meant);
    directories.find_map(|directory| {
        Some((
            directory,
            directory
                .replicas
                .iter()
                .find(|stored| stored.partition == at)?,
        ))
    })
}

pub(crate) fn bytes_copied(cluster: &Cluster, at: usize, one: &Move) -> Vec<u64> {
    one.copies
        .iter()
        .map(|copy| {
            find_destination_replica(cluster, at, one, copy).map_or(0, |(_, stored)| stored.size)
        })
        .collect()
}

/// Returns whether a reassignment is running and cancelling it would leave an in-sync replica.
pub(crate) fn may_cancel(cluster: &Cluster, partition: &Partition) -> bool {
    partition.target.is_some()
        && partition
            .isr
            .iter()
            .any(|id| partition.replicas.contains(id) && cluster.loss(partition, *id).is_none())
}

/// Returns the source directory of each log directory move. Moving the replica back there cancels
/// the move, unless that directory is cordoned.
pub(crate) fn source_dirs(
    cluster: &Cluster,
    at: usize,
    one: &Move,
) -> Vec<(PartitionName, i32, String)> {
    let directory_moves = one.copies.iter().filter(|copy| {
        find_destination_replica(cluster, at, one, copy).is_some_and(|(_, stored)| stored.is_future)
    });
    let to_source_dir = |copy: &Destination| {
        let has_replica = |directory: &&Directory| {
            directory
                .replicas
                .iter()
                .any(|stored| stored.partition == at && !stored.is_future)
        };
        let directory = cluster
            .directories(copy.broker)
            .iter()
            .find(has_replica)
            .filter(|directory| !directory.is_cordoned)?;
        Some((one.name.clone(), copy.broker, directory.path.clone()))
    };
    directory_moves.filter_map(to_source_dir).collect()
}

/// Returns the reason to cancel a running move, if it has failed or is no longer needed.
/// `is_awaited` says whether a broker may only be restarting.
pub(crate) fn should_cancel(
    cluster: &Cluster,
    at: usize,
    one: &Move,
    is_awaited: impl Fn(i32) -> bool,
) -> Option<Cause> {
    let partition = &cluster.partitions[at];
    let is_new = |copy: &Destination| !one.from.contains(&copy.broker);
    let failure = |copy: &Destination| match cluster
        .loss(partition, copy.broker)
        .filter(|_| is_new(copy))
    {
        Some(_) if is_awaited(copy.broker) => None,
        Some(Reason::BrokerDown(id)) => Some(Cause::Down(id)),
        Some(_) => Some(Cause::Failed(copy.broker)),
        None => {
            let (directory, _) = find_destination_replica(cluster, at, one, copy)
                .filter(|(_, stored)| is_new(copy) || stored.is_future)?;
            let volumes = volume::group_into_volumes(cluster.directories(copy.broker));
            let (volume, _) = volumes.iter().find(|(_, members)| {
                members
                    .iter()
                    .any(|candidate| candidate.path == directory.path)
            })?;
            (volume.free_bytes_up_to(CANCEL_DISK_USAGE_PERCENT) < 0)
                .then_some(Cause::Full(copy.broker))
        }
    };

    let failed = one.copies.iter().find_map(failure);

    // Prefer a new replica that is already in sync over an old one that just came back.
    let has_arrived = partition
        .isr
        .iter()
        .any(|id| !partition.replicas.contains(id));
    failed.or_else(|| {
        find_recovered_broker(cluster, partition, one)
            .filter(|_| !has_arrived)
            .map(Cause::Returned)
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveStage {
    Copying,
    /// The replicas are in place, and the preferred leader election is pending.
    Electing,
    Done,
    /// The move is neither running nor done, possibly because the metadata is stale.
    Missing(Cause),
}

/// Returns how far a started move has progressed, judging by the state of partition `at`.
pub(crate) fn stage(cluster: &Cluster, at: usize, one: &Move) -> MoveStage {
    let partition = &cluster.partitions[at];
    match &partition.target {
        Some(target) if *target == one.to => return MoveStage::Copying,
        None if partition.replicas == one.to => {}
        _ => return MoveStage::Missing(Cause::Changed),
    }

    for copy in one
        .copies
        .iter()
        .filter(|copy| one.from.contains(&copy.broker))
    {
        match find_destination_replica(cluster, at, one, copy) {
            Some((_, stored)) if stored.is_future => return MoveStage::Copying,
            Some(_) => {}
            None if !cluster.is_running(copy.broker) => {
                return MoveStage::Missing(Cause::Down(copy.broker));
            }
            // The broker is running, but its log directories are unknown.
            None if cluster.directories(copy.broker).is_empty() => return MoveStage::Copying,
            None => return MoveStage::Missing(Cause::Changed),
        }
    }

    // Only a replica in the ISR is ever elected.
    let preferred = one
        .to
        .first()
        .copied()
        .filter(|id| partition.isr.contains(id) && cluster.loss(partition, *id).is_none());

    if preferred.is_some() && partition.leader != preferred {
        MoveStage::Electing
    } else {
        MoveStage::Done
    }
}

/// Returns the loss that a move to `to` currently repairs, or else [`Reason::Resumed`].
pub(crate) fn reason_of_adopted_move(
    cluster: &Cluster,
    partition: &Partition,
    to: &[i32],
) -> Reason {
    partition
        .replicas
        .iter()
        .filter(|id| !to.contains(id))
        .find_map(|id| cluster.loss(partition, *id))
        .unwrap_or(Reason::Resumed)
}

/// Returns the running moves whose throttle configs have the balancer's marker.
pub(crate) fn find_balancer_moves(cluster: &Cluster) -> BTreeMap<usize, Move> {
    let under_way = |partition: &Partition| {
        let to = partition
            .target
            .clone()
            .unwrap_or_else(|| partition.replicas.clone());
        let added = to.iter().filter(|id| !partition.replicas.contains(id));
        let copies = added
            .map(|id| Destination {
                broker: *id,
                directory: None,
            })
            .collect();
        let reason = reason_of_adopted_move(cluster, partition, &to);

        Move {
            name: partition.name.clone(),
            from: partition.replicas.clone(),
            to,
            copies,
            reason,
            size: partition.size,
            lost: Vec::new(),
            may_exceed_limit: false,
        }
    };

    let reassigned = cluster
        .partitions
        .iter()
        .enumerate()
        .filter(|(_, partition)| partition.is_marked && partition.target.is_some());
    let mut moves: BTreeMap<usize, Move> = reassigned
        .map(|(at, partition)| (at, under_way(partition)))
        .collect();

    for (at, broker, directory) in cluster
        .future_replicas()
        .filter(|(at, ..)| cluster.partitions[*at].is_marked)
    {
        let one = moves
            .entry(at)
            .or_insert_with(|| under_way(&cluster.partitions[at]));
        if one.from.contains(&broker) && one.to.contains(&broker) {
            one.copies.push(Destination {
                broker,
                directory: Some(directory.path.clone()),
            });
        }
    }

    moves
}
