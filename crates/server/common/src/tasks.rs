//! Lets the background tasks of a node share the code that Tokio generates for them.
//!
//! Tokio compiles a whole task for each type of future or closure that is spawned. Boxing costs
//! two allocations, so a task that starts for each request is spawned directly if it uses no partition.

use ottla_log::internal::Task;
use tokio::task::JoinHandle;

/// Erases the type of a future that is about to be spawned, and keeps it running beside a hung disk.
pub fn boxed<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Task<T> {
    Task::new(task)
}

/// As [`tokio::task::spawn_blocking`], with the type of the closure erased.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}

/// The condition for which tasks wait on the shutdown signal. With a closure at each place, the
/// compiler would generate the wait again for each of them.
pub fn is_stopping(signal: &bool) -> bool {
    *signal
}
