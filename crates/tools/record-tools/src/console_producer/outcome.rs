//! The result of a run: how it ended, and how many records were delivered. This file does no I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_client_core::ClientError;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::request::Request;

/// Why sending stopped: `Ok(None)` at the end of the input, `Ok(Some(_))` with the exit code of an
/// interruption, or an error such as an invalid line.
pub(super) type Ending = anyhow::Result<Option<Exit>>;

/// Counts the records of a run.
#[derive(Default)]
pub(super) struct Deliveries {
    /// The number of records that were passed to the producer.
    pub(super) accepted: u64,
    pub(super) failures: Arc<DeliveryFailures>,
    /// Whether the last record failed with `--sync`, which `failures` does not count.
    pub(super) has_sync_failure: bool,
}

impl Deliveries {
    /// Returns the number of accepted records that have not failed.
    pub(super) fn sent(&self) -> u64 {
        let failed = self.failures.count() + u64::from(self.has_sync_failure);
        self.accepted.saturating_sub(failed)
    }

    /// Returns an error with the number of undelivered records and the first cause, if any.
    pub(super) fn error(&self, request: &Request) -> Option<anyhow::Error> {
        let first = self.failures.first.lock();
        let (line, error) = first.as_ref()?;

        let mut reason = match error {
            ClientError::Closed(_) => "interrupted before it was acknowledged".to_owned(),
            error => error.to_string(),
        };
        if error.is(ErrorCode::MessageTooLarge) {
            let advice = if reason.contains("max.request.size") {
                "raise the limit with --command-property"
            } else {
                "raise the topic's max.message.bytes"
            };
            reason = format!("{}; {advice}", reason.trim_end_matches('.'));
        }

        let place = request.place(*line);
        let summary = match self.failures.count() {
            1 => format!("{place} was not delivered: {reason}"),
            failed => format!(
                "{failed} of {} records were not delivered, beginning with {place}: {reason}",
                self.accepted
            ),
        };
        Some(Failure::new(summary).caused_by(error).into())
    }
}

/// Counts the records that were not delivered. The producer's task updates it.
#[derive(Default)]
pub(super) struct DeliveryFailures {
    count: AtomicU64,
    /// The line and the error of the first record that failed.
    first: Mutex<Option<(u64, ClientError)>>,
    /// Wakes the send loop, so that a user who is typing learns of a failure at once.
    pub(super) added: Notify,
}

impl DeliveryFailures {
    pub(super) fn add(&self, line: u64, error: ClientError) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.first.lock().get_or_insert((line, error));
        self.added.notify_one();
    }

    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
