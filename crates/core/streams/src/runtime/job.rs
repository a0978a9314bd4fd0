//! Background jobs of a stream thread.

use std::sync::Arc;

use tokio::sync::{Notify, oneshot};

/// A background job on the I/O threads. Wakes the member when done; cancelled on drop.
pub(super) struct Job<T>(oneshot::Receiver<T>);

impl<T: Send + 'static> Job<T> {
    pub(super) fn start(
        wake: &Arc<Notify>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Job<T> {
        let wake = Arc::clone(wake);
        let (mut sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                outcome = work => drop(sender.send(outcome)),
            }
            wake.notify_one();
        });
        Job(receiver)
    }

    pub(super) fn finished(job: &mut Option<Job<T>>) -> Option<T> {
        let outcome = job.as_mut()?.0.try_recv().ok()?;
        *job = None;
        Some(outcome)
    }
}
