//! A histogram with fixed bounds. An observation costs two atomic additions and no lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Bucket bounds in milliseconds, from a page-cache hit to the longest common client timeout.
const BUCKET_BOUNDS_MS: [f64; 18] = [
    0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1000.0, 2500.0,
    5000.0, 10_000.0, 30_000.0,
];

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Histogram {
    /// One counter per bound, and one for durations above all bounds. They are not cumulative.
    buckets: [AtomicU64; BUCKET_BOUNDS_MS.len() + 1],
    sum_ns: AtomicU64,
}

/// A snapshot of a histogram.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observations {
    sum_ns: u64,
    /// The non-cumulative count of each bucket. Upper bounds are inclusive.
    buckets: [u64; BUCKET_BOUNDS_MS.len() + 1],
}

impl Histogram {
    pub fn observe(&self, duration: Duration) {
        let ms = duration.as_secs_f64() * 1000.0;
        let bucket = BUCKET_BOUNDS_MS.partition_point(|&bound| bound < ms);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_ns.fetch_add(
            u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    /// Runs `work`, observes its duration and returns its result.
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let done = work();
        self.observe(started.elapsed());
        done
    }

    pub fn read(&self) -> Observations {
        let mut read = Observations {
            sum_ns: self.sum_ns.load(Ordering::Relaxed),
            ..Observations::default()
        };
        for (count, bucket) in read.buckets.iter_mut().zip(&self.buckets) {
            *count = bucket.load(Ordering::Relaxed);
        }
        read
    }
}

impl Observations {
    /// Returns the sum of all observations in milliseconds.
    pub fn sum_ms(&self) -> f64 {
        self.sum_ns as f64 / 1e6
    }

    /// Returns the number of observations, summed from the buckets so that both agree.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Returns each bucket's upper bound in ms (the last is infinite) and cumulative count.
    pub fn cumulative(&self) -> impl Iterator<Item = (f64, u64)> {
        let bounds = BUCKET_BOUNDS_MS.into_iter().chain([f64::INFINITY]);
        bounds.zip(self.buckets).scan(0, |below, (bound, count)| {
            *below += count;
            Some((bound, *below))
        })
    }

    /// Returns the observations since `earlier` was read from the same histogram.
    pub fn since(&self, earlier: &Observations) -> Observations {
        let mut later = Observations {
            sum_ns: self.sum_ns.saturating_sub(earlier.sum_ns),
            ..Observations::default()
        };
        for (at, count) in later.buckets.iter_mut().enumerate() {
            *count = self.buckets[at].saturating_sub(earlier.buckets[at]);
        }
        later
    }

    /// Pads to `count` with zero durations, for callers that skip recording those.
    pub fn with_zeros(mut self, count: u64) -> Observations {
        self.buckets[0] += count.saturating_sub(self.count());
        self
    }

    /// Adds the observations of another histogram.
    pub fn add(&mut self, other: &Observations) {
        self.sum_ns += other.sum_ns;
        self.buckets
            .iter_mut()
            .zip(other.buckets)
            .for_each(|(count, more)| *count += more);
    }

    /// Returns the average in milliseconds, or 0 without observations.
    pub fn mean(&self) -> f64 {
        if self.count() == 0 {
            0.0
        } else {
            self.sum_ms() / self.count() as f64
        }
    }

    /// Estimates a quantile in milliseconds as Prometheus' `histogram_quantile` does, which assumes
    /// that the observations of a bucket are spread evenly over it. Returns 0 without observations,
    /// and at most the highest bound.
    pub fn quantile(&self, quantile: f64) -> f64 {
        let rank = quantile * self.count() as f64;
        let mut lower = 0.0;
        let mut below = 0;
        for (upper, count) in self.cumulative() {
            if count > below && count as f64 >= rank {
                let share = (rank - below as f64) / (count - below) as f64;
                return if upper.is_finite() {
                    lower + (upper - lower) * share
                } else {
                    lower
                };
            }
            lower = upper;
            below = count;
        }
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram_from(us: impl IntoIterator<Item = u64>) -> Histogram {
        let histogram = Histogram::default();
        us.into_iter()
            .for_each(|us| histogram.observe(Duration::from_micros(us)));
        histogram
    }

    #[test]
    fn an_observation_is_in_the_first_bucket_that_holds_it() {
        let read = histogram_from([50, 51, 1000, 60_000_000]).read();
        let risen: Vec<(f64, u64)> = read
            .cumulative()
            .filter(|&(bound, _)| [0.05, 0.1, 0.5, 1.0, 30_000.0].contains(&bound))
            .collect();
        assert_eq!(
            risen,
            [(0.05, 1), (0.1, 2), (0.5, 2), (1.0, 3), (30_000.0, 3)]
        );
        assert_eq!(
            (read.count(), read.cumulative().last()),
            (4, Some((f64::INFINITY, 4)))
        );
        assert!(
            (read.sum_ms() - 60_001.101).abs() < 1e-6,
            "{}",
            read.sum_ms()
        );
    }

    #[test]
    fn quantiles_are_estimated_within_a_bucket() {
        // 90 durations in the 0.5 to 1 ms bucket, and 10 in the 50 to 100 ms bucket.
        let read =
            histogram_from(std::iter::repeat_n(900, 90).chain(std::iter::repeat_n(80_000, 10)))
                .read();
        assert!(
            (read.quantile(0.5) - (0.5 + 0.5 * 50.0 / 90.0)).abs() < 1e-9,
            "{}",
            read.quantile(0.5)
        );
        assert!(
            (read.quantile(0.95) - 75.0).abs() < 1e-9,
            "{}",
            read.quantile(0.95)
        );
        assert_eq!(histogram_from([60_000_000]).read().quantile(0.99), 30_000.0);
        assert_eq!(Observations::default().quantile(0.99), 0.0);
    }

    #[test]
    fn since_returns_only_newer_observations() {
        let histogram = histogram_from([900, 900]);
        let earlier = histogram.read();
        histogram.observe(Duration::from_millis(80));
        let since = histogram.read().since(&earlier);
        assert_eq!(since.count(), 1);
        assert!((since.sum_ms() - 80.0).abs() < 1e-9, "{}", since.sum_ms());
        let mut sum = earlier;
        sum.add(&since);
        assert_eq!(sum.count(), 3);
        assert_eq!(since.with_zeros(10).cumulative().next(), Some((0.05, 9)));
    }
}
