//! Converts a source task's batches and sends them to its producer.
//!
//! Source: `AbstractWorkerSourceTask.sendRecords`.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ottla_client_core::{
    ClientConfig, ClientError, ClientKind, ErrorCode, Producer, ProducerRecord, discard_on_drop,
};
use ottla_connect_api::{ConnectError, ErrorKind, Offsets, Record, Result};
use ottla_connect_core::config::ConnectorConfig;
use ottla_connect_core::storage::client_failure;
use ottla_wire::common::topic_name;

use super::errors::{ErrorHandler, RetryState, StageError};
use super::in_flight::{BatchOutcome, RejectedRecord, SentBatch};
use super::restarts::RestartPolicy;
use super::run::JobContext;
use super::stages::{EncodedRecord, Stages};
use super::topics::NewTopics;

const PRODUCER: &str = "org.apache.kafka.clients.producer.KafkaProducer";
const MIN_STALL_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Writer<'a> {
    run: &'a JobContext,
    pub(super) producer: Producer,
    pub(super) errors: ErrorHandler,
    /// How long the brokers may take to acknowledge before the status shows a warning.
    pub(super) stall_timeout: Duration,
    stages: Stages,
    new_topics: Option<NewTopics>,
    client: ClientConfig,
    max_request_size: usize,
    is_transactional: bool,
    /// Whether rejected records are retried instead of failing the task.
    retries_rejected: bool,
    /// The last topic whose name was found valid.
    valid_topic: Option<Arc<str>>,
}

impl<'a> Writer<'a> {
    pub(super) async fn connect(
        run: &'a JobContext,
        config: &ConnectorConfig,
        transactional_id: Option<String>,
    ) -> Result<Writer<'a>> {
        let stages = Stages::new(config)?;
        let mut properties = config
            .clients()
            .properties(ClientKind::Producer, &run.client_id("producer"))?;
        let is_transactional = transactional_id.is_some();

        if let Some(id) = transactional_id {
            properties.extend([
                ("transactional.id".to_owned(), id),
                ("enable.idempotence".to_owned(), "true".to_owned()),
            ]);
        }

        let client = config
            .clients()
            .config_with(ClientKind::Producer, &properties)?;
        Ok(Writer {
            run,
            producer: Producer::connect(&client)
                .await
                .map(discard_on_drop)
                .map_err(|error| client_failure("cannot connect to the brokers", &error))?,
            errors: ErrorHandler::new(&config.values, run.reporter.clone()),
            stall_timeout: client.millis("request.timeout.ms").max(MIN_STALL_TIMEOUT),
            stages,
            new_topics: NewTopics::open(run, config).await?,
            max_request_size: client.size("max.request.size"),
            client,
            is_transactional,
            retries_rejected: RestartPolicy::from_config(&config.worker, config.values.originals())
                .is_enabled,
            valid_topic: None,
        })
    }

    /// Replaces the producer if `error` is fatal to it. No record may be in flight.
    pub(super) async fn recreate_if_fatal(&mut self, error: &ClientError) {
        let has_ended = error.is(ErrorCode::ClusterAuthorizationFailed)
            || error.is(ErrorCode::ProducerFenced)
            || error.is_unsupported_version();
        // If reconnecting fails, the next attempt hits the same error and returns here.
        if has_ended && let Ok(new) = Producer::connect(&self.client).await {
            let old = std::mem::replace(&mut self.producer, discard_on_drop(new));
            // Its failure is `error`, which the caller handles.
            drop(old.close(Duration::ZERO).await);
        }
    }

    /// Converts the whole batch before sending any of it. Offsets cover whole batches, so a
    /// conversion failure would otherwise duplicate the earlier records on every restart.
    pub(super) async fn encode(
        &mut self,
        records: Vec<Record>,
        offsets: &Offsets,
    ) -> Result<Vec<Option<EncodedRecord>>> {
        let mut batch = Vec::with_capacity(records.len());
        let is_transformed = self.stages.has_transforms();

        // A source reports offsets per batch, not per record.
        let batch_offset = LazyLock::new(|| {
            offsets
                .iter()
                .next()
                .map(|(_, offset)| serde_json::Value::Object(offset.clone()).to_string())
        });

        for record in records {
            let record = if is_transformed {
                self.transform(record).await?
            } else {
                Some(record)
            };
            let mut encoded = None;
            let mut tries = RetryState::default();

            while let Some(record) = &record {
                match self
                    .stages
                    .encode(record)
                    .await
                    .and_then(|encoded| self.check(encoded))
                {
                    Ok(checked) => encoded = Some(checked),
                    Err(failure) => {
                        let should_retry = self
                            .recover(&mut tries, &record.topic, Some(record), failure)
                            .await?;
                        if should_retry {
                            continue;
                        }
                    }
                }

                break;
            }

            batch.push(encoded);
            for discrepancy in self.stages.take_discrepancies() {
                self.run
                    .ledger
                    .record(&discrepancy, batch_offset.as_ref().map(|text| text as _));
            }
        }

        self.stages
            .take_warnings()
            .for_each(|warning| self.run.reporter.warn(&warning));
        Ok(batch)
    }

    /// Applies the transforms, with retries. Returns `None` if the record is filtered out or
    /// skipped.
    async fn transform(&mut self, mut record: Record) -> Result<Option<Record>> {
        let mut tries = RetryState::default();
        loop {
            let topic = record.topic.clone();
            let copy = self.errors.needs_record().then(|| record.clone());
            let failure = match self.stages.transform(record, None) {
                Ok(record) => return Ok(record),
                Err(failure) => failure,
            };
            let should_retry = self
                .recover(&mut tries, &topic, copy.as_ref(), failure)
                .await?;
            match (should_retry, copy) {
                (true, Some(copy)) => record = copy,
                _ => return Ok(None),
            }
        }
    }

    /// Rejects a record that no broker would accept, while it can still be skipped safely.
    fn check(&mut self, mut encoded: EncodedRecord) -> Result<EncodedRecord, StageError> {
        let refuse = |reason| {
            Err(StageError {
                stage: "KAFKA_PRODUCE",
                class: PRODUCER,
                error: ConnectError::data(reason),
            })
        };

        if self.valid_topic.as_ref() != Some(&encoded.topic) {
            // The name comes from the config, so tolerating it would skip a whole file or table.
            topic_name::validate(&encoded.topic).map_err(|reason| StageError {
                stage: "KAFKA_PRODUCE",
                class: PRODUCER,
                error: ConnectError::config(format!(
                    "{reason}. Change the connector's topic, or rename it with the transform \
                     RegexRouter"
                )),
            })?;
            self.valid_topic = Some(encoded.topic.clone());
        }

        // -1 is Kafka's value for a missing timestamp.
        encoded.timestamp = encoded.timestamp.filter(|timestamp| *timestamp != -1);
        match (encoded.size(), encoded.timestamp, encoded.partition) {
            (size, ..) if size > self.max_request_size => refuse(format!(
                "it has {size} bytes, and producer.override.max.request.size allows {}",
                self.max_request_size
            )),
            (_, Some(timestamp @ ..0), _) => {
                refuse(format!("invalid record timestamp {timestamp}"))
            }
            (_, _, Some(partition @ ..0)) => {
                refuse(format!("invalid record partition {partition}"))
            }
            _ => Ok(encoded),
        }
    }

    /// Backs off and returns true to retry, or returns false if the record is skipped.
    async fn recover(
        &mut self,
        tries: &mut RetryState,
        topic: &str,
        record: Option<&Record>,
        failure: StageError,
    ) -> Result<bool> {
        if failure.error.kind() != ErrorKind::Data {
            tokio::time::sleep(self.errors.pause(tries, failure.error)?).await;
            return Ok(true);
        }
        let shown = |record: &Record| {
            format!(
                ", where source record is {{topic='{topic}', key={}, value={}}}",
                record.key.value, record.value.value
            )
        };
        self.skip(topic, &|| record.map(shown).unwrap_or_default(), &failure)
            .map(|()| false)
    }

    /// Skips a bad record, or fails if `errors.tolerance` does not allow that.
    fn skip(
        &mut self,
        topic: &str,
        details: &dyn Fn() -> String,
        failure: &StageError,
    ) -> Result<()> {
        self.errors
            .reject(&format!("a record for {topic}"), details, failure, "")?;
        self.run.ledger.record_skipped(
            topic,
            "the worker's log has the cause; errors.tolerance=none stops at such a record"
                .to_owned(),
            None,
        );
        Ok(())
    }

    pub(super) async fn prepare(&mut self, batch: &[Option<EncodedRecord>]) -> Result<()> {
        let mut last = None;
        for topic in batch.iter().flatten().map(|record| &record.topic) {
            if last.replace(topic) == Some(topic) {
                continue;
            }
            if let Some(new_topics) = &mut self.new_topics {
                new_topics.ensure(topic).await?;
            }
        }
        self.run
            .report_active_topics(&mut batch.iter().flatten().map(|record| &record.topic));
        Ok(())
    }

    /// Sends records. A failed send stops the rest of its topic, or of the whole transaction.
    pub(super) async fn send(&mut self, records: Vec<Option<EncodedRecord>>) -> Result<SentBatch> {
        let mut deliveries = Vec::with_capacity(records.len());
        let mut refusals = Vec::new();
        let mut bytes = 0;
        let mut stopped_topics = HashMap::<Arc<str>, ClientError>::new();
        for (index, record) in records.iter().enumerate() {
            deliveries.push(None);
            let Some(record) = record else { continue };
            bytes += record.size();

            let EncodedRecord {
                topic,
                partition,
                timestamp,
                key,
                value,
                headers,
            } = record;

            if !stopped_topics.is_empty()
                && let Some(error) = stopped_topics.get(topic)
            {
                refusals.push(RejectedRecord {
                    index,
                    partition: None,
                    error: error.clone(),
                });
                continue;
            }

            let partition = *partition;
            let timestamp = *timestamp;
            let key = key.as_deref();
            let value = value.as_deref();
            match self
                .producer
                .send(ProducerRecord {
                    topic,
                    partition,
                    timestamp,
                    key,
                    value,
                    headers,
                })
                .await
            {
                Ok(delivery) => deliveries[index] = Some(delivery),
                Err(error) if self.is_transactional => {
                    refusals.push(RejectedRecord {
                        index,
                        partition: None,
                        error,
                    });
                    break;
                }
                Err(error) => {
                    if self.should_retry(topic, &error)? {
                        stopped_topics.insert(topic.clone(), error.clone());
                        refusals.push(RejectedRecord {
                            index,
                            partition: None,
                            error,
                        });
                    }
                }
            }
        }

        Ok(SentBatch {
            records,
            deliveries,
            refusals,
            bytes,
        })
    }

    /// Keeps only the rejections that will be retried.
    pub(super) fn retain_retriable(&mut self, outcome: &mut BatchOutcome) -> Result<()> {
        for refusal in std::mem::take(&mut outcome.refusals) {
            if self.should_retry(outcome.topic_of(&refusal), &refusal.error)? {
                outcome.refusals.push(refusal);
            }
        }
        Ok(())
    }

    /// Returns whether to retry a rejected record. An invalid one is skipped, if tolerated.
    ///
    /// Differs: with `errors.tolerance=all`, Java skips after any error, even authorization errors.
    fn should_retry(&mut self, topic: &str, error: &ClientError) -> Result<bool> {
        let is_bad = is_record_error(error);
        // The record only shared a batch with a bad one, so it can be retried immediately.
        if !is_bad && error.is(ErrorCode::InvalidRecord) {
            return Ok(true);
        }
        // Authentication errors are not retried, because only a restart reloads the secrets.
        if !is_bad && self.retries_rejected && error.authentication().is_none() {
            return Ok(true);
        }
        if !is_bad {
            return Err(write_error(topic, error));
        }
        let failure = StageError {
            stage: "KAFKA_PRODUCE",
            class: PRODUCER,
            error: bad_record_error(error),
        };
        self.skip(topic, &String::new, &failure).map(|()| false)
    }
}

/// Returns whether the record itself is invalid, so that retrying cannot succeed.
pub(super) fn is_record_error(error: &ClientError) -> bool {
    match error.code() {
        // Excludes `RecordListTooLarge`: the producer does not split a batch that exceeds the
        // segment size, so that error also hits valid records.
        Some(ErrorCode::MessageTooLarge | ErrorCode::InvalidTimestamp) => true,
        // Valid records that share a batch with an invalid record get the same error code.
        Some(ErrorCode::InvalidRecord) => !error.is_caused_by_other_records(),
        _ => false,
    }
}

/// Converts a bad record's rejection to an error with a suggested fix.
pub(super) fn bad_record_error(error: &ClientError) -> ConnectError {
    let suggested_fix = match error.code() {
        Some(ErrorCode::MessageTooLarge) => {
            ". To keep the record, set producer.override.compression.type=gzip (in MirrorMaker's \
             file after SOURCE->TARGET.) if it fits when compressed, or else raise the topic's \
             max.message.bytes"
        }
        Some(ErrorCode::InvalidTimestamp) => {
            ". To keep the record, raise the topic's message.timestamp.before.max.ms or \
             message.timestamp.after.max.ms"
        }
        _ => "",
    };
    ConnectError::data(format!(
        "{}{suggested_fix}",
        error.to_string().trim_end_matches('.')
    ))
}

pub(super) fn write_error(topic: &str, error: &ClientError) -> ConnectError {
    ConnectError::failed(format!(
        "cannot write to {topic}: {}",
        error.to_string().trim_end_matches('.')
    ))
}

/// Builds the task error for a failed transaction.
pub(super) fn transaction_error(
    doing: impl std::fmt::Display,
    error: &ClientError,
) -> ConnectError {
    let advice = match error.code() {
        Some(
            ErrorCode::ProducerFenced
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidTxnState,
        ) => {
            ". Either a newer task has started, or the transaction took longer than \
             producer.override.transaction.timeout.ms"
        }
        _ => "",
    };
    ConnectError::failed(format!(
        "{doing}: {}{advice}",
        error.to_string().trim_end_matches('.')
    ))
}
