//! A value of a result, whether a server has sent it or the shell has computed it. Numbers stay text, so
//! that none loses a digit.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_data::json::DIALECT;
use ottla_java::json::{Json, Parser};
use ottla_sql_functions::{clock_text, date_text, timestamp_text};
use ottla_sql_language::{SqlType, Value, double_text};

pub(crate) type Cell = Json<'static>;

pub(crate) fn of_value(value: &Value, sql_type: &SqlType) -> Cell {
    match (value, sql_type) {
        (Value::Boolean(value), _) => Cell::Bool(*value),
        (Value::Integer(number), _) => Cell::Number(number.to_string().into()),
        (Value::BigInt(number), _) => Cell::Number(number.to_string().into()),
        (Value::Double(number), _) if number.is_finite() => Cell::Number(double_text(*number).into()),
        (Value::Double(number), _) => Cell::String(double_text(*number).into()),
        (Value::Decimal(number), _) => Cell::Number(ottla_java::decimal::plain_text(number).into()),
        (Value::String(text), _) => Cell::String(text.to_string().into()),
        (Value::Bytes(bytes), _) => Cell::String(STANDARD.encode(bytes).into()),
        (Value::Date(days), _) => Cell::String(date_text((*days).into()).into()),
        (Value::Time(ms), _) => Cell::String(clock_text((*ms).into()).trim_end_matches(".000").to_owned().into()),
        (Value::Timestamp(ms), _) => Cell::String(timestamp_text(*ms).into()),
        (Value::Array(items), SqlType::Array(item)) => Cell::Array(items.iter().map(|value| of_value(value, item)).collect()),
        (Value::Map(entries), SqlType::Map(keys, values)) => {
            Cell::Object(entries.iter().map(|(key, value)| (text(&of_value(key, keys)).into(), of_value(value, values))).collect())
        }
        (Value::Struct(values), SqlType::Struct(fields)) => Cell::Object(
            fields
                .iter()
                .zip(values.iter())
                .map(|(field, value)| (field.name.to_string().into(), of_value(value, &field.sql_type)))
                .collect(),
        ),
        _ => Cell::Null,
    }
}

/// Returns a member of an object, unless it is null.
pub(crate) fn member<'a>(object: &'a Cell, name: &str) -> Option<&'a Cell> {
    object.get(name).filter(|value| !value.is_null())
}

/// Prints as ksqlDB's shell does: `{A=1, B=[x, null]}`.
pub(crate) fn text(cell: &Cell) -> String {
    match cell {
        Cell::Number(text) | Cell::String(text) => text.to_string(),
        Cell::Array(items) => format!("[{}]", joined(items.iter().map(text), ", ")),
        Cell::Object(members) => {
            format!("{{{}}}", joined(members.iter().map(|(name, value)| format!("{name}={}", text(value))), ", "))
        }
        _ => cell.to_string(),
    }
}

/// Prints JSON on one line, or as Jackson's pretty printer does inside `depth` objects. Its escapes
/// have small letters, unlike Jackson's, because scripts get them so.
pub(crate) fn json(cell: &Cell, depth: Option<usize>) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match (cell, depth) {
        (Cell::String(text), _) => quoted(text),
        (Cell::Array(items), None) => format!("[{}]", joined(items.iter().map(|item| json(item, None)), ",")),
        (Cell::Array(items), _) => format!("[{} ]", joined(items.iter().map(|item| format!(" {}", json(item, depth))), ",")),
        (Cell::Object(members), None) => {
            format!("{{{}}}", joined(members.iter().map(|(name, value)| format!("{}:{}", quoted(name), json(value, None))), ","))
        }
        (Cell::Object(members), _) if members.is_empty() => "{ }".to_owned(),
        (Cell::Object(members), Some(depth)) => {
            let margin = "  ".repeat(depth);
            let lines = members.iter().map(|(name, value)| format!("{margin}  {} : {}", quoted(name), json(value, Some(depth + 1))));
            format!("{{\n{}\n{margin}}}", joined(lines, ",\n"))
        }
        _ => cell.to_string(),
    }
}

fn joined(texts: impl Iterator<Item = String>, separator: &str) -> String {
    texts.collect::<Vec<_>>().join(separator)
}

/// Reads JSON that a server has sent.
pub(crate) fn parse(json: &str) -> Option<Cell> {
    Parser::new(json, DIALECT).value().ok().map(Json::into_owned)
}
