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
        (Value::Decimal(number), _) => Cell::Number(number.to_plain_string().into()),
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
        Cell::Array(items) => format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(", ")),
        Cell::Object(members) => {
            format!("{{{}}}", members.iter().map(|(name, value)| format!("{name}={}", text(value))).collect::<Vec<_>>().join(", "))
        }
        _ => cell.to_string(),
    }
}

/// Prints JSON as Jackson's pretty printer does, inside `depth` objects.
pub(crate) fn pretty(json: &Json<'_>, depth: usize) -> String {
    match json {
        Json::Array(items) => format!("[{} ]", items.iter().map(|item| format!(" {}", pretty(item, depth))).collect::<Vec<_>>().join(",")),
        Json::Object(members) if members.is_empty() => "{ }".to_owned(),
        Json::Object(members) => {
            let margin = "  ".repeat(depth);
            let lines =
                members.iter().map(|(name, value)| format!("{margin}  {} : {}", Json::String(name.clone()), pretty(value, depth + 1)));
            format!("{{\n{}\n{margin}}}", lines.collect::<Vec<_>>().join(",\n"))
        }
        _ => json.to_string(),
    }
}

/// Reads JSON that a server has sent.
pub(crate) fn parse(json: &str) -> Option<Cell> {
    Parser::new(json, DIALECT).value().ok().map(Json::into_owned)
}
