//! What a task has done since it came to this worker. Its restarts after a failure reset nothing.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Copy)]
pub(crate) enum Count {
    /// The records that a source has returned, or a sink has read.
    Records,
    Skipped,
    DeadLetters,
    Retries,
    Failures,
}

#[derive(Default)]
pub(crate) struct Counts([AtomicU64; 5]);

impl Counts {
    pub(super) fn add(&self, count: Count, more: usize) {
        self.0[count as usize].fetch_add(more as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self, count: Count) -> u64 {
        self.0[count as usize].load(Ordering::Relaxed)
    }
}
