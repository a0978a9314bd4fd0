//! Handles valid source records that the brokers reject, such as for a missing permission.
//!
//! Restarting would duplicate the rest of the batch on every attempt, because offsets cover whole
//! batches. So the task pauses the affected partitions if it can. Otherwise polling stops, and the
//! worker retries the records until they are accepted.
//!
//! Invariant: a record that overtook a rejected one in its partition is written again after it.
//!
//! Differs: Java fails the task.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::{ClientError, ErrorCode};
use ottla_connect_api::{JsonMap, Offsets, Result, SourceTask};
use ottla_connect_rest::bodies::TargetState;
use tokio::time::timeout;

use super::control::Command;
use super::counts::Count;
use super::in_flight::{AckedBatch, BatchOutcome};
use super::restarts::RestartPolicy;
use super::run::JobContext;
use super::source_writer::{Writer, write_error};
use super::status::RunState;

/// Caps the backoff to avoid overflowing `Instant`.
const MAX_BACKOFF: Duration = Duration::from_secs(365 * 24 * 3600);

pub(super) struct RejectionHandler<'a> {
    run: &'a JobContext,
    pauses: RestartPolicy,
    /// The set of paused source partitions. The offset values are unused.
    held: Offsets,
}

impl<'a> RejectionHandler<'a> {
    pub(super) fn new(run: &'a JobContext, pauses: RestartPolicy) -> RejectionHandler<'a> {
        RejectionHandler {
            run,
            pauses,
            held: Offsets::default(),
        }
    }

    /// Returns whether the task will re-read the rejected records. If so, the affected partitions'
    /// offsets are removed from `batches`, which holds all in-flight batches.
    pub(super) fn hold_back(
        &mut self,
        task: &mut dyn SourceTask,
        batches: &mut [AckedBatch],
    ) -> bool {
        // The indexes of the rejected records, counted across all batches.
        let mut places = Vec::new();
        let mut start = 0;
        let mut cause = None;
        for AckedBatch { outcome, .. } in batches.iter() {
            if !outcome
                .refusals
                .iter()
                .all(|refusal| affects_whole_partition(&refusal.error))
            {
                return false;
            }

            cause = cause.or_else(|| {
                outcome
                    .refusals
                    .first()
                    .map(|first| write_error(outcome.topic_of(first), &first.error))
            });
            places.extend(outcome.refusals.iter().map(|refusal| start + refusal.index));
            start += outcome.records.len();
        }

        if self.held.is_empty() {
            self.pauses.reset();
        }

        let pause = self.pauses.pause().min(MAX_BACKOFF);
        let partitions = task.hold_back(&places, pause);
        let Some(cause) = cause.filter(|_| !partitions.is_empty()) else {
            return false;
        };

        for partition in partitions {
            batches
                .iter_mut()
                .for_each(|batch| batch.offsets.remove(&partition));
            self.held.insert(partition, JsonMap::new());
        }

        self.report_held_partitions();
        self.run.reporter.counts.add(Count::Retries, 1);
        self.run.reporter.warn(&format!(
            "{cause}; retrying these records in {} ms while other partitions continue",
            pause.as_millis()
        ));
        true
    }

    /// Releases the held-back partitions whose records have now been acknowledged.
    pub(super) fn release(&mut self, offsets: &Offsets) {
        if !self.held.is_empty() {
            offsets
                .iter()
                .for_each(|(partition, _)| self.held.remove(partition));
            self.report_held_partitions();
        }
    }

    fn report_held_partitions(&self) {
        self.run.reporter.counts.progress.lock().held_partitions = self.held.iter().count();
    }

    /// Resends rejected records until they are acknowledged. Returns false on shutdown.
    pub(super) async fn resend(
        &mut self,
        writer: &mut Writer<'_>,
        batches: &mut [AckedBatch],
    ) -> Result<bool> {
        let mut queue = VecDeque::new();
        let mut gaps = RejectedPartitions::default();
        for (batch_index, batch) in batches.iter().enumerate() {
            queue.extend(
                gaps.indexes_to_resend(&batch.outcome)
                    .into_iter()
                    .map(|index| (batch_index, index)),
            );
        }

        self.pauses.reset();

        // Slow start limits reordering: send only as many as succeeded since the last rejection.
        let mut window = 1_usize;
        while !queue.is_empty() {
            let places: Vec<(usize, usize)> = queue.drain(..window.min(queue.len())).collect();
            let records = places
                .iter()
                .map(|&(batch_index, index)| batches[batch_index].outcome.records[index].clone())
                .collect();
            let attempt = async { Result::<_>::Ok(writer.send(records).await?.outcome().await) };

            let Some(mut outcome) = self
                .run
                .control
                .run_until_deadline(attempt)
                .await
                .transpose()?
            else {
                return Ok(false);
            };

            writer.retain_retriable(&mut outcome)?;
            for (&(batch_index, index), written) in places.iter().zip(&outcome.written) {
                batches[batch_index].outcome.written[index] = *written;
            }

            // Requeue what must be sent again at the front, in its original order.
            for index in RejectedPartitions::default()
                .indexes_to_resend(&outcome)
                .into_iter()
                .rev()
            {
                queue.push_front(places[index]);
            }

            match outcome.refusals.first() {
                None => {
                    window = window.saturating_mul(2);
                    self.run.reporter.enter(RunState::Running);
                }
                Some(_) if window > 1 => window = 1,
                Some(refusal) => {
                    if !self.wait(outcome.topic_of(refusal), &refusal.error).await {
                        return Ok(false);
                    }
                    self.run
                        .control
                        .run_until_deadline(writer.recreate_if_fatal(&refusal.error))
                        .await;
                }
            }
        }

        Ok(true)
    }

    /// Reports the failure and backs off. Returns false on shutdown.
    async fn wait(&mut self, topic: &str, error: &ClientError) -> bool {
        let pause = self.pauses.pause();
        let sequel = format!(
            "keeping the records and retrying in {} ms",
            pause.as_millis()
        );
        self.run.reporter.fail(&write_error(topic, error), &sequel);
        let _ = timeout(
            pause,
            self.run
                .control
                .wait_for_change(Command::SetState(TargetState::Started)),
        )
        .await;
        self.run.rest().await
    }
}

/// Returns whether an error affects all records of a partition. After any other error, re-reading
/// the partition would reorder records on each attempt.
fn affects_whole_partition(error: &ClientError) -> bool {
    use ErrorCode::{
        InvalidTopicException, RequestTimedOut, TopicAuthorizationFailed, UnknownTopicId,
        UnknownTopicOrPartition,
    };
    matches!(
        error.code(),
        Some(
            TopicAuthorizationFailed
                | UnknownTopicOrPartition
                | UnknownTopicId
                | InvalidTopicException
                | RequestTimedOut
        )
    )
}

#[derive(Default)]
struct RejectedPartitions(HashSet<(Arc<str>, i32)>);

impl RejectedPartitions {
    /// Returns the indexes of records that were rejected, or written after a rejected one.
    fn indexes_to_resend(&mut self, outcome: &BatchOutcome) -> Vec<usize> {
        let mut indexes = Vec::new();
        let mut refusals = outcome.refusals.iter().peekable();
        let RejectedPartitions(rejected_partitions) = self;
        for (index, (record, written)) in outcome.records.iter().zip(&outcome.written).enumerate() {
            let Some(record) = record else { continue };
            if let Some(refusal) = refusals.next_if(|refusal| refusal.index == index) {
                rejected_partitions.extend(
                    refusal
                        .partition
                        .map(|partition| (record.topic.clone(), partition)),
                );
                indexes.push(index);
            } else if written.is_some_and(|written| {
                rejected_partitions.contains(&(record.topic.clone(), written.partition))
            }) {
                indexes.push(index);
            }
        }
        indexes
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::Written;

    use super::*;
    use crate::in_flight::RejectedRecord;
    use crate::stages::EncodedRecord;

    /// Each record is (topic, partition, acknowledged).
    fn outcome(records: &[(&str, i32, bool)]) -> BatchOutcome {
        let mut outcome = BatchOutcome {
            records: Vec::new(),
            written: Vec::new(),
            refusals: Vec::new(),
        };

        for (index, &(topic, partition, has_arrived)) in records.iter().enumerate() {
            let record = EncodedRecord {
                topic: topic.into(),
                partition: None,
                timestamp: None,
                key: None,
                value: None,
                headers: Vec::new(),
            };

            let refusal = RejectedRecord {
                index,
                partition: Some(partition),
                error: ErrorCode::TopicAuthorizationFailed.into(),
            };
            outcome.records.push(Some(record));
            outcome.written.push(has_arrived.then_some(Written {
                partition,
                offset: 0,
            }));
            outcome.refusals.extend((!has_arrived).then_some(refusal));
        }

        outcome
    }

    #[test]
    fn only_records_that_overtook_a_rejected_one_are_resent() {
        let mut gaps = RejectedPartitions::default();
        let first = outcome(&[
            ("a", 0, true),
            ("a", 0, false),
            ("b", 0, true),
            ("a", 1, true),
            ("a", 0, true),
        ]);
        assert_eq!(gaps.indexes_to_resend(&first), [1, 4]);
        assert_eq!(
            gaps.indexes_to_resend(&outcome(&[("b", 0, true), ("a", 0, true)])),
            [1]
        );
    }
}
