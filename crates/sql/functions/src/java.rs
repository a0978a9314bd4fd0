//! Java-compatible formatting, comparison and map ordering of values.

use std::cmp::Ordering;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
pub(crate) use ottla_java::string::{compare_text, from_utf16, substring, utf16_len};
use ottla_sql_language::{Entries, SqlType, Value};
use ottla_wire::common::java::hash;

use crate::decimal;
use crate::failure::{Failure, Outcome, fail};
use crate::limits::{push_bounded, push_list};
use crate::time::{format_date, format_time, format_timestamp};

/// Compares like Java's `compareTo`: NaN is the largest double, and bytes are signed.
pub(crate) fn compare(left: &Value, right: &Value) -> Outcome<Ordering> {
    Ok(match (left, right) {
        (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
        (Value::Integer(left), Value::Integer(right))
        | (Value::Date(left), Value::Date(right))
        | (Value::Time(left), Value::Time(right)) => left.cmp(right),
        (Value::BigInt(left), Value::BigInt(right))
        | (Value::Timestamp(left), Value::Timestamp(right)) => left.cmp(right),
        (Value::Double(left), Value::Double(right)) if left.is_nan() || right.is_nan() => {
            left.is_nan().cmp(&right.is_nan())
        }
        (Value::Double(left), Value::Double(right)) => left.total_cmp(right),
        (Value::Decimal(left), Value::Decimal(right)) => left.cmp(right),
        (Value::String(left), Value::String(right)) => compare_text(left, right),
        (Value::Bytes(left), Value::Bytes(right)) => left
            .iter()
            .map(|byte| *byte as i8)
            .cmp(right.iter().map(|byte| *byte as i8)),
        _ => fail!("Arrays, maps and structs have no order"),
    })
}

/// Returns the largest or smallest non-NULL value, and the first one on a tie.
pub(crate) fn min_or_max(values: &[Value], wanted: Ordering) -> Outcome {
    let mut best = &Value::Null;
    for value in values.iter().filter(|value| !value.is_null()) {
        if best.is_null() || compare(value, best)? == wanted {
            best = value;
        }
    }
    Ok(best.clone())
}

/// Returns string-keyed entries in the order of a presized Java `HashMap`.
pub(crate) fn to_hash_map_order(entries: &Entries) -> Vec<(&Value, &Value)> {
    let order = hash::map_order(
        entries.keys().map(|key| key.as_str().unwrap_or("")),
        entries.len(),
    );
    order
        .into_iter()
        .filter_map(|index| entries.get_index(index))
        .collect()
}

pub(crate) fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Decodes Base64. Padding is optional, like in Java.
pub(crate) fn from_base64(text: &str) -> Outcome<Bytes> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const ENGINE: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, CONFIG);
    ENGINE
        .decode(text)
        .map(Bytes::from)
        .map_err(|error| Failure::new(format!("Illegal base64: {error}")))
}

/// Formats like Java's `toString`, except that bytes print as Base64, not as their length.
pub(crate) fn text(value: &Value, sql_type: &SqlType) -> Outcome<String> {
    let mut out = String::new();
    write(value, sql_type, &mut out)?;
    Ok(out)
}

fn write(value: &Value, sql_type: &SqlType, out: &mut String) -> Outcome<()> {
    match (value, sql_type) {
        (Value::Null, _) => push_bounded(out, "null"),
        (Value::Boolean(value), _) => push_bounded(out, &value.to_string()),
        (Value::Integer(number), _) => push_bounded(out, &number.to_string()),
        (Value::BigInt(number), _) => push_bounded(out, &number.to_string()),
        (Value::Double(value), _) => push_bounded(out, &ottla_sql_language::double_text(*value)),
        (Value::Decimal(number), _) => push_bounded(out, &decimal::to_java_string(number)),
        (Value::String(text), _) => push_bounded(out, text),
        (Value::Bytes(bytes), _) => push_bounded(out, &base64(bytes)),
        (Value::Date(days), _) => push_bounded(out, &format_date((*days).into())),
        (Value::Time(ms), _) => push_bounded(out, &format_time((*ms).into())[..8]),
        (Value::Timestamp(ms), _) => {
            let text = format_timestamp(*ms).replace('T', " ");
            push_bounded(
                out,
                // Like Java's `Timestamp`, drop the trailing zeros of the milliseconds, but keep
                // one digit.
                text.strip_suffix("00")
                    .or(text.strip_suffix('0'))
                    .unwrap_or(&text),
            )
        }
        (Value::Array(items), SqlType::Array(of)) => {
            push_list(out, ["[", ", ", "]"], items.iter(), |item, out| {
                write(item, of, out)
            })
        }
        (Value::Map(entries), SqlType::Map(key_type, value_type)) => push_list(
            out,
            ["{", ", ", "}"],
            to_hash_map_order(entries),
            |(key, value), out| {
                write(key, key_type, out)?;
                push_bounded(out, "=")?;
                write(value, value_type, out)
            },
        ),
        (Value::Struct(values), SqlType::Struct(fields)) => {
            let present = fields
                .iter()
                .zip(values.iter())
                .filter(|(_, value)| !value.is_null());
            push_list(
                out,
                ["Struct{", ",", "}"],
                present,
                |(field, value), out| {
                    push_bounded(out, &format!("{}=", field.name))?;
                    write(value, &field.sql_type, out)
                },
            )
        }
        _ => Err(Failure::wrong_type()),
    }
}
