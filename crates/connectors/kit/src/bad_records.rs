//! How a sink handles records that the external system rejects permanently.

use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Context, Data, Discrepancy, Rejection, Schema, SinkRecord,
    Type,
};

use crate::keys::problem;

/// This logger name must not change, because users' log level settings refer to it.
const LOGGER: &str = "ottla_connector_http::bad_records";

/// The policy set by a key such as `behavior.on.error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnBadRecord {
    Fail,
    /// The worker skips the record, and writes it to the dead letter queue if there is one.
    Report,
    Warn,
    Ignore,
}

impl OnBadRecord {
    /// Parses the setting. `errors.tolerance=all` overrides it, so dead letters are complete.
    pub fn new(config: &Config, word: &str) -> OnBadRecord {
        match word {
            _ if config
                .originals()
                .get("errors.tolerance")
                .is_some_and(|tolerance| tolerance.trim().eq_ignore_ascii_case("all")) =>
            {
                OnBadRecord::Report
            }
            "ignore" => OnBadRecord::Ignore,
            "warn" | "log" => OnBadRecord::Warn,
            _ => OnBadRecord::Fail,
        }
    }

    /// Returns a config error if `key` makes the sink skip records although a dead letter queue is
    /// set. The worker never sees those records, so the queue would miss them.
    pub fn check_dlq_bypass(self, config: &Config, key: &str) -> Option<ConfigProblem> {
        (has_dead_letter_queue(config) && matches!(self, OnBadRecord::Warn | OnBadRecord::Ignore))
            .then(|| {
                problem(
                    key,
                    "the records that it skips reach the dead letter queue only with \
                     errors.tolerance=all",
                )
            })
    }

    /// Applies the policy to the record at `index`. Returns any rejection for the worker.
    pub fn apply(
        self,
        records: &[SinkRecord],
        index: usize,
        error: ConnectError,
        context: &Context,
    ) -> Option<Rejection> {
        match self {
            OnBadRecord::Fail | OnBadRecord::Report => return Some(Rejection { index, error }),
            OnBadRecord::Warn => {
                tracing::warn!(
                    target: LOGGER,
                    "Skipped {}: {error}",
                    describe_record(&records[index])
                )
            }
            OnBadRecord::Ignore => {
                tracing::debug!(
                    target: LOGGER,
                    "Skipped {}: {error}",
                    describe_record(&records[index])
                )
            }
        }

        // Keep the error out of the ledger, because it may contain record data.
        let problem = "the sink has skipped a record that it cannot write";
        let suggested_fix = "set errors.tolerance=all and errors.deadletterqueue.topic.name, which \
                             keeps such records with their errors";
        record_skip(
            &records[index],
            "skipped-record",
            problem,
            suggested_fix,
            context,
        );

        None
    }
}

pub fn has_dead_letter_queue(config: &Config) -> bool {
    config
        .originals()
        .get("errors.deadletterqueue.topic.name")
        .is_some_and(|name| !name.trim().is_empty())
}

pub fn describe_record(record: &SinkRecord) -> String {
    let origin = &record.origin;
    format!(
        "the record at offset {} of {}-{}",
        origin.offset, origin.partition.topic, origin.partition.partition
    )
}

/// Returns the error for an unsuitable type. With a schema it recurs, so it is not skippable.
pub fn shape_error(data: &Data, message: String) -> ConnectError {
    if data.schema.is_some() && !data.value.is_null() {
        ConnectError::failed(message)
    } else {
        ConnectError::data(message)
    }
}

/// Builds the error for a missing field, where `name` may be a dotted path. It is a data error only
/// if other values with the same schema could have the field.
pub fn missing_field(data: &Data, name: &str, message: String) -> ConnectError {
    fn may_have_field(schema: &Schema, name: &str) -> bool {
        let is_nested = |(first, rest): (&str, &str)| {
            schema
                .index_of(first)
                .is_some_and(|at| may_have_field(&schema.fields()[at].schema, rest))
        };
        matches!(schema.ty, Type::Map(..))
            || schema.index_of(name).is_some()
            || name.split_once('.').is_some_and(is_nested)
    }
    if data
        .schema
        .as_deref()
        .is_some_and(|schema| may_have_field(schema, name))
    {
        ConnectError::data(message)
    } else {
        shape_error(data, message)
    }
}

/// Records in the ledger a record skipped because of the sink's own config.
fn record_skip(
    record: &SinkRecord,
    kind: &'static str,
    problem: &str,
    suggested_fix: &str,
    context: &Context,
) {
    context.record(
        &Discrepancy::new(kind, &record.origin.partition.topic, problem, suggested_fix),
        &record.origin,
    );
}

/// Records a skipped tombstone in the ledger. `deleting` advises how to enable deletes.
pub fn record_skipped_tombstone(record: &SinkRecord, deleting: Option<&str>, context: &Context) {
    let suggested_fix = format!(
        "{}drop tombstones with the Filter transform",
        deleting
            .map(|advice| format!("{advice}, or "))
            .unwrap_or_default()
    );
    record_skip(
        record,
        "skipped-tombstone",
        "a record without a value was skipped, so nothing was deleted",
        &suggested_fix,
        context,
    );
}

/// Builds the error for a tombstone under `behavior.on.null.values=fail`.
pub fn null_value_error(alternatives: &str) -> ConnectError {
    ConnectError::data(format!(
        "the record's value is null; set behavior.on.null.values to {alternatives}"
    ))
}
