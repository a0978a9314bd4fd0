//! Compares actual and expected records, by the rules of ksqlDB's test runner.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_data::json::{Decimals, Style, write_plain};
use ottla_data::{BigDecimal, Data, Value};
use ottla_java::decimal;
use ottla_wire::protocol::batch::RecordHeader;

use crate::case::{Record, Window};
use crate::json::{Getters, Json};
use crate::records::DecodedRecord;

const TOLERANCE: f64 = 0.000_001;

/// Optional checks, in addition to the key, window and value.
#[derive(Clone, Copy)]
pub(crate) struct Checks {
    pub(crate) headers: bool,
    /// Whether to check an expected timestamp of 0. In a case without inputs, 0 stands for the time
    /// of the INSERT.
    pub(crate) zero_timestamps: bool,
}

/// Returns the name of the first part in which the records differ, such as `key`.
pub(crate) fn first_mismatch(
    expected: &Record,
    actual: &DecodedRecord,
    checks: Checks,
) -> Option<&'static str> {
    let timestamp = expected
        .timestamp
        .filter(|timestamp| *timestamp != 0 || checks.zero_timestamps);
    let parts = [
        ("key", matches_expected(&expected.key, &actual.key)),
        ("window", expected.window == actual.window),
        ("value", matches_expected(&expected.value, &actual.value)),
        (
            "headers",
            !checks.headers || expected.headers == actual.headers,
        ),
        (
            "timestamp",
            timestamp.is_none_or(|timestamp| timestamp == actual.timestamp),
        ),
    ];

    parts
        .into_iter()
        .find(|(_, is_right)| !is_right)
        .map(|(part, _)| part)
}

/// Checks the number and the order of a topic's records.
pub(crate) fn check_topic(
    topic: &str,
    expected: &[&Record],
    actual: &[DecodedRecord],
    checks: Checks,
) -> Result<(), String> {
    let mut pairs = expected.iter().zip(actual).enumerate();
    let mismatch = pairs.find_map(|(index, (expected, actual))| {
        let part = first_mismatch(expected, actual, checks)?;
        Some(format!(
            "message {index}: Expected {} but was {}; look at the {part}",
            show_expected(expected),
            show_actual(actual)
        ))
    });
    if expected.len() == actual.len() {
        return mismatch.map_or(Ok(()), |mismatch| {
            Err(format!("Topic '{topic}', {mismatch}"))
        });
    }

    let first = mismatch.unwrap_or_else(|| match actual.get(expected.len()) {
        Some(extra) => format!("the first extra one is {}", show_actual(extra)),
        None => format!(
            "the first missing one is {}",
            show_expected(expected[actual.len()])
        ),
    });

    Err(format!(
        "Topic {topic}. Expected <{}> records but it was <{}>; {first}",
        expected.len(),
        actual.len()
    ))
}

fn show_expected(record: &Record) -> String {
    format_record(
        &record.key.to_string(),
        record.window,
        &record.value.to_string(),
        record.timestamp,
        &record.headers,
    )
}

fn show_actual(record: &DecodedRecord) -> String {
    let json = |value: &Value| {
        let mut out = Vec::new();
        let style = Style {
            decimals: Decimals::Numeric,
            replace_null_with_default: false,
            ..Style::default()
        };
        let written = write_plain(&mut out, &Data::schemaless(value.clone()), style);
        written.map_or_else(
            |_| value.to_string(),
            |()| String::from_utf8_lossy(&out).into_owned(),
        )
    };

    format_record(
        &json(&record.key),
        record.window,
        &json(&record.value),
        Some(record.timestamp),
        &record.headers,
    )
}

fn format_record(
    key: &str,
    window: Option<Window>,
    value: &str,
    timestamp: Option<i64>,
    headers: &[RecordHeader],
) -> String {
    let mut text = format!(
        "<{key}{}, {value}>",
        window.map(|window| window.to_string()).unwrap_or_default()
    );
    text.extend(timestamp.map(|timestamp| format!(" with timestamp={timestamp}")));
    for RecordHeader { key, value } in headers {
        text += &format!(
            " {}={}",
            String::from_utf8_lossy(key),
            value
                .as_ref()
                .map_or("null".to_owned(), |value| STANDARD.encode(value))
        );
    }
    text
}

fn matches_expected(expected: &Json, actual: &Value) -> bool {
    matches_at_depth(expected, actual, 0)
}

/// Compares a value with its expected JSON. `depth` is 1 only for the members of the outermost
/// object, which is why an array adds 2.
fn matches_at_depth(expected: &Json, actual: &Value, depth: usize) -> bool {
    match (expected, actual) {
        (Json::Null, Value::Null) => true,
        // Protobuf bytes cannot be null, so ksqlDB's runner treats an empty value as null.
        (Json::Null, Value::Bytes(bytes)) => depth == 1 && bytes.is_empty(),
        (Json::Bool(expected), Value::Boolean(actual)) => expected == actual,
        (Json::String(expected), Value::String(actual)) => expected == actual,
        (Json::String(expected), Value::Bytes(actual)) => *expected == STANDARD.encode(actual),
        (Json::Number(text), Value::Decimal(actual)) if text.parse::<i64>().is_ok() => {
            actual.fractional_digit_count() <= 0
                && expected
                    .as_decimal()
                    .is_some_and(|expected| expected == **actual)
        }
        (Json::String(text) | Json::Number(text), Value::Decimal(actual)) => {
            decimal::parse(text).is_some_and(|expected| is_same_decimal(&expected, actual))
        }
        (Json::Number(text), Value::Float64(actual)) => is_within_tolerance(text, *actual),
        (Json::Number(text), Value::Float32(actual)) => {
            text.parse() == Ok(*actual) || is_within_tolerance(text, f64::from(*actual))
        }
        (Json::Number(_), _) => {
            let whole = match *actual {
                Value::Date(number) | Value::Time(number) => Some(number.into()),
                Value::Timestamp(number) => Some(number),
                _ => actual.as_i64(),
            };
            whole.is_some()
                && whole
                    == expected
                        .as_decimal()
                        .map(|number| decimal::long_value(&number))
        }
        (Json::Array(expected), Value::Array(actual)) => {
            expected.len() == actual.len()
                && expected
                    .iter()
                    .zip(actual)
                    .all(|(expected, actual)| matches_at_depth(expected, actual, depth + 2))
        }
        (Json::Object(expected), Value::Struct(_) | Value::Map(_)) => {
            let actual: HashMap<String, &Value> = match actual {
                Value::Struct(own) => own
                    .schema()
                    .fields()
                    .iter()
                    .map(|field| field.name.clone())
                    .zip(own.values())
                    .collect(),
                Value::Map(entries) => entries
                    .iter()
                    .map(|(key, value)| (key.to_string(), value))
                    .collect(),
                _ => HashMap::new(),
            };

            let member = |name: &str| {
                actual
                    .get(name)
                    .filter(|value| !value.is_null())
                    .or_else(|| actual.get(&name.to_uppercase()))
            };
            expected.len() == actual.len()
                && expected.iter().all(|(name, value)| {
                    matches_at_depth(value, member(name).unwrap_or(&&Value::Null), depth + 1)
                })
        }
        _ => false,
    }
}

fn is_within_tolerance(expected: &str, actual: f64) -> bool {
    expected
        .parse()
        .is_ok_and(|expected: f64| (expected - actual).abs() < TOLERANCE)
}

/// Returns whether two decimals have the same value and the same scale.
pub(crate) fn is_same_decimal(one: &BigDecimal, other: &BigDecimal) -> bool {
    one.as_bigint_and_scale() == other.as_bigint_and_scale()
}
