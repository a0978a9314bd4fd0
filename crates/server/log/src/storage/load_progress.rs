//! Shared counters for the progress of log loading at startup.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Startup progress across all log directories. Invariant: `logs_loaded` never exceeds
/// `logs_found`.
#[derive(Debug, Default)]
pub struct LoadProgress {
    pub logs_found: AtomicU64,
    pub logs_loaded: AtomicU64,
    /// Segments that were recovered, after an unclean stop or because of a bad index.
    pub segments_recovered: AtomicU64,
    /// The size of the batches that recovery has read.
    pub bytes_recovered: AtomicU64,
    /// The progress is shown elsewhere, so it need not be logged.
    pub is_shown: AtomicBool,
}

/// The counters of [`LoadProgress`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    pub logs_found: u64,
    pub logs_loaded: u64,
    pub segments_recovered: u64,
    pub bytes_recovered: u64,
}

impl LoadProgress {
    pub fn now(&self) -> Loaded {
        let logs_loaded = self.logs_loaded.load(Ordering::Acquire);
        Loaded {
            logs_loaded,
            logs_found: self.logs_found.load(Ordering::Acquire),
            segments_recovered: self.segments_recovered.load(Ordering::Relaxed),
            bytes_recovered: self.bytes_recovered.load(Ordering::Relaxed),
        }
    }
}
