//! Converts MessagePack to JSON. What JSON lacks becomes a string: binary data, timestamps, NaN,
//! and keys of other types.

use std::collections::HashMap;

use jiff::Timestamp;
use ottla_java::text::{as_text, exact_text, hex_text};
use rmpv::ValueRef;
use rmpv::decode::read_value_ref_with_max_depth;
use serde_json::{Number, Value, json};

/// The library counts each array or map twice, and a string up to three times.
const MAX_DEPTH: usize = 2 * 50 + 3;
const TIMESTAMP_TYPE: i8 = -1;

/// Returns `None` unless the bytes are exactly one value.
pub(super) fn to_json(mut bytes: &[u8]) -> Option<Value> {
    // The library reads this marker as nil, although it is never valid.
    if bytes == [0xc1] {
        return None;
    }

    let value = read_value_ref_with_max_depth(&mut bytes, MAX_DEPTH).ok()?;
    bytes.is_empty().then(|| convert(&value))
}

fn convert(value: &ValueRef<'_>) -> Value {
    match value {
        ValueRef::Nil => Value::Null,
        ValueRef::Boolean(flag) => Value::from(*flag),
        ValueRef::Integer(number) => match number.as_i64() {
            Some(signed) => signed.into(),
            None => number.as_u64().into(),
        },
        ValueRef::F32(number) => float(f64::from(*number)),
        ValueRef::F64(number) => float(*number),
        ValueRef::String(text) => exact_text(text.as_bytes()).into(),
        // Ruby writes text of an unknown encoding as binary, so Fluentd's log lines may be.
        ValueRef::Binary(bytes) => {
            as_text(bytes).map_or_else(|| hex_text(bytes).into(), Value::from)
        }
        ValueRef::Array(items) => items.iter().map(convert).collect(),
        ValueRef::Map(members) => convert_map(members),
        ValueRef::Ext(kind, data) => match timestamp(data).filter(|_| *kind == TIMESTAMP_TYPE) {
            Some(time) => time.to_string().into(),
            None => json!({"type": kind, "data": hex_text(data)}),
        },
    }
}

fn float(number: f64) -> Value {
    let name = || number.to_string().replace("inf", "Infinity").into();
    Number::from_f64(number).map_or_else(name, Value::Number)
}

/// Returns an object, or `[key, value]` pairs if the keys do not give different names, as with `1`
/// and `"1"`. In an object, the last value of a repeated key counts.
fn convert_map(members: &[(ValueRef<'_>, ValueRef<'_>)]) -> Value {
    let mut keys = HashMap::new();
    let names: Option<Vec<String>> = members
        .iter()
        .map(|(key, _)| {
            let name = key_text(key)?;
            let first = *keys.entry(name.clone()).or_insert(key);
            (first == key).then_some(name)
        })
        .collect();

    let values = members.iter().map(|(_, value)| convert(value));
    match names {
        Some(names) => names.into_iter().zip(values).collect(),
        None => values
            .zip(members)
            .map(|(value, (key, _))| Value::Array(vec![convert(key), value]))
            .collect(),
    }
}

/// Returns `None` for a key that may contain keys, because each level would double their escapes.
fn key_text(key: &ValueRef<'_>) -> Option<String> {
    if matches!(key, ValueRef::Array(_) | ValueRef::Map(_)) {
        return None;
    }

    Some(match convert(key) {
        Value::String(text) => text,
        other => other.to_string(),
    })
}

fn timestamp(data: &[u8]) -> Option<Timestamp> {
    if data.len() > 12 {
        return None;
    }

    let bits = data
        .iter()
        .fold(0, |bits: u128, byte| (bits << 8) | u128::from(*byte));
    let (seconds, nanoseconds) = match data.len() {
        4 | 8 => (bits & ((1 << 34) - 1), bits >> 34),
        12 => (bits, bits >> 64),
        _ => return None,
    };
    let nanoseconds = i32::try_from(nanoseconds)
        .ok()
        .filter(|count| *count < 1_000_000_000)?;
    Timestamp::new(seconds as i64, nanoseconds).ok()
}
