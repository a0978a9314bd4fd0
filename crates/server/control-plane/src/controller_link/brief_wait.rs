//! Bounds how long a request waits for controller work that is asynchronous in Kafka, such as topic
//! auto-creation. A short wait saves the client a retry and backoff, but it delays later requests
//! on the connection, and brokers must keep serving without a controller.
//!
//! Invariant: no request waits while the controller is unreachable, or soon after a timeout.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// The maximum wait. It equals the default `controller.quorum.fetch.timeout.ms`.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// How long waiting stays disabled after a timeout.
const COOLDOWN: Duration = Duration::from_secs(30);
/// How often a waiting request checks whether the controller is unreachable.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct WaitCircuitBreaker {
    /// Whether the last attempt to reach a remote controller failed.
    is_unreachable: AtomicBool,
    /// When a wait last timed out.
    last_timeout: Mutex<Option<Instant>>,
}

impl WaitCircuitBreaker {
    pub(super) fn set_unreachable(&self, is_unreachable: bool) {
        self.is_unreachable.store(is_unreachable, Ordering::Relaxed);
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.is_unreachable.load(Ordering::Relaxed)
    }

    /// Waits for `done` unless the breaker is open. The work must run in another task.
    pub(super) async fn wait(&self, is_away: impl Fn() -> bool, done: impl Future<Output = ()>) {
        let last_timeout = || self.last_timeout.lock();
        let begun = Instant::now();
        let mut done = std::pin::pin!(done);
        while !is_away() && last_timeout().is_none_or(|at| at.elapsed() >= COOLDOWN) {
            if timeout(CHECK_INTERVAL, &mut done).await.is_ok() {
                return;
            }
            if begun.elapsed() >= MAX_WAIT {
                *last_timeout() = Some(Instant::now());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::task::{Context, Waker};

    use super::*;

    fn does_wait(max_wait: &WaitCircuitBreaker, is_away: bool) -> bool {
        std::pin::pin!(max_wait.wait(|| is_away, pending()))
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    }

    #[tokio::test]
    async fn a_controller_that_is_away_or_was_too_slow_is_not_waited_for() {
        let max_wait = WaitCircuitBreaker::default();
        assert_eq!(
            (does_wait(&max_wait, false), does_wait(&max_wait, true)),
            (true, false)
        );
        max_wait.wait(|| false, pending()).await;
        assert!(!does_wait(&max_wait, false));
    }
}
