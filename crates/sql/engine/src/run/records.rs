//! Serdes for keys and rows, and the state store definitions that use them.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sql_formats::{Format as SqlFormat, RecordError, Serde};
use ottla_sql_functions::{has_decimals, rescale_to_type};
use ottla_sql_language::{Column, Row, Value};
use ottla_streams_core::{BoxError, Format, Store, Unavailable, Windowed};

use super::data::{Key, Values};
use super::{capacity, state_cache};
use crate::processing_log::{IncidentKind, Logger, row_text};
use crate::step::Channel;

pub(crate) fn duration(millis: i64) -> Duration {
    Duration::from_millis(millis.unsigned_abs())
}

/// Converts a serde error. A corrupt record is logged and may be skipped; no other error may drop a
/// record.
fn convert_serde_error(error: RecordError, report: impl FnOnce(&RecordError)) -> BoxError {
    if !error.is_skippable() && error.mismatch.is_some() {
        return Box::new(Unavailable::permanent(error));
    }
    if !error.is_skippable() {
        return Box::new(Unavailable::new(error));
    }
    report(&error);
    Box::new(error)
}

/// Adapts a serde to a Streams format that reports failures to `log`. `wrap` and `row_of` convert
/// between a row and `T`.
fn format<T: 'static>(
    serde: Serde,
    is_key: bool,
    log: Option<&Logger>,
    wrap: fn(Row) -> T,
    row_of: fn(&T) -> &[Value],
) -> Format<T> {
    let writer = serde.clone();
    let write_log = log.cloned();
    let log = log.cloned();
    let write = move |topic: &str, value: &T, out: &mut Vec<u8>| {
        writer.write(topic, row_of(value), out).map_err(|error| {
            let kind = IncidentKind::Serialization {
                topic: topic.to_owned(),
                is_key,
            };
            convert_serde_error(error, |error| {
                write_log
                    .iter()
                    .for_each(|log| log.report(kind.clone(), error, row_text(row_of(value))))
            })
        })
    };

    let read = move |topic: &str, bytes: Option<&[u8]>| {
        let Some(bytes) = bytes else { return Ok(None) };
        serde
            .read(topic, bytes)
            .map(|row| row.map(wrap))
            .map_err(|error| {
                let kind = IncidentKind::Deserialization {
                    topic: topic.to_owned(),
                    is_key,
                };
                convert_serde_error(error, |error| {
                    log.iter()
                        .for_each(|log| log.report(kind.clone(), error, STANDARD.encode(bytes)))
                })
            })
    };

    Format::with_nulls(write, read)
}

/// The format of a channel's keys, with their windows if it has any.
pub(crate) fn key_format(channel: &Channel, log: Option<&Logger>) -> Format<Key> {
    let plain = format(channel.key.clone(), true, log, Key::from_row, |key| {
        &key.columns
    });
    let Some(window) = channel.layout.window else {
        return plain;
    };
    let windowed = match window.size_ms {
        Some(size) => plain.windowed(duration(size)),
        None => plain.sessions(),
    };
    windowed.map(Key::from, |key| {
        let (start, end) = key.window.unwrap_or_default();
        Windowed::new(Key::from_row(key.columns.clone()), start, end)
    })
}

pub(crate) fn value_format(serde: &Serde, log: Option<&Logger>) -> Format<Values> {
    format(serde.clone(), false, log, Values, |values| &values.0)
}

/// Wraps `plain` to write NULL, and log an error, for values `format` cannot represent.
fn nullify_unrepresentable<'a, T: Clone + 'static>(
    plain: Format<T>,
    format: SqlFormat,
    columns: impl Iterator<Item = &'a Column>,
    log: &Logger,
    row_of: fn(&mut T) -> &mut Row,
) -> Format<T> {
    let limited: Vec<_> = columns
        .cloned()
        .enumerate()
        .filter(|(_, column)| capacity::has_unrepresentable_values(format, &column.sql_type))
        .collect();
    if limited.is_empty() {
        return plain;
    }

    let log = log.clone();
    let nullify = move |whole: &T| {
        let mut whole = whole.clone();
        let row = row_of(&mut whole);
        for (index, Column { name, sql_type, .. }) in &limited {
            if let Some(Err(cause)) = row
                .get(*index)
                .map(|value| capacity::check_representable(format, value, sql_type))
            {
                log.failed(
                    format_args!("Failed to store column {name}; writing NULL instead: {cause}"),
                    row,
                );
                row[*index] = Value::Null;
            }
        }

        whole
    };

    plain.map(|read| read, nullify)
}

pub(crate) fn internal_key_format(channel: &Channel, log: &Logger) -> Format<Key> {
    let layout = &channel.layout;
    let keys = nullify_unrepresentable(
        key_format(channel, Some(log)),
        layout.key_format.format,
        layout.schema.key(),
        log,
        |key| &mut key.columns,
    );

    let types: Vec<_> = layout
        .schema
        .key()
        .map(|column| column.sql_type.clone())
        .collect();
    if !types.iter().any(has_decimals) {
        return keys;
    }

    // Normalize decimal keys: a source key has its record's scale, but a lookup uses the column's.
    let scaled = move |key: &Key| {
        let mut key = key.clone();
        key.columns
            .iter_mut()
            .zip(&types)
            .for_each(|(value, sql_type)| *value = rescale_to_type(value, sql_type));
        key
    };
    keys.map(|read| read, scaled)
}

pub(crate) fn internal_value_format(channel: &Channel, log: &Logger) -> Format<Values> {
    let schema = &channel.layout.schema;
    let format = channel.layout.value_format.format;
    nullify_unrepresentable(
        value_format(&channel.value, Some(log)),
        format,
        schema.value(),
        log,
        |row| &mut row.0,
    )
}

/// Like [`internal_value_format`], but for potentially large aggregation states.
pub(crate) fn large_state_format(channel: &Channel, log: &Logger) -> Format<Values> {
    let schema = &channel.layout.schema;
    let format = channel.layout.value_format.format;
    if schema
        .value()
        .any(|column| capacity::loses_nulls(format, &column.sql_type))
    {
        return internal_value_format(channel, log);
    }
    let values = state_cache::with_cache(
        value_format(&channel.value, Some(log)),
        schema.value().cloned().collect(),
    );
    nullify_unrepresentable(values, format, schema.value(), log, |row| &mut row.0)
}

pub(crate) fn store(channel: &Channel) -> Store<Key, Values> {
    Store::named(channel.layout.name.clone())
        .key_format(key_format(channel, None))
        .value_format(value_format(&channel.value, None))
}

/// Returns the store definition for operators, which drop rows with a null key.
pub(crate) fn nullable_store(channel: &Channel, log: &Logger) -> Store<Option<Key>, Values> {
    Store::named(channel.layout.name.clone())
        .key_format(internal_key_format(channel, log).nullable())
        .value_format(internal_value_format(channel, log))
}
