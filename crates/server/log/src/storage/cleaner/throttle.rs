//! Limits the I/O of all cleaner threads together (`log.cleaner.io.max.bytes.per.second`). Source:
//! `Throttler`.

use parking_lot::Mutex;

/// The minimum throttle delay. Shorter delays accumulate until they reach it.
const SHORTEST_WAIT_MS: f64 = 50.0;

pub(in crate::storage) struct Throttle {
    /// The monotonic time (ms) at which the I/O done so far no longer exceeds the rate limit.
    busy_until_ms: Mutex<f64>,
}

impl Throttle {
    pub(in crate::storage) fn new() -> Throttle {
        Throttle {
            busy_until_ms: Mutex::new(0.0),
        }
    }

    /// Records `bytes` of I/O, and returns the delay (ms) needed to stay at `bytes_per_second`.
    pub(in crate::storage) fn observe(
        &self,
        bytes: u64,
        bytes_per_second: f64,
        now_ms: u64,
    ) -> u64 {
        let cost_ms = bytes as f64 / bytes_per_second * 1000.0;
        if cost_ms.is_nan() || cost_ms <= 0.0 {
            return 0;
        }
        let mut busy_until_ms = self.busy_until_ms.lock();
        *busy_until_ms = busy_until_ms.max(now_ms as f64) + cost_ms;
        let wait_ms = *busy_until_ms - now_ms as f64;
        if wait_ms < SHORTEST_WAIT_MS {
            0
        } else {
            wait_ms as u64
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_limit_is_enforced() {
        let throttle = Throttle::new();
        let mut now_ms = 1000;
        for _ in 0..1000 {
            now_ms += throttle.observe(1000, 100_000.0, now_ms);
        }
        // 1 MB at 100 KB/s takes 10 seconds.
        assert!((9_900..=10_100).contains(&(now_ms - 1000)), "{now_ms}");
    }

    #[test]
    fn idle_time_is_not_saved_up() {
        let throttle = Throttle::new();
        throttle.observe(1, 1000.0, 0);
        assert_eq!(throttle.observe(1000, 1000.0, 60_000), 1000);
    }

    #[test]
    fn the_default_is_no_limit() {
        let throttle = Throttle::new();
        assert_eq!(
            (0..1000)
                .map(|n| throttle.observe(1 << 30, f64::MAX, n))
                .sum::<u64>(),
            0
        );
    }
}
