//! Keeps earlier values of the counters, for metrics about the last minutes: quantiles and rates.
//!
//! Retained snapshots are at least a minute apart, so that multiple scrapers do not shorten the
//! window. Nothing is retained if the broker is never scraped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::quorum::QuorumMetrics;
use ottla_service::exposition::Distribution;
use ottla_wire::common::histogram::Observations;

use super::requests::ApiSnapshot;

/// The window for recent quantiles and rates. Kafka's histograms give it about half their weight.
const WINDOW_MS: u64 = 5 * 60_000;
const INTERVAL_MS: u64 = 60_000;

#[derive(Clone, Debug, Default)]
pub struct CounterSnapshot {
    /// The snapshot time, on the monotonic clock.
    pub at_ms: u64,
    pub requests: Vec<ApiSnapshot>,
    pub flushes: Observations,
    /// The total busy time of all request handler threads.
    pub busy: Duration,
    pub quorum: QuorumMetrics,
}

impl CounterSnapshot {
    /// Returns the distribution of one latency stage of an API, since `earlier` and since startup.
    pub fn durations(
        &self,
        earlier: &CounterSnapshot,
        api: &ApiSnapshot,
        of: fn(&ApiSnapshot) -> &Observations,
    ) -> Distribution {
        let before = earlier
            .requests
            .iter()
            .find(|before| before.name == api.name);
        let total = of(api).clone();
        Distribution {
            recent: before.map_or_else(|| total.clone(), |before| total.since(of(before))),
            total,
        }
    }

    pub fn seconds_since(&self, earlier: &CounterSnapshot) -> f64 {
        self.at_ms.saturating_sub(earlier.at_ms) as f64 / 1000.0
    }
}

/// Counter snapshots from earlier scrapes, oldest first.
#[derive(Debug, Default)]
pub struct ScrapeHistory {
    earlier: VecDeque<Arc<CounterSnapshot>>,
}

impl ScrapeHistory {
    /// Returns the baseline for `now`: the newest snapshot at least one window old, or all zeros.
    pub fn compare(&mut self, now: &Arc<CounterSnapshot>) -> Arc<CounterSnapshot> {
        if self.earlier.is_empty() {
            self.earlier.push_back(Arc::default());
        }

        let is_older = |readings: &Arc<CounterSnapshot>, ms| readings.at_ms + ms <= now.at_ms;
        while self
            .earlier
            .get(1)
            .is_some_and(|next| is_older(next, WINDOW_MS))
        {
            self.earlier.pop_front();
        }

        let earlier = Arc::clone(&self.earlier[0]);
        if self
            .earlier
            .back()
            .is_none_or(|last| is_older(last, INTERVAL_MS))
        {
            self.earlier.push_back(Arc::clone(now));
        }

        earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrapes_are_compared_with_what_was_five_minutes_ago() {
        let mut recent = ScrapeHistory::default();
        let mut scrape = |seconds: u64| {
            let now = Arc::new(CounterSnapshot {
                at_ms: seconds * 1000,
                ..CounterSnapshot::default()
            });
            recent.compare(&now).at_ms / 1000
        };
        assert_eq!(scrape(10), 0);
        assert_eq!(scrape(25), 0);
        for seconds in (40..1000).step_by(15) {
            scrape(seconds);
        }
        // The scrapes at 70, 130, 190 seconds and so on were kept.
        assert_eq!(scrape(1000), 670);
        // After an hour without scrapes, only the last one is left.
        assert_eq!(scrape(4600), 970);
    }
}
