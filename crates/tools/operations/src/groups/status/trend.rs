//! Estimates a group's consume rate and catch-up time from recent samples.
//!
//! A healthy group's lag rises between commits and drops at each commit, so lag changes smaller
//! than one commit interval's worth of records are ignored.

use std::collections::VecDeque;

use serde::Serialize;

const MAX_SAMPLES: usize = 100;
const MIN_SAMPLE_INTERVAL_MS: i64 = 1000;
const GRAPH_SAMPLES: usize = 30;
/// The default of `auto.commit.interval.ms`.
const COMMIT_INTERVAL_MS: i64 = 5000;
/// Rates are averages over about two commit intervals.
const RATE_WINDOW_MS: i64 = 9500;

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rates {
    /// `None` until there are two samples.
    pub consumed_per_second: Option<f64>,
    pub produced_per_second: Option<f64>,
    /// 0 if the group is keeping up; `None` if the lag is not clearly shrinking.
    pub seconds_to_catch_up: Option<f64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at_ms: i64,
    /// The sums of the committed offsets and of the end offsets.
    pub(super) consumed: Option<i64>,
    pub(super) produced: Option<i64>,
    /// `None` unless the lag is known exactly.
    pub(super) lag: Option<i64>,
}

/// Recent samples for a fixed set of partitions, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Trend(VecDeque<Sample>);

impl Trend {
    /// Adds a sample. It replaces the newest one if that came too soon after its predecessor.
    pub(super) fn add(&mut self, sample: Sample) {
        let mut times = self.0.iter().rev().map(|earlier| earlier.at_ms);
        if let (Some(last), Some(before)) = (times.next(), times.next())
            && last - before < MIN_SAMPLE_INTERVAL_MS
        {
            self.0.pop_back();
        } else if self.0.len() == MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    /// Returns samples at least `age_ms` old, newest first, falling back to the oldest sample.
    fn older_than(&self, age_ms: i64, now_ms: i64) -> impl Iterator<Item = &Sample> {
        let count = self
            .0
            .partition_point(|earlier| now_ms - earlier.at_ms >= age_ms)
            .max(1);
        self.0
            .iter()
            .take(count)
            .rev()
            .filter(move |earlier| earlier.at_ms < now_ms)
    }

    pub(super) fn rates(&self, commit_interval_ms: Option<i64>) -> Rates {
        let Some(now) = self.0.back() else {
            return Rates::default();
        };

        let then = self.older_than(RATE_WINDOW_MS, now.at_ms).next();
        let rate = |sum: fn(&Sample) -> Option<i64>| {
            let then = then?;
            let increase = sum(now)?.saturating_sub(sum(then)?).max(0);
            Some(increase as f64 / seconds_between(then, now))
        };
        let commit_interval_ms = COMMIT_INTERVAL_MS.max(commit_interval_ms.unwrap_or(0));

        Rates {
            consumed_per_second: rate(|sample| sample.consumed),
            produced_per_second: rate(|sample| sample.produced),
            seconds_to_catch_up: self.seconds_to_catch_up(now, commit_interval_ms),
        }
    }

    /// Returns 0 if the group is keeping up, and `None` if its lag is not clearly shrinking.
    fn seconds_to_catch_up(&self, now: &Sample, commit_interval_ms: i64) -> Option<f64> {
        let lag = now.lag?;
        if lag == 0 {
            return Some(0.0);
        }

        // There is no estimate unless the group has consumed something recently.
        let recent = self
            .older_than(2 * commit_interval_ms, now.at_ms)
            .next()
            .filter(|sample| sample.consumed < now.consumed)?;

        // The group is keeping up if its lag is at most two commit intervals of records.
        if lag <= now.produced?.saturating_sub(recent.produced?) {
            return Some(0.0);
        }

        // Extrapolate from the newest sample since which the lag has clearly shrunk.
        self.older_than(RATE_WINDOW_MS, now.at_ms).find_map(|then| {
            let seconds = seconds_between(then, now);
            let produced = now.produced?.saturating_sub(then.produced?).max(0);
            let produced_per_second = produced as f64 / seconds;

            let noise = produced_per_second * commit_interval_ms as f64 / 1000.0;
            let shrunk = (then.lag? - lag) as f64;
            (shrunk > 2.0 * noise).then(|| lag as f64 * seconds / shrunk)
        })
    }

    /// Draws recent lag as a sparkline, with a space for unknown values.
    pub(super) fn graph(&self) -> String {
        const SPARKLINE_CHARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

        let skipped = self.0.len().saturating_sub(GRAPH_SAMPLES);
        let lags = self.0.iter().skip(skipped).map(|sample| sample.lag);
        let max_lag = lags.clone().flatten().max().unwrap_or(0).max(1);

        let bar = |lag: i64| {
            let level = (lag as f64 / max_lag as f64 * 7.0).round() as usize;
            SPARKLINE_CHARS[level % 8]
        };
        lags.map(|lag| lag.map_or(' ', bar)).collect()
    }
}

fn seconds_between(from: &Sample, to: &Sample) -> f64 {
    (to.at_ms - from.at_ms) as f64 / 1000.0
}
