//! A task's counters since it was assigned to this worker. They survive automatic restarts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_connect_api::GaugeSlot;

use super::progress::Progress;

#[derive(Clone, Copy)]
pub enum Count {
    /// Records polled from a source, or consumed by a sink.
    Records,
    /// Source records acknowledged by the brokers.
    Written,
    Skipped,
    DeadLetters,
    Retries,
    Failures,
}

#[derive(Default)]
pub struct Counts {
    sums: [AtomicU64; 6],
    pub progress: Progress,
    pub gauges: Arc<GaugeSlot>,
}

impl Counts {
    pub(super) fn add(&self, count: Count, more: usize) {
        self.sums[count as usize].fetch_add(more as u64, Ordering::Relaxed);
    }

    pub fn get(&self, count: Count) -> u64 {
        self.sums[count as usize].load(Ordering::Relaxed)
    }
}
