//! Passes the errors that a process's clients retry to one observer, so that a tool can show them.

use std::fmt::Display;
use std::sync::OnceLock;
use std::time::Duration;

/// Classifies a retried error, because some tools have their own notice for a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryKind {
    UnreachableBroker,
    MissingTopic,
    Other,
}

/// Takes the arguments of [`report_retry`]. It may run under a client's lock.
pub type RetryObserver = fn(RetryKind, &dyn Display, Duration);

static OBSERVER: OnceLock<RetryObserver> = OnceLock::new();

/// Sets the observer. Only the first call has an effect.
pub fn observe_retries(observer: RetryObserver) {
    OBSERVER.get_or_init(|| observer);
}

/// Reports that an operation, which has been failing for this long, is about to be retried.
pub fn report_retry(kind: RetryKind, cause: &dyn Display, failing_for: Duration) {
    if let Some(observer) = OBSERVER.get() {
        observer(kind, cause, failing_for);
    }
}
