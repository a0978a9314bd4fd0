//! Ends a connection's work when a signal is set, at almost no cost for each request before that.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Poll, Waker};

use tokio::sync::watch;
use tokio::task::coop::unconstrained;

/// Awaits `work`, or returns `None` once `signal` is true or has lost its sender.
///
/// `select!` would poll the signal at each wake-up, which takes a lock that all receivers share.
pub async fn until_stopped<T>(
    mut signal: watch::Receiver<bool>,
    mut work: Pin<&mut impl Future<Output = T>>,
) -> Option<T> {
    let changes = signal.clone();
    // Without a budget, so that each poll leaves its waker behind.
    let mut stopped = pin!(unconstrained(signal.wait_for(|is_stopped| *is_stopped)));
    let mut registered = Waker::noop().clone();

    poll_fn(|context| {
        if !registered.will_wake(context.waker()) || changes.has_changed().unwrap_or(true) {
            registered.clone_from(context.waker());
            if stopped.as_mut().poll(context).is_ready() {
                return Poll::Ready(None);
            }
        }
        work.as_mut().poll(context).map(Some)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_signal_or_its_end_wakes_the_latest_waker() {
        for is_dropped in [false, true] {
            let (sender, signal) = watch::channel(false);
            let work = pin!(pending::<()>());
            let mut running = pin!(until_stopped(signal, work));
            let mut poll = |waker: &Waker| running.as_mut().poll(&mut Context::from_waker(waker));

            let latest = Arc::<Woken>::default();
            let waker = Waker::from(Arc::clone(&latest));
            assert!(poll(&Waker::from(Arc::<Woken>::default())).is_pending());
            assert!(poll(&waker).is_pending() && poll(&waker).is_pending());

            if is_dropped {
                drop(sender);
            } else {
                sender.send_replace(true);
            }
            assert!(latest.0.load(Ordering::Relaxed));
            assert_eq!(poll(&waker), Poll::Ready(None));
        }
    }

    #[tokio::test]
    async fn work_does_not_start_after_the_signal() {
        let sender = watch::Sender::new(false);
        let run = async || until_stopped(sender.subscribe(), pin!(async { 7 })).await;
        assert_eq!(run().await, Some(7));

        sender.send_replace(true);
        assert_eq!(run().await, None);
    }
}
