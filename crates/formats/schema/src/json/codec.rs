//! The JSON Schema codec. Records are already JSON, so it only validates and minifies them.

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, PatternSyntax, ValidationError, Validator};
use ottla_java::json;
use ottla_wire::common::errors::escaped_excerpt;
use ottla_wire::common::text::without_mark;
use serde_json::Value;

use super::bundle::{Bundle, bundle};
use super::documents::{Documents, Draft};
use super::extra_costs::{COST_KEYWORD, ENUM_SET_KEYWORD, EnumSet, strip_cost_keywords};
use super::meter::{self, MeteredJson, MeteredValue};
use super::text::{dialect, normalize_numbers};
use crate::limits;
use crate::model::{Codec, CodecError, SchemaError};

/// The fixed cost of one validation error, in equivalent bytes of JSON.
const ERROR_COST_BYTES: usize = 16;

pub(super) struct JsonCodec {
    validator: Option<Validator<MeteredJson>>,
    max_depth: usize,
    /// The schema's [`visits`](Bundle::visits), used to estimate the cost of locating an error: the
    /// validator tries every alternative at every level, and copies the value each time.
    visits: Vec<usize>,
    /// The maximum number of schema bytes that one validation error copies.
    quoted_bytes: usize,
}

impl JsonCodec {
    pub(super) fn unchecked() -> JsonCodec {
        JsonCodec {
            validator: None,
            max_depth: limits::DEPTH,
            visits: Vec::new(),
            quoted_bytes: 0,
        }
    }

    pub(super) fn validating(documents: &Documents<'_>) -> Result<JsonCodec, SchemaError> {
        let is_modern = documents.draft(documents.root) == Draft::Modern;
        let copy = bundle(documents, PatternSyntax::Ecma262)?;

        // Fall back to Java's regex syntax, for features that ECMA 262 lacks, such as `(?i)`.
        let validator = match (!copy.is_for_java)
            .then(|| compile(&copy, is_modern, PatternSyntax::Ecma262))
        {
            Some(Ok(validator)) => validator,
            _ => compile(
                &bundle(documents, PatternSyntax::Engine)?,
                is_modern,
                PatternSyntax::Engine,
            )
            .map_err(|error| {
                SchemaError::Invalid(format!("cannot validate records with this schema: {error}"))
            })?,
        };

        let mut quoted_bytes = 0;
        estimate_size(&copy.schema, &mut quoted_bytes);
        Ok(JsonCodec {
            validator: Some(validator),
            max_depth: (limits::JSON_VALIDATION_DEPTH / copy.chain).min(limits::DEPTH),
            visits: copy.visits,
            quoted_bytes,
        })
    }

    /// Validates a record that was parsed from `text`.
    fn validate(
        &self,
        validator: &Validator<MeteredJson>,
        record: &Value,
        text: &str,
    ) -> Result<(), String> {
        let steps = limits::json_validation_steps(text.len());
        let verdict = meter::with_budget(steps, || validator.is_valid(MeteredValue(record)));
        let is_valid = verdict.ok_or_else(|| {
            format!(
                "validating the record takes more than the limit of {steps} steps; simplify the \
                 schema's alternatives, patterns and unevaluated keywords, or turn validation off"
            )
        })?;
        if is_valid {
            return Ok(());
        }

        match self
            .can_locate_error(text)
            .then(|| meter::with_budget(steps, || validator.validate(MeteredValue(record))))
            .flatten()
        {
            Some(verdict) => verdict.map_err(|error| describe_error(&error)),
            None => Err(
                "the record does not fit the schema, and is too large or nests too deep to search \
                 for the place"
                    .to_owned(),
            ),
        }
    }

    /// Returns whether locating the record's validation error is cheap enough.
    fn can_locate_error(&self, text: &str) -> bool {
        let bytes = text.len() + self.quoted_bytes + ERROR_COST_BYTES;
        let levels = self
            .visits
            .partition_point(|visits| visits.saturating_mul(bytes) <= limits::JSON_ERROR_BYTES);
        self.visits.is_empty()
            || levels
                .checked_sub(1)
                .is_some_and(|depth| json::read(text, dialect(depth)).is_ok())
    }
}

/// Builds the validator for draft 2020-12 if `is_modern`, or else for draft 7.
fn compile(
    bundle: &Bundle,
    is_modern: bool,
    syntax: PatternSyntax,
) -> Result<Validator<MeteredJson>, String> {
    let extra_costs = bundle.tolls.clone();
    jsonschema::options_for::<MeteredJson>()
        .offline()
        .with_draft(if is_modern {
            jsonschema::Draft::Draft202012
        } else {
            jsonschema::Draft::Draft7
        })
        .with_pattern_options(
            PatternOptions::fancy_regex()
                .syntax(syntax)
                .backtrack_limit(limits::JSON_BACKTRACKS),
        )
        .with_keyword(COST_KEYWORD, move |_, index, _| {
            let extra_cost = index
                .as_u64()
                .and_then(|index| extra_costs.get(index as usize));
            Ok(Box::new(extra_cost.cloned().unwrap_or_default()))
        })
        .with_keyword(ENUM_SET_KEYWORD, |_, values, _| {
            Ok(Box::new(EnumSet::new(values)))
        })
        .build(&bundle.schema)
        .map_err(|error| escaped_excerpt(&error.to_string()))
}

/// Formats a validation error. Omits the invalid value, which may be long or sensitive.
fn describe_error(error: &ValidationError<'_>) -> String {
    let reason = match error.kind() {
        ValidationErrorKind::Not { schema } => format!(
            "{} is not allowed for the value",
            strip_cost_keywords(schema)
        ),
        _ => error.masked_with("the value").to_string(),
    };
    format!(
        "#{}: {}",
        escaped_excerpt(&error.instance_path().to_string()),
        escaped_excerpt(&reason)
    )
}

/// Estimates a schema's size, and raises `quoted` to the largest part that an error can copy.
fn estimate_size(schema: &Value, quoted: &mut usize) -> usize {
    2 + match schema {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(|item| estimate_size(item, quoted)).sum(),
        Value::Object(members) => {
            let member = |(name, value): (&String, &Value)| {
                let bytes = estimate_size(value, quoted);
                if matches!(
                    name.as_str(),
                    "enum" | "const" | "not" | "pattern" | "required"
                ) {
                    *quoted = bytes.max(*quoted);
                }
                name.len() + bytes
            };
            members.iter().map(member).sum()
        }
        _ => 0,
    }
}

impl Codec for JsonCodec {
    fn decode(
        &self,
        _message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        let text = str::from_utf8(bytes).map_err(|error| {
            CodecError(format!("invalid UTF-8 at byte {}", error.valid_up_to()))
        })?;
        self.encode(text, out)
    }

    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let text = without_mark(json);
        let record = json::read(text, dialect(self.max_depth))
            .and_then(|record| normalize_numbers(record, true))
            .map_err(|error| CodecError(error.to_string()))?;
        if let Some(validator) = &self.validator {
            self.validate(validator, &record.to_value(), text)
                .map_err(CodecError)?;
        }
        json::value(out, &record);
        Ok(())
    }
}
