//! Estimates each partition's produce rate as end offset growth times mean record size. No metrics
//! are required, so this works with any broker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::cluster::PartitionName;

/// The approximate window of the moving average of a produce rate.
const RATE_WINDOW: Duration = Duration::from_secs(300);

#[derive(Debug)]
struct RateSample {
    first_at: Duration,
    at: Duration,
    end: i64,
    /// The estimated produce rate in bytes per second.
    rate: f64,
}

#[derive(Debug, Default)]
pub struct ProduceRateMeter(BTreeMap<PartitionName, RateSample>);

impl ProduceRateMeter {
    /// Records a sample of a partition's local offset range and size in bytes.
    pub fn observe(&mut self, now: Duration, name: &PartitionName, offsets: Range<i64>, size: u64) {
        let fresh = RateSample {
            first_at: now,
            at: now,
            end: offsets.end,
            rate: 0.0,
        };

        // The end offset decreases if the topic was recreated or the log was truncated.
        let Some(seen) = self.0.get_mut(name).filter(|seen| seen.end <= offsets.end) else {
            self.0.insert(name.clone(), fresh);
            return;
        };

        let elapsed = now.saturating_sub(seen.at).as_secs_f64();
        if elapsed > 0.0 {
            let mean_record_bytes =
                size as f64 / offsets.end.saturating_sub(offsets.start).max(1) as f64;
            let latest_rate =
                offsets.end.saturating_sub(seen.end) as f64 * mean_record_bytes / elapsed;
            // A moving average over `RATE_WINDOW`, or over the time observed if shorter.
            let weight = (elapsed
                / now
                    .saturating_sub(seen.first_at)
                    .min(RATE_WINDOW)
                    .as_secs_f64())
            .min(1.0);
            *seen = RateSample {
                first_at: seen.first_at,
                rate: seen.rate + weight * (latest_rate - seen.rate),
                ..fresh
            };
        }
    }

    /// Drops partitions without recent samples, such as those of deleted topics.
    pub fn expire(&mut self, now: Duration) {
        self.0
            .retain(|_, seen| now.saturating_sub(seen.at) <= RATE_WINDOW);
    }

    /// Returns the produce rate in bytes per second, or 0 until there are two samples.
    pub fn rate(&self, name: &PartitionName) -> u64 {
        self.0.get(name).map_or(0, |seen| seen.rate.round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_the_mean_of_the_last_minutes() {
        let mut meter = ProduceRateMeter::default();
        let name = PartitionName::default();
        let mut after = |seconds, end| {
            meter.observe(
                Duration::from_secs(seconds),
                &name,
                500..end,
                100 * (end - 500) as u64,
            );
            meter.rate(&name)
        };
        assert_eq!(
            [after(0, 1000), after(1, 1100), after(10, 1100)],
            [0, 10_000, 1000]
        );
        assert_eq!(
            [after(1000, 1100), after(1030, 4100)],
            [0, 1000],
            "a burst counts for a tenth"
        );
        assert_eq!(after(1040, 600), 0, "the topic is a new one");
    }
}
