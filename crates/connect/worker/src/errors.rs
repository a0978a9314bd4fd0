//! A task's error handling: retry the call, skip the record, or fail.
//!
//! Source: `RetryWithToleranceOperator`, `LogReporter`.
//!
//! Differs: with `errors.tolerance=all`, Java skips every record during a schema registry outage.
//! Here only `Data` errors skip a record.

use std::sync::Arc;
use std::time::Duration;

use ottla_connect_api::{Config, ConnectError, ErrorKind, Result};
use ottla_wire::common::backoff::Backoff;
use tokio::time::Instant;

use super::counts::Count;
use super::reporter::Reporter;

const INITIAL_BACKOFF: Duration = Duration::from_millis(300);
/// The minimum interval between log summaries of skipped records.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct StageError {
    /// The name of Java's `Stage`.
    pub(super) stage: &'static str,
    pub(super) class: &'static str,
    pub(super) error: ConnectError,
}

#[derive(Default)]
pub(super) struct RetryState {
    first_failure: Option<Instant>,
    failures: u32,
    is_of_task: bool,
}

impl RetryState {
    /// Unlimited retries: `errors.retry.timeout` covers only converters and transforms.
    pub(super) fn unlimited() -> RetryState {
        RetryState {
            is_of_task: true,
            ..RetryState::default()
        }
    }
}

pub(super) struct ErrorHandler {
    reporter: Arc<Reporter>,
    /// `None` means retry forever.
    retry_timeout: Option<Duration>,
    max_delay: Duration,
    pub(super) tolerates: bool,
    logs_each: bool,
    logs_records: bool,
    /// The number of skipped records not yet logged.
    unlogged: u64,
    last_summary: Option<Instant>,
}

impl ErrorHandler {
    pub(super) fn new(values: &Config, reporter: Arc<Reporter>) -> ErrorHandler {
        ErrorHandler {
            reporter,
            retry_timeout: (values.integer("errors.retry.timeout") >= 0)
                .then(|| values.millis("errors.retry.timeout")),
            max_delay: values
                .millis("errors.retry.delay.max.ms")
                .max(Duration::from_millis(1)),
            tolerates: values.string("errors.tolerance") == "all",
            logs_each: values.boolean("errors.log.enable"),
            logs_records: values.boolean("errors.log.include.messages"),
            unlogged: 0,
            last_summary: None,
        }
    }

    /// Returns whether the original record must be kept for error handling.
    pub(super) fn needs_record(&self) -> bool {
        self.retry_timeout != Some(Duration::ZERO) || (self.logs_each && self.logs_records)
    }

    /// Returns the backoff before the next retry, or the error if there is no retry.
    pub(super) fn pause(&self, tries: &mut RetryState, error: ConnectError) -> Result<Duration> {
        let spent = tries
            .first_failure
            .get_or_insert_with(Instant::now)
            .elapsed();
        let left = self
            .retry_timeout
            .filter(|_| !tries.is_of_task)
            .map_or(Duration::MAX, |limit| limit.saturating_sub(spent));
        if error.kind() != ErrorKind::Retriable || left.is_zero() {
            return Err(error);
        }

        let delay = Backoff::new(INITIAL_BACKOFF, self.max_delay)
            .exact(tries.failures)
            .min(left);
        self.reporter.counts.add(Count::Retries, 1);
        tries.failures = tries.failures.saturating_add(1);
        self.reporter.warn(&format!(
            "{error}; it tries again in {} ms",
            delay.as_millis()
        ));
        Ok(delay)
    }

    /// Reports a bad record, and fails unless `errors.tolerance` allows it. `which` is the record's
    /// location. `details` is logged only with `errors.log.include.messages`. `advice` is empty, or
    /// sentences on what to try before skipping.
    pub(super) fn reject(
        &mut self,
        which: &str,
        details: &dyn Fn() -> String,
        failure: &StageError,
        advice: &str,
    ) -> Result<()> {
        let StageError {
            stage,
            class,
            error,
        } = failure;

        if self.logs_each {
            let details = if self.logs_records {
                details()
            } else {
                String::new()
            };
            let line = self.reporter.shown(&format!(
                "Executing stage '{stage}' with class '{class}'{details}. {error}"
            ));
            tracing::error!("Error encountered in {}. {line}", self.reporter.subject);
        }

        let cause = format!(
            "{which} fails at the stage {stage}: {}",
            error.to_string().trim_end_matches('.')
        );
        if !self.tolerates {
            let otherwise = if advice.is_empty() { "" } else { "Otherwise, " };
            return Err(ConnectError::data(format!(
                "Tolerance exceeded in error handler: {cause}. {advice}{otherwise}\
                 errors.tolerance=all would skip it"
            )));
        }

        self.reporter.counts.add(Count::Skipped, 1);
        self.unlogged += 1;

        if self.logs_each
            || self
                .last_summary
                .is_some_and(|moment| moment.elapsed() < SUMMARY_INTERVAL)
        {
            self.reporter.note(&format!("skipped a record: {cause}"));
        } else {
            let count = if self.unlogged == 1 {
                "a record".to_owned()
            } else {
                format!("{} records, of which the last", self.unlogged)
            };
            self.reporter.warn(&format!("skipped {count}: {cause}"));
            self.unlogged = 0;
            self.last_summary = Some(Instant::now());
        }

        Ok(())
    }
}
