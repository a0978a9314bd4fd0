//! Runs object store connections on dedicated threads, started on the first request.
//!
//! Encrypting and sending a part takes milliseconds, which would stall the broker's requests.

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

use crate::error::{Result, unavailable};

const CORES_PER_THREAD: usize = 4;

/// Runs `work` on the dedicated threads. Dropping the future cancels it.
pub(super) async fn on_io_threads<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let mut task = JoinSet::new();
    task.spawn_on(work, &handle()?);
    task.join_next()
        .await
        .expect("the set has a task")
        .map_err(|error| unavailable(error.to_string()))
}

fn handle() -> Result<Handle> {
    static RUNTIME: Mutex<Option<Runtime>> = Mutex::new(None);
    let mut runtime = RUNTIME.lock();
    if let Some(runtime) = &*runtime {
        return Ok(runtime.handle().clone());
    }
    let count = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .div_ceil(CORES_PER_THREAD);
    let started = Builder::new_multi_thread()
        .worker_threads(count)
        .thread_name("bucket")
        .enable_all()
        .build();
    Ok(runtime
        .insert(started.map_err(|error| unavailable(format!("cannot start a thread: {error}")))?)
        .handle()
        .clone())
}
