//! The thresholds at which load counts as balanced, and at which skew is worth fixing.
//!
//! Hysteresis: balancing starts far from the mean and stops near it, so noise causes no moves.

use std::collections::BTreeSet;

use crate::reasons::LoadMetric;

/// The fixed-point weight of one replica or leader, which keeps mean counts in integers.
pub(crate) const UNIT_WEIGHT: i64 = 1000;

/// Partitions up to this size are treated as empty.
pub(crate) const TINY_BYTES: i64 = 64 << 10;

/// The deviation from the mean load at which balancing starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Threshold {
    #[default]
    Off,
    /// Start at 20 % from the mean.
    High,
    /// Start at 10 %, for a rebalance that an operator requested.
    Low,
    /// Balancing has started, and continues until the load is even.
    Active,
}

impl Threshold {
    /// Returns the minimum absolute skew that counts, regardless of the mean.
    fn floor(self, measure: LoadMetric) -> i64 {
        match (measure, self) {
            (LoadMetric::Leaders | LoadMetric::Replicas, Threshold::High) => 3 * UNIT_WEIGHT / 2,
            (LoadMetric::Leaders | LoadMetric::Replicas, _) => UNIT_WEIGHT / 2,
            (LoadMetric::Bytes | LoadMetric::Directories, Threshold::High) => 1 << 20,
            _ => TINY_BYTES,
        }
    }

    fn part(self) -> i64 {
        if self == Threshold::High { 5 } else { 10 }
    }

    pub(crate) fn is_skewed(self, measure: LoadMetric, mean: i64, load: i64) -> bool {
        (load - mean).abs() > (mean / self.part()).max(self.floor(measure))
    }

    /// Returns whether a broker is skewed and the plan improves it significantly. This stops small
    /// partitions from moving whenever a large, permanently skewed partition changes size.
    pub(crate) fn is_worth_balancing(
        self,
        measure: LoadMetric,
        mean: i64,
        before: i64,
        after: i64,
    ) -> bool {
        let gain = (before - mean).abs() - (after - mean).abs();
        self.is_skewed(measure, mean, before)
            && gain >= (mean.max(before) / self.part() / 2).max(self.floor(measure))
    }
}

/// The tolerance band: loads within 5 % of the mean count as balanced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BalancedRange {
    pub(crate) mean: i64,
    pub(crate) low: i64,
    pub(crate) high: i64,
}

impl BalancedRange {
    /// Returns the range within 5% of the mean load. For byte metrics it is at least `TINY_BYTES`
    /// wide.
    pub(crate) fn from_loads(
        measure: LoadMetric,
        loads: impl Iterator<Item = i64>,
    ) -> BalancedRange {
        let (sum, count) = loads.fold((0, 0), |(sum, count), load| (sum + load, count + 1));
        let mean = sum / i64::max(count, 1);
        let slack = (mean / 20).max(
            if matches!(measure, LoadMetric::Leaders | LoadMetric::Replicas) {
                0
            } else {
                TINY_BYTES / 2
            },
        );
        BalancedRange {
            mean,
            low: mean - slack,
            high: mean + slack,
        }
    }

    /// Returns whether to move load from `fuller` to `emptier`. The loads must also differ from
    /// each other, since racks or small disks can keep both above or below the tolerance band.
    pub(crate) fn is_uneven(&self, fuller: i64, emptier: i64) -> bool {
        fuller - emptier > self.high - self.mean && (fuller > self.high || emptier < self.low)
    }

    /// Repeatedly moves load from the most to the least loaded broker, until no uneven pair can
    /// improve. `act` gets both brokers and their difference, and returns the weight moved.
    pub(crate) fn balance_pairs(
        &self,
        mut loads: BTreeSet<(i64, usize)>,
        mut act: impl FnMut(usize, usize, i64) -> Option<i64>,
    ) {
        while let Some((low, to)) = loads.pop_first() {
            let mut fuller = loads
                .iter()
                .rev()
                .take_while(|(high, _)| self.is_uneven(*high, low));
            if let Some((high, from, weight)) =
                fuller.find_map(|&(high, from)| Some((high, from, act(from, to, high - low)?)))
            {
                loads.remove(&(high, from));
                loads.extend([(high - weight, from), (low + weight, to)]);
            }
        }
    }

    /// Returns whether moving `weight` keeps the two brokers at least as balanced as before.
    pub(crate) fn stays_balanced(&self, from: i64, to: i64, weight: i64) -> bool {
        let allowed = self.low.min(from).min(to)..=self.high.max(from).max(to);
        allowed.contains(&(from - weight)) && allowed.contains(&(to + weight))
    }
}

/// Returns the maximum weight to move for a load gap. Moving more would mostly reverse the skew.
pub(crate) fn max_transfer(gap: i64) -> i64 {
    gap / 4 * 3
}

/// Returns the busy and the quiet partition whose swap best reduces a traffic difference. Each
/// comes with its rate, and the rates must differ by more than noise.
pub(crate) fn find_best_swap<T: Copy>(
    busy: &[(i64, T)],
    quiet: &[(i64, T)],
    gap: i64,
    may_swap: impl Fn(T, T) -> bool,
) -> Option<(i64, T, T)> {
    let mut best: Option<(i64, T, T)> = None;
    for &(high, one) in busy {
        for &(low, other) in quiet {
            let gain = high - low;
            let is_better = best
                .is_none_or(|(best_gain, ..)| (gap - 2 * gain).abs() < (gap - 2 * best_gain).abs());
            if gain > high / 4 && gain <= max_transfer(gap) && is_better && may_swap(one, other) {
                best = Some((gain, one, other));
            }
        }
    }
    best
}
