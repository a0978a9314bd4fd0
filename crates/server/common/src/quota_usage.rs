//! Tracks a request's quota usage, including its processing time.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Instant;

/// The value of `decided_ms` while the throttle time is not known.
const THROTTLE_UNKNOWN: u64 = u64::MAX;

#[derive(Debug)]
pub struct QuotaUsage {
    opened: Instant,
    /// The time spent on the request, excluding the current poll.
    busy_nanos: AtomicU64,
    /// The time from `opened` to the start of the current poll.
    poll_start_nanos: AtomicU64,
    /// The throttle time for the partitions that the request has created or deleted.
    pub mutation_ms: AtomicU32,
    /// The throttle time of the request, when it is known.
    pub decided_ms: AtomicU64,
}

impl Default for QuotaUsage {
    fn default() -> QuotaUsage {
        QuotaUsage::new()
    }
}

impl QuotaUsage {
    pub fn new() -> QuotaUsage {
        QuotaUsage {
            opened: Instant::now(),
            busy_nanos: AtomicU64::new(0),
            poll_start_nanos: AtomicU64::new(0),
            mutation_ms: AtomicU32::new(0),
            decided_ms: AtomicU64::new(THROTTLE_UNKNOWN),
        }
    }

    /// Exempts the request from quota accounting and throttling.
    pub(crate) fn exempt(&self) {
        self.decided_ms.store(0, Ordering::Relaxed);
    }

    fn nanos(&self) -> u64 {
        u64::try_from(self.opened.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Returns the time spent on the request, including the current poll.
    pub fn busy(&self) -> u64 {
        let turn = self
            .nanos()
            .saturating_sub(self.poll_start_nanos.load(Ordering::Relaxed));
        self.busy_nanos.load(Ordering::Relaxed).saturating_add(turn)
    }

    pub fn decided(&self) -> Option<u32> {
        u32::try_from(self.decided_ms.load(Ordering::Relaxed)).ok()
    }
}

/// Wraps a request's future and measures the time spent polling it, excluding waits.
pub struct TimedFuture<'a, T> {
    work: Pin<Box<dyn Future<Output = T> + Send + 'a>>,
    account: Arc<QuotaUsage>,
}

impl<'a, T> TimedFuture<'a, T> {
    pub fn new(
        work: Pin<Box<dyn Future<Output = T> + Send + 'a>>,
        account: Arc<QuotaUsage>,
    ) -> TimedFuture<'a, T> {
        TimedFuture { work, account }
    }
}

impl<T> Future for TimedFuture<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let account = Arc::clone(&self.account);
        let start = account.nanos();
        account.poll_start_nanos.store(start, Ordering::Relaxed);
        let result = self.work.as_mut().poll(context);
        account
            .busy_nanos
            .fetch_add(account.nanos().saturating_sub(start), Ordering::Relaxed);
        result
    }
}
