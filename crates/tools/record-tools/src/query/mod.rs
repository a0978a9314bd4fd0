//! Filters records and selects their fields with jq expressions, evaluated by jaq.
//!
//! A filter's input is the record's value, or `null` for a tombstone. The rest of the record is in
//! `$key`, `$headers`, `$topic`, `$partition`, `$offset` and `$timestamp`.
//!
//! Invariant: a filter reads only its record and the clock, and stays within `meter`'s limits.

mod compile;
mod field_access;
mod json;
mod library;
mod meter;
mod metered;
mod patterns;
mod tally;
mod value;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jaq_core::{Ctx, ValT, Vars};
use jaq_json::{Num, Val};

use compile::CompiledFilter;
use json::JsonError;
pub use meter::AbortReason;
use ottla_cli::exit::excerpt;
use ottla_java::text::exact_text;

use crate::to_print::{DataFormat, PrintableRecord};
use metered::{Context, Metered};
pub(crate) use tally::Problem;
use tally::QueryDiagnostics;
use value::Value;

/// A compiled jq filter, with diagnostics about the records that it has processed.
pub struct Query {
    compiled: CompiledFilter,
    /// The top-level fields that the filter reads, if they can be determined statically.
    fields: Option<Vec<String>>,
    is_interrupted: Arc<AtomicBool>,
    tally: QueryDiagnostics,
}

impl Query {
    /// Compiles a filter for [`Query::test`]. The error is one line that gives the position.
    pub fn compile_condition(text: &str) -> Result<Query, String> {
        compile::compile(text, true).map(Query::new)
    }

    /// Compiles a filter for [`Query::select`].
    pub fn compile_selection(text: &str) -> Result<Query, String> {
        compile::compile(text, false).map(Query::new)
    }

    fn new(compiled: CompiledFilter) -> Query {
        let reach = &compiled.reach;
        let fields =
            (!reach.is_whole).then(|| reach.paths.iter().map(|path| path[0].clone()).collect());
        Query {
            fields,
            is_interrupted: Arc::default(),
            tally: QueryDiagnostics::new(&reach.paths),
            compiled,
        }
    }

    /// Registers a flag that aborts the filter with [`AbortReason::Interrupted`] when set.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.is_interrupted = flag;
    }

    /// Returns whether the filter reads the key, and whether it reads the value.
    pub fn reads(&self) -> [bool; 2] {
        [
            self.compiled.variables.contains(&"$key"),
            self.fields.as_ref().is_none_or(|fields| !fields.is_empty()),
        ]
    }

    /// Returns the fields of the value that the filter names, each as a jq path.
    pub fn field_paths(&self) -> Vec<String> {
        let paths = self.compiled.reach.paths.iter();
        paths.map(|path| tally::format_path(path)).collect()
    }

    /// Returns whether any output is neither `false` nor `null`. Non-JSON records and filter errors
    /// count as skipped. On `Err` the caller should stop, as later records would be as slow.
    pub fn test(&mut self, record: &PrintableRecord<'_>) -> Result<bool, AbortReason> {
        let mut is_match = false;
        self.run(record, &mut |output| {
            is_match = output.as_bool();
            !is_match
        })?;
        Ok(is_match)
    }

    /// Returns each filter output as one-line JSON, with strings unquoted if `raw` is set. Non-JSON
    /// records and filter errors produce no output and are counted as skipped.
    pub fn select(
        &mut self,
        record: &PrintableRecord<'_>,
        raw: bool,
    ) -> Result<Vec<Vec<u8>>, AbortReason> {
        let mut outputs = Vec::new();
        let has_succeeded = self.run(record, &mut |Value(output)| {
            meter::charge_allocation(value::size(&output));
            let mut text = Vec::new();
            match &output {
                Val::TStr(bytes) if raw => text.extend_from_slice(bytes),
                other => json::write(other, &mut text),
            }
            outputs.push(text);
            true
        })?;
        Ok(if has_succeeded { outputs } else { Vec::new() })
    }

    /// Returns warnings, prefixed with `name`, on skipped records, mixed types and missing fields.
    pub fn notices(&self, name: &str) -> Vec<String> {
        self.tally.notices(name)
    }

    /// Returns whether a record was skipped because it is not JSON or the filter failed on it.
    pub(crate) fn has_skipped(&self) -> bool {
        self.tally.has_skipped()
    }

    /// Resets the diagnostics, because the records will be read again.
    pub fn restart(&mut self) {
        self.tally = QueryDiagnostics::new(&self.compiled.reach.paths);
    }

    /// Passes outputs to `wants_more` until it returns false. Returns whether there was no error.
    fn run(
        &mut self,
        record: &PrintableRecord<'_>,
        wants_more: &mut dyn FnMut(Value) -> bool,
    ) -> Result<bool, AbortReason> {
        let Some(input) = self.input(record) else {
            return Ok(false);
        };

        let CompiledFilter {
            filter, variables, ..
        } = &self.compiled;
        let context = Context {
            terms: &filter.lut,
            is_interrupted: &self.is_interrupted,
        };
        let size = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);

        let failure = meter::run_with_limits(size, || {
            let variables = Vars::new(variables.iter().map(|name| Value(variable(name, record))));
            for output in filter
                .id
                .run((Ctx::<Metered>::new(context, variables), Value(input)))
            {
                match output.map(&mut *wants_more) {
                    Ok(true) => {}
                    Ok(false) => break,
                    Err(exception) => {
                        return Some(
                            exception
                                .get_err()
                                .map(|error| message(&error))
                                .unwrap_or_default(),
                        );
                    }
                }
            }

            None
        });

        if value::take_mixed_types() {
            self.tally.mixed_types.add(record, "");
        }

        let Some(reason) = failure? else {
            return Ok(true);
        };

        // A filter that expects a value fails on a tombstone, which simply does not match.
        if record.value.is_some() || !self.reads()[1] {
            self.tally.failed.add(record, &format!(": {reason}"));
        }
        Ok(false)
    }

    /// Returns the filter's input: the parsed value, or null for a tombstone or if the filter does
    /// not read the value. Counts the record as skipped and returns `None` if it cannot be parsed.
    fn input(&mut self, record: &PrintableRecord<'_>) -> Option<Val> {
        let Some(text) = record.value.filter(|_| self.reads()[1]) else {
            return Some(Val::Null);
        };
        match json::read(text, self.fields.as_deref()) {
            Ok(value) => {
                self.tally.record_seen_fields(&value, text);
                return Some(value);
            }
            Err(JsonError::TooDeep) => self.tally.failed.add(
                record,
                &format!(": the value has more than {} levels", meter::MAX_DEPTH),
            ),
            // A zero byte and a four-byte id begin a value with a schema.
            Err(JsonError::NotJson) if text.len() >= 5 && text[0] == 0 => {
                self.tally.not_json.add(
                    record,
                    "; it may have a schema, which needs --schema-registry or --value-schema",
                );
            }
            Err(JsonError::NotJson) => self.tally.not_json.add(record, ""),
        }

        None
    }
}

fn message(error: &jaq_core::Error<Value>) -> String {
    let text = error.to_string();
    excerpt(serde_json::from_str::<String>(&text).unwrap_or(text))
}

fn variable(name: &str, record: &PrintableRecord<'_>) -> Val {
    let integer = |number: i64| Val::Num(Num::from_integral(number));
    match name {
        "$key" => {
            let decoded = record
                .key
                .filter(|_| record.shown[0] != DataFormat::Bytes)
                .and_then(|text| json::read(text, None).ok());
            decoded.unwrap_or_else(|| text_or_bytes(record.key))
        }
        "$headers" => {
            let headers = record.headers.iter();
            Val::obj(
                headers
                    .map(|header| {
                        (
                            json::string(&exact_text(&header.key)),
                            text_or_bytes(header.value.as_deref()),
                        )
                    })
                    .collect(),
            )
        }
        "$topic" => json::string(record.topic),
        "$partition" => integer(record.partition.into()),
        "$offset" => integer(record.offset),
        // `$timestamp`
        _ => integer(record.timestamp),
    }
}

/// Converts bytes to the representation used by `--output json`.
fn text_or_bytes(bytes: Option<&[u8]>) -> Val {
    let Some(bytes) = bytes else { return Val::Null };
    match str::from_utf8(bytes) {
        Ok(text) => json::string(text),
        Err(_) => Val::obj(
            [(
                json::string("base64"),
                json::string(&STANDARD.encode(bytes)),
            )]
            .into_iter()
            .collect(),
        ),
    }
}
