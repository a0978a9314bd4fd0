//! The clock interface, which tests can replace.
//!
//! Invariant: the modules that make decisions (controller, coordinators, Raft) and those that store
//! data read no other clock, so that a test or a simulation can set the time. Connections, requests
//! and tools measure durations with `Instant`, because no decision depends on them.
//! `tests/it/tidy.rs` checks this.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// A source of time, shared as `Arc<dyn Clock>`.
pub trait Clock: Send + Sync + 'static {
    /// Returns the wall-clock time in milliseconds since the Unix epoch, as in record timestamps.
    fn now_ms(&self) -> i64;

    /// Returns monotonic milliseconds since an arbitrary instant, for timeouts.
    fn monotonic_ms(&self) -> u64;
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    pub fn new() -> SystemClock {
        SystemClock {
            start: Instant::now(),
        }
    }

    /// Returns a shared system clock.
    pub fn shared() -> Arc<dyn Clock> {
        Arc::new(SystemClock::new())
    }
}

impl Default for SystemClock {
    fn default() -> SystemClock {
        SystemClock::new()
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(elapsed) => elapsed.as_millis() as i64,
            Err(before) => -(before.duration().as_millis() as i64),
        }
    }

    fn monotonic_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }
}

/// A manually advanced clock for tests.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
    /// The wall-clock time at which the monotonic clock shows 0.
    start_ms: AtomicI64,
}

impl ManualClock {
    /// Returns a clock that shows `now_ms`.
    pub fn new(now_ms: i64) -> ManualClock {
        ManualClock {
            now_ms: AtomicI64::new(now_ms),
            start_ms: AtomicI64::new(now_ms),
        }
    }

    /// Moves both clocks forward.
    pub fn advance(&self, ms: i64) {
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Moves the wall clock forward, or back by a negative number.
    pub fn jump(&self, ms: i64) {
        self.start_ms.fetch_add(ms, Ordering::SeqCst);
        self.now_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    fn monotonic_ms(&self) -> u64 {
        (self.now_ms() - self.start_ms.load(Ordering::SeqCst)).max(0) as u64
    }
}
