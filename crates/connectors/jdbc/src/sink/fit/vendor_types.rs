//! Converts values for database-specific column types.

use bigdecimal::{BigDecimal, ToPrimitive};
use ottla_connect_api::{Schema, Value};
use ottla_connector_datum::time::format_time;
use ottla_connector_datum::{Datum, bit_text, hex};

use super::{
    ConvertError, NOT_A_NUMBER, OUT_OF_RANGE, SUBSECONDS_LOST, TOO_MANY_DIGITS, ValueConverter,
    check_digits, to_exact_decimal,
};
use crate::dialect::Dialect;
use crate::driver::{Cell, Unit};

const INTERVAL_UNIT_LOST: ConvertError =
    ConvertError::Value("has a smaller unit than the column keeps");
const NOT_WKB: ConvertError = ConvertError::Value("is not a WKB geometry");
/// The EWKB type flag that indicates an SRID.
const HAS_SRID: u32 = 0x2000_0000;

impl ValueConverter<'_> {
    /// With `include.unknown.datatypes`, an unknown type's text arrives encoded as bytes. A known
    /// type is recognized by its named schema, or by a character that no such encoding uses.
    pub(super) fn other(
        &self,
        schema: Option<&Schema>,
        datum: &Datum,
    ) -> Result<Cell, ConvertError> {
        let text = self.text(schema, datum)?;
        let is_plain =
            matches!(datum, Datum::Text(_)) && schema.is_some_and(|schema| schema.name.is_none());
        let decoded = self
            .encoding
            .filter(|_| is_plain)
            .and_then(|encoding| String::from_utf8(encoding.decode(&text)?).ok());
        Ok(Cell::Text(decoded.unwrap_or(text)))
    }

    /// Passes currency strings through, and gives numbers the server's decimal separator.
    pub(super) fn money(
        &self,
        datum: &Datum,
        scale: i32,
        point: &str,
    ) -> Result<Cell, ConvertError> {
        match (self.decimal(datum, Some((0, scale))), datum) {
            (Ok(Cell::Text(number)), _) => Ok(Cell::Text(number.replace('.', point))),
            (Err(NOT_A_NUMBER), Datum::Text(text)) => Ok(Cell::Text((*text).to_owned())),
            (cell, _) => cell,
        }
    }

    /// Converts a value for a bit string column.
    pub(super) fn bits(
        &self,
        schema: Option<&Schema>,
        datum: &Datum,
        is_varying: bool,
    ) -> Result<Cell, ConvertError> {
        if self.dialect == Dialect::Mysql {
            // The JDBC source emits a negative number for 64 bits with the top bit set.
            return Ok(match self.integer(datum)? {
                Cell::Integer(number @ ..0) => Cell::Unsigned(number.cast_unsigned()),
                cell => cell,
            });
        }
        Ok(Cell::Text(match datum {
            Datum::Boolean(value) => u8::from(*value).to_string(),
            Datum::Bits(bytes, _) if is_varying => bit_text(bytes, bytes.len() * 8)
                .trim_start_matches('0')
                .to_owned(),
            _ => self.text(schema, datum)?,
        }))
    }

    /// Rejects two-digit years, which MySQL would expand to four digits.
    pub(super) fn year(&self, datum: &Datum) -> Result<Cell, ConvertError> {
        self.integer(datum).and_then(|cell| {
            if matches!(cell, Cell::Integer(1..100)) {
                Err(OUT_OF_RANGE)
            } else {
                Ok(cell)
            }
        })
    }

    /// Checks that the column's unit can hold the interval. Debezium's month is 30.4375 days.
    pub(super) fn interval(
        &self,
        schema: Option<&Schema>,
        datum: &Datum,
        unit: Unit,
    ) -> Result<Cell, ConvertError> {
        const MONTH_SECONDS: i64 = 2_629_800;

        // `zeros` is how an ISO 8601 duration ends if it has nothing smaller than the unit.
        let (unit_seconds, zeros) = match unit {
            Unit::Year => (12 * MONTH_SECONDS, "Y0M0DT0H0M0S"),
            Unit::Month => (MONTH_SECONDS, "M0DT0H0M0S"),
            Unit::Day => (86_400, "T0H0M0S"),
            Unit::Hour => (3600, "H0M0S"),
            Unit::Minute => (60, "M0S"),
            Unit::Second(_) => (1, "S"),
        };

        let digits = if let Unit::Second(digits) = unit {
            digits
        } else {
            0
        };

        let Datum::Time(time) = datum else {
            let text = self.text(schema, datum)?;
            let has_all_units = text.starts_with('P')
                && text.ends_with('S')
                && text.contains("DT")
                && text.contains('Y');
            return if has_all_units && !text.ends_with(zeros) {
                Err(INTERVAL_UNIT_LOST)
            } else {
                check_fraction_digits(text, digits)
            };
        };

        check_digits(time.subsec_nanos(), digits)?;
        Ok(Cell::Text(match unit {
            _ if time.as_secs() % unit_seconds != 0 => return Err(INTERVAL_UNIT_LOST),
            Unit::Year | Unit::Month => format!("{} months", time.as_secs() / MONTH_SECONDS),
            Unit::Day => format!("{} days", time.as_secs() / unit_seconds),
            _ => format_time(*time),
        }))
    }

    /// PostGIS embeds the SRID in EWKB, while MySQL puts it before plain WKB.
    pub(super) fn geometry(&self, datum: &Datum) -> Result<Cell, ConvertError> {
        let shape = match datum {
            Datum::Nested(shape) => shape,
            Datum::Text(text) => return Ok(Cell::Text((*text).to_owned())),
            Datum::Bytes(bytes) => return Ok(Cell::Bytes(bytes.to_vec())),
            _ => return Err(ConvertError::Type(datum.noun())),
        };
        let Some(Value::Bytes(wkb)) = shape.get("wkb") else {
            return Err(NOT_WKB);
        };

        let (order, rest) = wkb.split_first().ok_or(NOT_WKB)?;
        let is_little_endian = *order == 1;
        let read = if is_little_endian {
            u32::from_le_bytes
        } else {
            u32::from_be_bytes
        };
        let write = if is_little_endian {
            u32::to_le_bytes
        } else {
            u32::to_be_bytes
        };

        let (kind, rest) = rest
            .split_first_chunk()
            .map(|(kind, rest)| (read(*kind), rest))
            .ok_or(NOT_WKB)?;
        let (srid, body) = match kind & HAS_SRID {
            0 => (
                shape.get("srid").and_then(Value::as_i64).unwrap_or(0) as u32,
                rest,
            ),
            _ => rest
                .split_first_chunk()
                .map(|(srid, body)| (read(*srid), body))
                .ok_or(NOT_WKB)?,
        };

        Ok(match (self.dialect, srid) {
            (Dialect::Mysql, _) => Cell::Bytes(
                [
                    &srid.to_le_bytes()[..],
                    &[*order],
                    &write(kind & !HAS_SRID),
                    body,
                ]
                .concat(),
            ),
            (_, 0) => Cell::Text(hex::encode(wkb)),
            _ => Cell::Text(hex::encode(
                &[&[*order][..], &write(kind | HAS_SRID), &write(srid), body].concat(),
            )),
        })
    }

    pub(super) fn vector(&self, datum: &Datum) -> Result<Cell, ConvertError> {
        let items = match datum {
            Datum::Nested(Value::Array(items)) => items,
            Datum::Text(text) => return Ok(Cell::Text((*text).to_owned())),
            Datum::Bytes(bytes) => return Ok(Cell::Bytes(bytes.to_vec())),
            _ => return Err(ConvertError::Type(datum.noun())),
        };
        let single =
            |item| match self.float(&Datum::from_value(None, item).ok_or(NOT_A_NUMBER)?, true)? {
                Cell::Float(number) => Ok(number as f32),
                _ => Err(NOT_A_NUMBER),
            };
        let numbers = items.iter().map(single).collect::<Result<Vec<f32>, _>>()?;
        Ok(match self.dialect {
            Dialect::Mysql => Cell::Bytes(numbers.into_iter().flat_map(f32::to_le_bytes).collect()),
            _ => Cell::Text(format!("{numbers:?}")),
        })
    }
}

/// Accepts a number only if it equals the stored float or that float's printed form.
pub(super) fn scaled_float(
    datum: &Datum,
    is_single: bool,
    scale: u8,
) -> Result<Cell, ConvertError> {
    let number = to_exact_decimal(datum)?;
    let given: f64 = number
        .to_scientific_notation()
        .parse()
        .map_err(|_| NOT_A_NUMBER)?;

    // Mimic MySQL's rounding steps, whose result for -0.1 is not the nearest float to -0.1.
    let whole = given.floor();
    let factor = BigDecimal::new(1.into(), -i64::from(scale))
        .to_f64()
        .unwrap_or(1.0);
    let rounded = whole + ((given - whole) * factor).round_ties_even() / factor;
    let stored = if is_single {
        f64::from(rounded as f32)
    } else {
        rounded
    };
    let is_number = |text: String| {
        text.parse::<BigDecimal>()
            .is_ok_and(|printed| printed == *number)
    };
    let is_kept = stored == given
        || is_number(format!("{stored:.*}", usize::from(scale)))
        || is_single && is_number((stored as f32).to_string());

    if is_kept {
        Ok(Cell::Float(stored))
    } else {
        Err(TOO_MANY_DIGITS)
    }
}

/// Rejects numbers that are not labels, because MySQL would treat them as label indexes.
pub(super) fn convert_enum_label(text: String, labels: &[String]) -> Result<Cell, ConvertError> {
    let is_position = text.trim().parse::<u64>().is_ok() && !labels.contains(&text);
    if is_position {
        Err(ConvertError::Value("is not among the column's labels"))
    } else {
        Ok(Cell::Text(text))
    }
}

/// Accepts a time or interval string with at most `digits` fractional digits.
pub(super) fn check_fraction_digits(text: String, digits: u8) -> Result<Cell, ConvertError> {
    let (before, fraction) = text.rsplit_once('.').unwrap_or_default();
    let is_of_second = before.contains(':') || text.ends_with('S');
    let fraction = fraction
        .split(|character: char| !character.is_ascii_digit())
        .next()
        .unwrap_or_default()
        .trim_end_matches('0');
    if is_of_second && fraction.len() > digits.into() {
        Err(SUBSECONDS_LOST)
    } else {
        Ok(Cell::Text(text))
    }
}

/// Events carry an `hstore` as a map or a JSON string. Other strings are in native syntax.
pub(super) fn hstore(datum: &Datum) -> Result<Cell, ConvertError> {
    const NON_STRING_ENTRY: ConvertError =
        ConvertError::Value("has a key or a value that is not a string");

    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pair = |key: Option<&str>, value: Option<&str>, is_null: bool| {
        let value = if is_null {
            "NULL".to_owned()
        } else {
            quoted(value.ok_or(NON_STRING_ENTRY)?)
        };
        Ok(format!("{}=>{value}", quoted(key.ok_or(NON_STRING_ENTRY)?)))
    };

    let pairs: Result<Vec<String>, ConvertError> = match datum {
        Datum::Nested(Value::Map(entries)) => entries
            .iter()
            .map(|(key, value)| pair(key.as_str(), value.as_str(), value.is_null()))
            .collect(),
        Datum::Text(text) => match serde_json::from_str::<serde_json::Map<_, _>>(text) {
            Ok(entries) => entries
                .iter()
                .map(|(key, value)| pair(Some(key), value.as_str(), value.is_null()))
                .collect(),
            Err(_) => return Ok(Cell::Text((*text).to_owned())),
        },
        _ => return Err(ConvertError::Type(datum.noun())),
    };

    Ok(Cell::Text(pairs?.join(",")))
}

pub(super) fn point(datum: &Datum) -> Result<Cell, ConvertError> {
    match datum {
        Datum::Nested(point) => match (
            point.get("x"),
            point.get("y"),
            point.get("srid").and_then(Value::as_i64),
        ) {
            (_, _, Some(1..)) => Err(ConvertError::Value(
                "has a coordinate system, which the column does not keep",
            )),
            (Some(Value::Float64(x)), Some(Value::Float64(y)), _) => {
                Ok(Cell::Text(format!("({x:?},{y:?})")))
            }
            _ => Err(ConvertError::Value("is not a point with x and y")),
        },
        Datum::Text(text) => Ok(Cell::Text((*text).to_owned())),
        _ => Err(ConvertError::Type(datum.noun())),
    }
}
