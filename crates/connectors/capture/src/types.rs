//! Debezium's logical types, and the modes that choose the form of decimals, times and bytes.
//!
//! Source: `JdbcValueConverters`, `TemporalPrecisionMode`, `io.debezium.data`, `io.debezium.time`.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use ottla_connect_api::{
    BigDecimal, Bytes, Config, Field, Logical, Schema, SchemaRef, Struct, Type, Value,
};
use ottla_java::decimal::{parse_with_limits, to_bytes};
use ottla_java::time::calendar::{epoch_day, format_date};

/// Builds the error of a conversion from the value's flaw and the setting that would preserve it.
#[macro_export]
macro_rules! needs_setting {
    ($flaw:literal, $setting:literal) => {
        concat!($flaw, ", which needs ", $setting)
    };
}

/// Splits an error of [`needs_setting`] into the flaw and the setting.
pub(crate) fn flaw_and_setting(reason: &str) -> Option<(&str, &str)> {
    reason.split_once(needs_setting!("", ""))
}

pub const DAY_MICROS: i64 = 86_400_000_000;

/// A converted value, or an error phrase that completes "the value …" and contains no user data.
pub type ConversionResult = Result<Value, &'static str>;

#[derive(Clone, Copy, Debug)]
pub struct Modes {
    pub decimal: DecimalMode,
    pub time: TimeMode,
    pub binary: BinaryMode,
}

impl Modes {
    pub fn new(config: &Config) -> Modes {
        let decimal = match config.string("decimal.handling.mode") {
            "double" => DecimalMode::Double,
            "string" => DecimalMode::String,
            _ => DecimalMode::Precise,
        };

        let time = match config.string("time.precision.mode") {
            "adaptive_time_microseconds" => TimeMode::AdaptiveTimeMicroseconds,
            "connect" => TimeMode::Connect,
            "isostring" => TimeMode::IsoString,
            "microseconds" => TimeMode::Microseconds,
            "nanoseconds" => TimeMode::Nanoseconds,
            _ => TimeMode::Adaptive,
        };

        let binary = match config.string("binary.handling.mode") {
            "base64" => BinaryMode::Base64,
            "base64-url-safe" => BinaryMode::Base64UrlSafe,
            "hex" => BinaryMode::Hex,
            _ => BinaryMode::Bytes,
        };
        Modes {
            decimal,
            time,
            binary,
        }
    }
}

/// Returns the schema `io.debezium.NAME`, such as `data.Json` or `time.ZonedTimestamp`.
pub fn logical_schema(ty: Type, name: &str) -> Schema {
    Schema::new(ty)
        .with_name(format!("io.debezium.{name}"))
        .with_version(1)
}

pub fn bits_schema(length: i64) -> Schema {
    logical_schema(Type::Bytes, "data.Bits").with_parameter("length", length.to_string())
}

/// `allowed` is the comma-separated list of enum labels.
pub fn enum_schema(allowed: &str) -> Schema {
    logical_schema(Type::String, "data.Enum").with_parameter("allowed", allowed)
}

pub fn variable_decimal() -> Schema {
    let fields = vec![
        Field::new("scale", Schema::shared(Type::Int32, false)),
        Field::new("value", Schema::shared(Type::Bytes, false)),
    ];
    let mut schema = logical_schema(Type::Struct(fields), "data.VariableScaleDecimal");
    schema.doc = Some("Variable scaled decimal".to_owned());
    schema
}

pub fn variable_decimal_value(schema: &SchemaRef, text: &str) -> ConversionResult {
    let number = decimal(text)?;
    Ok(Struct::new(
        schema.clone(),
        vec![
            Value::Int32(number.fractional_digit_count() as i32),
            Value::Bytes(to_bytes(&number).into()),
        ],
    )
    .into())
}

/// Returns a geometry schema, with the fields `wkb` and `srid`.
pub fn geometry(name: &str) -> Schema {
    let fields = vec![
        Field::new("wkb", Schema::shared(Type::Bytes, false)),
        Field::new("srid", Schema::shared(Type::Int32, true)),
    ];
    let mut schema = logical_schema(Type::Struct(fields), &format!("data.geometry.{name}"));
    schema.doc = Some(name.to_owned());
    schema
}

/// Returns the schema of a point. Its fields are `x`, `y`, `wkb` and `srid`.
pub fn point() -> Schema {
    let fields = [
        ("x", Type::Float64, false),
        ("y", Type::Float64, false),
        ("wkb", Type::Bytes, true),
        ("srid", Type::Int32, true),
    ];
    let fields = fields.map(|(name, ty, optional)| Field::new(name, Schema::shared(ty, optional)));
    let mut schema = logical_schema(Type::Struct(fields.into()), "data.geometry.Point");
    schema.doc = Some("Geometry (POINT)".to_owned());
    schema
}

pub fn point_value(schema: &SchemaRef, x: f64, y: f64, srid: Option<i32>) -> Value {
    let wkb = Bytes::from([&[1, 1, 0, 0, 0][..], &x.to_le_bytes(), &y.to_le_bytes()].concat());
    Struct::new(
        schema.clone(),
        vec![x.into(), y.into(), wkb.into(), srid.into()],
    )
    .into()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMode {
    Precise,
    Double,
    String,
}

impl DecimalMode {
    pub fn schema(self, precision: i64, scale: i32) -> Schema {
        match self {
            DecimalMode::Precise => Schema::decimal(scale)
                .with_parameter("connect.decimal.precision", precision.to_string()),
            DecimalMode::Double => Schema::new(Type::Float64),
            DecimalMode::String => Schema::new(Type::String),
        }
    }

    /// Converts a decimal string with an optional sign and decimal point.
    pub fn value(self, text: &str, scale: i32) -> ConversionResult {
        match self {
            DecimalMode::Precise => {
                let number = decimal(text)?;
                Ok(if number.fractional_digit_count() == i64::from(scale) {
                    number
                } else {
                    number.with_scale(scale.into())
                }
                .into())
            }
            DecimalMode::Double => text
                .parse()
                .map(Value::Float64)
                .map_err(|_| "is not a number"),
            DecimalMode::String => Ok(text.into()),
        }
    }
}

/// Parses a plain decimal string. Exponents are rejected, because they could be arbitrarily large.
pub fn decimal(text: &str) -> Result<BigDecimal, &'static str> {
    let is_plain = text
        .bytes()
        .all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'.'));
    let number = if is_plain {
        parse_with_limits(text, usize::MAX, u64::MAX)
    } else {
        None
    };
    number.ok_or(needs_setting!(
        "is not a finite number",
        "decimal.handling.mode=string or double"
    ))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BinaryMode {
    Bytes,
    Base64,
    Base64UrlSafe,
    Hex,
}

impl BinaryMode {
    pub fn schema(self) -> Schema {
        Schema::new(if self == BinaryMode::Bytes {
            Type::Bytes
        } else {
            Type::String
        })
    }

    pub fn value(self, bytes: Vec<u8>) -> Value {
        match self {
            BinaryMode::Bytes => Value::Bytes(bytes.into()),
            BinaryMode::Base64 => STANDARD.encode(bytes).into(),
            BinaryMode::Base64UrlSafe => URL_SAFE.encode(bytes).into(),
            BinaryMode::Hex => {
                let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
                Value::String(
                    digits
                        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
                        .collect(),
                )
            }
        }
    }
}

/// `time.precision.mode`. In its methods, `precision` is the number of fractional second digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeMode {
    Adaptive,
    AdaptiveTimeMicroseconds,
    Connect,
    IsoString,
    Microseconds,
    Nanoseconds,
}

impl TimeMode {
    pub fn date_schema(self) -> Schema {
        match self {
            TimeMode::Connect => Schema::date(),
            TimeMode::IsoString => logical_schema(Type::String, "time.IsoDate"),
            _ => logical_schema(Type::Int32, "time.Date"),
        }
    }

    /// Converts days since the epoch.
    pub fn date(self, days: i32) -> Value {
        match self {
            TimeMode::Connect => Value::Date(days),
            TimeMode::IsoString => Value::String(format_date(days.into()) + "Z"),
            _ => Value::Int32(days),
        }
    }

    pub fn time_schema(self, precision: u8) -> Schema {
        match self {
            TimeMode::Connect => Schema::time(),
            TimeMode::IsoString => logical_schema(Type::String, "time.IsoTime"),
            TimeMode::Nanoseconds => logical_schema(Type::Int64, "time.NanoTime"),
            TimeMode::Adaptive if precision <= 3 => logical_schema(Type::Int32, "time.Time"),
            _ => logical_schema(Type::Int64, "time.MicroTime"),
        }
    }

    /// Converts microseconds since midnight.
    pub fn time(self, micros: i64, precision: u8) -> ConversionResult {
        const TIME_RANGE_ERROR: &str = needs_setting!(
            "is not a time of day",
            "time.precision.mode=adaptive_time_microseconds"
        );
        let within_day = || {
            Some(micros)
                .filter(|micros| (0..=DAY_MICROS).contains(micros))
                .ok_or(TIME_RANGE_ERROR)
        };
        Ok(match self {
            TimeMode::Connect => Value::Time((within_day()? / 1000) as i32),
            TimeMode::IsoString => Value::String(zoned_time(within_day()?)),
            TimeMode::Nanoseconds => {
                Value::Int64(micros.checked_mul(1000).ok_or(TIME_RANGE_ERROR)?)
            }
            TimeMode::Adaptive if precision <= 3 => {
                Value::Int32((micros / 1000).try_into().map_err(|_| TIME_RANGE_ERROR)?)
            }
            _ => Value::Int64(micros),
        })
    }

    pub fn timestamp_schema(self, precision: u8) -> Schema {
        match self {
            TimeMode::Connect => Schema::timestamp(),
            TimeMode::IsoString => logical_schema(Type::String, "time.IsoTimestamp"),
            TimeMode::Nanoseconds => logical_schema(Type::Int64, "time.NanoTimestamp"),
            TimeMode::Adaptive | TimeMode::AdaptiveTimeMicroseconds if precision <= 3 => {
                logical_schema(Type::Int64, "time.Timestamp")
            }
            _ => logical_schema(Type::Int64, "time.MicroTimestamp"),
        }
    }

    /// Converts microseconds since the epoch.
    pub fn timestamp(self, micros: i64, precision: u8) -> ConversionResult {
        Ok(match self {
            TimeMode::Connect => Value::Timestamp(micros.div_euclid(1000)),
            TimeMode::IsoString => Value::String(zoned_timestamp(micros, 0)),
            TimeMode::Nanoseconds => {
                Value::Int64(micros.checked_mul(1000).ok_or(needs_setting!(
                    "is too far from 1970 for nanoseconds",
                    "time.precision.mode=microseconds"
                ))?)
            }
            TimeMode::Adaptive | TimeMode::AdaptiveTimeMicroseconds if precision <= 3 => {
                Value::Int64(micros.div_euclid(1000))
            }
            _ => Value::Int64(micros),
        })
    }
}

/// Returns the days since the epoch. The year 0 is 1 BC.
pub fn epoch_days(year: i32, month: u8, day: u8) -> i64 {
    epoch_day(year.into(), month.into(), day.into())
}

/// Appends `T`, the time of day and `Z`.
fn push_time(text: &mut String, micros: i64, precision: u8) {
    let seconds = micros.rem_euclid(DAY_MICROS) / 1_000_000;
    let fraction = micros.rem_euclid(1_000_000);

    for (before, number) in [
        ('T', seconds / 3600),
        (':', seconds / 60 % 60),
        (':', seconds % 60),
    ] {
        text.extend([
            before,
            char::from(b'0' + (number / 10) as u8),
            char::from(b'0' + (number % 10) as u8),
        ]);
    }

    let start = text.len();
    let _ = write!(text, ".{fraction:06}");
    // Precision 0 keeps every significant digit. The 1 is for the decimal point.
    let kept = if precision == 0 {
        text[start..].trim_end_matches(['0', '.']).len()
    } else {
        usize::from(precision) + 1
    };
    text.truncate(start + kept);
    text.push('Z');
}

/// Returns a `time.ZonedTimestamp` in UTC. A `precision` of 0 means as many digits as needed.
pub fn zoned_timestamp(micros: i64, precision: u8) -> String {
    let mut text = format_date(micros.div_euclid(DAY_MICROS));
    push_time(&mut text, micros, precision);
    text
}

/// Returns a `time.ZonedTime` in UTC.
pub fn zoned_time(micros: i64) -> String {
    let mut text = String::new();
    push_time(&mut text, micros, 0);
    text.split_off(1)
}

/// Returns the fallback for a required field whose value is missing from the log.
pub fn fallback_value(schema: &SchemaRef) -> Value {
    if let Some(default) = &schema.default {
        return default.clone();
    }

    match (schema.logical(), &schema.ty) {
        (Some(Logical::Decimal), _) => {
            BigDecimal::new(0.into(), schema.scale().unwrap_or(0).into()).into()
        }
        (Some(Logical::Date), _) => Value::Date(0),
        (Some(Logical::Time), _) => Value::Time(0),
        (Some(Logical::Timestamp), _) => Value::Timestamp(0),
        (_, Type::Int8) => Value::Int8(0),
        (_, Type::Int16) => Value::Int16(0),
        (_, Type::Int32) => Value::Int32(0),
        (_, Type::Int64) => Value::Int64(0),
        (_, Type::Float32) => Value::Float32(0.0),
        (_, Type::Float64) => Value::Float64(0.0),
        (_, Type::Boolean) => Value::Boolean(false),
        (_, Type::Bytes) => Value::Bytes(Bytes::new()),
        (_, Type::Array(_)) => Value::Array(Vec::new()),
        (_, Type::Map(..)) => Value::Map(Vec::new()),
        (_, Type::String) => match schema
            .name
            .as_deref()
            .and_then(|name| name.strip_prefix("io.debezium.time."))
        {
            Some("ZonedTimestamp" | "IsoTimestamp") => "1970-01-01T00:00:00Z".into(),
            Some("ZonedTime" | "IsoTime") => "00:00:00Z".into(),
            Some("IsoDate") => "1970-01-01Z".into(),
            Some("Interval") => "P0Y0M0DT0H0M0S".into(),
            _ => "".into(),
        },
        (_, Type::Struct(fields)) => {
            let value = |field: &Field| {
                if field.schema.optional {
                    Value::Null
                } else {
                    fallback_value(&field.schema)
                }
            };
            Struct::new(schema.clone(), fields.iter().map(value).collect()).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn timestamps_are_formatted_as_in_java() {
        assert_eq!(zoned_timestamp(-500_000, 0), "1969-12-31T23:59:59.5Z");
        assert_eq!(zoned_timestamp(10_000_000, 3), "1970-01-01T00:00:10.000Z");
        assert_eq!(
            zoned_timestamp(epoch_days(-43, 3, 15) * DAY_MICROS, 0),
            "-0043-03-15T00:00:00Z"
        );
        assert_eq!(
            zoned_timestamp(epoch_days(12_345, 2, 28) * DAY_MICROS, 0),
            "+12345-02-28T00:00:00Z"
        );
        assert_eq!(zoned_time(-1), "23:59:59.999999Z");
    }

    proptest! {
        #[test]
        fn dates_agree_with_jiff(year in 0i16..=9999, month in 1i8..=12, day in 1i8..=28) {
            let (date, days) = (jiff::civil::date(year, month, day), epoch_days(year.into(), month as u8, day as u8));
            prop_assert_eq!(days * 24, date.duration_since(jiff::civil::date(1970, 1, 1)).as_hours());
            prop_assert_eq!(format_date(days), date.to_string());
        }

        #[test]
        fn decimal_fast_path_matches_the_general_parser(text in r"-?[0-9]{1,12}(\.[0-9]{1,12})?") {
            prop_assert_eq!(decimal(&text).unwrap().into_bigint_and_exponent(), text.parse::<BigDecimal>().unwrap().into_bigint_and_exponent());
        }
    }
}
