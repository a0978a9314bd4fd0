//! Checks a producer's batch for a topic that validates schemas, before it is appended.
//!
//! Invariant: a connection's next request does not start during validation.
//! Invariant: if the log decompresses a batch whole, log and schema validation share that work.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_control_plane::schema_validation::registry::{self, warn_rate_limited};
use ottla_control_plane::schema_validation::validator::{
    SchemaCheck, TopicValidator, ValidationAttempt,
};
use ottla_controller::schema_validation::ValidationRules;
use ottla_log::storage::errors::{AppendError, RecordError};
use ottla_log::storage::inflate::BatchInspection;
use ottla_log::storage::validator::{MAX_RECORD_ERRORS, decompression_limits, invalid_records};
use ottla_replication::append_queue::AppendQueue;
use ottla_replication::partition::Partition;
use ottla_replication::partition::leader_wait::LeaderWaitBudget;
use ottla_server_common::request_context::Waited;
use ottla_wire::protocol::batch::{BatchError, BatchView};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{Instant, timeout};

use super::deferred::{BatchPosition, DeferredBatches};

/// How long a request waits for the registry, for all its partitions together.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(3);
/// After a check that took this long, the task yields to other requests.
const YIELD_AFTER_DURATION: Duration = Duration::from_millis(1);
/// The error for producers when the schema registry is unavailable. All clients retry it without a
/// metadata refresh, and know that nothing was written.
pub(crate) const RETRIABLE_ERROR: ErrorCode = ErrorCode::NotEnoughReplicas;

pub(crate) enum Rejection {
    Records(AppendError),
    /// The whole batch is rejected, with an optional message for the producer.
    Batch(ErrorCode, Option<String>),
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Rejection {
        Rejection::Batch(code, None)
    }
}

impl From<BatchError> for Rejection {
    fn from(error: BatchError) -> Rejection {
        error.error_code().into()
    }
}

/// A produced batch and its destination partition.
pub(crate) struct ProducedBatch<'a> {
    /// The producer's description for log messages.
    pub(crate) client: &'a (dyn Display + Sync),
    /// The time that the produce request has already spent waiting.
    pub(crate) waited: &'a Waited,
    pub(crate) leader_wait: &'a LeaderWaitBudget,
    pub(crate) queue: &'a AppendQueue,
    pub(crate) partition: &'a Partition,
    pub(crate) batch: &'a BatchView<'a>,
}

/// A topic that validates schemas, or that did so and still has deferred batches.
pub(crate) struct ValidatedTopic {
    /// The topic's rules, or an error if another Kafka implementation stored unsupported configs.
    pub(super) rules: Result<ValidationRules, String>,
    validator: OnceLock<Box<dyn TopicValidator>>,
    /// The batches awaiting a retry. Preserved when the rules change.
    deferred: Arc<DeferredBatches>,
    pub(super) invalid_records: AtomicU64,
    pub(super) deferred_batches: AtomicU64,
}

impl ValidatedTopic {
    pub(super) fn new(
        rules: Result<ValidationRules, String>,
        previous: Option<&ValidatedTopic>,
    ) -> ValidatedTopic {
        ValidatedTopic {
            rules,
            validator: OnceLock::new(),
            deferred: previous
                .map(|previous| Arc::clone(&previous.deferred))
                .unwrap_or_default(),
            invalid_records: AtomicU64::new(0),
            deferred_batches: AtomicU64::new(0),
        }
    }

    pub(super) fn is_off(&self) -> bool {
        self.rules.as_ref().is_ok_and(ValidationRules::is_empty)
    }

    /// Returns whether no batch is deferred or being checked, under current or earlier rules.
    pub(super) fn is_idle(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) == 1
            && Arc::strong_count(&self.deferred) == 1
            && self.deferred.is_empty()
    }

    /// Validates a batch against the topic's schemas. On success, returns its inspection result.
    pub(crate) async fn check(
        &self,
        produced: ProducedBatch<'_>,
    ) -> Result<BatchInspection, Rejection> {
        let ProducedBatch {
            leader_wait,
            partition,
            batch,
            ..
        } = produced;
        if !partition.is_leader() {
            partition.await_leadership(leader_wait).await;
        }

        let config = partition.leader_log(-1)?.config();
        let header = batch.header();
        if header.size_bytes() > usize::try_from(config.max_message_bytes).unwrap_or(0) {
            return Err(ErrorCode::MessageTooLarge.into());
        }

        let place = header.has_producer_id().then(|| BatchPosition {
            partition: partition.topic_partition().partition,
            leader_epoch: partition.leader_epoch(),
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
        });

        if place.is_some_and(|place| self.deferred.would_overtake_deferred(&place)) {
            // Defer instead of returning OUT_OF_ORDER_SEQUENCE_NUMBER, which fails a librdkafka
            // transaction.
            return Err(self.defer(
                &produced,
                "an earlier batch of this producer waits for the schema registry",
            ));
        }

        let limits = decompression_limits(&config, None);
        let attempt = ValidationAttempt {
            arrived: Instant::now(),
            limits,
            max_errors: MAX_RECORD_ERRORS,
            is_brief: true,
            may_wait: true,
        };

        let outcome = if self.is_off() {
            Ok(BatchInspection::Unknown)
        } else {
            self.validate_batch(&produced, attempt).await
        };

        if let Some(place) = place {
            self.deferred.note(
                place,
                matches!(outcome, Err(Rejection::Batch(RETRIABLE_ERROR, _))),
            );
        }

        if attempt.arrived.elapsed() >= YIELD_AFTER_DURATION {
            tokio::task::yield_now().await;
        }

        outcome
    }

    /// Checks a batch, first briefly on this thread, and as heavy work if that takes too long. The
    /// check is repeated after each wait for the registry.
    async fn validate_batch(
        &self,
        produced: &ProducedBatch<'_>,
        mut attempt: ValidationAttempt,
    ) -> Result<BatchInspection, Rejection> {
        let &ProducedBatch {
            waited,
            queue,
            partition,
            batch,
            ..
        } = produced;

        let validator = self
            .validator(&partition.topic_partition().topic)
            .map_err(|reason| self.defer(produced, reason))?;
        let mut content = BatchInspection::Unknown;
        loop {
            let verdict = if !attempt.is_brief {
                queue.run_heavy(|| validator.check(batch, &attempt)).await
            } else if batch.header().compression() == Ok(Compression::None) {
                validator.check(batch, &attempt)
            } else {
                let mut verdict = Ok(SchemaCheck::TooLong);
                content = queue.inflate(batch, &mut |inflated| {
                    verdict = validator.check(inflated, &attempt)
                });
                verdict
            };

            // Verify the CRC before rejecting, so corruption is not reported as a schema error.
            // The log verifies accepted batches itself.
            if !matches!(verdict, Ok(SchemaCheck::Valid | SchemaCheck::TooLong)) {
                batch.verify_crc()?;
            }

            match verdict? {
                SchemaCheck::Valid => return Ok(content),
                SchemaCheck::Invalid { count, errors } => {
                    return Err(self.refuse(produced, count, errors));
                }
                SchemaCheck::Unavailable(reason) => return Err(self.defer(produced, &reason)),
                SchemaCheck::TooLong if attempt.is_brief => attempt.is_brief = false,
                SchemaCheck::TooLong => {
                    let advice = "Checking the batch against its schemas takes too long; send \
                                  smaller batches";
                    return Err(Rejection::Batch(
                        ErrorCode::MessageTooLarge,
                        Some(advice.to_owned()),
                    ));
                }
                SchemaCheck::Pending(lookups) => {
                    let began = Instant::now();
                    let _ =
                        timeout(REGISTRY_TIMEOUT.saturating_sub(waited.duration()), lookups).await;
                    waited.add(began.elapsed());
                    attempt.may_wait = waited.duration() < REGISTRY_TIMEOUT;
                }
            }
        }
    }

    fn validator(&self, topic: &str) -> Result<&dyn TopicValidator, &str> {
        let rules = *self.rules.as_ref().map_err(String::as_str)?;
        let registry = registry::validator()?;
        Ok(&**self
            .validator
            .get_or_init(|| registry.for_topic(topic, rules)))
    }

    /// Rejects a batch and logs why, as producers with `acks=0` or old versions get no reason.
    /// `count` is the number of invalid records, and `errors` holds (batch index, reason) pairs.
    fn refuse(
        &self,
        produced: &ProducedBatch<'_>,
        count: usize,
        errors: Vec<(i32, String)>,
    ) -> Rejection {
        self.invalid_records
            .fetch_add(count as u64, Ordering::Relaxed);
        let client = produced.client;
        let partition = produced.partition.topic_partition();
        if let Some((index, reason)) = errors.first() {
            warn_rate_limited(&format!(
                "refused a batch from {client} for {partition} because of its record {index}: \
                 {reason}"
            ));
        }
        let errors = errors
            .into_iter()
            .map(|(batch_index, message)| RecordError {
                batch_index,
                message,
            });
        Rejection::Records(invalid_records(count, errors.collect()))
    }

    fn defer(&self, produced: &ProducedBatch<'_>, reason: &str) -> Rejection {
        self.deferred_batches.fetch_add(1, Ordering::Relaxed);
        let client = produced.client;
        let partition = produced.partition.topic_partition();
        warn_rate_limited(&format!(
            "{client} must retry its batch for {partition}: {reason}"
        ));
        Rejection::Batch(
            RETRIABLE_ERROR,
            Some(format!(
                "Unable to validate the records against their schemas: {reason}"
            )),
        )
    }
}
