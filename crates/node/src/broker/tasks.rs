//! Lets the background tasks of a node share the code that Tokio generates for them.

/// The condition for which tasks wait on the shutdown signal. With a closure at each place, the
/// compiler would generate the wait again for each of them.
pub(crate) fn is_stopping(signal: &bool) -> bool {
    *signal
}
