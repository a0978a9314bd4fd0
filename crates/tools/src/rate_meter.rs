//! Measures how fast groups read and topics grow, from the offsets of the last ticks.

use std::collections::{BTreeMap, VecDeque};

use ottla_wire::internal::Collect;
use serde::Serialize;

use crate::common::topic_partition::TopicPartition;
use crate::consumer_groups::rows::{GroupOffsets, PartitionOffsets};
use crate::group_tools::lag::lag_tone;
use crate::output::Tone;

/// The number of ticks over which rates are averaged, so that one slow answer does not distort
/// them.
const WINDOW: usize = 5;
/// The number of lags in the small graph.
const HISTORY: usize = 30;

/// The offsets of partitions at one moment.
type Offsets = BTreeMap<TopicPartition, i64>;

/// Returns one kind of offset for each partition of a group.
pub(super) fn offsets(group: &GroupOffsets, kind: fn(&PartitionOffsets) -> Option<i64>) -> Offsets {
    let partition = |row: &PartitionOffsets| Some(TopicPartition::new(row.topic.clone()?, row.partition?));
    group.partitions.iter().filter_map(|row| Some((partition(row)?, kind(row)?))).collect_map()
}

/// Measures how fast offsets advance.
#[derive(Debug, Default)]
pub(crate) struct Meter(VecDeque<(u64, Offsets)>);

impl Meter {
    /// Adds the offsets of one moment. `at_ms` is in milliseconds of the monotonic clock.
    pub(crate) fn add(&mut self, at_ms: u64, offsets: Offsets) {
        self.0.push_back((at_ms, offsets));
        while self.0.len() > WINDOW + 1 {
            self.0.pop_front();
        }
    }

    /// Returns the rate in records per second, or `None` until a partition has two offsets.
    pub(crate) fn per_second(&self) -> Option<f64> {
        let ((start_ms, before), (end_ms, now)) = (self.0.front()?, self.0.back()?);
        let seconds = end_ms.saturating_sub(*start_ms) as f64 / 1000.0;
        // A new partition does not count from offset 0, because its first commit may be at any
        // offset.
        let advanced: Vec<i64> = now.iter().filter_map(|(partition, offset)| Some(offset - before.get(partition)?)).collect();
        (seconds > 0.0 && !advanced.is_empty()).then(|| advanced.iter().sum::<i64>() as f64 / seconds)
    }
}

/// The rates of a group over the last ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rates {
    /// Records per second that the group reads, or `None` until there are two ticks.
    pub(crate) consumed_per_second: Option<f64>,
    /// Records per second that are written to the group's partitions.
    pub(crate) produced_per_second: Option<f64>,
    /// The time until the lag is gone at the current rates, or `None` if the lag does not shrink.
    pub(crate) seconds_to_catch_up: Option<f64>,
}

impl Rates {
    /// Returns the tone of a group's lag, which is bad if the lag does not shrink.
    pub(crate) fn tone(&self, lag: Option<i64>) -> Tone {
        let is_stuck = self.seconds_to_catch_up.is_none() && self.consumed_per_second.is_some();
        if is_stuck && lag.is_some_and(|lag| lag != 0) { Tone::Bad } else { lag_tone(lag) }
    }
}

/// The last ticks of one group.
#[derive(Debug, Default)]
pub(crate) struct History {
    consumed: Meter,
    produced: Meter,
    /// The newest lag is the last.
    lags: VecDeque<(u64, Option<i64>)>,
    /// The number of partitions that each of `lags` sums up.
    summed: usize,
}

impl History {
    pub(crate) fn add(&mut self, at_ms: u64, group: &GroupOffsets) {
        self.consumed.add(at_ms, offsets(group, |row| row.current_offset));
        self.produced.add(at_ms, offsets(group, |row| row.log_end_offset));
        // The lags begin again, or a partition that goes offline would look like progress.
        let summed = group.partitions.iter().filter(|row| row.lag.is_some()).count();
        if std::mem::replace(&mut self.summed, summed) != summed {
            self.lags.clear();
        }
        self.lags.push_back((at_ms, group.total_lag));
        while self.lags.len() > HISTORY {
            self.lags.pop_front();
        }
    }

    pub(crate) fn rates(&self) -> Rates {
        Rates {
            consumed_per_second: self.consumed.per_second(),
            produced_per_second: self.produced.per_second(),
            seconds_to_catch_up: self.seconds_to_catch_up(),
        }
    }

    fn seconds_to_catch_up(&self) -> Option<f64> {
        let &(end_ms, lag) = self.lags.back()?;
        let lag = lag?;
        if lag == 0 {
            return Some(0.0);
        }
        let &(start_ms, before) = self.lags.get(self.lags.len().saturating_sub(WINDOW + 1))?;
        let seconds = end_ms.saturating_sub(start_ms) as f64 / 1000.0;
        let shrunk = before? - lag;
        (shrunk > 0 && seconds > 0.0).then(|| lag as f64 * seconds / shrunk as f64)
    }

    /// Draws the lags as a small graph, with a blank for each unknown lag.
    pub(crate) fn graph(&self) -> String {
        const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
        let most = self.lags.iter().filter_map(|&(_, lag)| lag).max().unwrap_or(0).max(1);
        let level = |lag: i64| LEVELS[((lag as f64 / most as f64) * 7.0).round() as usize % 8];
        self.lags.iter().map(|&(_, lag)| lag.map_or(' ', level)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(committed: Option<i64>, end: i64) -> GroupOffsets {
        let row = PartitionOffsets {
            topic: Some("t".into()),
            partition: Some(0),
            current_offset: committed,
            log_end_offset: Some(end),
            lag: committed.map(|committed| end - committed),
            ..Default::default()
        };
        GroupOffsets::new("g", "Stable", vec![row])
    }

    fn history(ticks: &[(u64, Option<i64>, i64)]) -> History {
        let mut history = History::default();
        for &(at_ms, committed, end) in ticks {
            history.add(at_ms, &group(committed, end));
        }
        history
    }

    #[test]
    fn rates_follow_from_the_ticks() {
        assert_eq!(history(&[(0, Some(0), 100)]).rates(), Rates::default());
        let rates = history(&[(0, Some(0), 100), (2000, Some(40), 120)]).rates();
        assert_eq!(rates, Rates { consumed_per_second: Some(20.0), produced_per_second: Some(10.0), seconds_to_catch_up: Some(8.0) });
        assert_eq!(history(&[(0, Some(0), 100), (1000, Some(10), 120)]).rates().seconds_to_catch_up, None);
        assert_eq!(history(&[(0, Some(90), 100), (1000, Some(120), 120)]).rates().seconds_to_catch_up, Some(0.0));
    }

    #[test]
    fn the_first_commit_is_no_burst_of_reading() {
        let rates = history(&[(0, None, 5000), (1000, Some(4000), 5000)]).rates();
        assert_eq!((rates.consumed_per_second, rates.seconds_to_catch_up), (None, None));
        assert_eq!(history(&[(0, None, 5000)]).rates().seconds_to_catch_up, None);
    }

    #[test]
    fn a_partition_that_goes_offline_is_no_progress() {
        let mut history = History::default();
        for (at_ms, lag) in [(0, Some(900)), (1000, None), (2000, None)] {
            let rows = [Some(100), lag].map(|lag| PartitionOffsets { lag, ..Default::default() });
            history.add(at_ms, &GroupOffsets::new("g", "Empty", Vec::from(rows)));
        }
        assert_eq!(history.rates().seconds_to_catch_up, None);
        assert_eq!(history.graph(), "██");
    }

    #[test]
    fn old_ticks_do_not_count() {
        let ticks: Vec<_> = (0..40).map(|at| (at * 1000, Some(if at < 30 { 0 } else { at as i64 * 10 }), 1000)).collect();
        let history = history(&ticks);
        assert_eq!(history.rates().consumed_per_second, Some(10.0));
        assert_eq!(history.graph().chars().count(), HISTORY);
    }
}
