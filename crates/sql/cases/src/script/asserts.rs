//! `ASSERT VALUES`, `ASSERT NULL VALUES`, `ASSERT STREAM` and `ASSERT TABLE`.

use std::sync::Arc;

use ottla_sql::{Properties, Source};
use ottla_sql_formats::{Format, FormatSpec, Part, Serde, Wrapping};
use ottla_sql_functions::{Meter, Settings, resolve_constant};
use ottla_sql_language::ast::{CreateSource, InsertValues};
use ottla_sql_language::{
    Column, Name, Namespace, ROWTIME, SqlType, Value, WINDOWEND, WINDOWSTART, quoted,
};

use super::pipeline::Pipeline;
use crate::records::{TopicRecord, layout_of_source, split_window};
use crate::test_env::TestEnv;

fn find_source<'a>(world: &'a TestEnv, name: &str) -> Result<&'a Arc<Source>, String> {
    world
        .engine
        .source(name)
        .ok_or_else(|| format!("{name} does not exist.{}", world.engine.did_you_mean(name)))
}

/// Compares the source's next record with the assertion, on the named columns or on all.
pub(super) fn assert_next_record(
    assertion: &InsertValues,
    is_tombstone: bool,
    world: &TestEnv,
    pipeline: &mut Pipeline,
) -> Result<(), String> {
    let source = find_source(world, &assertion.target.name)?;
    let all = source
        .schema
        .key()
        .chain(source.schema.value().filter(|_| !is_tombstone))
        .map(|column| column.name.clone());
    let names: Vec<Name> = if assertion.columns.is_empty() {
        all.collect()
    } else {
        assertion
            .columns
            .iter()
            .map(|column| column.name.clone())
            .collect()
    };

    if names.len() != assertion.values.len() {
        return Err(format!(
            "Expected a value for each column. Expected Columns: [{}]",
            names.join(", ")
        ));
    }

    if is_tombstone
        && names
            .iter()
            .any(|name| source.schema.find_value(name).is_some())
    {
        return Err("Unexpected value columns specified in ASSERT NULL VALUES.".to_owned());
    }

    let Some(raw) = pipeline.next(&source.topic) else {
        let incident = pipeline
            .first_incident()
            .map(|incident| format!(". The processing log begins: {incident}"))
            .unwrap_or_default();
        return Err(format!(
            "Expected another record, but all records have already been read from {}{incident}",
            source.name
        ));
    };

    let actual = decode_columns(&raw, source, world)?;
    let mut differences = Vec::from_iter(match (is_tombstone, raw.value.is_none()) {
        (true, false) => Some("it is no tombstone".to_owned()),
        (false, true) => Some("it is a tombstone".to_owned()),
        _ => None,
    });

    for (name, expression) in names.iter().zip(&assertion.values) {
        let (column, actual) = actual
            .iter()
            .find(|(column, _)| column.name == *name)
            .ok_or_else(|| format!("Column name {} does not exist.", quoted(name)))?;
        let expected = resolve_constant(
            expression,
            name,
            &column.sql_type,
            "expected value",
            &Settings::default(),
            &mut Meter::default(),
        );

        // A tombstone has no value columns to compare.
        let is_present = raw.value.is_some() || column.namespace == Namespace::Key;
        if expected.map_err(|error| error.message)? != *actual && is_present {
            differences.push(format!(
                "{name} is {}, not {expression}",
                show(actual, &column.sql_type)
            ));
        }
    }

    if differences.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "Expected record does not match actual. In {}, {}",
            source.name,
            differences.join("; ")
        ))
    }
}

/// Decodes a record's columns. The timestamp and window bounds count as key columns.
fn decode_columns(
    raw: &TopicRecord,
    source: &Source,
    world: &TestEnv,
) -> Result<Vec<(Column, Value)>, String> {
    let (key, window) = raw
        .key
        .as_deref()
        .map(|key| split_window(&layout_of_source(source), key))
        .transpose()?
        .unzip();
    let mut values = vec![(
        Column::key(ROWTIME, SqlType::BigInt),
        Value::BigInt(raw.timestamp),
    )];

    for (name, time) in window
        .flatten()
        .into_iter()
        .flat_map(|window| [(WINDOWSTART, window.start), (WINDOWEND, window.end)])
    {
        values.push((Column::key(name, SqlType::BigInt), Value::BigInt(time)));
    }

    let parts = [
        (
            Part::Key,
            &source.key_format,
            source.schema.key().cloned().collect::<Vec<_>>(),
            key,
        ),
        (
            Part::Value,
            &source.value_format,
            source.schema.value().cloned().collect(),
            raw.value.as_deref(),
        ),
    ];

    for (part, spec, columns, bytes) in parts {
        let serde = Serde::new(spec, part, &columns, Some(world.registry.clone()))
            .map_err(|error| error.message)?;
        let row = bytes
            .map(|bytes| serde.read(&source.topic, bytes))
            .transpose()
            .map_err(|error| error.message)?
            .flatten();
        values.extend(
            columns.into_iter().zip(
                row.into_iter()
                    .flatten()
                    .chain(std::iter::repeat(Value::Null)),
            ),
        );
    }

    Ok(values)
}

/// Formats a value as JSON, or as `NULL`.
fn show(value: &Value, sql_type: &SqlType) -> String {
    let spec = FormatSpec::new(Format::Json).with_wrapping(Some(Wrapping::Unwrap));
    let serde = Serde::new(
        &spec,
        Part::Value,
        &[Column::value("V", sql_type.clone())],
        None,
    )
    .ok();
    match serde.and_then(|serde| serde.to_bytes("", std::slice::from_ref(value)).ok()) {
        Some(Some(json)) => String::from_utf8_lossy(&json).into_owned(),
        Some(None) => "NULL".to_owned(),
        None => format!("{value:?}"),
    }
}

pub(super) fn assert_source(
    assertion: &CreateSource,
    world: &TestEnv,
    session: &Properties,
) -> Result<(), String> {
    let actual = find_source(world, &assertion.name.name)?;
    let mut scratch = TestEnv::with_registry(world.registry.copy())?;
    let expected = scratch.declare(assertion, session)?;

    let facts = |source: &Source| {
        let timestamp = source.timestamp.as_ref();
        [
            ("schema", source.schema.to_string()),
            ("type", source.kind.keyword().to_owned()),
            ("kafka topic", source.topic.clone()),
            ("key format", source.key_format.format.to_string()),
            (
                "key format properties",
                format!("{:?}", source.key_format.properties),
            ),
            ("value format", source.value_format.format.to_string()),
            (
                "value format properties",
                format!("{:?}", source.value_format.properties),
            ),
            (
                "value serde features",
                format!(
                    "[{}]",
                    source
                        .value_format
                        .wrapping
                        .map_or("", |wrapping| wrapping.name())
                ),
            ),
            (
                "timestamp column",
                timestamp
                    .map_or("none", |timestamp| &timestamp.column)
                    .to_owned(),
            ),
            (
                "timestamp format",
                timestamp
                    .and_then(|timestamp| timestamp.format.as_deref())
                    .unwrap_or("none")
                    .to_owned(),
            ),
        ]
    };

    match facts(&expected)
        .into_iter()
        .zip(facts(actual))
        .find(|(expected, actual)| expected != actual)
    {
        Some(((what, expected), (_, found))) => Err(format!(
            "Expected {what} does not match actual for source {}.\n\tExpected: \
             {expected}\n\tActual: {found}",
            actual.name
        )),
        None => Ok(()),
    }
}
