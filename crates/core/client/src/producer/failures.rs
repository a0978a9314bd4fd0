//! Remembers failed records for `flush` and `close`, and for the log if neither is called.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::error::ClientError;

/// The first failure since one was last returned. Concurrent flushes share it, so each returns it.
pub(super) type FirstFailure = Arc<OnceLock<ClientError>>;

#[derive(Default)]
pub(super) struct Failures(Mutex<State>);

#[derive(Default)]
struct State {
    first: FirstFailure,
    is_producer_dropped: bool,
    /// The first error and the number of the records that failed as the producer ended.
    lost: Option<(ClientError, i64)>,
}

impl Failures {
    pub(super) fn record(&self, error: ClientError, records: i32) {
        let mut state = self.0.lock();
        if state.is_producer_dropped || matches!(error, ClientError::Closed(_)) {
            let (_, count) = state.lost.get_or_insert_with(|| (error.clone(), 0));
            *count += i64::from(records);
        }
        state.first.get_or_init(|| error);
    }

    /// Returns the value that a flush passes to [`Failures::take`] when its records have results.
    pub(super) fn watch(&self) -> FirstFailure {
        Arc::clone(&self.0.lock().first)
    }

    /// Returns the failure, if there was one. A flush that begins later does not return it again.
    pub(super) fn take(&self, watched: &FirstFailure) -> Result<(), ClientError> {
        let Some(error) = watched.get() else {
            return Ok(());
        };

        let mut state = self.0.lock();
        if Arc::ptr_eq(&state.first, watched) {
            state.first = FirstFailure::default();
            state.lost = None;
        }
        Err(error.clone())
    }

    pub(super) fn producer_dropped(&self) {
        self.0.lock().is_producer_dropped = true;
    }

    /// Logs the records that failed when nothing could return their error any more.
    pub(super) fn log_lost_records(&self) {
        if let Some((error, records)) = self.0.lock().lost.take() {
            tracing::warn!(
                records,
                %error,
                "a dropped producer could not deliver its last records; call close before dropping \
                 it"
            );
        }
    }
}
