//! Decides the result of each batch after a response, an error or a timeout.
//!
//! Invariant: a batch gets one result. A response after its expiry is ignored.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, BatchView};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;
use tokio::time::Instant;

use super::in_flight::{Response, SentBatches};
use super::{Sender, earliest_deadline};
use crate::conn::RequestError;
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;
use crate::producer::batch::{Batch, Outcome};
use crate::producer::sequences::ErrorAction;
use crate::retry::{Recovery, RetryTimer, recovery};

impl Sender {
    /// Handles the response to a Produce request, or the request's error, for each of its batches.
    pub(super) fn on_produce_response(&mut self, sent: SentBatches, response: Response) {
        let SentBatches {
            batches,
            expired,
            names,
        } = sent;
        {
            let mut accumulator = self.shared.accumulator();
            for batch in &batches {
                accumulator.end_in_flight(&batch.topic_partition);
            }
            for (partition, _) in &expired {
                accumulator.end_in_flight(partition);
            }
        }

        // Collect the result of each partition. One without a result gets `fallback_code`.
        let mut answers: HashMap<TopicPartition, (Uuid, PartitionProduceResponse)> = HashMap::new();
        let fallback_code = match response.map_err(ClientError::from) {
            // With `acks=0` the broker sends no response, so a written request counts as delivered.
            Ok(_) if self.sending.acks == 0 => {
                let delivered = PartitionProduceResponse {
                    base_offset: -1,
                    log_append_time_ms: -1,
                    log_start_offset: -1,
                    ..Default::default()
                };
                for batch in &batches {
                    answers.insert(
                        batch.topic_partition.clone(),
                        (Uuid::ZERO, delivered.clone()),
                    );
                }
                ErrorCode::UnknownServerError
            }
            Ok(response) => {
                for node in response.node_endpoints {
                    self.cluster.update_broker(Broker {
                        id: node.node_id,
                        host: node.host,
                        port: node.port,
                        rack: node.rack,
                    });
                }

                for topic in response.responses {
                    let name = names.get(&topic.topic_id).cloned().unwrap_or(topic.name);
                    for partition in topic.partition_responses {
                        answers.insert(
                            TopicPartition::new(name.clone(), partition.index),
                            (topic.topic_id, partition),
                        );
                    }
                }

                // The response does not contain a partition that was in the request.
                ErrorCode::UnknownServerError
            }
            Err(error) => {
                let code = request_error_code(&error);
                tracing::debug!(%error, "a produce request failed");
                RetryTimer::default().failed(&error);
                self.shared.set_last_error(error);
                self.refresh_wanted = true;
                self.note_unanswered(&batches);
                code
            }
        };

        for batch in batches {
            let missing = || PartitionProduceResponse {
                index: batch.topic_partition.partition,
                error_code: fallback_code.code(),
                base_offset: -1,
                log_append_time_ms: -1,
                log_start_offset: -1,
                ..Default::default()
            };
            let (topic_id, answer) = answers
                .remove(&batch.topic_partition)
                .unwrap_or_else(|| (Uuid::ZERO, missing()));
            self.on_partition_response(batch, topic_id, answer);
        }
    }

    /// Records that these batches got no response, so the broker may still append them.
    fn note_unanswered(&self, batches: &[Batch]) {
        for batch in batches {
            if let Some(sequences) = self.shared.accumulator().sequences(&batch.topic_partition) {
                sequences.unanswered(batch.id);
            }
        }
    }

    /// Completes, retries or fails a batch. `topic_id` is zero if the response has none.
    fn on_partition_response(
        &mut self,
        mut batch: Batch,
        topic_id: Uuid,
        answer: PartitionProduceResponse,
    ) {
        let code = ErrorCode::from_code(answer.error_code);
        if code == ErrorCode::None || code == ErrorCode::DuplicateSequenceNumber {
            return self.complete_delivered(batch, code, &answer);
        }

        batch.may_be_stored |= !proves_not_appended(code);
        if code == ErrorCode::MessageTooLarge && batch.record_count > 1 {
            match self.split(&batch) {
                Ok(parts) => return self.replace_with_parts(batch, parts),
                Err(error) => tracing::warn!(%error, "failed to split an oversized batch"),
            }
        }

        let recovery = recovery(code);
        if recovery == Recovery::RefreshMetadata {
            // If the response names the new leader, no Metadata request is needed (KIP-951).
            let leader = &answer.current_leader;
            let hint_applied = self.cluster.apply_leader_hint(
                &batch.topic_partition,
                topic_id,
                leader.leader_id,
                leader.leader_epoch,
            );
            self.refresh_wanted |= !hint_applied;
        }

        let in_time = batch.created.elapsed() < self.sending.delivery_timeout;
        let attempts_left = batch.attempts < self.sending.retries;
        let retriable = recovery.is_retriable();
        let action = {
            let mut accumulator = self.shared.accumulator();
            let transactional = accumulator.transactions.is_some();
            match accumulator.sequences(&batch.topic_partition) {
                Some(sequences) => sequences.verdict(
                    batch.id,
                    code,
                    answer.log_start_offset,
                    retriable,
                    transactional,
                ),
                None if retriable => ErrorAction::Retry,
                None => ErrorAction::Fail,
            }
        };

        if action == ErrorAction::Abandon {
            let message = format!(
                "{} record(s) for {} may or may not be stored: their request got no response, and \
                 an older record has failed",
                batch.record_count, batch.topic_partition
            );
            let error = ApiError::new(ErrorCode::RequestTimedOut, Some(message));
            return self.fail(batch, error.into(), Vec::new());
        }

        let error = ClientError::Api(ApiError::new(code, answer.error_message));
        if action != ErrorAction::Fail && in_time && attempts_left {
            return self.retry(batch, error, action);
        }

        // After these errors the producer accepts no more records.
        if matches!(
            code,
            ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::ProducerFenced
                | ErrorCode::UnsupportedVersion
        ) {
            self.shared
                .accumulator()
                .fatal
                .get_or_insert_with(|| error.clone());
        }

        let record_errors = answer
            .record_errors
            .into_iter()
            .map(|record| (record.batch_index, record.batch_index_error_message))
            .collect();
        self.fail(batch, error, record_errors);
    }

    /// Completes a batch that the leader has appended, in this attempt or an earlier one.
    fn complete_delivered(
        &mut self,
        batch: Batch,
        code: ErrorCode,
        answer: &PartitionProduceResponse,
    ) {
        // For a duplicate batch, the leader may no longer know the offset.
        let base_offset =
            (code == ErrorCode::None && answer.base_offset >= 0).then_some(answer.base_offset);
        let log_append_time = (answer.log_append_time_ms >= 0).then_some(answer.log_append_time_ms);
        let outcome = Outcome::Delivered {
            base_offset,
            log_append_time,
        };

        let mut accumulator = self.shared.accumulator();
        if let Some(sequences) = accumulator.sequences(&batch.topic_partition) {
            sequences.acknowledged(batch.id, base_offset.unwrap_or(-1));
        }
        accumulator.finish(batch, outcome, &mut self.due);
        drop(accumulator);

        self.report();
    }

    /// Queues the parts of a batch that was too large, and points its deliveries to their results.
    fn replace_with_parts(&mut self, mut batch: Batch, parts: Vec<Batch>) {
        let mut accumulator = self.shared.accumulator();
        accumulator.reset_compression_ratio(&batch.topic_partition.topic);

        let placed = distribute_callbacks(&mut batch, parts);
        let results = placed
            .iter()
            .map(|(first, part)| (*first, Arc::clone(&part.result)))
            .collect();
        let parts = placed.into_iter().map(|(_, part)| part).collect();
        accumulator.replace(batch.id, &batch.topic_partition, parts);
        drop(accumulator);

        batch.complete(Outcome::Split(results));
    }

    /// Puts a batch back into its queue after a failed attempt.
    fn retry(&mut self, mut batch: Batch, error: ClientError, action: ErrorAction) {
        tracing::debug!(
            partition = %batch.topic_partition,
            %error,
            attempts = batch.attempts,
            "retrying a batch"
        );
        if action == ErrorAction::RetryWithNewEpoch {
            self.needs_epoch_bump.insert(batch.topic_partition.clone());
        }
        batch.retry_timer.failed(&error);
        self.shared.set_last_error(error);
        batch.attempts += 1;

        let mut accumulator = self.shared.accumulator();
        if action == ErrorAction::RetryFromZero
            && let Some(transactions) = &accumulator.transactions
            && let Some(producer) = transactions.producer()
            && let Some(sequences) = accumulator.sequences(&batch.topic_partition)
        {
            sequences.start_at_zero(producer);
        }
        accumulator.requeue(batch);
    }

    /// Passes the results that are due to their callbacks.
    pub(super) fn report(&mut self) {
        for (batch, outcome) in self.due.drain(..) {
            batch.complete(outcome);
        }
    }

    /// Fails a batch permanently, and with it the open transaction.
    pub(super) fn fail(
        &mut self,
        batch: Batch,
        error: ClientError,
        record_errors: Vec<(i32, Option<String>)>,
    ) {
        {
            let mut accumulator = self.shared.accumulator();
            if let Some(transactions) = &mut accumulator.transactions {
                transactions.delivery_failed(&error);
            }

            let is_transactional = accumulator.transactions.is_some();
            // Both sequence updates are no-ops for a batch that was never assigned a sequence.
            match accumulator.sequences(&batch.topic_partition) {
                Some(sequences) if is_transactional && !batch.may_be_stored => {
                    sequences.close_gap(batch.id)
                }
                Some(sequences) => sequences.given_up(batch.id),
                None => {}
            }

            let outcome = Outcome::Failed {
                error,
                record_errors,
            };
            accumulator.finish(batch, outcome, &mut self.due);
        }

        self.report();
    }

    /// Fails the queued batches. As in the Java client, being denied a producer id is not fatal,
    /// because the missing ACL may be added later.
    pub(super) fn fail_all(&mut self, error: &ClientError) {
        let batches = {
            let mut accumulator = self.shared.accumulator();
            if error.is_unsupported_version() {
                accumulator.fatal = Some(error.clone());
            }
            accumulator.take_all()
        };

        for batch in batches {
            self.fail(batch, error.clone(), Vec::new());
        }
    }

    /// Fails the batches that were not delivered in time.
    pub(super) fn expire(&mut self, now: Instant, next: &mut Option<Instant>) {
        let timeout = self.sending.delivery_timeout;

        let mut expired = Vec::new();
        for broker in self.brokers.values_mut() {
            let is_late = |batch: &Batch| {
                let end = batch.created + timeout;
                *next = earliest_deadline(*next, (end > now).then_some(end));
                end <= now
            };
            broker.in_flight.take_expired(is_late, &mut expired);
        }

        // These batches are in flight, so the broker may still append them.
        for batch in &mut expired {
            batch.may_be_stored = true;
        }
        self.note_unanswered(&expired);

        expired.extend(self.shared.accumulator().expired(now, timeout, next));
        for batch in expired {
            let error = self.expiry_error(&batch);
            self.fail(batch, error, Vec::new());
        }
    }

    fn expiry_error(&self, batch: &Batch) -> ClientError {
        let partition = &batch.topic_partition;
        let cause = match (
            self.metadata.topic(&partition.topic),
            self.shared.last_error(),
        ) {
            (Some(topic), _) if topic.partition(partition.partition).is_none() => {
                " (the topic was recreated without this partition)".to_owned()
            }
            (_, Some(error)) => format!(" ({error})"),
            (_, None) => String::new(),
        };
        let message = format!(
            "Expiring {} record(s) for {}:{} ms has passed since batch creation{cause}",
            batch.record_count,
            batch.topic_partition,
            self.sending.delivery_timeout.as_millis()
        );
        ApiError::new(ErrorCode::RequestTimedOut, Some(message)).into()
    }

    /// Splits a batch that the broker rejected as too large. Parts are capped at the batch size,
    /// and at half the original size if they have sequence numbers. Without sequences, an accepted
    /// half could overtake a rejected half.
    fn split(&mut self, batch: &Batch) -> Result<Vec<Batch>, BatchError> {
        let batching = &self.shared.batching;
        let limit = if batching.idempotent {
            batching.batch_size.min(batch.estimated_size() / 2)
        } else {
            batching.batch_size
        };

        let bytes = batch.bytes();
        let view = BatchView::parse(&bytes)?;
        let transactional = self.shared.accumulator().transactions.is_some();
        let new_builder = || {
            let builder = BatchBuilder::new(batching.compression)
                .compression_level(batching.compression_level);
            // The builder requires a producer id. `stamp` replaces this placeholder.
            if transactional {
                builder.transactional(true).producer(0, 0, 0)
            } else {
                builder
            }
        };

        let mut builders = Vec::new();
        let mut builder = new_builder();
        for record in view.records_shared(&bytes) {
            let record = record?;
            let key = record.key.as_deref();
            let value = record.value.as_deref();
            if !builder.has_room_for(limit, record.timestamp, key, value, &record.headers) {
                builders.push(std::mem::replace(&mut builder, new_builder()));
            }
            builder.append(record.timestamp, key, value, &record.headers)?;
        }
        builders.push(builder);

        if builders.len() == 1 {
            // The batch did not become smaller, so each record gets a batch of its own.
            builders.clear();
            for record in view.records_shared(&bytes) {
                let record = record?;
                let mut builder = new_builder();
                builder.append(
                    record.timestamp,
                    record.key.as_deref(),
                    record.value.as_deref(),
                    &record.headers,
                )?;
                builders.push(builder);
            }
        }

        builders
            .into_iter()
            .map(|builder| Batch::part(self.shared.accumulator().new_batch_id(), batch, builder))
            .collect()
    }
}

/// Returns the error code for the batches of a request that got no response.
fn request_error_code(error: &ClientError) -> ErrorCode {
    match error {
        ClientError::Request(RequestError::TimedOut { .. }) => ErrorCode::RequestTimedOut,
        ClientError::Request(RequestError::Disconnected { .. }) => ErrorCode::NetworkException,
        ClientError::Request(error) if error.is_unsupported_version() => {
            ErrorCode::UnsupportedVersion
        }
        _ => ErrorCode::UnknownServerError,
    }
}

/// Returns whether an error guarantees that nothing was appended. Most retriable errors do not,
/// because they can also occur after the append, during replication.
fn proves_not_appended(code: ErrorCode) -> bool {
    code == ErrorCode::NotEnoughReplicas
        || (code != ErrorCode::UnknownServerError && !recovery(code).is_retriable())
}

/// Moves a split batch's callbacks to its parts. Returns each part with its first record's index.
fn distribute_callbacks(batch: &mut Batch, parts: Vec<Batch>) -> Vec<(u32, Batch)> {
    let mut placed = Vec::new();
    let mut first = 0;
    for part in parts {
        let count = part.record_count as u32;
        placed.push((first, part));
        first += count;
    }

    for (index, timestamp, callback) in std::mem::take(&mut batch.callbacks) {
        let at = placed
            .partition_point(|(first, _)| *first <= index)
            .saturating_sub(1);
        if let Some((first, part)) = placed.get_mut(at) {
            part.callbacks.push((index - *first, timestamp, callback));
        }
    }
    placed
}
