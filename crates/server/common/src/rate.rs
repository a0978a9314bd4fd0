//! Windowed rates and token buckets for quotas. The caller passes in the current time.
//!
//! Sources: Kafka's `SampledStat`, `WindowedSum`, `Rate`, `TokenBucket`, `QuotaUtils`. The results
//! are the same as Kafka's, even where they are odd, because clients see them as throttle times.

/// The sample windows of a quota: `quota.window.num` and `quota.window.size.seconds`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampleWindows {
    pub count: usize,
    pub size_ms: i64,
}

impl SampleWindows {
    pub fn sample_retention_ms(self) -> i64 {
        self.size_ms.saturating_mul(self.count as i64)
    }

    /// Returns the maximum burst size that can stay within the rate `limit`.
    pub fn burst(self, limit: f64) -> f64 {
        limit * self.count.saturating_sub(1) as f64 * seconds(self.size_ms)
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    start_ms: i64,
    last_ms: i64,
    sum: f64,
}

impl Sample {
    fn new(now_ms: i64) -> Sample {
        Sample {
            start_ms: now_ms,
            last_ms: now_ms,
            sum: 0.0,
        }
    }
}

/// The usage per second over the last windows.
#[derive(Debug, Clone, Default)]
pub struct Rate {
    /// One more sample than windows, because the oldest may start before the measured period.
    samples: Vec<Sample>,
    current: usize,
}

impl Rate {
    /// Records usage. A negative amount reverts earlier usage.
    pub fn record(&mut self, windows: SampleWindows, amount: f64, now_ms: i64) {
        if self.samples.is_empty() {
            self.samples.push(Sample::new(now_ms));
        }
        if now_ms - self.samples[self.current].start_ms >= windows.size_ms {
            // The samples form a ring that grows to `count + 1` entries.
            self.current = (self.current + 1) % (windows.count + 1);
            match self.samples.get_mut(self.current) {
                Some(sample) => *sample = Sample::new(now_ms),
                None => {
                    self.current = self.samples.len();
                    self.samples.push(Sample::new(now_ms));
                }
            }
        }
        let sample = &mut self.samples[self.current];
        sample.sum += amount;
        sample.last_ms = now_ms;
    }

    /// Returns the usage per second.
    pub(crate) fn measure(&mut self, windows: SampleWindows, now_ms: i64) -> f64 {
        self.forget(windows, now_ms);
        let total: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        total / seconds(self.span_ms(windows, now_ms))
    }

    /// Returns the period that the rate is averaged over: at least all windows but the current one.
    pub(crate) fn span_ms(&mut self, windows: SampleWindows, now_ms: i64) -> i64 {
        self.forget(windows, now_ms);
        let oldest_ms = self
            .samples
            .iter()
            .map(|sample| sample.start_ms)
            .min()
            .unwrap_or(now_ms);
        let elapsed_ms = now_ms - oldest_ms;
        let missing = windows.count as i64 - 1 - elapsed_ms / windows.size_ms;
        (elapsed_ms + missing.max(0) * windows.size_ms).max(1)
    }

    fn forget(&mut self, windows: SampleWindows, now_ms: i64) {
        for sample in &mut self.samples {
            if now_ms - sample.last_ms >= windows.sample_retention_ms() {
                *sample = Sample::new(now_ms);
            }
        }
    }

    /// Returns the milliseconds until the rate falls back to `limit`, or 0 if it is within it.
    pub fn throttle_ms(&mut self, windows: SampleWindows, limit: f64, now_ms: i64) -> i64 {
        let rate = self.measure(windows, now_ms);
        if rate <= limit {
            return 0;
        }
        round_like_java((rate - limit) / limit * self.span_ms(windows, now_ms) as f64)
    }
}

/// A token bucket whose capacity is the quota for all sample windows. Its balance may go negative.
#[derive(Debug, Clone, Default)]
pub struct TokenBucket {
    /// (token count, last update time), or `None` for an unused, full bucket.
    state: Option<(f64, i64)>,
}

impl TokenBucket {
    fn refill(&mut self, windows: SampleWindows, limit: f64, now_ms: i64) -> f64 {
        let burst = windows.count as f64 * seconds(windows.size_ms) * limit;
        let tokens = self.state.map_or(burst, |(tokens, at_ms)| {
            burst.min(tokens + limit * seconds(now_ms - at_ms))
        });
        self.state = Some((tokens, now_ms));
        tokens
    }

    /// Takes tokens, even if there are not enough.
    pub fn take(&mut self, windows: SampleWindows, limit: f64, amount: f64, now_ms: i64) {
        let tokens = self.refill(windows, limit, now_ms);
        self.state = Some((tokens - amount, now_ms));
    }

    /// Returns the time until the bucket is no longer overdrawn, in milliseconds.
    pub fn throttle_ms(&mut self, windows: SampleWindows, limit: f64, now_ms: i64) -> i64 {
        let tokens = self.refill(windows, limit, now_ms);
        if tokens < 0.0 {
            round_like_java(-tokens / limit * 1000.0)
        } else {
            0
        }
    }
}

fn round_like_java(ms: f64) -> i64 {
    (ms + 0.5).floor() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: SampleWindows = SampleWindows {
        count: 11,
        size_ms: 1000,
    };

    #[test]
    fn a_rate_is_spread_over_all_windows_but_the_current_one() {
        let mut rate = Rate::default();
        rate.record(WINDOWS, 4000.0, 0);
        assert_eq!(rate.measure(WINDOWS, 0), 400.0);
        assert_eq!(rate.measure(WINDOWS, 500), 4000.0 / 10.5);
        assert_eq!(rate.measure(WINDOWS, 1000), 400.0);
    }

    #[test]
    fn throttle_times_are_those_of_kafkas_own_test() {
        // The values are from ClientQuotaManagerTest.testQuotaViolation: a quota of 500, ten
        // windows of 400, half a window, and then 2300 at once.
        let mut rate = Rate::default();
        let mut now_ms = 0;
        for _ in 0..10 {
            rate.record(WINDOWS, 400.0, now_ms);
            assert_eq!(rate.throttle_ms(WINDOWS, 500.0, now_ms), 0);
            now_ms += 1000;
        }
        now_ms += 500;
        rate.record(WINDOWS, 2300.0, now_ms);
        // The rate is 600/s over 10.5 s, so the throttle is (600 - 500) / 500 * 10.5 s.
        assert_eq!(rate.throttle_ms(WINDOWS, 500.0, now_ms), 2100);
        now_ms += 1000;
        for _ in 0..10 {
            rate.record(WINDOWS, 400.0, now_ms);
            rate.throttle_ms(WINDOWS, 500.0, now_ms);
            now_ms += 1000;
        }
        // The burst of 2300 has aged out of the sample windows.
        rate.record(WINDOWS, 0.0, now_ms);
        assert_eq!(rate.throttle_ms(WINDOWS, 500.0, now_ms), 0);
    }

    #[test]
    fn a_negative_amount_cancels_recorded_usage() {
        let mut rate = Rate::default();
        rate.record(WINDOWS, 10_000.0, 5);
        assert!(rate.throttle_ms(WINDOWS, 1.0, 5) > 0);
        rate.record(WINDOWS, -10_000.0, 5);
        assert_eq!(rate.throttle_ms(WINDOWS, 1.0, 5), 0);
    }

    #[test]
    fn a_rate_forgets_after_all_windows() {
        let mut rate = Rate::default();
        rate.record(WINDOWS, 11_000.0, 0);
        assert!(rate.measure(WINDOWS, 10_999) > 0.0);
        assert_eq!(rate.measure(WINDOWS, 11_000), 0.0);
    }

    #[test]
    fn a_rate_works_with_a_single_window() {
        let windows = SampleWindows {
            count: 1,
            size_ms: 1000,
        };
        let mut rate = Rate::default();
        rate.record(windows, 5.0, 0);
        // A window that has just begun counts as one millisecond long.
        assert_eq!(rate.measure(windows, 0), 5000.0);
        for now_ms in [1000, 2000, 3500] {
            rate.record(windows, 5.0, now_ms);
        }
        assert!(rate.measure(windows, 3500) > 0.0);
    }

    #[test]
    fn tokens_come_back_at_the_rate_of_the_quota() {
        // The example from Kafka's TokenBucket: at 5/s over 100 windows, 560 overdraws by 60.
        let windows = SampleWindows {
            count: 100,
            size_ms: 1000,
        };
        let mut bucket = TokenBucket::default();
        bucket.take(windows, 5.0, 560.0, 7);
        assert_eq!(bucket.throttle_ms(windows, 5.0, 7), 12_000);
        assert_eq!(bucket.throttle_ms(windows, 5.0, 6007), 6000);
        assert_eq!(bucket.throttle_ms(windows, 5.0, 12_007), 0);
        // The bucket never contains more than 500 tokens.
        bucket.take(windows, 5.0, 500.0, 1_000_000);
        assert_eq!(bucket.throttle_ms(windows, 5.0, 1_000_000), 0);
        bucket.take(windows, 5.0, 1.0, 1_000_000);
        assert_eq!(bucket.throttle_ms(windows, 5.0, 1_000_000), 200);
    }
}
