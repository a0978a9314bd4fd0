//! Type-erased task spawning, which reduces the code generated for background tasks.
//!
//! Tokio monomorphizes its task code for each spawned type. Boxing costs two allocations, so
//! per-request tasks that access no partition are spawned directly.

use ottla_log::workers::Task;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Boxes a future for spawning, so that it also keeps running while a disk hangs.
pub fn boxed<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Task<T> {
    Task::new(task)
}

/// Spawns a [`boxed`] task on `runtime`, which need not be the caller's.
pub fn spawn_on<T: Send + 'static>(
    runtime: &Handle,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    // A `Task` belongs to the runtime in which it is created.
    let _entered = runtime.enter();
    tokio::spawn(boxed(task))
}

/// As [`tokio::task::spawn_blocking`], with the type of the closure erased.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}

/// The shutdown wait predicate. A named function avoids monomorphizing the wait per closure.
pub fn is_stopping(signal: &bool) -> bool {
    *signal
}
