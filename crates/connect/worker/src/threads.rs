//! The threads on which connectors and tasks run.
//!
//! They are dedicated threads, so a blocking plugin cannot stall REST, heartbeats or shutdown.

use std::future::poll_fn;
use std::sync::{Arc, LazyLock};

use ottla_resource_limits::{Job, run_blocking};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::reporter::Reporter;

/// Never dropped, because shutting it down would wait for stuck threads.
static RUNTIME: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .thread_name("connect-tasks")
        .enable_all()
        .build()
        .ok()
});
/// Without this bound, a thousand tasks that start at once would get hundreds of threads.
static BLOCKING_PERMITS: Semaphore = Semaphore::const_new(16);

/// Spawns a job's future. A poll that may block runs as blocking work, if a permit is free.
pub(super) fn spawn(
    job: Job,
    reporter: Arc<Reporter>,
    work: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    let mut work = Box::pin(work);
    RUNTIME
        .as_ref()
        .map_or_else(Handle::current, |runtime| runtime.handle().clone())
        .spawn(poll_fn(move |context| {
            // Starting opens files named in the config, which may block forever.
            let may_block = job.is_slow() || reporter.is_starting();
            let mut poll = || job.run(|| work.as_mut().poll(context));
            match may_block.then(|| BLOCKING_PERMITS.try_acquire()) {
                Some(Ok(_turn)) => run_blocking(poll),
                _ => poll(),
            }
        }))
}
