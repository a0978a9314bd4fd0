//! Infers the columns of records with schema ids: the fields of all their schemas, widened by the
//! values that those leave open, such as a `google.protobuf.Struct` or additional properties.

use std::sync::Arc;

use ottla_java::json::Json;
use ottla_schema::SchemaType;
use ottla_serdes_core::Part;
use ottla_sql_language::SqlType;
use ottla_wire::protocol::batch::RecordHeader;

use super::SchemaGuess;
use super::sample::{MAX_COLUMNS, Sample, parse_document};
use crate::declared::{TopicSchemas, parse_frame};
use crate::error::RecordError;
use crate::format::{Format, Wrapping};
use crate::inferred_type::{
    DATE_LENGTH, InferredType, StringContent, assign_names, declared_value, epoch_text,
    has_utc_offset, is_truncated,
};
use crate::registry::SchemaRegistry;

/// Binary numbers can resemble any number of ids. This many are looked up without a success.
const MAX_UNKNOWN_IDS: usize = 16;

pub(super) enum Outcome {
    Found(Box<SchemaGuess>),
    /// The registry was auto-detected and lacks the subject, so a known id may be a coincidence.
    Unrelated,
    UnknownIds,
    /// The keys are windowed, or only resemble the wire format.
    Undecodable,
}

/// `frames` holds the records that were added to the sample since the last guess.
pub(super) fn guess(
    topic: &str,
    sample: &mut Sample,
    frames: &[(Vec<RecordHeader>, Vec<u8>)],
    registry: &Arc<dyn SchemaRegistry>,
) -> Result<Outcome, RecordError> {
    let part = sample.part;
    let is_first_guess = sample.schemas.is_none();
    let mut schemas = sample
        .schemas
        .clone()
        .map_or_else(|| TopicSchemas::new(Arc::clone(registry), topic, part), Ok)?;

    // Values that decode are no coincidence. With a subject per event type, the topic has none.
    let may_be_unrelated = is_first_guess && registry.is_discovered() && !schemas.has_subject();
    if may_be_unrelated && (part == Part::Key || sample.counts.of_eight_bytes == sample.counts.all)
    {
        return Ok(Outcome::Unrelated);
    }

    let frames = || {
        frames
            .iter()
            .filter_map(|(headers, bytes)| parse_frame(part, headers, bytes))
    };

    for frame in frames().rev() {
        match schemas.add(&frame) {
            Err(error) if !error.is_skippable() => return Err(error),
            Err(_) if schemas.is_empty() && schemas.lookups() >= MAX_UNKNOWN_IDS => break,
            _ => {}
        }
    }

    let Some((schema_type, declared)) = (sample.is_empty() || !schemas.is_empty())
        .then(|| schemas.resolve())
        .flatten()
    else {
        return Ok(if may_be_unrelated {
            Outcome::Unrelated
        } else {
            Outcome::UnknownIds
        });
    };

    let mut json = Vec::new();
    let mut has_decoded = !is_first_guess || sample.is_empty();
    let has_columns = part == Part::Value || schema_type == SchemaType::Protobuf;
    for frame in frames() {
        let Some(value) = schemas
            .decode(&frame, &mut json)
            .ok()
            .and_then(|_| parse_document(Part::Value, &json))
        else {
            continue;
        };

        has_decoded = true;
        match undeclared(value, &declared, sample.rules.is_time) {
            Some(rest @ Json::Object(_)) if has_columns => {
                sample
                    .shape
                    .add_columns(&rest, MAX_COLUMNS, &mut sample.rules)
            }
            Some(rest) => sample.shape.add(&rest, 0, &mut sample.rules),
            None => {}
        }
    }

    if !has_decoded && (may_be_unrelated || part == Part::Key) {
        return Ok(if may_be_unrelated {
            Outcome::Unrelated
        } else {
            Outcome::Undecodable
        });
    }

    let format = match schema_type {
        SchemaType::Avro => Format::Avro,
        SchemaType::Json => Format::JsonSr,
        SchemaType::Protobuf => Format::Protobuf,
    };
    let sampled = if matches!(declared, InferredType::Struct(_)) {
        InferredType::Struct(sample.shape.members(0, false))
    } else {
        sample.shape.kind(0)
    };
    let mut merged = declared.clone().merge(sampled);
    if sample.truncates_times {
        restore_times(&mut merged, &declared);
    }

    let guess = match merged {
        InferredType::Struct(members) if has_columns && !members.is_empty() => {
            sample.build_guess(format, assign_names(members, true))
        }
        kind => {
            let guess = sample.bare(format, kind);
            SchemaGuess {
                spec: guess.spec.with_wrapping(Some(Wrapping::Unwrap)),
                ..guess
            }
        }
    };

    sample.schemas = Some(schemas);
    Ok(Outcome::Found(
        SchemaGuess {
            schemas: sample.schemas.clone(),
            ..guess
        }
        .into(),
    ))
}

/// Replaces the time types in `merged` by those of `declared`, with epoch times as plain counts.
fn restore_times(merged: &mut InferredType, declared: &InferredType) {
    match (merged, declared) {
        (merged, InferredType::EpochTimes { digits, .. }) => {
            *merged = InferredType::EpochCounts { digits: *digits }
        }
        (merged, InferredType::Declared(SqlType::Time | SqlType::Timestamp)) => {
            merged.clone_from(declared)
        }
        (InferredType::Array(own), InferredType::Array(other))
        | (InferredType::Map(own), InferredType::Map(other)) => restore_times(own, other),
        (InferredType::Struct(own), InferredType::Struct(other)) => own
            .iter_mut()
            .zip(other)
            .for_each(|(own, other)| restore_times(&mut own.kind, &other.kind)),
        _ => {}
    }
}

/// Returns the parts of a value that the type does not hold.
fn undeclared<'a>(
    json: Json<'a>,
    kind: &InferredType,
    is_time: fn(&str) -> bool,
) -> Option<Json<'a>> {
    let object = |members: Vec<_>| (!members.is_empty()).then(|| Json::Object(members.into()));
    match (kind, json) {
        (_, Json::Null) | (InferredType::Text(StringContent::Numbers), _) => None,
        (InferredType::Text(_) | InferredType::TimesOfDay, json)
            if !matches!(json, Json::Number(_)) =>
        {
            None
        }
        (InferredType::Declared(sql_type), json)
            if declared_value(&json, sql_type).is_some() && !is_truncated(&json, sql_type) =>
        {
            None
        }
        (InferredType::Dates, Json::String(text))
            if text.len() <= DATE_LENGTH && is_time(&text) =>
        {
            None
        }
        (InferredType::LocalTimes, Json::String(text))
            if !has_utc_offset(&text) && is_time(&text) =>
        {
            None
        }
        (InferredType::EpochTimes { digits, is_local }, Json::Number(count))
            if epoch_text(&count, *digits, *is_local).is_some() =>
        {
            None
        }
        (InferredType::Times | InferredType::EpochTimes { .. }, Json::String(text))
            if is_time(&text) =>
        {
            None
        }
        (InferredType::Array(item), Json::Array(items)) => Some(Json::Array(
            items
                .into_iter()
                .filter_map(|json| undeclared(json, item, is_time))
                .collect(),
        )),
        (InferredType::Map(values), Json::Object(members)) => object(
            members
                .into_iter()
                .filter_map(|(name, json)| Some((name, undeclared(json, values, is_time)?)))
                .collect(),
        ),
        (InferredType::Struct(fields), Json::Object(members)) => {
            let mut rest = Vec::new();
            for (place, (name, json)) in members.into_iter().enumerate() {
                let exact = fields
                    .get(place)
                    .into_iter()
                    .chain(fields)
                    .find(|field| field.spelling == *name);

                match exact.or_else(|| {
                    fields
                        .iter()
                        .find(|field| field.spelling.eq_ignore_ascii_case(&name))
                }) {
                    Some(field) => rest.extend(
                        undeclared(json, &field.kind, is_time)
                            .map(|json| (field.spelling.clone().into(), json)),
                    ),
                    None => rest.push((name, json)),
                }
            }

            object(rest)
        }
        (_, json) => Some(json),
    }
}
