//! Converts PostgreSQL's text values to event values, and builds placeholders.
//!
//! Source: `PostgresValueConverter`, `UnchangedToastedPlaceholder`.

use std::borrow::Cow;

use bigdecimal::RoundingMode;
use ottla_connect_api::{BigDecimal, Bytes, SchemaRef, Struct, Type, Value};
use ottla_connector_capture::types::{
    self, BinaryMode, ConversionResult, DAY_MICROS, DecimalMode, TimeMode,
};
use ottla_connector_capture::{Modes, needs_setting};
use ottla_connector_datum::hex;
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;
use ottla_wire::common::java::number::double;

use super::kinds::{Kind, ValueModes};
use super::text::{self, Interval};

const OUT_OF_RANGE: &str = "is out of the range of its field";

/// The sentinels that pgjdbc, and so Debezium, uses for `infinity` and `-infinity`.
const INFINITE_TIMESTAMPS: [i64; 2] = [9_223_372_036_825_200_000, -9_223_372_036_832_400_000];
const INFINITE_DAYS: [i32; 2] = [-2_147_472_692, -2_147_472_691];

pub(super) fn convert(
    kind: &Kind,
    schema: &SchemaRef,
    forms: &ValueModes,
    text: &str,
) -> ConversionResult {
    let Modes {
        decimal,
        time,
        binary,
    } = forms.modes;
    // Returns an index into pairs of values: 0 for positive infinity, 1 for negative.
    let infinity = || {
        ["infinity", "-infinity"]
            .iter()
            .position(|word| *word == text)
    };

    Ok(match kind {
        Kind::Boolean | Kind::Bits(1) => Value::Boolean(matches!(text, "t" | "true" | "1")),
        Kind::Int16 => Value::Int16(text.parse().map_err(|_| OUT_OF_RANGE)?),
        Kind::Int32 => Value::Int32(text.parse().map_err(|_| OUT_OF_RANGE)?),
        Kind::Int64 => Value::Int64(text.parse().map_err(|_| OUT_OF_RANGE)?),
        Kind::Float32 => Value::Float32(text.parse().map_err(|_| OUT_OF_RANGE)?),
        Kind::Float64 => Value::Float64(text.parse().map_err(|_| OUT_OF_RANGE)?),
        Kind::Text(_) | Kind::Enum(_) => text.into(),
        Kind::Numeric(size) => match (decimal, size, text) {
            (DecimalMode::String, _, "NaN") => "NAN".into(),
            (DecimalMode::String, _, "Infinity") => "POSITIVE_INFINITY".into(),
            (DecimalMode::String, _, "-Infinity") => "NEGATIVE_INFINITY".into(),
            (DecimalMode::Precise, None, _) => types::variable_decimal_value(schema, text)?,
            _ => decimal.value(text, size.map_or(0, |(_, scale)| scale))?,
        },
        Kind::Money(scale) => {
            let number = text::money(text, *scale).ok_or(OUT_OF_RANGE)?;
            match decimal {
                DecimalMode::Precise => number
                    .with_scale_round(forms.money_scale.into(), RoundingMode::HalfUp)
                    .into(),
                _ => decimal.value(&number.to_plain_string(), 0)?,
            }
        }
        Kind::Bytes => binary.value(
            text.strip_prefix("\\x")
                .and_then(hex::decode)
                .ok_or(OUT_OF_RANGE)?,
        ),
        Kind::Bits(_) => Value::Bytes(text::bits(text).into()),
        Kind::Date => {
            let days = infinity()
                .map(|sign| INFINITE_DAYS[sign])
                .or_else(|| text::date(text)?.try_into().ok());
            time.date(days.ok_or(OUT_OF_RANGE)?)
        }
        Kind::Time(precision) => time.time(text::time(text).ok_or(OUT_OF_RANGE)?, *precision)?,
        Kind::ZonedTime => types::zoned_time(text::time(text).ok_or(OUT_OF_RANGE)?).into(),
        Kind::Timestamp(precision) => match infinity() {
            Some(sign) if time == TimeMode::Nanoseconds => Value::Int64([i64::MAX, i64::MIN][sign]),
            Some(sign) if time == TimeMode::Connect => {
                Value::Timestamp(INFINITE_TIMESTAMPS[sign] / 1000)
            }
            Some(sign) => time.timestamp(INFINITE_TIMESTAMPS[sign], *precision)?,
            None => time.timestamp(text::timestamp(text).ok_or(OUT_OF_RANGE)?, *precision)?,
        },
        Kind::ZonedTimestamp(_) if infinity().is_some() => text.into(),
        Kind::ZonedTimestamp(precision) => {
            types::zoned_timestamp(text::timestamp(text).ok_or(OUT_OF_RANGE)?, *precision).into()
        }
        Kind::Interval => interval(text, forms)?,
        Kind::Hstore => hstore(text::hstore(text).ok_or(OUT_OF_RANGE)?, forms),
        Kind::Point => {
            let (x, y) = text
                .trim_matches(['(', ')'])
                .split_once(',')
                .ok_or(OUT_OF_RANGE)?;
            types::point_value(
                schema,
                x.parse().map_err(|_| OUT_OF_RANGE)?,
                y.parse().map_err(|_| OUT_OF_RANGE)?,
                None,
            )
        }
        Kind::Spatial(_) => {
            let wkb = hex::decode(text).ok_or(OUT_OF_RANGE)?;
            let srid = srid(&wkb);
            Struct::new(schema.clone(), vec![Bytes::from(wkb).into(), srid.into()]).into()
        }
        Kind::Vector(element) => {
            let numbers = text.trim_matches(['[', ']']).split(',');
            Value::Array(
                numbers
                    .map(|number| convert(element, schema, forms, number))
                    .collect::<Result<_, _>>()?,
            )
        }
        Kind::Array(element, delimiter) => {
            let Type::Array(schema) = &schema.ty else {
                return Err(OUT_OF_RANGE);
            };
            let item = |item: Option<String>| match item {
                Some(text) => convert(element, schema, forms, &text),
                None if schema.optional => Ok(Value::Null),
                None => Err("is an array of an enum with a null in it"),
            };
            let items = text::array(text, *delimiter).ok_or("is an array of several dimensions")?;
            Value::Array(items.into_iter().map(item).collect::<Result<_, _>>()?)
        }
        Kind::Figure => binary.value(format_geometric(text).into()),
        Kind::Unknown | Kind::Omitted => binary.value(text.into()),
    })
}

/// Normalizes a key: an unscaled `numeric` loses trailing zeros, as 1.5 and 1.50 are one key.
///
/// Differs: Debezium drops them in every column.
pub(super) fn key_text<'a>(kind: &Kind, forms: &ValueModes, text: &'a str) -> Cow<'a, str> {
    const ENDS: [char; 2] = [',', '}'];

    let shorten = |item: &str| {
        let (number, end) = item.split_at(item.trim_end_matches(ENDS).len());
        [
            if number.contains('.') {
                number.trim_end_matches('0')
            } else {
                number
            },
            end,
        ]
        .concat()
    };

    match kind {
        Kind::Array(element, _) => key_text(element, forms, text),
        Kind::Numeric(None) if forms.modes.decimal == DecimalMode::Precise => text
            .split_inclusive(ENDS)
            .map(shorten)
            .collect::<String>()
            .into(),
        _ => text.into(),
    }
}

/// Differs: Debezium adds in floating point, which can lose a microsecond.
fn interval(text: &str, forms: &ValueModes) -> ConversionResult {
    const TOO_LONG: &str = needs_setting!(
        "is too long for microseconds",
        "interval.handling.mode=string"
    );
    /// A twelfth of 365.25 days.
    const MONTH_MICROS: i128 = 2_629_800_000_000;

    if text.ends_with("infinity") {
        return if forms.interval_as_text {
            Ok(text.into())
        } else {
            Err(TOO_LONG)
        };
    }

    let Interval {
        years,
        months,
        days,
        micros,
    } = text::interval(text).ok_or(OUT_OF_RANGE)?;

    if forms.interval_as_text {
        let hours = micros / 3_600_000_000;
        let minutes = micros / 60_000_000 % 60;
        let seconds = BigDecimal::new((micros % 60_000_000).into(), 6)
            .normalized()
            .to_plain_string();
        return Ok(format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S").into());
    }

    let months = i128::from(years) * 12 + i128::from(months);
    let sum =
        months * MONTH_MICROS + i128::from(days) * i128::from(DAY_MICROS) + i128::from(micros);
    sum.try_into().map(Value::Int64).map_err(|_| TOO_LONG)
}

fn hstore(mut entries: Vec<(String, Option<String>)>, forms: &ValueModes) -> Value {
    sort_in_java_hash_map_order(&mut entries, |(key, _)| key.as_str());
    if forms.hstore_as_map {
        return Value::Map(
            entries
                .into_iter()
                .map(|(key, value)| (key.into(), value.into()))
                .collect(),
        );
    }
    serde_json::Value::Object(
        entries
            .into_iter()
            .map(|(key, value)| (key, value.into()))
            .collect(),
    )
    .to_string()
    .into()
}

/// Returns the SRID from a PostGIS EWKB header.
fn srid(wkb: &[u8]) -> Option<i32> {
    let read = if *wkb.first()? == 1 {
        i32::from_le_bytes
    } else {
        i32::from_be_bytes
    };
    let number = |at: usize| wkb.get(at..)?.first_chunk().copied().map(read);
    number(5).filter(|_| number(1).is_some_and(|kind| kind & 0x2000_0000 != 0))
}

/// Formats the numbers in a geometric value as Java does.
fn format_geometric(text: &str) -> String {
    const DELIMITERS: [char; 9] = ['(', ')', '[', ']', '{', '}', '<', '>', ','];
    let piece = |piece: &str| {
        let (number, mark) = piece.split_at(piece.trim_end_matches(DELIMITERS).len());
        number
            .parse()
            .map_or_else(|_| piece.to_owned(), |number| double(number) + mark)
    };
    text.split_inclusive(DELIMITERS).map(piece).collect()
}

/// Converts a literal whose scale may differ from the column's.
pub(super) fn convert_literal(
    kind: &Kind,
    schema: &SchemaRef,
    forms: &ValueModes,
    text: &str,
) -> Option<Value> {
    let (scale, number) = match (kind, types::decimal(text)) {
        (Kind::Numeric(Some((_, scale))), number) => ((*scale).into(), number.ok()?),
        (Kind::Money(scale), Ok(number)) => (*scale, number),
        _ => return convert(kind, schema, forms, text).ok(),
    };
    convert(
        kind,
        schema,
        forms,
        &number
            .with_scale_round(scale, RoundingMode::HalfUp)
            .to_plain_string(),
    )
    .ok()
}

/// Returns a required field's value when a deleted row lacks it. Null defers to the schema.
pub(super) fn missing_field_value(kind: &Kind, schema: &SchemaRef, forms: &ValueModes) -> Value {
    let zero = match kind {
        _ if schema.optional || schema.default.is_some() => None,
        Kind::Numeric(_) | Kind::Money(_) => Some("0"),
        Kind::Hstore => Some(""),
        Kind::Point => Some("(0,0)"),
        Kind::Spatial(_) => Some("010700000000000000"),
        _ => None,
    };
    zero.and_then(|zero| convert_literal(kind, schema, forms, zero))
        .unwrap_or_default()
}

/// Returns the placeholder for an unchanged TOAST value, in the column's type.
pub(super) fn toast_placeholder(
    kind: &Kind,
    schema: &SchemaRef,
    forms: &ValueModes,
) -> ConversionResult {
    let bytes = forms.placeholder.bytes();
    let text = || forms.placeholder.text().to_owned();
    let numbers =
        |make: fn(i8) -> Value| Value::Array(bytes.iter().map(|byte| make(*byte as i8)).collect());
    Ok(match (kind, &schema.ty) {
        (Kind::Hstore, _) => hstore(vec![(text(), Some(text()))], forms),
        (Kind::Bytes | Kind::Unknown | Kind::Figure, _)
            if forms.modes.binary == BinaryMode::Bytes =>
        {
            Value::Bytes(bytes.to_vec().into())
        }
        (_, Type::String) => text().into(),
        (Kind::Array(element, _), Type::Array(items)) => match (&**element, &items.ty) {
            (_, Type::Int32) if items.logical().is_none() => {
                numbers(|byte| Value::Int32(byte.into()))
            }
            (_, Type::Int64) if items.logical().is_none() => {
                numbers(|byte| Value::Int64(byte.into()))
            }
            (Kind::Text(Some("data.Uuid")), _) => {
                Value::Array(vec![forms.placeholder.uuid().into()])
            }
            _ => Value::Array(vec![toast_placeholder(element, items, forms)?]),
        },
        _ => {
            return Err(needs_setting!(
                "is large, unchanged and not in the log",
                "REPLICA IDENTITY FULL on the table"
            ));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_keeps_its_last_microsecond_or_is_refused() {
        let forms = ValueModes::new(&super::super::config::test_settings("").config).unwrap();
        assert_eq!(
            interval("-00:00:01.000001", &forms),
            Ok(Value::Int64(-1_000_001))
        );
        assert_eq!(
            interval("1 year 2 mons 3 days 04:05:06.78", &forms),
            Ok(Value::Int64(37_091_106_780_000))
        );
        assert!(interval("300000 years", &forms).is_err() && interval("infinity", &forms).is_err());
    }

    #[test]
    fn trailing_zeros_are_stripped_only_in_keys() {
        let forms = ValueModes::new(&super::super::config::test_settings("").config).unwrap();
        let kind = Kind::Numeric(None);
        let schema = SchemaRef::new(kind.schema(&forms).unwrap());
        let scale = |text: &str| {
            convert(&kind, &schema, &forms, text)
                .unwrap()
                .get("scale")
                .and_then(Value::as_i64)
        };
        assert_eq!(
            [
                scale("1.50"),
                scale(&key_text(&kind, &forms, "1.50")),
                scale(&key_text(&kind, &forms, "10.0"))
            ],
            [2, 1, 0].map(Some)
        );
        assert_eq!(
            key_text(
                &Kind::Array(kind.clone().into(), ','),
                &forms,
                "{1.50,100,NULL,0.20}"
            ),
            "{1.5,100,NULL,0.2}"
        );
    }

    #[test]
    fn a_geometry_includes_its_srid() {
        let srid_of = |text| srid(&hex::decode(text).unwrap());
        assert_eq!(
            srid_of("0101000020E6100000000000000000F03F0000000000000040"),
            Some(4326)
        );
        assert_eq!(srid_of("0101000000000000000000F03F0000000000000040"), None);
    }
}
