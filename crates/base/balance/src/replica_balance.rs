//! Balances bytes, traffic or replica counts by moving replicas between brokers.
//!
//! To minimize copying, balancing aims for the edge of the tolerance band rather than the mean, and
//! prefers moves that help both brokers.
//!
//! Invariant: balancing one metric never unbalances an earlier one (bytes, traffic, counts).

use std::collections::{BTreeMap, BTreeSet};

use crate::band::{BalancedRange, TINY_BYTES, find_best_swap, max_transfer};
use crate::layout::Layout;
use crate::reasons::{Cause, LoadMetric, Reason};

/// The maximum number of swap candidates per broker, and of replicas scanned to find them.
const MAX_SWAP_CANDIDATES: usize = 24;
const MAX_SCANNED_REPLICAS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum MoveRule {
    /// Move from an overloaded broker to an underloaded one.
    Both,
    /// Move from an overloaded broker, or to an underloaded one.
    One,
    /// Move the lightest remaining replica, even if that overshoots the tolerance band.
    Beyond,
}

/// A replica that may move. Its size is cached here, because most are only scanned and skipped.
#[derive(Clone, Copy)]
struct Candidate {
    at: usize,
    weight: i64,
    size: i64,
}

struct BalancePass {
    measure: LoadMetric,
    band: BalancedRange,
    bytes: BalancedRange,
    traffic: BalancedRange,
    /// Each broker's candidate replicas, in the order in which they are tried.
    shelves: Vec<Vec<Candidate>>,
    /// Whether a broker has any replica that may go to a rack.
    reaches: BTreeMap<(usize, Option<usize>), bool>,
    /// While set, no broker receives more than its share of a topic.
    shares: Option<TopicShares>,
}

/// Counts the replicas of each topic on each broker.
struct TopicShares {
    /// Each partition's topic index, and that topic's replicas per broker, rounded up.
    topics: Vec<(usize, usize)>,
    counts: BTreeMap<(usize, usize), usize>,
}

impl TopicShares {
    fn new(layout: &Layout<'_>) -> TopicShares {
        let mut shares = TopicShares {
            topics: Vec::new(),
            counts: BTreeMap::new(),
        };
        let brokers = layout.peers().count().max(1);
        for (topic, partitions) in layout
            .cluster
            .partitions
            .chunk_by(|a, b| a.name.topic == b.name.topic)
            .enumerate()
        {
            let range = shares.topics.len()..shares.topics.len() + partitions.len();
            let holders = || range.clone().flat_map(|at| layout.replica_brokers(at));
            shares
                .topics
                .resize(range.end, (topic, holders().count().div_ceil(brokers)));
            holders().for_each(|node| *shares.counts.entry((topic, node)).or_default() += 1);
        }
        shares
    }

    /// Counts a move, or returns false if `to` already has its share.
    fn try_move(&mut self, at: usize, from: usize, to: usize) -> bool {
        let (topic, share) = self.topics[at];
        let count = self.counts.entry((topic, to)).or_default();
        if *count >= share {
            return false;
        }
        *count += 1;
        self.counts
            .entry((topic, from))
            .and_modify(|count| *count -= 1);
        true
    }
}

fn affects_metric(layout: &Layout<'_>, at: usize, measure: LoadMetric) -> bool {
    match measure {
        LoadMetric::Traffic => layout.parts[at].rate > 0,
        LoadMetric::Replicas => layout.parts[at].size <= layout.small,
        _ => layout.parts[at].size > layout.small,
    }
}

fn find_move_blocker(layout: &Layout<'_>, at: usize) -> Option<Cause> {
    layout.move_blocker(at).or(layout.parts[at].exemption)
}

/// Returns the movable replicas on each broker, among the partitions that `is_wanted` accepts.
fn candidates_by_broker(
    layout: &Layout<'_>,
    measure: LoadMetric,
    is_wanted: impl Fn(usize) -> bool,
) -> Vec<Vec<Candidate>> {
    let mut by_broker = vec![Vec::new(); layout.nodes.len()];
    for at in (0..layout.parts.len())
        .filter(|at| is_wanted(*at) && find_move_blocker(layout, *at).is_none())
    {
        let item = Candidate {
            at,
            weight: layout.weight(at, measure),
            size: layout.parts[at].size,
        };
        layout
            .replica_brokers(at)
            .for_each(|node| by_broker[node].push(item));
    }
    by_broker
}

/// Moves replicas between peers to even out `measure`, in passes with ever looser rules.
pub(crate) fn balance_replicas(layout: &mut Layout<'_>, measure: LoadMetric) {
    let band = layout.band(measure);
    let loads = || layout.peers().map(|node| layout.load_of(node, measure));
    if !band.is_uneven(loads().max().unwrap_or(0), loads().min().unwrap_or(0)) {
        return;
    }

    let mut shelves =
        candidates_by_broker(layout, measure, |at| affects_metric(layout, at, measure));
    for (node, candidates) in shelves.iter_mut().enumerate() {
        // Prefer replicas that are already being moved, since redirecting them is free. Shuffle the
        // rest so that a new broker gets part of every topic. Shuffle differently per broker, or
        // new brokers would share partitions only with each other and could not swap leaders with
        // old ones.
        let stride = 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(node as u64 + 1);

        candidates.sort_by_cached_key(|candidate| {
            let was_on_broker = layout
                .volumes_before(candidate.at)
                .iter()
                .any(|volume| layout.spaces[*volume].node == node);
            (
                was_on_broker,
                if measure == LoadMetric::Traffic {
                    -candidate.weight
                } else {
                    0
                },
                (candidate.at as u64).wrapping_mul(stride),
            )
        });
    }

    let bytes = layout.band(LoadMetric::Bytes);
    let traffic = layout.band(LoadMetric::Traffic);
    let mut pass = BalancePass {
        measure,
        band,
        bytes,
        traffic,
        shelves,
        reaches: BTreeMap::new(),
        shares: Some(TopicShares::new(layout)),
    };

    for (step, spreads_topics) in [
        (MoveRule::Both, true),
        (MoveRule::One, true),
        (MoveRule::Beyond, true),
        (MoveRule::Beyond, false),
    ] {
        pass.shares.take_if(|_| !spreads_topics);
        if step == MoveRule::Beyond {
            pass.shelves
                .iter_mut()
                .for_each(|candidates| candidates.sort_by_key(|candidate| candidate.weight));
        }

        // Each pair of brokers scans the candidates only once, which keeps the cost linear.
        let mut cursors = BTreeMap::new();
        balance_broker_pairs(layout, measure, |layout, from, to| {
            pass.move_one_replica(
                layout,
                from,
                to,
                step,
                cursors.entry((from, to)).or_default(),
            )
        });
    }

    if measure == LoadMetric::Traffic {
        swap_replicas(layout, bytes);
    }
}

fn balance_broker_pairs(
    layout: &mut Layout<'_>,
    measure: LoadMetric,
    mut act: impl FnMut(&mut Layout<'_>, usize, usize) -> Option<i64>,
) {
    let band = layout.band(measure);
    let loads = layout
        .peers()
        .map(|node| (layout.load_of(node, measure), node))
        .collect();
    band.balance_pairs(loads, |from, to, _| act(layout, from, to));
}

impl BalancePass {
    /// Returns the maximum weight that a step may move.
    fn limit(&self, step: MoveRule, high: i64, low: i64) -> i64 {
        let excess = high - self.band.high;
        let lack = self.band.low - low;
        match step {
            MoveRule::Both => excess.min(lack),
            MoveRule::One if high < self.band.low || low > self.band.high => (high - low) / 2,
            MoveRule::One => excess
                .max(lack)
                .min(high - self.band.low)
                .min(self.band.high - low)
                .min((high - low) / 2),
            MoveRule::Beyond => max_transfer(high - low),
        }
    }

    /// Returns whether a move preserves the metrics that are balanced before the current one:
    /// bytes, then traffic.
    fn keeps_earlier_goals(
        &self,
        layout: &Layout<'_>,
        item: &Candidate,
        from: usize,
        to: usize,
    ) -> bool {
        let stays_balanced = |band: &BalancedRange, measure, weight| {
            band.stays_balanced(
                layout.load_of(from, measure),
                layout.load_of(to, measure),
                weight,
            )
        };

        match self.measure {
            LoadMetric::Traffic => stays_balanced(&self.bytes, LoadMetric::Bytes, item.size),
            LoadMetric::Replicas => {
                (item.size <= TINY_BYTES
                    || stays_balanced(&self.bytes, LoadMetric::Bytes, item.size))
                    && stays_balanced(
                        &self.traffic,
                        LoadMetric::Traffic,
                        layout.parts[item.at].rate,
                    )
            }
            _ => true,
        }
    }

    /// Moves one replica, and returns its weight. `cursor` is where the scan of the candidates on
    /// `from` resumes.
    fn move_one_replica(
        &mut self,
        layout: &mut Layout<'_>,
        from: usize,
        to: usize,
        step: MoveRule,
        cursor: &mut usize,
    ) -> Option<i64> {
        let limit = self.limit(
            step,
            layout.load_of(from, self.measure),
            layout.load_of(to, self.measure),
        );
        let room = layout.nodes[to]
            .volumes
            .iter()
            .map(|volume| layout.spaces[*volume].room(layout.disk_limit.target_percent()))
            .max()?;
        let candidates = &self.shelves[from];
        let rack = layout.nodes[to].rack;
        if limit <= 0 || room < 0 || *cursor == candidates.len() {
            return None;
        }

        let can_move_to_rack = *self.reaches.entry((from, rack)).or_insert_with(|| {
            candidates
                .iter()
                .any(|candidate| layout.keeps_rack_spread(candidate.at, from, rack))
        });
        if !can_move_to_rack {
            return None;
        }

        let start = std::mem::replace(cursor, candidates.len());
        for (position, item) in candidates.iter().enumerate().skip(start) {
            if item.weight > limit
                || item.size > room
                || !self.keeps_earlier_goals(layout, item, from, to)
            {
                continue;
            }

            let Some(volume) = layout.target_volume(item.at, from, to) else {
                continue;
            };

            if self
                .shares
                .as_mut()
                .is_some_and(|shares| !shares.try_move(item.at, from, to))
            {
                continue;
            }

            *cursor = position + 1;
            layout.relocate(item.at, from, volume, Reason::Skew(self.measure));
            return Some(item.weight);
        }

        None
    }
}

/// Swaps busy replicas with quiet ones of similar size, where one move would unbalance bytes.
fn swap_replicas(layout: &mut Layout<'_>, bytes: BalancedRange) {
    let mut by_broker = candidates_by_broker(layout, LoadMetric::Traffic, |at| {
        layout.parts[at].rate > 0 || layout.parts[at].size > layout.small
    });
    by_broker
        .iter_mut()
        .for_each(|candidates| candidates.sort_by_key(|candidate| candidate.weight));

    let mut hopeless = BTreeSet::new();
    balance_broker_pairs(layout, LoadMetric::Traffic, |layout, from, to| {
        if hopeless.contains(&(from, to)) {
            return None;
        }

        let gap =
            layout.load_of(from, LoadMetric::Traffic) - layout.load_of(to, LoadMetric::Traffic);
        let offer = |candidate: &Candidate, from, to| {
            Some((
                candidate.weight,
                (*candidate, layout.target_volume(candidate.at, from, to)?),
            ))
        };
        let busy: Vec<_> = by_broker[from]
            .iter()
            .rev()
            .take(MAX_SCANNED_REPLICAS)
            .filter_map(|candidate| offer(candidate, from, to))
            .take(MAX_SWAP_CANDIDATES)
            .collect();

        let quiet: Vec<_> = by_broker[to]
            .iter()
            .take(MAX_SCANNED_REPLICAS)
            .filter_map(|candidate| offer(candidate, to, from))
            .take(MAX_SWAP_CANDIDATES)
            .collect();
        let from_bytes = layout.load_of(from, LoadMetric::Bytes);
        let to_bytes = layout.load_of(to, LoadMetric::Bytes);
        let found = find_best_swap(&busy, &quiet, gap, |(one, _), (other, _)| {
            bytes.stays_balanced(from_bytes, to_bytes, one.size - other.size)
        });
        let Some((gain, one, other)) = found else {
            hopeless.insert((from, to));
            return None;
        };

        for ((item, volume), node) in [(one, from), (other, to)] {
            layout.relocate(item.at, node, volume, Reason::Skew(LoadMetric::Traffic));
            by_broker[node].retain(|candidate| candidate.at != item.at);
        }

        Some(gain)
    });
}

/// Returns the main cause that blocks moves from the most to the least loaded broker, and the
/// affected partitions.
pub(crate) fn find_main_blocker(
    layout: &Layout<'_>,
    measure: LoadMetric,
) -> Option<(Cause, Vec<usize>)> {
    let load = |node: &usize| layout.load_of(*node, measure);
    let from = layout.peers().max_by_key(load)?;
    let to = layout.peers().min_by_key(load)?;
    let limit = max_transfer(load(&from) - load(&to));
    let mut causes: BTreeMap<Cause, (i64, Vec<usize>)> = BTreeMap::new();

    for at in (0..layout.parts.len()).filter(|at| layout.holds(*at, from) && !layout.holds(*at, to))
    {
        let cause = (!layout.keeps_rack_spread(at, from, layout.nodes[to].rack))
            .then_some(Cause::Racks)
            .or(find_move_blocker(layout, at));
        let cause = cause.or_else(|| {
            layout
                .volume_for(at, to, layout.disk_limit.target_percent())
                .is_none()
                .then_some(Cause::NoRoom)
        });

        if let Some(cause) = cause
            .filter(|_| affects_metric(layout, at, measure) && layout.weight(at, measure) <= limit)
        {
            let (weight, partitions) = causes.entry(cause).or_default();
            *weight += layout.weight(at, measure);
            partitions.push(at);
        }
    }

    causes
        .into_iter()
        .max_by_key(|(_, (weight, _))| *weight)
        .map(|(cause, (_, partitions))| (cause, partitions))
}
