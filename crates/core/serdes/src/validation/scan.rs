//! Validates the records of one batch against cached schema lookups.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use ottla_schema::{SchemaType, limits};
use ottla_wire::common::escape;
use ottla_wire::protocol::batch::{BatchError, BatchView, DecompressionLimits, RecordRef};
use ottla_wire::protocol::compression::Compression;
use tokio::time::Instant;

use super::common_ids::common_ids;
use super::id_query::not_registered_message;
use super::lookups::{AcceptedId, IdStatus, MAX_REFUSED_IDS, PartSchemaId, TopicLookups};
use super::rule::Rule;
use crate::error::BoxedFuture;
use crate::subject::subject_name;
use crate::wire::{Framed, Part, PathBuffer, SchemaId};

/// The time limits for inline validation (which blocks other requests) and for full validation.
const INLINE_TIME_LIMIT: Duration = Duration::from_millis(2);
const FULL_TIME_LIMIT: Duration = Duration::from_secs(10);
/// The maximum number of bytes to validate inline.
const MAX_INLINE_BYTES: usize = 256 << 10;
/// The units of work between deadline checks. Checking one id costs 1.
const WORK_PER_TIME_CHECK: u32 = 512;
const AVRO_WORK_UNITS: u32 = 16;
/// The maximum number of ids for which one pass starts lookups.
const MAX_UNKNOWN_IDS: usize = 100;
/// The maximum length of a record error, because a response may have thousands.
const MAX_REASON_CHARS: usize = 300;

/// The error prefixes for keys and values. Producers identify validation errors only by these.
const ERROR_PREFIXES: [&str; 2] = ["Invalid key: ", "Invalid value: "];
const NO_ID_ERROR: &str = "no schema id is in front of the data or in a header; write it with a \
                           serializer of the Schema Registry";

pub struct Attempt {
    /// When the batch arrived. Unchanged across attempts.
    pub arrived: Instant,
    pub limits: DecompressionLimits,
    pub max_errors: usize,
    /// Whether the attempt runs inline, blocking other requests, and must therefore be short.
    pub is_brief: bool,
    /// Whether the result may be [`BatchValidity::Pending`].
    pub may_wait: bool,
}

pub enum BatchValidity {
    Valid,
    /// `count` records are invalid. `errors` has the index and reason for the first ones.
    Invalid {
        count: usize,
        errors: Vec<(i32, String)>,
    },
    /// Registry lookups are in progress. Await the future, and then validate again.
    Pending(BoxedFuture<'static, ()>),
    /// Validation is currently impossible, for this reason.
    Unavailable(String),
    /// Validation would exceed the attempt's time limit.
    TooLong,
}

/// Returns whether an INVALID_RECORD message comes from [`BatchValidity::Invalid`].
pub fn is_validation_error(reason: &str) -> bool {
    ERROR_PREFIXES
        .iter()
        .any(|opening| reason.starts_with(opening))
}

/// Validates a batch. The fast path applies only if no rule requires full validation.
pub(super) fn check(
    topic: &Arc<TopicLookups>,
    batch: &BatchView<'_>,
    attempt: &Attempt,
) -> Result<BatchValidity, BatchError> {
    if topic.rules.iter().flatten().any(|rule| rule.is_full) {
        if attempt.is_brief && batch.payload().len() > MAX_INLINE_BYTES {
            return Ok(BatchValidity::TooLong);
        }
    } else if has_only_accepted_ids(topic, batch, attempt.arrived) {
        return Ok(BatchValidity::Valid);
    }
    let mut scan = BatchScan::new(topic, attempt);
    match batch.visit_records(attempt.limits, |record| scan.record(&record)) {
        Ok(()) => Ok(scan.verdict()),
        Err(StopReason::TooLong) => Ok(BatchValidity::TooLong),
        Err(StopReason::Malformed(error)) => Err(error),
    }
}

/// The fast path: returns `true` if all ids are known to be valid, and `false` if unsure.
fn has_only_accepted_ids(
    topic: &Arc<TopicLookups>,
    batch: &BatchView<'_>,
    arrived: Instant,
) -> bool {
    if batch.header().compression() != Ok(Compression::None) {
        return false;
    }
    let Some([key, value]) = common_ids(
        batch.payload(),
        topic.rules[0].is_some(),
        topic.rules[1].is_some(),
    ) else {
        return false;
    };
    let passes = |part, id| match topic.id_status((part, id), arrived) {
        IdStatus::Accepted(accepted) => accepted.permit.codec.is_none(),
        _ => false,
    };
    key.is_none_or(|id| passes(Part::Key, id)) && value.is_none_or(|id| passes(Part::Value, id))
}

enum StopReason {
    Malformed(BatchError),
    TooLong,
}

impl From<BatchError> for StopReason {
    fn from(error: BatchError) -> StopReason {
        StopReason::Malformed(error)
    }
}

/// The statuses of a batch's ids. Each is fetched once, because the shared cache takes a lock.
#[derive(Default)]
struct IdStatuses {
    statuses: Vec<IdStatus>,
    positions: HashMap<PartSchemaId, usize>,
    /// The most recent key id and value id, each with the index of its status.
    last: [Option<(SchemaId, usize)>; 2],
    refused: usize,
}

impl IdStatuses {
    /// Returns an id's status, or `None` if the id is new and `is_at_unknown_limit`.
    fn id_status(
        &mut self,
        topic: &Arc<TopicLookups>,
        (part, id): PartSchemaId,
        arrived: Instant,
        is_at_unknown_limit: bool,
    ) -> Option<&IdStatus> {
        if let Some((_, position)) = self.last[part as usize].filter(|(last, _)| *last == id) {
            return self.statuses.get(position);
        }
        let position = match self.positions.get(&(part, id)) {
            Some(position) => *position,
            None if is_at_unknown_limit => return None,
            None => {
                let id_status = topic.id_status((part, id), arrived);
                self.refused += usize::from(matches!(id_status, IdStatus::Refused(_)));
                self.positions.insert((part, id), self.statuses.len());
                self.statuses.push(id_status);
                self.statuses.len() - 1
            }
        };
        self.last[part as usize] = Some((id, position));
        self.statuses.get(position)
    }
}

struct Findings<'a> {
    topic: &'a Arc<TopicLookups>,
    attempt: &'a Attempt,
    index: i32,
    count: usize,
    last_invalid: Option<i32>,
    errors: Vec<(i32, String)>,
    unknown: Vec<PartSchemaId>,
    work: u32,
    path: PathBuffer,
    scratch: Vec<u8>,
}

impl Findings<'_> {
    /// Marks the current record as invalid. Only its first error is kept.
    #[cold]
    fn refuse(&mut self, part: Part, reason: &dyn Display) {
        if self.last_invalid.replace(self.index) == Some(self.index) {
            return;
        }
        self.count += 1;
        if self.errors.len() < self.attempt.max_errors {
            let message: String = format!("{}{reason}", ERROR_PREFIXES[part as usize])
                .chars()
                .take(MAX_REASON_CHARS)
                .collect();
            self.errors
                .push((self.index, escape::line(&message).into_owned()));
        }
    }

    fn queue_lookup(&mut self, wanted: PartSchemaId) {
        if self.unknown.len() < MAX_UNKNOWN_IDS && !self.unknown.contains(&wanted) {
            self.unknown.push(wanted);
        }
    }

    /// Validates the payload, and the subject if it depends on the Protobuf message.
    fn content(
        &mut self,
        part: Part,
        rule: Rule,
        framed: &Framed<'_>,
        accepted: &AcceptedId,
    ) -> Result<(), StopReason> {
        let Some((schema_type, codec)) = &accepted.permit.codec else {
            return Ok(());
        };

        let id = framed.id;
        let mut path = &[][..];
        let mut data = framed.data();
        if *schema_type == SchemaType::Protobuf {
            match framed.message(&mut self.path) {
                Ok(message) => (path, data) = message,
                Err(error) => {
                    self.refuse(part, &error);
                    return Ok(());
                }
            }
        }

        if let Some(subjects) = &accepted.permit.subjects {
            match subject_name(
                rule.strategy,
                &self.topic.name,
                part,
                codec.message_name(path),
            ) {
                Ok(subject) if subjects.contains(&subject) => {}
                // The cached subjects predate this request, so ask again before refusing.
                Ok(_) if accepted.asked < self.attempt.arrived => {
                    self.queue_lookup((part, id));
                    return Ok(());
                }
                Ok(subject) => {
                    self.refuse(part, &not_registered_message(id, &subject));
                    return Ok(());
                }
                Err(_) => {
                    self.refuse(
                        part,
                        &format_args!("schema {id} has no message at these indexes"),
                    );
                    return Ok(());
                }
            }
        }

        if !rule.is_full {
            return Ok(());
        }

        // Only Avro's validation time is bounded by the record size.
        self.work += match schema_type {
            SchemaType::Avro => AVRO_WORK_UNITS,
            _ if self.attempt.is_brief => return Err(StopReason::TooLong),
            _ => WORK_PER_TIME_CHECK,
        };
        if let Err(error) = codec.validate(path, data, &mut self.scratch) {
            self.refuse(part, &format_args!("it does not fit schema {id}: {error}"));
        }

        Ok(())
    }
}

struct BatchScan<'a> {
    ids: IdStatuses,
    findings: Findings<'a>,
    deadline: Instant,
}

impl<'a> BatchScan<'a> {
    fn new(topic: &'a Arc<TopicLookups>, attempt: &'a Attempt) -> BatchScan<'a> {
        let findings = Findings {
            topic,
            attempt,
            index: 0,
            count: 0,
            last_invalid: None,
            errors: Vec::new(),
            unknown: Vec::new(),
            work: 0,
            path: [0; limits::DEPTH],
            scratch: Vec::new(),
        };

        BatchScan {
            ids: IdStatuses::default(),
            findings,
            deadline: Instant::now()
                + if attempt.is_brief {
                    INLINE_TIME_LIMIT
                } else {
                    FULL_TIME_LIMIT
                },
        }
    }

    fn record(&mut self, record: &RecordRef<'_>) -> Result<(), StopReason> {
        if self.findings.work >= WORK_PER_TIME_CHECK {
            self.findings.work = 0;
            if Instant::now() > self.deadline {
                return Err(StopReason::TooLong);
            }
        }
        self.part(Part::Key, record.key, record)?;
        self.part(Part::Value, record.value, record)?;
        self.findings.work += 1;
        self.findings.index += 1;
        Ok(())
    }

    /// Validates a record's key or value. It passes if it is null or the topic has no rule for it.
    fn part(
        &mut self,
        part: Part,
        bytes: Option<&[u8]>,
        record: &RecordRef<'_>,
    ) -> Result<(), StopReason> {
        let findings = &mut self.findings;
        let (Some(rule), Some(bytes)) = (findings.topic.rules[part as usize], bytes) else {
            return Ok(());
        };

        let header = record
            .headers()
            .filter(|(name, _)| *name == part.header().as_bytes())
            .last()
            .and_then(|(_, value)| value);
        let Some(framed) = Framed::with_header(header, bytes) else {
            findings.refuse(part, &NO_ID_ERROR);
            return Ok(());
        };

        let is_at_unknown_limit = findings.unknown.len() == MAX_UNKNOWN_IDS;
        match self.ids.id_status(
            findings.topic,
            (part, framed.id),
            findings.attempt.arrived,
            is_at_unknown_limit,
        ) {
            Some(IdStatus::Accepted(accepted)) => {
                findings.content(part, rule, &framed, accepted)?
            }
            Some(IdStatus::Refused(reason)) => findings.refuse(part, reason),
            Some(IdStatus::Unknown) | None => findings.queue_lookup((part, framed.id)),
        }

        Ok(())
    }

    /// Returns the batch's result, and starts lookups for its unknown ids.
    fn verdict(self) -> BatchValidity {
        let Findings {
            topic,
            attempt,
            count,
            errors,
            unknown,
            ..
        } = self.findings;

        // The result is final if all ids are known, or if so many were refused that no more are
        // looked up.
        let Some(&(_, first_unknown)) = unknown
            .first()
            .filter(|_| self.ids.refused < MAX_REFUSED_IDS)
        else {
            return if count == 0 {
                BatchValidity::Valid
            } else {
                BatchValidity::Invalid { count, errors }
            };
        };

        let outage = topic.outage();
        if outage.is_some() || !attempt.may_wait {
            topic.look_up_if_idle(&unknown, attempt.arrived);
        } else if let Some(lookups) = topic.look_up(unknown, attempt.arrived) {
            return BatchValidity::Pending(lookups);
        }

        if count > 0 {
            return BatchValidity::Invalid { count, errors };
        }

        let cause = outage.unwrap_or_else(|| "too many schema id lookups are pending".to_owned());
        BatchValidity::Unavailable(format!(
            "schema {first_unknown} cannot be looked up now: {cause}"
        ))
    }
}
