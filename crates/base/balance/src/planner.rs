//! Plans for a whole cluster: runs the repair and balancing steps, and lists the resulting moves.
//!
//! Invariants:
//! - The steps are repeated until none changes anything, so a second plan has nothing to do.
//! - A partition keeps its number of replicas, and moves at most once.
//! - Problems that cannot be fixed are reported, and do not block the rest.

use std::collections::{BTreeMap, BTreeSet};

use crate::band::{BalancedRange, Threshold, UNIT_WEIGHT};
use crate::cluster::{Cluster, PartitionName};
use crate::layout::{Layout, PlanScope};
use crate::reasons::{Cause, LoadMetric, PlanProblem, ProblemKind, Reason};
use crate::{directories, leaders, repair, replica_balance};

/// The maximum number of passes over all steps. Few clusters need more than three.
const MAX_PASSES: usize = 16;

/// A change of one partition. If `to` equals `from` and nothing is copied, it is only an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub name: PartitionName,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub copies: Vec<Destination>,
    pub reason: Reason,
    pub size: u64,
    /// The brokers whose lost replicas this move replaces. Empty for an adopted move, whose source
    /// may only be restarting.
    pub(crate) lost: Vec<i32>,
    /// Whether the move restores `min.insync.replicas`, or shares a volume that such a move fills.
    pub(crate) may_exceed_limit: bool,
}

/// A move's destination. If the broker already hosts the replica, it is a log directory move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub broker: i32,
    /// `None` lets the broker choose.
    pub directory: Option<String>,
}

impl Move {
    pub fn bytes(&self) -> u64 {
        self.size.saturating_mul(self.copies.len() as u64)
    }

    /// Returns whether the move copies data only to balance load.
    pub(crate) fn is_low_priority(&self) -> bool {
        !self.copies.is_empty() && matches!(self.reason, Reason::Skew(_) | Reason::Resumed)
    }

    /// Returns the new replicas, as in `1,4` or `1,4:/data/b`.
    pub fn destinations(&self) -> String {
        let with_directory = |id: &i32| match self
            .copies
            .iter()
            .find(|copy| copy.broker == *id)
            .and_then(|copy| copy.directory.as_ref())
        {
            Some(path) => format!("{id}:{path}"),
            None => id.to_string(),
        };
        self.to
            .iter()
            .map(with_directory)
            .collect::<Vec<_>>()
            .join(",")
    }
}

/// A broker's load before and after a plan.
#[derive(Clone, Debug)]
pub struct BrokerLoad {
    pub broker: i32,
    is_peer: bool,
    loads: BTreeMap<LoadMetric, [i64; 2]>,
}

impl BrokerLoad {
    /// Returns the load before and after the plan, in the metric's unit.
    pub fn load(&self, measure: LoadMetric) -> [u64; 2] {
        self.loads
            .get(&measure)
            .copied()
            .unwrap_or_default()
            .map(|load| (load / metric_scale(measure)).unsigned_abs())
    }
}

fn metric_scale(measure: LoadMetric) -> i64 {
    if matches!(measure, LoadMetric::Leaders | LoadMetric::Replicas) {
        UNIT_WEIGHT
    } else {
        1
    }
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The planned moves, most urgent first.
    pub moves: Vec<Move>,
    pub problems: Vec<PlanProblem>,
    /// Each broker's load before and after the plan. Both treat running moves as done.
    pub shares: Vec<BrokerLoad>,
    /// The metrics that the plan balances.
    pub(crate) evened: BTreeSet<LoadMetric>,
}

impl Plan {
    /// Returns a metric's mean, and the skewed brokers that the plan improves.
    pub fn skewed(&self, measure: LoadMetric) -> (f64, Vec<&BrokerLoad>) {
        let peers = || {
            self.shares
                .iter()
                .filter(|share| share.is_peer)
                .filter_map(|share| Some((share, *share.loads.get(&measure)?)))
        };
        let mean = BalancedRange::from_loads(measure, peers().map(|(_, [before, _])| before)).mean;
        let helped = peers().filter(|(_, [before, after])| {
            Threshold::High.is_worth_balancing(measure, mean, *before, *after)
        });
        (
            mean as f64 / metric_scale(measure) as f64,
            helped.map(|(share, _)| share).collect(),
        )
    }
}

fn loads(layout: &Layout<'_>, measure: LoadMetric, elects: bool) -> Vec<i64> {
    match measure {
        LoadMetric::Leaders | LoadMetric::LeaderTraffic => leaders::loads(layout, measure, elects),
        _ => (0..layout.nodes.len())
            .map(|node| layout.load_of(node, measure))
            .collect(),
    }
}

/// Returns the loads of the brokers and their mean, if a broker is skewed.
fn find_skew(
    layout: &Layout<'_>,
    measure: LoadMetric,
    threshold_for: Threshold,
) -> Option<(Vec<i64>, i64)> {
    let loads = loads(layout, measure, true);
    let mean = BalancedRange::from_loads(measure, layout.peers().map(|node| loads[node])).mean;
    layout
        .peers()
        .any(|node| threshold_for.is_skewed(measure, mean, loads[node]))
        .then_some((loads, mean))
}

/// Balances a metric if that has already started, or if a dry run shows enough gain.
fn rebalance(layout: &mut Layout<'_>, measure: LoadMetric, threshold_for: &mut Threshold) {
    let balance = |layout: &mut Layout<'_>| match measure {
        LoadMetric::LeaderTraffic => leaders::balance_traffic(layout),
        _ => replica_balance::balance_replicas(layout, measure),
    };
    match *threshold_for {
        Threshold::Off => {}
        Threshold::Active => balance(layout),
        Threshold::High | Threshold::Low => {
            let Some((before, mean)) = find_skew(layout, measure, *threshold_for) else {
                return;
            };
            let mut trial = layout.clone();
            balance(&mut trial);
            let after = loads(&trial, measure, true);
            if layout.peers().any(|node| {
                threshold_for.is_worth_balancing(measure, mean, before[node], after[node])
            }) {
                *layout = trial;
                *threshold_for = Threshold::Active;
            }
        }
    }
}

fn repeat_until_stable(layout: &mut Layout<'_>, mut pass: impl FnMut(&mut Layout<'_>)) {
    for _ in 0..MAX_PASSES {
        let before = layout.changes;
        pass(layout);
        if layout.changes == before {
            break;
        }
    }
}

const REPLICA_MEASURES: [LoadMetric; 3] =
    [LoadMetric::Bytes, LoadMetric::Traffic, LoadMetric::Replicas];
const LEADER_MEASURES: [LoadMetric; 2] = [LoadMetric::Leaders, LoadMetric::LeaderTraffic];

/// Runs the steps that copy replicas.
pub(crate) fn place_replicas(
    layout: &mut Layout<'_>,
    scope: &PlanScope,
) -> repair::UnfixedProblems {
    let mut unfixed = repair::UnfixedProblems::new();
    let mut gates = REPLICA_MEASURES.map(|measure| scope.threshold_for(measure));
    repeat_until_stable(layout, |layout| {
        unfixed = repair::replace_lost_replicas(layout, scope);
        unfixed.append(&mut repair::free_disk_space(layout, scope));
        if layout.pause.is_some() {
            return;
        }

        unfixed.append(&mut repair::spread_over_racks(layout));
        let [bytes, traffic, replicas] = &mut gates;
        rebalance(layout, LoadMetric::Bytes, bytes);
        rebalance(layout, LoadMetric::Traffic, traffic);

        // Balance replica counts along with bytes, or a new broker would get no small topics.
        if (*bytes, *replicas) == (Threshold::Active, Threshold::High) {
            *replicas = Threshold::Low;
        }

        rebalance(layout, LoadMetric::Replicas, replicas);
        if scope.threshold_for(LoadMetric::Directories) != Threshold::Off {
            directories::balance_volumes(layout, scope.threshold_for(LoadMetric::Directories));
        }
    });

    unfixed
}

/// Runs the steps that reorder replicas.
pub(crate) fn place_leaders(layout: &mut Layout<'_>, scope: &PlanScope) {
    let mut threshold_for = scope.threshold_for(LoadMetric::LeaderTraffic);
    repeat_until_stable(layout, |layout| {
        leaders::balance_counts(layout);
        rebalance(layout, LoadMetric::LeaderTraffic, &mut threshold_for);
    });
}

pub fn plan(cluster: &Cluster, scope: &PlanScope) -> Plan {
    let mut layout = Layout::new(cluster, scope);
    let leader_loads =
        LEADER_MEASURES.map(|measure| (measure, leaders::current_loads(&layout, measure)));
    let before: Vec<_> = REPLICA_MEASURES
        .iter()
        .map(|measure| (*measure, loads(&layout, *measure, false)))
        .chain(leader_loads)
        .collect();

    let is_paused = layout.pause.is_some();

    let mut unfixed = repair::UnfixedProblems::new();
    if !scope.is_leaders_only {
        unfixed = place_replicas(&mut layout, scope);
        for measure in REPLICA_MEASURES
            .into_iter()
            .filter(|measure| !is_paused && scope.threshold_for(*measure) != Threshold::Off)
        {
            match find_skew(&layout, measure, Threshold::High)
                .map(|_| replica_balance::find_main_blocker(&layout, measure))
            {
                Some(Some((cause, partitions))) => unfixed.extend(
                    partitions
                        .into_iter()
                        .map(|at| (Reason::Skew(measure), cause, Some(at))),
                ),
                // A broker with large partitions is expected to have fewer replicas.
                Some(None) if measure != LoadMetric::Replicas => {
                    unfixed.push((Reason::Skew(measure), Cause::NoFit, None))
                }
                _ => {}
            }
        }
    }

    // Leader changes execute first, but are planned last, against the final replica placement.
    let elects = !is_paused && scope.threshold_for(LoadMetric::Leaders) != Threshold::Off;
    if elects {
        place_leaders(&mut layout, scope);
    }

    let mut moves: Vec<(usize, Move)> = (0..layout.parts.len())
        .filter_map(|at| Some((at, to_move(&layout, at, elects)?)))
        .collect();
    // Repairs come first, with the smallest ISR first. The other moves follow by reason.
    moves.sort_by_key(|(at, planned)| {
        if planned.reason.is_replica_repair() {
            (None, cluster.partitions[*at].isr.len())
        } else {
            (Some(planned.reason), 0)
        }
    });

    let mut evened = BTreeSet::new();
    for part in moves.iter().map(|(at, _)| &layout.parts[*at]) {
        evened.extend(part.reordered_for);
        evened.extend(if let Some(Reason::Skew(measure)) = part.copied_for {
            Some(measure)
        } else {
            None
        });
    }

    evened.extend(
        moves
            .iter()
            .any(|(_, planned)| planned.reason == Reason::Election)
            .then_some(LoadMetric::Leaders),
    );

    let mut shares: Vec<BrokerLoad> = layout
        .nodes
        .iter()
        .map(|node| BrokerLoad {
            broker: node.id,
            is_peer: node.obstacle.is_none(),
            loads: BTreeMap::new(),
        })
        .collect();

    for (measure, before) in before {
        for ((share, before), after) in shares
            .iter_mut()
            .zip(before)
            .zip(loads(&layout, measure, elects))
        {
            share.loads.insert(measure, [before, after]);
        }
    }

    Plan {
        moves: moves.into_iter().map(|(_, planned)| planned).collect(),
        problems: collect_problems(&layout, unfixed),
        shares,
        evened,
    }
}

/// Returns the move from a partition's current to its planned state, if they differ.
fn to_move(layout: &Layout<'_>, at: usize, elects: bool) -> Option<Move> {
    let partition = &layout.cluster.partitions[at];
    let part = &layout.parts[at];
    let places = layout.places(at);
    let before = layout.volumes_before(at);
    let needs_election = || {
        elects
            && leaders::can_change_leader(layout, at)
            && partition.leader != partition.replicas.first().copied()
    };
    if places == before && !needs_election() {
        return None;
    }

    let mut copies = Vec::new();
    for space in places
        .iter()
        .filter(|volume| !before.contains(volume))
        .map(|volume| &layout.spaces[*volume])
    {
        let node = &layout.nodes[space.node];
        let open_paths: Vec<&str> = space
            .directories
            .iter()
            .filter(|directory| !directory.is_cordoned)
            .map(|directory| directory.path.as_str())
            .collect();

        // Pick the directory explicitly: brokers choose by partition count and may pick a full
        // volume.
        let directory = open_paths
            .get(at % open_paths.len().max(1))
            .filter(|_| node.volumes.len() > 1)
            .map(|path| (*path).to_owned());

        if directory.is_some() || !partition.replicas.contains(&node.id) {
            copies.push(Destination {
                broker: node.id,
                directory,
            });
        }
    }

    let to: Vec<i32> = layout
        .replica_brokers(at)
        .map(|node| layout.nodes[node].id)
        .collect();
    let reason = match part.copied_for.filter(|_| !copies.is_empty()) {
        Some(reason) => reason,
        None if to != partition.replicas => {
            Reason::Skew(part.reordered_for.unwrap_or(LoadMetric::Leaders))
        }
        None if needs_election() => Reason::Election,
        None => return None,
    };

    let lost = partition
        .replicas
        .iter()
        .copied()
        .filter(|id| !to.contains(id) && layout.cluster.loss(partition, *id).is_some())
        .collect();

    // Urgent repairs start first, even if a late pass planned them. They must not block the moves
    // that were within the disk limit when an earlier pass planned those.
    let ends_full = |volume: &usize| {
        !before.contains(volume) && layout.spaces[*volume].room(layout.disk_limit.full()) < 0
    };
    let may_exceed_limit = part.is_urgent || places.iter().any(ends_full);

    Some(Move {
        name: partition.name.clone(),
        from: partition.replicas.clone(),
        to,
        copies,
        reason,
        size: partition.size,
        lost,
        may_exceed_limit,
    })
}

/// Groups the problems by kind and cause, each with its number of partitions and the first of them.
fn collect_problems(layout: &Layout<'_>, unfixed: repair::UnfixedProblems) -> Vec<PlanProblem> {
    let mut all: BTreeMap<(ProblemKind, Cause), Option<(usize, usize)>> = BTreeMap::new();
    for (reason, cause, at) in unfixed {
        let partitions = all
            .entry((ProblemKind::Unfixed(reason), cause))
            .or_default();
        if let Some(at) = at {
            *partitions =
                Some(partitions.map_or((1, at), |(count, first)| (count + 1, first.min(at))));
        }
    }

    all.extend(
        layout
            .pause
            .map(|cause| ((ProblemKind::Paused, cause), None)),
    );

    let left_out = layout
        .nodes
        .iter()
        .filter_map(|node| node.obstacle)
        .filter(|cause| !matches!(cause, Cause::Down(_) | Cause::Silent(_)));
    all.extend(left_out.map(|cause| ((ProblemKind::LeftOut, cause), None)));

    let named =
        |(count, first): (usize, usize)| (count, layout.cluster.partitions[first].name.to_string());
    all.into_iter()
        .map(|((kind, cause), partitions)| PlanProblem {
            kind,
            cause,
            partitions: partitions.map(named),
        })
        .collect()
}
