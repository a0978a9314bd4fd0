//! Adapts the number of records per poll to a sink task's speed.
//!
//! A task cannot join a rebalance during `put`, and the group waits at most `max.poll.interval.ms`.
//! Slower tasks would keep evicting each other and never commit.
//!
//! Differs: Java always takes `max.poll.records`.

use std::time::Duration;

pub(super) struct PollLimit {
    /// The consumer's `max.poll.interval.ms`.
    interval: Duration,
    pub(super) max_records: usize,
}

impl PollLimit {
    pub(super) fn new(interval: Duration) -> PollLimit {
        PollLimit {
            interval,
            max_records: usize::MAX,
        }
    }

    /// Records that the task spent `took` on `count` records between polls.
    pub(super) fn note(&mut self, count: usize, took: Duration) {
        let aim = self.interval / 4;
        if count > 0 && took > self.interval {
            let fitting = count as u128 * aim.as_nanos() / took.as_nanos();
            self.max_records = usize::try_from(fitting).unwrap_or(count).max(1);
        } else if count >= self.max_records && took < aim {
            self.max_records = self.max_records.saturating_mul(2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_falls_after_a_poll_that_took_too_long_and_rises_after_quick_ones() {
        let mut pace = PollLimit::new(Duration::from_secs(300));
        let steps = [
            (500, 300, usize::MAX),
            (0, 900, usize::MAX),
            (500, 750, 50),
            (50, 100, 50),
            (49, 1, 50),
            (50, 1, 100),
            (2, 900, 1),
        ];
        for (count, seconds, max_records) in steps {
            pace.note(count, Duration::from_secs(seconds));
            assert_eq!(pace.max_records, max_records, "{count} in {seconds}");
        }
    }
}
