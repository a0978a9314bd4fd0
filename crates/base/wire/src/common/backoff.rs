//! Exponential backoff for retries. Source: `ExponentialBackoff`.

use std::time::Duration;

use super::random::Random;

/// A delay that doubles after each failure, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff { first, longest }
    }

    /// Returns the delay for a zero-based failure count, without jitter.
    pub fn exact(&self, failures: u32) -> Duration {
        self.first
            .saturating_mul(1u32.checked_shl(failures).unwrap_or(u32::MAX))
            .min(self.longest)
    }

    /// As [`Backoff::exact`], with 20 % jitter, so that clients do not retry in lockstep.
    pub fn spread(&self, failures: u32, random: &mut Random) -> Duration {
        if self.longest <= self.first {
            return self.longest;
        }
        let percent = 80 + random.below(41) as u32;
        (self.exact(failures).saturating_mul(percent) / 100).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum_without_overflow() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!(
            [0, 1, 2, 3, 32, u32::MAX].map(|failures| backoff.exact(failures).as_secs()),
            [1, 2, 4, 5, 5, 5]
        );
        let endless = Backoff::new(Duration::MAX / 2, Duration::MAX);
        assert!(endless.spread(40, &mut Random::new(1)) > Duration::from_secs(5));
    }
}
