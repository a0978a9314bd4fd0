//! Lets the background tasks of a node share the code that Tokio generates for them.
//!
//! Tokio compiles a whole task for each type of future or closure that is spawned. Boxing costs
//! two allocations, so a task that starts for each request is spawned directly if it uses no partition.

use ottla_log::internal::Task;
use tokio::task::JoinHandle;

/// Boxes a future for spawning, so that it also keeps running while a disk hangs.
pub fn boxed<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Task<T> {
    Task::new(task)
}

/// As [`tokio::task::spawn_blocking`], with the type of the closure erased.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}

/// The predicate for waiting on the shutdown signal. Closures would each instantiate the wait.
pub fn is_stopping(signal: &bool) -> bool {
    *signal
}
