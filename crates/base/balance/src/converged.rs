//! A snapshot of the load at which the balancer converged.
//!
//! A plan stops right at its thresholds, so fluctuating load would keep producing marginal moves. A
//! converged balancer therefore checks for skew again only after a significant change.

use crate::band::TINY_BYTES;
use crate::layout::Layout;
use crate::leaders;
use crate::reasons::{Cause, LoadMetric};

#[derive(Debug)]
pub(crate) struct ConvergedState {
    /// Each broker's id, its rack, and why it is excluded from balancing.
    brokers: Vec<(i32, Option<usize>, Option<Cause>)>,
    /// The number of partitions that may not be copied.
    barred: usize,
    /// Pairs of a load value and its absolute noise tolerance.
    loads: Vec<(i64, i64)>,
}

impl ConvergedState {
    pub(crate) fn from_layout(layout: &Layout<'_>) -> ConvergedState {
        let mut loads: Vec<(i64, i64)> = leaders::current_loads(layout, LoadMetric::LeaderTraffic)
            .into_iter()
            .map(|load| (load, TINY_BYTES))
            .collect();
        for (measure, floor) in [
            (LoadMetric::Bytes, TINY_BYTES),
            (LoadMetric::Traffic, TINY_BYTES),
            (LoadMetric::Replicas, 0),
        ] {
            loads
                .extend((0..layout.nodes.len()).map(|node| (layout.load_of(node, measure), floor)));
        }

        for space in layout.spaces.iter().filter(|space| space.is_open) {
            loads.extend([
                (space.capacity, TINY_BYTES),
                (space.capacity - space.free, TINY_BYTES),
            ]);
        }

        let barred = (0..layout.parts.len())
            .filter(|at| {
                layout.parts[*at].exemption.is_some() || layout.move_blocker(*at).is_some()
            })
            .count();

        ConvergedState {
            brokers: layout
                .nodes
                .iter()
                .map(|node| (node.id, node.rack, node.obstacle))
                .collect(),
            barred,
            loads,
        }
    }

    /// Returns whether the cluster is unchanged, except for load changes of at most 10 %.
    pub(crate) fn is_similar_to(&self, now: &ConvergedState) -> bool {
        let is_like = |(then, now): (&(i64, i64), &(i64, i64))| {
            (then.0 - now.0).abs() <= then.0 / 10 + then.1
        };
        (&self.brokers, self.barred, self.loads.len())
            == (&now.brokers, now.barred, now.loads.len())
            && self.loads.iter().zip(&now.loads).all(is_like)
    }
}
