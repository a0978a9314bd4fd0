//! Boxed future types for large async functions outside the record path, to reduce compile time.

use std::pin::Pin;

/// A boxed future that is compiled only once, in this crate. The body of an `async fn` is compiled
/// in each crate that awaits it, so every program would compile the client's connections again. A
/// function that returns this type must not be generic, and is marked `#[inline(never)]`.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>;

/// As [`Boxed`], for a future that is not `Sync`.
pub(crate) type SendBoxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
