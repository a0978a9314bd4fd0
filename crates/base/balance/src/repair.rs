//! The planning steps that protect data: replace lost replicas, free space on full volumes, and
//! restore rack awareness. Each returns the problems that it could not fix.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::band::TINY_BYTES;
use crate::layout::{Layout, PlanScope};
use crate::reasons::{Cause, LoadMetric, Reason};
use crate::volume::MAX_USAGE_PERCENT;

/// Each unfixed problem, its cause, and the affected partition, if any.
pub(crate) type UnfixedProblems = Vec<(Reason, Cause, Option<usize>)>;

/// Returns the load used to rank a broker as a destination for the partition.
fn load(layout: &Layout<'_>, at: usize, node: usize) -> i64 {
    layout.load_of(
        node,
        if layout.parts[at].size > layout.small {
            LoadMetric::Bytes
        } else {
            LoadMetric::Replicas
        },
    )
}

/// Returns whether the partition rejects `acks=all` until a replica is replaced. A broker that is
/// not yet treated as failed counts as a replica, since it may only be restarting.
fn is_below_min_isr(layout: &Layout<'_>, scope: &PlanScope, at: usize) -> bool {
    let partition = &layout.cluster.partitions[at];
    let remains = |node: &usize| {
        layout
            .cluster
            .loss(partition, layout.nodes[*node].id)
            .is_none_or(|loss| !scope.due.contains(&loss))
    };
    layout.replica_brokers(at).filter(remains).count() < partition.min_isr
}

/// Replaces the replicas on dead brokers and failed disks.
pub(crate) fn replace_lost_replicas(layout: &mut Layout<'_>, scope: &PlanScope) -> UnfixedProblems {
    let cluster = layout.cluster;
    let mut lost = Vec::new();
    for at in (0..layout.parts.len()).filter(|at| layout.parts[*at].out_of_sync > 0) {
        lost.extend(layout.replica_brokers(at).filter_map(|node| {
            Some((
                at,
                node,
                cluster.loss(&cluster.partitions[at], layout.nodes[node].id)?,
            ))
        }));
    }

    // Space goes to partitions that reject writes, then to the smallest ISRs, then to large
    // partitions, so that small ones fill the gaps.
    lost.sort_by_cached_key(|(at, ..)| {
        (
            !is_below_min_isr(layout, scope, *at),
            cluster.partitions[*at].isr.len(),
            Reverse(layout.parts[*at].size),
        )
    });

    let mut unfixed = UnfixedProblems::new();
    for (at, from, reason) in lost {
        let wait = if layout.has_too_many_down {
            Some(Cause::TooManyDown)
        } else {
            (!scope.due.contains(&reason)).then_some(Cause::Waiting)
        };

        match wait
            .or(layout.repair_blocker(at))
            .map_or_else(|| find_replacement_volume(layout, scope, at, from), Err)
        {
            Ok(volume) => {
                layout.parts[at].is_urgent |= is_below_min_isr(layout, scope, at);
                layout.relocate(at, from, volume, reason);
                layout.parts[at].out_of_sync -= 1;
            }
            Err(cause) => unfixed.push((reason, cause, Some(at))),
        }
    }

    unfixed
}

/// Returns the best volume for replacing a lost replica. A shared rack or a suspect broker is
/// better than under-replication. A full volume is not, because it stops all of its partitions.
fn find_replacement_volume(
    layout: &Layout<'_>,
    scope: &PlanScope,
    at: usize,
    from: usize,
) -> Result<usize, Cause> {
    let partition = &layout.cluster.partitions[at];
    let may_take = |node: &usize| {
        let is_closed = matches!(
            layout.nodes[*node].obstacle,
            Some(Cause::Down(_) | Cause::Cordoned(_))
        );
        !is_closed
            && !layout.holds(at, *node)
            && !partition.offline.contains(&layout.nodes[*node].id)
    };

    let mut candidates = (0..layout.nodes.len()).filter(may_take).peekable();
    candidates.peek().ok_or(Cause::NoBroker)?;

    let is_urgent = is_below_min_isr(layout, scope, at);
    let rank = |node: usize| {
        let within_limit = layout.volume_for(at, node, layout.disk_limit.full());
        let volume = within_limit.or_else(|| layout.volume_for(at, node, MAX_USAGE_PERCENT))?;
        let rack_count = layout.rack_count(at, from, layout.nodes[node].rack);
        let has_refused = scope
            .refusing
            .contains(&(partition.name.clone(), layout.nodes[node].id));
        let is_forbidden = within_limit.is_none() && !is_urgent;

        // The smallest tuple wins, so the criteria are in order of importance.
        Some((
            is_forbidden,
            has_refused,
            layout.nodes[node].obstacle.is_some(),
            within_limit.is_none(),
            rack_count,
            load(layout, at, node),
            volume,
        ))
    };

    let (is_forbidden, .., volume) = candidates.filter_map(rank).min().ok_or(Cause::NoRoom)?;
    if is_forbidden {
        Err(Cause::DiskLimit)
    } else {
        Ok(volume)
    }
}

/// Returns the best volume on another broker, in a rack with at most `max_in_rack` other replicas.
fn other_broker_volume(
    layout: &Layout<'_>,
    at: usize,
    from: usize,
    max_in_rack: usize,
) -> Result<usize, Cause> {
    layout.move_blocker(at).map_or(Ok(()), Err)?;
    let offline = &layout.cluster.partitions[at].offline;
    let mut best = None;
    let mut cause = Cause::NoBroker;
    for node in layout.peers() {
        let load = load(layout, at, node);
        // Candidates rank by rack count, then load. Skip a broker that loses even in an empty rack.
        if best.is_some_and(|best| best < (0, load, 0))
            || layout.holds(at, node)
            || offline.contains(&layout.nodes[node].id)
        {
            continue;
        }

        let rack_count = layout.rack_count(at, from, layout.nodes[node].rack);
        match layout.volume_for(at, node, layout.disk_limit.target_percent()) {
            Some(_) if rack_count > max_in_rack => cause = Cause::Racks,
            Some(volume) => {
                best = Some(best.map_or((rack_count, load, volume), |best| {
                    (rack_count, load, volume).min(best)
                }))
            }
            None if cause == Cause::NoBroker => cause = Cause::NoRoom,
            None => {}
        }
    }

    best.map(|(.., volume)| volume).ok_or(cause)
}

/// Moves replicas off overfull volumes, preferring other volumes of the same broker.
pub(crate) fn free_disk_space(layout: &mut Layout<'_>, scope: &PlanScope) -> UnfixedProblems {
    let mut unfixed = UnfixedProblems::new();
    for volume in 0..layout.spaces.len() {
        let from = layout.spaces[volume].node;
        let limit = if scope.freeing_space.contains(&layout.nodes[from].id) {
            layout.disk_limit.target_percent()
        } else {
            layout.disk_limit.full()
        };
        if layout.spaces[volume].room(limit) >= 0 {
            continue;
        }

        let reason = Reason::VolumeFull(layout.nodes[from].id);
        if layout.has_too_many_down {
            unfixed.push((reason, Cause::TooManyDown, None));
            continue;
        }

        let mut held: Vec<usize> = (0..layout.parts.len())
            .filter(|at| layout.places(*at).contains(&volume))
            .collect();
        held.retain(|at| layout.parts[*at].size > TINY_BYTES);
        held.sort_by_key(|at| layout.parts[*at].size);

        let mut obstacle = None;
        for is_local in [true, false] {
            // Move the largest replicas that do not overshoot, then the smallest that suffices.
            for (at, may_overshoot) in held
                .iter()
                .rev()
                .map(|at| (*at, false))
                .chain(held.iter().map(|at| (*at, true)))
            {
                let excess = -layout.spaces[volume].room(layout.disk_limit.target_percent());
                if excess <= 0
                    || (layout.parts[at].size > excess && !may_overshoot)
                    || !layout.places(at).contains(&volume)
                {
                    continue;
                }

                let found = if is_local {
                    layout.dir_move_blocker(at).map_or_else(
                        || {
                            layout
                                .volume_for(at, from, layout.disk_limit.target_percent())
                                .ok_or(Cause::NoRoom)
                        },
                        Err,
                    )
                } else {
                    other_broker_volume(
                        layout,
                        at,
                        from,
                        layout.rack_count(at, from, layout.nodes[from].rack),
                    )
                };

                match found {
                    Ok(target) => layout.relocate(at, from, target, reason),
                    Err(cause) => {
                        obstacle = Some((
                            if cause == Cause::NoBroker {
                                Cause::NoRoom
                            } else {
                                cause
                            },
                            at,
                        ))
                    }
                }
            }
        }

        if layout.spaces[volume].room(layout.disk_limit.full()) < 0 {
            unfixed.push(
                obstacle.map_or((reason, Cause::OtherFiles, None), |(cause, at)| {
                    (reason, cause, Some(at))
                }),
            );
        }
    }

    unfixed
}

/// Moves replicas until each partition's counts across usable racks differ by at most one.
pub(crate) fn spread_over_racks(layout: &mut Layout<'_>) -> UnfixedProblems {
    let racks: BTreeSet<usize> = layout
        .peers()
        .filter_map(|node| layout.nodes[node].rack)
        .collect();
    let mut unfixed = UnfixedProblems::new();

    if racks.is_empty() {
        return unfixed;
    }

    for at in 0..layout.parts.len() {
        loop {
            // Counts the partition's other replicas in the broker's rack.
            let rack_count = |node: usize| layout.rack_count(at, node, layout.nodes[node].rack);
            let mut crowded: Vec<usize> = layout
                .replica_brokers(at)
                .filter(|node| rack_count(*node) > 0)
                .collect();
            crowded.retain(|from| {
                racks
                    .iter()
                    .any(|rack| layout.rack_count(at, *from, Some(*rack)) < rack_count(*from))
            });

            let is_down = |node: usize| matches!(layout.nodes[node].obstacle, Some(Cause::Down(_)));
            let Some(from) = crowded
                .into_iter()
                .max_by_key(|node| (rack_count(*node), is_down(*node), load(layout, at, *node)))
            else {
                break;
            };

            let max_rack_count = rack_count(from) - 1;
            match other_broker_volume(layout, at, from, max_rack_count) {
                Ok(volume) => layout.relocate(at, from, volume, Reason::Racks),
                Err(_) => {
                    let is_better = |node: usize| {
                        !layout.holds(at, node)
                            && layout.rack_count(at, from, layout.nodes[node].rack)
                                <= max_rack_count
                    };
                    if layout.peers().any(is_better) {
                        unfixed.push((
                            Reason::Racks,
                            layout.move_blocker(at).unwrap_or(Cause::NoRoom),
                            Some(at),
                        ));
                    }
                    break;
                }
            }
        }
    }

    unfixed
}
