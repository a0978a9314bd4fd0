//! Counts the records that were dropped or skipped in the last minute.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::settings::Counters;

const PERIOD: Duration = Duration::from_secs(60);
const RESOLUTION: Duration = Duration::from_secs(1);

/// The counter increments of each second, oldest first.
#[derive(Default)]
pub(super) struct RecentDrops(VecDeque<(Instant, Counters)>);

impl RecentDrops {
    pub(super) fn add(&mut self, now: Instant, counters: Counters) {
        match self.0.back_mut() {
            Some((since, sum)) if now - *since < RESOLUTION => *sum += counters,
            _ => {
                self.0.retain(|(since, _)| now - *since < PERIOD);
                self.0.push_back((now, counters));
            }
        }
    }

    /// Returns the counts above 0 by reason. A null key or value is no fault, so it is left out.
    pub(super) fn by_reason(&self, now: Instant) -> Vec<(&'static str, u64)> {
        let mut sum = Counters::default();
        for (_, counters) in self.0.iter().filter(|(since, _)| now - *since < PERIOD) {
            sum += *counters;
        }
        sum.nulls = 0;

        let counts = crate::settings::dropped_by_reason(sum).into_iter();
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drop_counts_for_a_minute() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let counters = |late, unreadable| Counters {
            late,
            unreadable,
            nulls: 1,
            ..Counters::default()
        };

        let mut drops = RecentDrops::default();
        drops.add(at(0), counters(1, 0));
        drops.add(at(0), counters(2, 0));
        drops.add(at(30), counters(0, 5));
        assert_eq!(drops.by_reason(at(59)), [("unreadable", 5), ("late", 3)]);
        assert_eq!(drops.by_reason(at(60)), [("unreadable", 5)]);
        assert_eq!(drops.by_reason(at(90)), []);
    }
}
