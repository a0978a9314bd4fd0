//! Lets the background tasks of a node share the code that Tokio generates for them.
//!
//! Tokio compiles a whole task for each type of future or closure that is spawned. Boxing costs
//! an allocation, so a task that starts for each request or connection is spawned directly.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Erases the type of a future that is about to be spawned.
pub(crate) fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// As [`tokio::task::spawn_blocking`], with the type of the closure erased.
pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}

/// The condition for which tasks wait on the shutdown signal. With a closure at each place, the
/// compiler would generate the wait again for each of them.
pub(crate) fn is_stopping(signal: &bool) -> bool {
    *signal
}
