//! Remembers the load at which a balancer has found nothing to even out.
//!
//! A plan ends at the very edge of its rules, so a load that wavers keeps showing some move that just
//! fits. A balancer at rest therefore looks for skew again only when something has really changed.

use crate::band::TINY;
use crate::layout::Layout;
use crate::leaders;
use crate::reasons::{Cause, Measure};

#[derive(Debug)]
pub(crate) struct Rest {
    /// Each broker with its rack and its obstacle.
    brokers: Vec<(i32, Option<usize>, Option<Cause>)>,
    /// The number of partitions that may not be copied.
    barred: usize,
    /// Each load, with the change that never matters.
    loads: Vec<(i64, i64)>,
}

impl Rest {
    pub(crate) fn of(layout: &Layout<'_>) -> Rest {
        let mut loads: Vec<(i64, i64)> = leaders::present_loads(layout, Measure::LeaderTraffic).into_iter().map(|it| (it, TINY)).collect();
        for (measure, floor) in [(Measure::Bytes, TINY), (Measure::Traffic, TINY), (Measure::Replicas, 0)] {
            loads.extend((0..layout.nodes.len()).map(|node| (layout.load_of(node, measure), floor)));
        }
        for space in layout.spaces.iter().filter(|it| it.is_open) {
            loads.extend([(space.capacity, TINY), (space.capacity - space.free, TINY)]);
        }
        let barred = (0..layout.parts.len()).filter(|at| layout.parts[*at].spared.is_some() || layout.bars_moving(*at).is_some()).count();
        Rest { brokers: layout.nodes.iter().map(|it| (it.id, it.rack, it.obstacle)).collect(), barred, loads }
    }

    /// Returns whether the cluster is the same, but for loads that have changed by at most a tenth.
    pub(crate) fn lasts(&self, now: &Rest) -> bool {
        let is_like = |(then, now): (&(i64, i64), &(i64, i64))| (then.0 - now.0).abs() <= then.0 / 10 + then.1;
        (&self.brokers, self.barred, self.loads.len()) == (&now.brokers, now.barred, now.loads.len())
            && self.loads.iter().zip(&now.loads).all(is_like)
    }
}
