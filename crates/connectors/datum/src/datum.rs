//! Interprets values according to Connect's and Debezium's logical types.

use std::borrow::Cow;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use jiff::SignedDuration;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use ottla_connect_api::{Schema, Value};

use crate::time::{
    EPOCH, INFINITY, MINUS_INFINITY, Moment, date_of, parse_extended_year, to_units,
};

pub enum Datum<'a> {
    Boolean(bool),
    Integer(i64),
    /// A float, with the shortest decimal string that round-trips to it.
    Float(f64, String),
    Decimal(Cow<'a, BigDecimal>),
    Text(&'a str),
    Bytes(&'a [u8]),
    /// Debezium's `Bits`: little-endian bytes, and the bit count.
    Bits(&'a [u8], usize),
    Date(Date),
    /// The time since midnight, or a length of time.
    Time(SignedDuration),
    Moment(Moment),
    /// A date or timestamp whose year has more than four digits, as a duration since the epoch.
    Far(SignedDuration),
    /// An array, a map or a struct.
    Nested(&'a Value),
}

/// Returns a schema name without its `io.debezium.` prefix, such as `time.MicroTimestamp`.
pub fn debezium_name(schema: &Schema) -> Option<&str> {
    schema.name.as_deref()?.strip_prefix("io.debezium.")
}

/// Returns whether a schema's default is the epoch or the nil UUID, which Debezium reports for
/// functions such as `now()`. When a column is added, sinks give existing rows any other default.
pub fn is_placeholder_default(schema: &Schema, default: &Value) -> bool {
    match Datum::from_value(Some(schema), default) {
        Some(Datum::Date(date)) => date == EPOCH.date(),
        Some(Datum::Moment(moment)) => moment.instant(&TimeZone::UTC).is_zero(),
        Some(Datum::Text(text))
            if matches!(
                debezium_name(schema),
                Some("time.ZonedTimestamp" | "data.Uuid")
            ) =>
        {
            // Accept only zeros and separators, after the epoch's date if there is one.
            text.trim_start_matches("1970-01-01")
                .chars()
                .all(|character| "0.:-TZ".contains(character))
        }
        _ => false,
    }
}

impl<'a> Datum<'a> {
    /// Returns `None` for null, or for an incomplete value of a logical type.
    pub fn from_value(schema: Option<&Schema>, value: &'a Value) -> Option<Datum<'a>> {
        let name = schema.and_then(debezium_name).unwrap_or_default();
        Some(match value {
            Value::Null => return None,
            Value::Boolean(value) => Datum::Boolean(*value),
            Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
                from_epoch_count(name, value.as_i64()?)
            }
            Value::Float32(number) => Datum::Float((*number).into(), format!("{number:?}")),
            Value::Float64(number) => Datum::Float(*number, format!("{number:?}")),
            Value::Decimal(number) => Datum::Decimal(Cow::Borrowed(number)),
            // Debezium's ISO strings end in `Z` even though their columns have no time zone.
            Value::String(text) if name.starts_with("time.Iso") => {
                from_iso_text(name, text.trim_end_matches('Z'))
            }
            Value::String(text) => Datum::Text(text),
            Value::Bytes(bytes) if name == "data.Bits" => {
                let length = schema?
                    .parameters
                    .get("length")
                    .and_then(|length| length.parse().ok());
                // For an unbounded varying-length column, the length is `i32::MAX`.
                Datum::Bits(
                    bytes,
                    length
                        .filter(|length| *length <= 1 << 16)
                        .unwrap_or(bytes.len() * 8),
                )
            }
            Value::Bytes(bytes) => Datum::Bytes(bytes),
            Value::Date(days) => from_epoch_count("time.Date", (*days).into()),
            Value::Time(ms) => Datum::Time(SignedDuration::from_millis((*ms).into())),
            Value::Timestamp(ms) => from_infinity_sentinel(*ms).unwrap_or(Datum::Moment(
                Moment::Instant(SignedDuration::from_millis(*ms)),
            )),
            Value::Struct(fields) if name == "data.VariableScaleDecimal" => {
                let Value::Bytes(digits) = fields.get("value")? else {
                    return None;
                };
                Datum::Decimal(Cow::Owned(BigDecimal::new(
                    BigInt::from_signed_bytes_be(digits),
                    fields.get("scale")?.as_i64()?,
                )))
            }
            Value::Array(_) | Value::Map(_) | Value::Struct(_) => Datum::Nested(value),
        })
    }

    pub fn noun(&self) -> &'static str {
        match self {
            Datum::Boolean(_) => "a boolean",
            Datum::Integer(_) | Datum::Float(..) | Datum::Decimal(_) => "a number",
            Datum::Text(_) => "a string",
            Datum::Bytes(_) | Datum::Bits(..) => "bytes",
            Datum::Date(_) => "a date",
            Datum::Time(_) => "a time",
            Datum::Moment(_) | Datum::Far(_) => "a timestamp",
            Datum::Nested(_) => "an array, map or struct",
        }
    }
}

/// Recognizes the ±infinity sentinels, which Debezium divides by 1,000 in millisecond fields.
fn from_infinity_sentinel(count: i64) -> Option<Datum<'static>> {
    let count = if count == INFINITY / 1000 || count == MINUS_INFINITY / 1000 {
        count * 1000
    } else {
        count
    };
    (count >= INFINITY)
        .then_some(Datum::Text("infinity"))
        .or((count <= MINUS_INFINITY).then_some(Datum::Text("-infinity")))
}

/// In ISO mode, infinity is the formatted sentinel value of the other modes.
fn from_iso_text<'a>(name: &str, text: &'a str) -> Datum<'a> {
    let (counting, unit_ns) = if name == "time.IsoDate" {
        ("time.Date", 86_400_000_000_000)
    } else {
        ("time.MicroTimestamp", 1000)
    };
    match parse_extended_year(text)
        .and_then(|since| to_units(since, unit_ns))
        .map(|count| from_epoch_count(counting, count))
    {
        Some(Datum::Text(infinity)) => Datum::Text(infinity),
        _ => Datum::Text(text),
    }
}

/// Interprets an integer according to the Debezium logical type `name`. Debezium counts a
/// timestamp without a zone as if it were in UTC.
fn from_epoch_count(name: &str, count: i64) -> Datum<'static> {
    let local = |since: SignedDuration| {
        from_infinity_sentinel(count).unwrap_or_else(|| {
            EPOCH.checked_add(since).map_or(Datum::Far(since), |local| {
                Datum::Moment(Moment::Local(local))
            })
        })
    };

    match name {
        // The JDBC source uses the first sentinel of each pair, and Debezium the second.
        "time.Date" if count == i64::from(i32::MAX) || count == -2_147_472_692 => {
            Datum::Text("infinity")
        }
        "time.Date" if count == i64::from(i32::MIN) || count == -2_147_472_691 => {
            Datum::Text("-infinity")
        }
        "time.Date" => date_of(count).map_or(
            Datum::Far(SignedDuration::from_secs(count.saturating_mul(86_400))),
            Datum::Date,
        ),
        "time.Time" => Datum::Time(SignedDuration::from_millis(count)),
        "time.MicroTime" | "time.MicroDuration" => Datum::Time(SignedDuration::from_micros(count)),
        "time.NanoTime" | "time.NanoDuration" => Datum::Time(SignedDuration::from_nanos(count)),
        "time.Timestamp" => local(SignedDuration::from_millis(count)),
        "time.MicroTimestamp" => local(SignedDuration::from_micros(count)),
        "time.NanoTimestamp" => local(SignedDuration::from_nanos(count)),
        _ => Datum::Integer(count),
    }
}

/// Formats [`Datum::Bits`] as a binary string, most significant bit first.
pub fn bit_text(bytes: &[u8], length: usize) -> String {
    let is_set = |bit: usize| {
        bytes
            .get(bit / 8)
            .is_some_and(|byte| byte >> (bit % 8) & 1 == 1)
    };
    (0..length)
        .rev()
        .map(|bit| if is_set(bit) { '1' } else { '0' })
        .collect()
}
