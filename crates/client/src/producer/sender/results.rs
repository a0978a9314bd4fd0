//! Decides the result of each batch after a response, an error or a timeout.
//!
//! Invariant: a batch gets one result. A response after its expiry is ignored.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, BatchView};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;
use tokio::time::Instant;

use super::in_flight::{Response, SentBatches};
use super::{Sender, earliest_deadline};
use crate::conn::RequestError;
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;
use crate::producer::Shared;
use crate::producer::batch::{Batch, Outcome};
use crate::producer::sequences::ErrorAction;
use crate::retry::{Recovery, RetryTimer, recovery};

impl Sender {
    pub(super) fn answered(
        &mut self,
        SentBatches {
            batches,
            expired,
            names,
        }: SentBatches,
        response: Response,
    ) {
        {
            let mut accumulator = self.shared.accumulator();
            for partition in batches
                .iter()
                .map(|batch| &batch.topic_partition)
                .chain(expired.iter().map(|(partition, _)| partition))
            {
                accumulator.end_in_flight(partition);
            }
        }
        let mut answers: HashMap<TopicPartition, (Uuid, PartitionProduceResponse)> = HashMap::new();
        let otherwise = match response.map_err(ClientError::from) {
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
                let code = match &error {
                    ClientError::Request(RequestError::TimedOut { .. }) => {
                        ErrorCode::RequestTimedOut
                    }
                    ClientError::Request(RequestError::Disconnected { .. }) => {
                        ErrorCode::NetworkException
                    }
                    ClientError::Request(error) if error.is_unsupported_version() => {
                        ErrorCode::UnsupportedVersion
                    }
                    _ => ErrorCode::UnknownServerError,
                };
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
                error_code: otherwise.code(),
                base_offset: -1,
                log_append_time_ms: -1,
                log_start_offset: -1,
                ..Default::default()
            };
            let (topic_id, answer) = answers
                .remove(&batch.topic_partition)
                .unwrap_or_else(|| (Uuid::ZERO, missing()));
            self.settle(batch, topic_id, answer);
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
    fn settle(&mut self, mut batch: Batch, topic_id: Uuid, answer: PartitionProduceResponse) {
        let code = ErrorCode::from_code(answer.error_code);
        if code == ErrorCode::None || code == ErrorCode::DuplicateSequenceNumber {
            // For a duplicate batch, the leader may no longer know the offset.
            let base_offset =
                (code == ErrorCode::None && answer.base_offset >= 0).then_some(answer.base_offset);
            let log_append_time =
                (answer.log_append_time_ms >= 0).then_some(answer.log_append_time_ms);
            let mut accumulator = self.shared.accumulator();
            if let Some(sequences) = accumulator.sequences(&batch.topic_partition) {
                sequences.acknowledged(batch.id, base_offset.unwrap_or(-1));
            }
            accumulator.finish(
                batch,
                Outcome::Delivered {
                    base_offset,
                    log_append_time,
                },
                &mut self.due,
            );
            drop(accumulator);
            return self.report();
        }
        batch.may_be_stored |= !proves_not_appended(code);
        if code == ErrorCode::MessageTooLarge && batch.record_count > 1 {
            match self.split(&batch) {
                Ok(parts) => {
                    let mut accumulator = self.shared.accumulator();
                    accumulator.reset_compression_ratio(&batch.topic_partition.topic);
                    let results = distribute_callbacks(&mut batch, parts);
                    let outcome = Outcome::Split(
                        results
                            .iter()
                            .map(|(first, part)| (*first, Arc::clone(&part.result)))
                            .collect(),
                    );
                    accumulator.replace(
                        batch.id,
                        &batch.topic_partition,
                        results.into_iter().map(|(_, part)| part).collect(),
                    );
                    drop(accumulator);
                    batch.complete(outcome);
                    return;
                }
                Err(error) => tracing::warn!(%error, "failed to split an oversized batch"),
            }
        }
        let what = recovery(code);
        if what == Recovery::RefreshMetadata {
            let leader = &answer.current_leader;
            let told = self.cluster.apply_leader_hint(
                &batch.topic_partition,
                topic_id,
                leader.leader_id,
                leader.leader_epoch,
            );
            self.refresh_wanted |= !told;
        }
        let in_time = batch.created.elapsed() < self.sending.delivery_timeout;
        let attempts_left = batch.attempts < self.sending.retries;
        let otherwise = what.is_retriable();
        let verdict = {
            let mut accumulator = self.shared.accumulator();
            let transactional = accumulator.transactions.is_some();
            match accumulator.sequences(&batch.topic_partition) {
                Some(sequences) => sequences.verdict(
                    batch.id,
                    code,
                    answer.log_start_offset,
                    otherwise,
                    transactional,
                ),
                None if otherwise => ErrorAction::Retry,
                None => ErrorAction::Fail,
            }
        };
        if verdict == ErrorAction::Abandon {
            let message = format!(
                "{} record(s) for {} may or may not be stored: their request got no response, and \
                 an older record has failed",
                batch.record_count, batch.topic_partition
            );
            return self.fail(
                batch,
                ApiError::new(ErrorCode::RequestTimedOut, Some(message)).into(),
                Vec::new(),
            );
        }
        let error = ClientError::Api(ApiError::new(code, answer.error_message));
        if verdict != ErrorAction::Fail && in_time && attempts_left {
            tracing::debug!(partition = %batch.topic_partition, %error, attempts = batch.attempts, "retrying a batch");
            if verdict == ErrorAction::RetryWithNewEpoch {
                self.rewrite.insert(batch.topic_partition.clone());
            }
            batch.retry_timer.failed(&error);
            self.shared.set_last_error(error);
            batch.attempts += 1;
            let mut accumulator = self.shared.accumulator();
            if verdict == ErrorAction::RetryFromZero
                && let Some(producer) = accumulator
                    .transactions
                    .as_ref()
                    .and_then(|transactions| transactions.producer())
                && let Some(sequences) = accumulator.sequences(&batch.topic_partition)
            {
                sequences.start_at_zero(producer);
            }
            accumulator.requeue(batch);
            return;
        }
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
            .map(|it| (it.batch_index, it.batch_index_error_message))
            .collect();
        self.fail(batch, error, record_errors);
    }

    /// Passes the results that are due to their callbacks.
    pub(super) fn report(&mut self) {
        for (batch, outcome) in self.due.drain(..) {
            batch.complete(outcome);
        }
    }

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
            accumulator.finish(
                batch,
                Outcome::Failed {
                    error,
                    record_errors,
                },
                &mut self.due,
            );
        }
        self.report();
    }

    /// Fails the queued batches. As in Java, a denied producer id is not fatal: an ACL may follow.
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
        let too_late = |shared: &Shared, count: i32, partition: &TopicPartition| {
            let cause = shared
                .last_error()
                .map_or(String::new(), |error| format!(" ({error})"));
            let message = format!(
                "Expiring {count} record(s) for {partition}:{} ms has passed since batch \
                 creation{cause}",
                timeout.as_millis()
            );
            ClientError::from(ApiError::new(ErrorCode::RequestTimedOut, Some(message)))
        };
        let mut expired = Vec::new();
        for broker in self.brokers.values_mut() {
            let is_late = |batch: &Batch| {
                let end = batch.created + timeout;
                *next = earliest_deadline(*next, (end > now).then_some(end));
                end <= now
            };
            broker.in_flight.take_expired(is_late, &mut expired);
        }
        for batch in &mut expired {
            batch.may_be_stored = true;
        }
        self.note_unanswered(&expired);
        expired.extend(self.shared.accumulator().expired(now, timeout, next));
        for batch in expired {
            let error = too_late(&self.shared, batch.record_count, &batch.topic_partition);
            self.fail(batch, error, Vec::new());
        }
    }

    /// Splits a batch that the broker rejected as too large. Parts are capped at the batch size,
    /// and at half the original size if they have sequence numbers. Without sequences, an accepted
    /// half could overtake a rejected half.
    fn split(
        &mut self,
        batch: &Batch,
    ) -> Result<Vec<Batch>, ottla_wire::protocol::batch::BatchError> {
        let gathering = &self.shared.gathering;
        let limit = if gathering.idempotent {
            gathering.batch_size.min(batch.estimated_size() / 2)
        } else {
            gathering.batch_size
        };
        let bytes = batch.bytes();
        let view = BatchView::parse(&bytes)?;
        let transactional = self.shared.accumulator().transactions.is_some();
        let new = || {
            let builder = BatchBuilder::new(gathering.compression)
                .compression_level(gathering.compression_level);
            // The builder requires a producer id. `stamp` replaces this placeholder.
            if transactional {
                builder.transactional(true).producer(0, 0, 0)
            } else {
                builder
            }
        };
        let mut builders = Vec::new();
        let mut builder = new();
        for record in view.records_shared(&bytes) {
            let record = record?;
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            if !builder.has_room_for(limit, record.timestamp, key, value, &record.headers) {
                builders.push(std::mem::replace(&mut builder, new()));
            }
            builder.append(record.timestamp, key, value, &record.headers)?;
        }
        builders.push(builder);
        if builders.len() == 1 {
            // The batch did not become smaller, so each record gets a batch of its own.
            builders.clear();
            for record in view.records_shared(&bytes) {
                let record = record?;
                let mut builder = new();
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
