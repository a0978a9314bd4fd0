//! Result values as JSON. Numbers are kept as strings to preserve precision.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_java::json::Json;
use ottla_sql_functions::{format_date, format_time, format_timestamp};
use ottla_sql_language::times::format_microseconds;
use ottla_sql_language::{SqlType, Value, double_text};
use ottla_wire::common::escape::quote_csv_text;

pub type Cell = Json<'static>;

pub fn cell_of(value: &Value, sql_type: &SqlType) -> Cell {
    match (value, sql_type) {
        (Value::Boolean(value), _) => Cell::Bool(*value),
        (Value::Integer(number), _) => Cell::Number(number.to_string().into()),
        (Value::BigInt(micros), SqlType::Time | SqlType::Timestamp) => {
            Cell::String(format_microseconds(*micros, sql_type).into())
        }
        (Value::BigInt(number), _) => Cell::Number(number.to_string().into()),
        (Value::Double(number), _) if number.is_finite() => {
            Cell::Number(double_text(*number).into())
        }
        (Value::Double(number), _) => Cell::String(double_text(*number).into()),
        (Value::Decimal(number), _) => {
            Cell::Number(ottla_java::decimal::to_plain_string(number).into())
        }
        (Value::String(text), _) => Cell::String(text.to_string().into()),
        (Value::Bytes(bytes), _) => Cell::String(STANDARD.encode(bytes).into()),
        (Value::Date(days), _) => Cell::String(format_date((*days).into()).into()),
        (Value::Time(ms), _) => Cell::String(
            format_time((*ms).into())
                .trim_end_matches(".000")
                .to_owned()
                .into(),
        ),
        (Value::Timestamp(ms), _) => Cell::String(format_timestamp(*ms).into()),
        (Value::Array(items), SqlType::Array(item)) => {
            Cell::Array(items.iter().map(|value| cell_of(value, item)).collect())
        }
        (Value::Map(entries), SqlType::Map(keys, values)) => Cell::Object(
            entries
                .iter()
                .map(|(key, value)| {
                    (
                        cell_text(&cell_of(key, keys)).into(),
                        cell_of(value, values),
                    )
                })
                .collect(),
        ),
        (Value::Struct(values), SqlType::Struct(fields)) => Cell::Object(
            fields
                .iter()
                .zip(values.iter())
                .map(|(field, value)| {
                    (
                        field.name.to_string().into(),
                        cell_of(value, &field.sql_type),
                    )
                })
                .collect(),
        ),
        _ => Cell::Null,
    }
}

/// Prints as ksqlDB's shell does: `{A=1, B=[x, null]}`.
pub fn cell_text(cell: &Cell) -> String {
    match cell {
        Cell::Number(text) | Cell::String(text) => text.to_string(),
        Cell::Array(items) => format!(
            "[{}]",
            items.iter().map(cell_text).collect::<Vec<_>>().join(", ")
        ),
        Cell::Object(members) => {
            let pairs: Vec<String> = members
                .iter()
                .map(|(name, value)| format!("{name}={}", cell_text(value)))
                .collect();
            format!("{{{}}}", pairs.join(", "))
        }
        _ => cell.to_string(),
    }
}

/// Formats a line of CSV without its terminator. NULL is an empty cell, and nested values are JSON.
pub fn csv_line(cells: &[Cell]) -> String {
    let field = |cell: &Cell| match cell {
        Cell::Null => String::new(),
        Cell::String(text)
            if text.is_empty()
                || text.contains(|character: char| {
                    !character.is_alphanumeric() && character != '_'
                }) =>
        {
            quote_csv_text(text)
        }
        Cell::Array(_) | Cell::Object(_) => quote_csv_text(&cell.to_string()),
        _ => cell_text(cell),
    };
    cells.iter().map(field).collect::<Vec<_>>().join(",")
}
