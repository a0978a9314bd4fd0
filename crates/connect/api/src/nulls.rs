//! Finds nulls that a converter or transform replaces with the field's default. Java's plugins do
//! this by default, so the output contains a value that the source never had.

use ottla_data::{Field, Schema, Struct, Value};

use crate::ledger::Discrepancy;

/// Returns whether this is the schema of a Debezium change event.
pub fn is_envelope(schema: &Schema) -> bool {
    schema
        .name
        .as_ref()
        .is_some_and(|name| name.ends_with(".Envelope"))
}

/// Returns the new row of a change event, or else the value itself if it is a struct.
pub fn extract_row(value: &Value) -> Option<&Struct> {
    let row = match value {
        Value::Struct(event) if is_envelope(event.schema()) => event.get("after")?,
        row => row,
    };
    if let Value::Struct(row) = row {
        Some(row)
    } else {
        None
    }
}

/// Returns whether a field may be null, and has a default that would look like data.
pub fn has_both_null_and_default(field: &Field) -> bool {
    field.schema.optional
        && field
            .schema
            .default
            .as_ref()
            .is_some_and(|default| !default.is_null())
}

/// Returns the fields of a value's row that are null although they have a default.
pub fn nulls_with_defaults(value: &Value) -> impl Iterator<Item = &Field> {
    let cells = extract_row(value)
        .into_iter()
        .flat_map(|row| row.values().iter().zip(row.schema().fields()));
    cells
        .filter(|(value, field)| value.is_null() && has_both_null_and_default(field))
        .map(|(_, field)| field)
}

/// Returns a change event's table name, falling back to the topic name.
pub fn table_or_topic_name(value: &Value, topic: &str) -> String {
    let source = value
        .get("source")
        .filter(|_| matches!(value, Value::Struct(event) if is_envelope(event.schema())));
    let name = |field: &str| source?.get(field)?.as_str();
    match (name("schema").or_else(|| name("db")), name("table")) {
        (Some(namespace), Some(table)) => format!("{namespace}.{table}"),
        _ => topic.to_owned(),
    }
}

/// Describes a null that `stage` replaced. `setting` is the `KEY=VALUE` that preserves nulls.
pub fn null_discrepancy(
    kind: &'static str,
    table: &str,
    column: &str,
    stage: &str,
    setting: &str,
) -> Discrepancy {
    let problem = format!("{stage} has replaced a null with the column's default");
    Discrepancy::new(kind, table, problem, format!("set {setting}")).in_column(column)
}
