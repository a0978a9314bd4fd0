//! Shows a spinner during slow operations.
//!
//! The futures are boxed to avoid monomorphizing this code for every caller.

use std::future::{Future, pending};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use indicatif::ProgressBar;

/// The delay before a spinner appears, to avoid flicker for fast operations.
const SPINNER_DELAY: Duration = Duration::from_millis(400);

pub(crate) type BoxedFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A future that polls a background future alongside the work, and drops it when the work ends.
#[must_use = "the work runs only when it is awaited"]
pub struct WithProgress<'a, T> {
    work: BoxedFuture<'a, T>,
    background: Option<BoxedFuture<'a, ()>>,
}

impl<'a, T> WithProgress<'a, T> {
    pub(crate) fn new(
        work: BoxedFuture<'a, T>,
        background: BoxedFuture<'a, ()>,
    ) -> WithProgress<'a, T> {
        WithProgress {
            work,
            background: Some(background),
        }
    }
}

impl<T> Future for WithProgress<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let polled = self.work.as_mut().poll(context);
        if polled.is_ready()
            || self
                .background
                .as_mut()
                .is_some_and(|background| background.as_mut().poll(context).is_ready())
        {
            self.background = None;
        }
        polled
    }
}

/// Returns a never-ending future that shows a spinner with the message, if any, until dropped.
pub(crate) fn spinner(message: Option<String>) -> BoxedFuture<'static, ()> {
    Box::pin(async move {
        let Some(message) = message else {
            return pending().await;
        };
        tokio::time::sleep(SPINNER_DELAY).await;
        let spinner = Spinner(ProgressBar::new_spinner().with_message(message));
        spinner.0.enable_steady_tick(Duration::from_millis(100));
        pending().await
    })
}

/// A spinner that clears its line when dropped.
struct Spinner(ProgressBar);

impl Drop for Spinner {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::task::Waker;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn only_the_main_future_decides_completion() {
        let mut context = Context::from_waker(Waker::noop());
        for service_exits in [false, true] {
            let (finish, work) = oneshot::channel();
            let alive = Rc::new(());
            let held = Rc::clone(&alive);
            let background = async move {
                let _held = held;
                if !service_exits {
                    pending::<()>().await;
                }
            };
            let mut both = WithProgress::new(Box::pin(work), Box::pin(background));
            assert!(Pin::new(&mut both).poll(&mut context).is_pending());
            assert!(Pin::new(&mut both).poll(&mut context).is_pending());
            assert_eq!(Rc::strong_count(&alive), if service_exits { 1 } else { 2 });
            finish.send(7).unwrap();
            assert_eq!(Pin::new(&mut both).poll(&mut context), Poll::Ready(Ok(7)));
            assert_eq!(Rc::strong_count(&alive), 1);
        }
    }
}
