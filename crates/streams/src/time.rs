//! Durations that read as they are spoken: `10.seconds()`.

use std::time::Duration;

/// Makes a [`Duration`] from a whole number.
pub trait TimeUnits: Sized {
    fn millis(self) -> Duration;

    fn seconds(self) -> Duration {
        self.millis().saturating_mul(1000)
    }

    fn minutes(self) -> Duration {
        self.seconds().saturating_mul(60)
    }

    fn hours(self) -> Duration {
        self.minutes().saturating_mul(60)
    }

    fn days(self) -> Duration {
        self.hours().saturating_mul(24)
    }

    fn second(self) -> Duration {
        self.seconds()
    }

    fn minute(self) -> Duration {
        self.minutes()
    }

    fn hour(self) -> Duration {
        self.hours()
    }

    fn day(self) -> Duration {
        self.days()
    }
}

impl TimeUnits for u64 {
    fn millis(self) -> Duration {
        Duration::from_millis(self)
    }
}

/// Whole milliseconds. The limit of 36 million years lets operators add a few durations freely.
pub(crate) const fn millis(duration: Duration) -> i64 {
    const MOST: i64 = i64::MAX / 8;
    if duration.as_millis() > MOST as u128 { MOST } else { duration.as_millis() as i64 }
}
