//! The `RowCodec` trait that every format implements, and shared helpers.

use std::any::Any;
use std::fmt::Display;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ottla_java::time::calendar::DAY_MS;
use ottla_sql_language::times::{DAY_US, parse_instant, time_of_day, time_value, timestamp_value};
use ottla_sql_language::{Column, Entries, Row, SqlType, Value};
use ottla_wire::common::java::hash::{bucket, capacity};

use crate::error::RecordError;

#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) topic: &'a str,
    pub(crate) bytes: &'a [u8],
    /// Which columns the caller uses. Empty means all.
    pub(crate) used: &'a [bool],
}

impl Input<'_> {
    pub(crate) fn uses(&self, column: usize) -> bool {
        self.used.get(column).is_none_or(|used| *used)
    }
}

pub(crate) trait RowCodec: Any + Send + Sync {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError>;

    /// Returns false if the row is serialized as null, as an unwrapped NULL is.
    fn write(&self, topic: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError>;

    /// True only if decoding and re-encoding these bytes reproduces them.
    fn is_canonical(&self, _bytes: &[u8]) -> bool {
        false
    }
}

/// Formats columns like Java's `List.toString`.
pub(crate) fn format_columns(columns: &[Column]) -> String {
    format!(
        "[{}]",
        columns
            .iter()
            .map(Column::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    )
}

/// Reads a DATE, a TIME or a TIMESTAMP in ISO 8601. `None` for any other type.
pub(crate) fn iso_time(text: &str, sql_type: &SqlType, keeps_microseconds: bool) -> Option<Value> {
    let cut = |micros: i64| micros - micros.rem_euclid(if keeps_microseconds { 1 } else { 1000 });
    Some(match sql_type {
        SqlType::Date if !text.contains(':') => Value::Date((parse_instant(text)? / DAY_US) as i32),
        SqlType::Time => time_value(cut(time_of_day(text)?)),
        SqlType::Timestamp => timestamp_value(cut(parse_instant(text)?)),
        _ => return None,
    })
}

pub(crate) fn time(ms: i64) -> Result<Value, String> {
    match ms {
        0..=DAY_MS => Ok(Value::Time(ms as i32)),
        _ => Err(format!(
            "Time values must use number of milliseconds greater than 0 and less than {DAY_MS}."
        )),
    }
}

/// Decodes Base64. Padding is optional, like in Java.
pub(crate) fn from_base64(text: &str) -> Result<Value, String> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const DECODER: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, CONFIG);
    DECODER
        .decode(text)
        .map(|bytes| Value::Bytes(bytes.into()))
        .map_err(|_| format!("Value is not a valid Base64 encoded string: {text}"))
}

/// Builds a map in Java `HashMap` iteration order, which MAP_KEYS and others expose. `is_presized`
/// mimics a map sized for these entries instead of the default capacity.
pub(crate) fn java_map(mut entries: Entries, is_presized: bool) -> Value {
    let count = entries.len();
    if count > 1 {
        let buckets = if is_presized {
            (count * 4).div_ceil(3).next_power_of_two()
        } else {
            capacity(count)
        };
        entries.sort_by_cached_key(|key, _| key.as_str().map_or(0, |key| bucket(key, buckets)));
    }
    Value::Map(entries.into())
}

#[cold]
pub(crate) fn type_mismatch(sql_type: impl Display) -> RecordError {
    RecordError::bad_record(format!("the value does not have the type {sql_type}"))
}
