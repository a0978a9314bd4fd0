//! Balances leaders by reordering replicas, which copies no data.
//!
//! The goals, in order: leaders per topic (whose partitions usually have similar load), leaders per
//! broker, and leader traffic. A later goal never worsens an earlier one, so this terminates.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::band::{BalancedRange, UNIT_WEIGHT, find_best_swap, max_transfer};
use crate::layout::Layout;
use crate::reasons::{Cause, LoadMetric};

/// The maximum number of partitions per broker considered for a leader swap.
const MAX_SWAP_CANDIDATES: usize = 32;

/// The maximum number of leadership transfer chains per call. Each scans all partitions, and only
/// small clusters need any.
const MAX_TRANSFER_CHAINS: usize = 32;

pub(crate) fn can_change_leader(layout: &Layout<'_>, at: usize) -> bool {
    let is_barred =
        layout.reorder_blocker(at).is_some() || layout.parts[at].exemption == Some(Cause::Excluded);
    !is_barred && layout.nodes[layout.preferred(at)].obstacle.is_none()
}

fn current_leader(layout: &Layout<'_>, at: usize) -> Option<usize> {
    let id = layout.cluster.partitions[at].leader?;
    Some(layout.node(id)).filter(|node| layout.nodes.get(*node).is_some_and(|node| node.id == id))
}

/// Returns the partition's leader after the plan. If `elects` is set, the plan elects the preferred
/// leaders of all partitions rather than only of moved ones.
fn planned_leader(layout: &Layout<'_>, at: usize, elects: bool) -> Option<usize> {
    let partition = &layout.cluster.partitions[at];
    let preferred = layout.preferred(at);
    let moves = layout.reorder_blocker(at) == Some(Cause::Moving)
        || layout.places(at) != layout.volumes_before(at);
    let may_lead = || {
        layout
            .cluster
            .loss(partition, layout.nodes[preferred].id)
            .is_none()
    };
    if (elects && can_change_leader(layout, at)) || (moves && may_lead()) {
        Some(preferred)
    } else {
        current_leader(layout, at)
    }
}

fn sum_leader_loads(
    layout: &Layout<'_>,
    measure: LoadMetric,
    leader: impl Fn(usize) -> Option<usize>,
) -> Vec<i64> {
    let mut loads = vec![0; layout.nodes.len()];
    (0..layout.parts.len())
        .filter_map(|at| Some((at, leader(at)?)))
        .for_each(|(at, node)| loads[node] += layout.weight(at, measure));
    loads
}

pub(crate) fn current_loads(layout: &Layout<'_>, measure: LoadMetric) -> Vec<i64> {
    sum_leader_loads(layout, measure, |at| current_leader(layout, at))
}

/// Returns each broker's leader load after the plan.
pub(crate) fn loads(layout: &Layout<'_>, measure: LoadMetric, elects: bool) -> Vec<i64> {
    sum_leader_loads(layout, measure, |at| planned_leader(layout, at, elects))
}

/// Returns the other replicas that may lead a partition.
fn leader_candidates(layout: &Layout<'_>, at: usize) -> impl Iterator<Item = usize> {
    layout
        .replica_brokers(at)
        .skip(1)
        .filter(|node| layout.nodes[*node].obstacle.is_none())
}

/// The leaders of all partitions, and their counts.
struct LeaderCounts {
    topics: Vec<Range<usize>>,
    leaders: Vec<Option<usize>>,
    is_free: Vec<bool>,
    totals: Vec<i64>,
    /// The per-broker leader counts for the current topic.
    of_topic: Vec<i64>,
}

impl LeaderCounts {
    fn new(layout: &Layout<'_>) -> LeaderCounts {
        let mut end = 0;
        let topics = layout
            .cluster
            .partitions
            .chunk_by(|a, b| a.name.topic == b.name.topic)
            .map(|topic| {
                end += topic.len();
                end - topic.len()..end
            });

        let leaders: Vec<Option<usize>> = (0..layout.parts.len())
            .map(|at| planned_leader(layout, at, true))
            .collect();
        let mut totals = vec![0; layout.nodes.len()];
        leaders.iter().flatten().for_each(|node| totals[*node] += 1);

        let is_free = (0..layout.parts.len())
            .map(|at| can_change_leader(layout, at))
            .collect();
        LeaderCounts {
            topics: topics.collect(),
            leaders,
            is_free,
            totals,
            of_topic: vec![0; layout.nodes.len()],
        }
    }

    /// Visits each partition whose leader may change, with `of_topic` set up for its topic.
    fn for_each_movable(&mut self, mut visit: impl FnMut(&mut LeaderCounts, usize, usize)) {
        for topic in 0..self.topics.len() {
            let range = self.topics[topic].clone();
            self.leaders[range.clone()]
                .iter()
                .flatten()
                .for_each(|node| self.of_topic[*node] += 1);
            for at in range.clone() {
                #[cfg(test)]
                crate::tests::count_visit();
                if let Some(from) = self.leaders[at].filter(|_| self.is_free[at]) {
                    visit(self, at, from);
                }
            }
            self.leaders[range]
                .iter()
                .flatten()
                .for_each(|node| self.of_topic[*node] = 0);
        }
    }

    fn transfer_leadership(
        &mut self,
        layout: &mut Layout<'_>,
        at: usize,
        to: usize,
        measure: LoadMetric,
    ) {
        self.totals[layout.preferred(at)] -= 1;
        self.totals[to] += 1;
        self.leaders[at] = Some(to);
        layout.set_preferred_leader(at, to, measure);
    }

    /// Transfers leadership wherever that improves per-topic or per-broker leader balance.
    fn settle(&mut self, layout: &mut Layout<'_>) {
        loop {
            let before = layout.changes;
            self.for_each_movable(|tally, at, from| {
                let Some(to) = leader_candidates(layout, at)
                    .min_by_key(|node| (tally.of_topic[*node], tally.totals[*node]))
                else {
                    return;
                };

                let topic_gap = tally.of_topic[from] - tally.of_topic[to];
                let total_gap = tally.totals[from] - tally.totals[to];
                // A topic gap of 1 only changes sides, so then the totals must improve.
                if (topic_gap, total_gap) >= (1, 2) {
                    tally.of_topic[from] -= 1;
                    tally.of_topic[to] += 1;
                    tally.transfer_leadership(layout, at, to, LoadMetric::Leaders);
                }
            });

            if layout.changes == before {
                return;
            }
        }
    }

    /// Shifts one leadership through intermediate brokers, when source and destination share no
    /// suitable partition. Returns whether a chain was found.
    fn chain(&mut self, layout: &mut Layout<'_>) -> bool {
        let band = BalancedRange::from_loads(
            LoadMetric::Leaders,
            layout.peers().map(|node| self.totals[node] * UNIT_WEIGHT),
        );
        let is_uneven = |high: i64, low: i64| {
            high - low >= 2 && band.is_uneven(high * UNIT_WEIGHT, low * UNIT_WEIGHT)
        };
        let mut peers: Vec<usize> = layout.peers().collect();
        peers.sort_by_key(|node| -self.totals[*node]);

        if peers
            .first()
            .zip(peers.last())
            .is_none_or(|(first, last)| !is_uneven(self.totals[*first], self.totals[*last]))
        {
            return false;
        }

        // `links[from][to]` is a partition whose leadership can move between the two brokers.
        let mut links = vec![BTreeMap::new(); layout.nodes.len()];
        self.for_each_movable(|tally, at, from| {
            links[from].extend(
                leader_candidates(layout, at)
                    .filter(|to| tally.of_topic[from] > tally.of_topic[*to])
                    .map(|to| (to, at)),
            );
        });

        // Skip brokers already visited by a failed search from a more loaded broker.
        let mut is_seen = vec![false; layout.nodes.len()];
        let mut came_by = vec![None; layout.nodes.len()];
        for first in peers {
            if is_seen[first] {
                continue;
            }
            is_seen[first] = true;

            // Search breadth-first for a broker with few enough leaders, then walk the path back.
            let mut queue = VecDeque::from([first]);
            while let Some(mut node) = queue.pop_front() {
                if is_uneven(self.totals[first], self.totals[node]) {
                    while let Some((from, at)) = came_by[node] {
                        self.transfer_leadership(layout, at, node, LoadMetric::Leaders);
                        node = from;
                    }
                    return true;
                }

                for (&to, &at) in &links[node] {
                    if is_seen[to] {
                        continue;
                    }
                    is_seen[to] = true;
                    came_by[to] = Some((node, at));
                    queue.push_back(to);
                }
            }
        }

        false
    }
}

pub(crate) fn balance_counts(layout: &mut Layout<'_>) {
    let mut tally = LeaderCounts::new(layout);
    tally.settle(layout);
    for _ in 0..MAX_TRANSFER_CHAINS {
        if !tally.chain(layout) {
            break;
        }
        tally.settle(layout);
    }
}

/// Swaps the leaders of high- and low-traffic partitions without unbalancing leader counts.
pub(crate) fn balance_traffic(layout: &mut Layout<'_>) {
    let loads = loads(layout, LoadMetric::LeaderTraffic, true);
    let band = BalancedRange::from_loads(
        LoadMetric::LeaderTraffic,
        layout.peers().map(|node| loads[node]),
    );
    let mut tally = LeaderCounts::new(layout);
    let mut leaders_by_topic_and_node: BTreeMap<(usize, usize), i64> = BTreeMap::new();

    // The candidate leadership transfers for each broker pair, as (rate, partition, topic).
    let mut offers = BTreeMap::<(usize, usize), Vec<(i64, usize, usize)>>::new();
    for (topic, at) in tally
        .topics
        .iter()
        .enumerate()
        .flat_map(|(topic, range)| range.clone().map(move |at| (topic, at)))
    {
        let Some(from) = tally.leaders[at] else {
            continue;
        };
        *leaders_by_topic_and_node.entry((topic, from)).or_default() += 1;
        for to in leader_candidates(layout, at).filter(|_| tally.is_free[at]) {
            offers
                .entry((from, to))
                .or_default()
                .push((layout.parts[at].rate, at, topic));
        }
    }

    offers
        .values_mut()
        .for_each(|offers| offers.sort_unstable());

    band.balance_pairs(
        layout.peers().map(|node| (loads[node], node)).collect(),
        |from, to, gap| {
            let count = |topic, node| {
                leaders_by_topic_and_node
                    .get(&(topic, node))
                    .copied()
                    .unwrap_or(0)
            };
            // Yields (rate, (partition, topic, is_spare)), unless the leader has already moved. A
            // leadership is spare if `from` leads more of the topic than `to` does.
            let offer = |&(rate, at, topic): &(i64, usize, usize), from, to| {
                (tally.leaders[at] == Some(from)).then(|| {
                    (
                        rate,
                        Some((at, topic, count(topic, from) > count(topic, to))),
                    )
                })
            };

            let mut quiet: Vec<_> = offers
                .get(&(to, from))
                .into_iter()
                .flatten()
                .filter_map(|candidate| offer(candidate, to, from))
                .take(MAX_SWAP_CANDIDATES)
                .collect();

            let limit = max_transfer(gap) + quiet.last().map_or(0, |(rate, _)| *rate);
            let busy = offers
                .get(&(from, to))?
                .iter()
                .rev()
                .filter(|(rate, ..)| *rate <= limit);
            let busy: Vec<_> = busy
                .filter_map(|candidate| offer(candidate, from, to))
                .take(MAX_SWAP_CANDIDATES)
                .collect();

            // A broker with more leaders can transfer one without taking one in return.
            quiet.extend((tally.totals[from] > tally.totals[to]).then_some((0, None)));
            let found = find_best_swap(&busy, &quiet, gap, |one, other| match (one, other) {
                (Some((_, topic, is_spare)), Some((_, other, is_other_spare))) => {
                    topic == other || (is_spare && is_other_spare)
                }
                (one, _) => one.is_some_and(|(.., is_spare)| is_spare),
            });
            let Some((gain, one, other)) = found else {
                offers.remove(&(from, to));
                return None;
            };

            for ((at, topic, _), from, to) in one
                .map(|candidate| (candidate, from, to))
                .into_iter()
                .chain(other.map(|candidate| (candidate, to, from)))
            {
                *leaders_by_topic_and_node.entry((topic, from)).or_default() -= 1;
                *leaders_by_topic_and_node.entry((topic, to)).or_default() += 1;
                tally.transfer_leadership(layout, at, to, LoadMetric::LeaderTraffic);
            }

            Some(gain)
        },
    );
}
