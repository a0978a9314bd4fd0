//! Duration literals such as `10.seconds()`.

use std::time::Duration;

/// Makes a [`Duration`] from a whole number.
pub trait TimeUnits: Sized {
    /// A duration of `self` milliseconds.
    fn millis(self) -> Duration;

    /// A duration of `self` seconds.
    fn seconds(self) -> Duration {
        self.millis().saturating_mul(1000)
    }

    /// A duration of `self` minutes.
    fn minutes(self) -> Duration {
        self.seconds().saturating_mul(60)
    }

    /// A duration of `self` hours.
    fn hours(self) -> Duration {
        self.minutes().saturating_mul(60)
    }

    /// A duration of `self` days of 24 hours.
    fn days(self) -> Duration {
        self.hours().saturating_mul(24)
    }

    /// For `1.second()`.
    fn second(self) -> Duration {
        self.seconds()
    }

    /// For `1.minute()`.
    fn minute(self) -> Duration {
        self.minutes()
    }

    /// For `1.hour()`.
    fn hour(self) -> Duration {
        self.hours()
    }

    /// For `1.day()`.
    fn day(self) -> Duration {
        self.days()
    }
}

impl TimeUnits for u64 {
    fn millis(self) -> Duration {
        Duration::from_millis(self)
    }
}

/// Converts to milliseconds, capped at 36 million years so that sums cannot overflow.
pub(crate) const fn millis(duration: Duration) -> i64 {
    const MAX: i64 = i64::MAX / 8;
    if duration.as_millis() > MAX as u128 {
        MAX
    } else {
        duration.as_millis() as i64
    }
}
