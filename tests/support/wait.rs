//! Waits for conditions.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// The timeout for every wait. It is long enough that only a hang reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A growing delay between attempts, so that long waits leave the CPU to other tests.
struct Backoff {
    started: Instant,
}

impl Backoff {
    fn new() -> Backoff {
        Backoff {
            started: Instant::now(),
        }
    }

    #[track_caller]
    fn next(&self, what: &impl Display) -> Duration {
        let waited = self.started.elapsed();
        assert!(waited < TIMEOUT, "timed out waiting for: {what}");
        (waited / 8).clamp(Duration::from_millis(5), Duration::from_millis(200))
    }
}

/// Repeats `attempt` until it returns a value. `what` is formatted only after a timeout.
#[track_caller]
pub fn eventually<T>(what: impl Display, mut attempt: impl FnMut() -> Option<T>) -> T {
    let backoff = Backoff::new();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        std::thread::sleep(backoff.next(&what));
    }
}

#[track_caller]
pub fn wait_until(what: impl Display, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}

/// Like [`wait_until`], but lets the other tasks of the runtime run.
pub async fn wait_until_async(what: impl Display, mut condition: impl AsyncFnMut() -> bool) {
    let backoff = Backoff::new();
    while !condition().await {
        tokio::time::sleep(backoff.next(&what)).await;
    }
}
