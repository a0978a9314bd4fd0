//! Recovers from a rejected record: calls the production handler, and resends the others.
//!
//! Tasks are not rolled back, because reprocessing might not reproduce the rejected record.
//!
//! Invariant: every round drops a record or part of a dead-letter record, so recovery terminates.
//!
//! Differs: Java's handler also gets a rejected batch's valid records, and the transaction is lost.

use std::ops::Range;

use ottla_client_core::ClientError;

use super::journal::SendState;
use super::{ProducerResult, Tasks, Writer};
use crate::error::StreamsError;
use crate::runtime::fault::client_error;
use crate::runtime::topic_rules::{Rejection, Violation, caused_by_rejection};

/// The step size, about one batch, for probing records for further rejections.
const STEP_BYTES: usize = 64 << 10;

/// The outcome of sending a range of the journal.
#[derive(PartialEq, Eq)]
enum SendOutcome {
    Delivered,
    /// At least one record was rejected and has been handled. Others may need to be resent.
    Rejected,
}

impl Writer {
    /// Retries until every record is delivered or skipped. Leaves the transaction open.
    pub(super) async fn recover(
        &mut self,
        tasks: &mut Tasks,
        mut attempt: ProducerResult,
    ) -> Result<(), StreamsError> {
        let all = 0..self.journal.entries.len();
        let mut has_resent = false;
        while self.await_results(tasks, attempt, all.clone()).await? == SendOutcome::Rejected {
            if self.transactional_id.is_none() {
                // Nothing is aborted, so sending the unsent records completes the delivery.
                return self.send_in_steps(tasks).await;
            }

            // After a second rejection, find all others first to avoid repeated resends. This only
            // probes: what it sends is aborted.
            if has_resent {
                self.send_in_steps(tasks).await?;
            }

            self.abort().await?;
            self.journal.mark_all_unsent();
            attempt = self.send_unsent(tasks, all.clone()).await;
            has_resent = true;
        }
        Ok(())
    }

    /// Sends the unsent records about a batch at a time, and handles the rejected ones.
    ///
    /// Without transactions, this delivers the others. With transactions, each step aborts the one
    /// before it, so the caller must abort the last step and resend the whole journal.
    async fn send_in_steps(&mut self, tasks: &mut Tasks) -> Result<(), StreamsError> {
        let mut from = 0;
        while let Some(step) = self.journal.next_unsent(from, STEP_BYTES) {
            from = step.start;
            self.abort().await?;
            let attempt = self.send_unsent(tasks, step.clone()).await;
            self.await_results(tasks, attempt, step).await?;
        }
        Ok(())
    }

    async fn abort(&mut self) -> Result<(), StreamsError> {
        if self.is_in_transaction {
            self.producer
                .abort_transaction()
                .await
                .map_err(|error| client_error("cannot abort a transaction", &error))?;
            self.is_in_transaction = false;
        }
        Ok(())
    }

    /// Awaits the records in `range`. Handles rejections; other failures are errors.
    async fn await_results(
        &mut self,
        tasks: &mut Tasks,
        attempt: ProducerResult,
        range: Range<usize>,
    ) -> Result<SendOutcome, StreamsError> {
        let first_error = attempt
            .as_ref()
            .err()
            .map(|(_, error)| error.clone())
            .or_else(|| Some(self.failures().first()?.1.clone()));

        if first_error.is_none_or(|error| caused_by_rejection(&error)) {
            // The listener has the failures, which are sorted below.
            drop(self.producer.flush().await);
        } else {
            return Err(self.explain(attempt).await);
        }

        let mut rejections = Vec::from_iter(
            self.failures()
                .iter()
                .filter_map(|(at, error)| Some((*at, Rejection::from_broker_error(error)?))),
        );

        if rejections.is_empty() {
            let is_delivered = attempt.is_ok() && self.failures().is_empty();
            return if is_delivered {
                Ok(SendOutcome::Delivered)
            } else {
                Err(self.explain(attempt).await)
            };
        }

        self.mark_failed_unsent(|_| true);
        rejections.sort_by_key(|(at, _)| *at);
        self.reload_topic_rules(&rejections).await?;

        for (at, rejection) in rejections {
            let mut entry = self.journal.entries[at];
            let (task, output) = self.journal.output(&entry);
            let work = tasks.get_mut(&task).ok_or_else(|| {
                StreamsError::Unavailable(format!("the task {task} was closed too early"))
            })?;
            self.topics[entry.target].refuse(work, &mut entry, &output, &rejection)?;
            self.journal.entries[at] = entry;
            self.asked.insert(task);
        }

        if self.transactional_id.is_none() {
            self.journal.mark_reordered_unsent(range);
        }

        Ok(SendOutcome::Rejected)
    }

    /// Marks failed records as unsent if their error matches `test`.
    pub(super) fn mark_failed_unsent(&mut self, test: impl Fn(&ClientError) -> bool) {
        let failures = std::mem::take(&mut *self.failures());
        for (at, _) in failures.into_iter().filter(|(_, error)| test(error)) {
            self.journal.entries[at].state = SendState::Unsent;
        }
        self.note_results();
    }

    /// Reloads topic configs. Fails if an internal topic rejected a timestamp that it now accepts,
    /// so that no handler skips that record.
    async fn reload_topic_rules(
        &mut self,
        refusals: &[(usize, Rejection)],
    ) -> Result<(), StreamsError> {
        for (index, target) in self.topics.iter_mut().enumerate() {
            let flaws = Vec::from_iter(
                refusals
                    .iter()
                    .filter(|(at, _)| self.journal.entries[*at].target == index)
                    .map(|(_, refusal)| refusal.flaw),
            );
            if flaws.is_empty() {
                continue;
            }

            let is_known = target.read_rules(&self.app).await;
            if is_known
                && target.is_internal
                && flaws.contains(&Violation::Time)
                && !target.rules.has_timestamp_limits()
            {
                return Err(StreamsError::Unavailable(format!(
                    "{} rejected a record before its timestamp limit was raised",
                    target.name
                )));
            }
        }

        Ok(())
    }
}
