//! Detects surges in the process's memory, and attributes them to jobs.
//!
//! Page faults are counted per thread, so the process's growth minus all faults outside a job is a
//! lower bound on that job's memory. A job that frees what it allocates is not blamed.

use std::time::{Duration, Instant};

/// A surge ends after this long without further growth.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// A sample of the process's memory use, in pages.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) at: Instant,
    pub(crate) faults: u64,
    pub(crate) pages: u64,
}

pub(crate) struct MemorySurge {
    /// The growth in pages within [`QUIET_PERIOD`] that starts a surge. A quarter of it sustains
    /// one.
    step: u64,
    /// The sample at the start of the current surge.
    start: Option<Sample>,
    /// The baseline for the next `step`.
    last: Sample,
}

impl MemorySurge {
    pub(crate) fn new(step: u64, now: Sample) -> MemorySurge {
        MemorySurge {
            step,
            start: None,
            last: now,
        }
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.start.is_some()
    }

    /// Records a sample. Enough growth starts or extends a surge, and a quiet period or a drop
    /// below its start ends it.
    pub(crate) fn note(&mut self, now: Sample) {
        let min_growth = if self.is_in_progress() {
            self.step / 4
        } else {
            self.step
        };
        if now.pages >= self.last.pages + min_growth {
            self.start = self.start.or(Some(now));
            self.last = now;
        } else if now.at.duration_since(self.last.at) > QUIET_PERIOD
            || now.pages < self.start.unwrap_or(self.last).pages
        {
            self.start = None;
            self.last = now;
        }
    }

    /// Returns the number of pages gained during the current surge.
    pub(crate) fn pages(&self, now: Sample) -> u64 {
        self.start
            .map_or(0, |start| now.pages.saturating_sub(start.pages))
    }

    /// Returns a lower bound on the pages held by a job with `own_faults` page faults.
    pub(crate) fn pages_attributed_to_job(&self, own_faults: u64, now: Sample) -> u64 {
        let all_faults = self
            .start
            .map_or(0, |start| now.faults.saturating_sub(start.faults));
        self.pages(now)
            .saturating_sub(all_faults.saturating_sub(own_faults))
            .min(own_faults)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_is_charged_only_for_otherwise_unexplained_growth() {
        let began = Instant::now();
        let sample = |seconds, faults, pages| Sample {
            at: began + Duration::from_secs(seconds),
            faults,
            pages,
        };
        let mut growth = MemorySurge::new(100, sample(0, 0, 0));
        growth.note(sample(1, 100, 100));
        let alone = sample(2, 1100, 1100);
        growth.note(alone);
        assert_eq!(growth.pages_attributed_to_job(1000, alone), 1000);
        let beside_a_busy_job = sample(3, 10_100, 1100);
        growth.note(beside_a_busy_job);
        assert_eq!(growth.pages_attributed_to_job(9000, beside_a_busy_job), 0);
        let at_rest = sample(13, 1100, 1100);
        growth.note(at_rest);
        assert_eq!(growth.pages_attributed_to_job(1000, at_rest), 0);
    }

    #[test]
    fn slow_growth_is_not_a_surge() {
        let began = Instant::now();
        let sample = |seconds| Sample {
            at: began + Duration::from_secs(seconds),
            faults: 5 * seconds,
            pages: 5 * seconds,
        };
        let mut growth = MemorySurge::new(100, sample(0));
        for seconds in 0..1000 {
            growth.note(sample(seconds));
            assert!(!growth.is_in_progress());
        }
    }
}
