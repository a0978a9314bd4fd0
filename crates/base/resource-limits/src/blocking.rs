//! Runs blocking work without starving the runtime's other tasks.

use std::future::poll_fn;
use std::pin::pin;

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on this thread, after handing its other tasks to another worker thread.
pub fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    let has_other_threads = Handle::try_current()
        .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_other_threads {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Runs each poll of a future through [`run_blocking`]. It holds no thread while it is pending.
pub async fn poll_blocking<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    poll_fn(|context| run_blocking(|| future.as_mut().poll(context))).await
}
