//! When a load counts as even, and when a skew is worth mending.
//!
//! Evening begins far from the mean and ends near it, so a load that wavers moves nothing.

use std::collections::BTreeSet;

use crate::reasons::Measure;

/// The weight of one replica or leader, so that a mean of counts needs no fractions.
pub(crate) const ONE: i64 = 1000;

/// A partition of at most this many bytes is as good as empty.
pub(crate) const TINY: i64 = 64 << 10;

/// The skew at which evening begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Gate {
    #[default]
    Shut,
    /// At 20 % from the mean.
    Far,
    /// At 10 %, for a person who has asked.
    Near,
    /// It has begun, and goes on until the load is even.
    Open,
}

impl Gate {
    /// Returns the least skew that matters, whatever the mean is.
    fn floor(self, measure: Measure) -> i64 {
        match (measure, self) {
            (Measure::Leaders | Measure::Replicas, Gate::Far) => 3 * ONE / 2,
            (Measure::Leaders | Measure::Replicas, _) => ONE / 2,
            (Measure::Bytes | Measure::Directories, Gate::Far) => 1 << 20,
            _ => TINY,
        }
    }

    fn part(self) -> i64 {
        if self == Gate::Far { 5 } else { 10 }
    }

    pub(crate) fn is_skewed(self, measure: Measure, mean: i64, load: i64) -> bool {
        (load - mean).abs() > (mean / self.part()).max(self.floor(measure))
    }

    /// Returns whether a broker is skewed, and a plan brings it so much nearer to the mean that
    /// chance cannot explain it. Large partitions can keep a cluster skewed for ever, and without
    /// this each change of their size would move some small ones.
    pub(crate) fn is_worth(self, measure: Measure, mean: i64, before: i64, after: i64) -> bool {
        let gain = (before - mean).abs() - (after - mean).abs();
        self.is_skewed(measure, mean, before) && gain >= (mean.max(before) / self.part() / 2).max(self.floor(measure))
    }
}

/// The loads within 5 % of the mean.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Band {
    pub(crate) mean: i64,
    pub(crate) low: i64,
    pub(crate) high: i64,
}

impl Band {
    pub(crate) fn of(measure: Measure, loads: impl Iterator<Item = i64>) -> Band {
        let (sum, count) = loads.fold((0, 0), |(sum, count), load| (sum + load, count + 1));
        let mean = sum / i64::max(count, 1);
        let slack = (mean / 20).max(if matches!(measure, Measure::Leaders | Measure::Replicas) { 0 } else { TINY / 2 });
        Band { mean, low: mean - slack, high: mean + slack }
    }

    /// Returns whether load should go from one broker to another. Racks or small disks can keep both
    /// on the same side of the band, so they must also differ.
    pub(crate) fn is_uneven(&self, fuller: i64, emptier: i64) -> bool {
        fuller - emptier > self.high - self.mean && (fuller > self.high || emptier < self.low)
    }

    /// Lets the emptiest broker take from the fullest one that can give, until no pair is uneven or
    /// can do anything. `act` gets both brokers and their gap, and returns the weight that it has moved.
    pub(crate) fn pair_off(&self, mut loads: BTreeSet<(i64, usize)>, mut act: impl FnMut(usize, usize, i64) -> Option<i64>) {
        while let Some((low, to)) = loads.pop_first() {
            let mut fuller = loads.iter().rev().take_while(|(high, _)| self.is_uneven(*high, low));
            if let Some((high, from, weight)) = fuller.find_map(|&(high, from)| Some((high, from, act(from, to, high - low)?))) {
                loads.remove(&(high, from));
                loads.extend([(high - weight, from), (low + weight, to)]);
            }
        }
    }

    /// Returns whether two brokers are no less even after this weight has gone from one to the other.
    pub(crate) fn bears(&self, from: i64, to: i64, weight: i64) -> bool {
        let allowed = self.low.min(from).min(to)..=self.high.max(from).max(to);
        allowed.contains(&(from - weight)) && allowed.contains(&(to + weight))
    }
}

/// Returns the most weight that may cross a gap. Any more would nearly turn the gap around.
pub(crate) fn most_of(gap: i64) -> i64 {
    gap / 4 * 3
}

/// Returns the busy and the quiet partition whose exchange best closes a gap in traffic. Each comes
/// with its rate. They must differ by more than a rate wavers.
pub(crate) fn best_exchange<T: Copy>(busy: &[(i64, T)], quiet: &[(i64, T)], gap: i64, may: impl Fn(T, T) -> bool) -> Option<(i64, T, T)> {
    let mut best: Option<(i64, T, T)> = None;
    for &(high, one) in busy {
        for &(low, other) in quiet {
            let gain = high - low;
            let is_better = best.is_none_or(|(most, ..)| (gap - 2 * gain).abs() < (gap - 2 * most).abs());
            if gain > high / 4 && gain <= most_of(gap) && is_better && may(one, other) {
                best = Some((gain, one, other));
            }
        }
    }
    best
}
