//! Evaluates a column's default as the server would.
//!
//! Invariant: the result is the server's value, or `None` for rare or server-dependent syntax.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive};
use ottla_connector_capture::types;

use super::binlog::{Cell, Moment, micros};
use super::charset::Charset;
use super::definition::{ColumnDefinition, Kind, Literal};

const ZERO: Moment = Moment {
    year: 0,
    month: 0,
    day: 0,
    micros: 0,
};

/// Evaluates a constant default. A TIMESTAMP is in the column's `default_zone`.
pub(super) fn evaluate_default(column: &ColumnDefinition) -> Option<Cell<'static>> {
    match (column.default.as_ref()?, column.kind) {
        (Literal::Now | Literal::Expression, _)
        | (_, Kind::Point | Kind::Geometry | Kind::Vector) => None,
        (Literal::Bytes(bytes), kind) if kind.integer_bits().is_some() => {
            Some(Cell::Integer(big_endian(bytes)))
        }
        (Literal::Bytes(bytes), kind) if kind.has_charset() => {
            let (text, is_exact) =
                Charset::from_name(column.charset.as_deref()?)?.decode_checked(bytes);
            from_text(column, is_exact.then_some(&text)?)
        }
        (Literal::Bytes(bytes), _) => Some(Cell::Bytes(bytes.clone().into())),
        (Literal::Number(number), _) => from_number(column, number),
        // MariaDB prints binary defaults raw, so any non-UTF-8 bytes were lost in decoding.
        (Literal::Text(text), _) if text.contains(char::REPLACEMENT_CHARACTER) => None,
        (Literal::Text(text), _) => from_text(column, text),
    }
}

fn from_number(column: &ColumnDefinition, number: &str) -> Option<Cell<'static>> {
    let has_exponent = number.contains(['e', 'E']);
    match column.kind {
        Kind::Enum => Some(Cell::Integer(number.parse().ok()?)),
        Kind::Set => None,
        Kind::Year if number.parse() == Ok(0_u8) => Some(Cell::Integer(0)),
        Kind::Float | Kind::Real | Kind::Double | Kind::Decimal => from_text(column, number),
        // A number with an exponent is a DOUBLE, which rounds half to even.
        kind if has_exponent && kind.integer_bits().is_some() => from_text(
            column,
            &number.parse::<f64>().ok()?.round_ties_even().to_string(),
        ),
        _ if has_exponent => None,
        Kind::Bit => integer(number).map(Cell::Integer),
        _ => from_text(column, &parse_decimal(number)?.to_plain_string()),
    }
}

fn from_text(column: &ColumnDefinition, text: &str) -> Option<Cell<'static>> {
    let trimmed = text.trim();
    let digits = column.length.unwrap_or(0);
    Some(match column.kind {
        Kind::TinyInt
        | Kind::SmallInt
        | Kind::MediumInt
        | Kind::Int
        | Kind::BigInt
        | Kind::Boolean => Cell::Integer(integer(trimmed)?),
        Kind::Year if trimmed == "0000" => Cell::Integer(0),
        Kind::Year => Cell::Integer(full_year(integer(trimmed)?)),
        Kind::Float | Kind::Real | Kind::Double => {
            let mut number = trimmed
                .parse::<f64>()
                .ok()
                .filter(|number| number.is_finite())?;
            if let Some(scale) = column.scale {
                let factor = 10_f64.powi(scale.min(30) as i32);
                number = number.floor()
                    + ((number - number.floor()) * factor).round_ties_even() / factor;
            }

            if column.kind == Kind::Float {
                Cell::Float(number as f32)
            } else {
                Cell::Double(number)
            }
        }
        Kind::Decimal => Cell::Text(
            parse_decimal(trimmed)?
                .with_scale_round(
                    column.scale.unwrap_or(0).min(100).into(),
                    RoundingMode::HalfUp,
                )
                .to_plain_string(),
        ),
        Kind::Date => Cell::Moment(Moment {
            micros: 0,
            ..parse_datetime(trimmed, 6)?
        }),
        Kind::DateTime | Kind::Timestamp => Cell::Moment(parse_datetime(trimmed, digits)?),
        Kind::Time => Cell::Micros(
            trimmed
                .strip_prefix('-')
                .map_or_else(|| time(trimmed, digits), |rest| Some(-time(rest, digits)?))?,
        ),
        Kind::Bit | Kind::Binary | Kind::VarBinary | Kind::Blob => {
            Cell::Bytes(text.as_bytes().to_vec().into())
        }
        Kind::Enum => Cell::Integer(label_index(column, text)? as i64 + 1),
        Kind::Set if text.is_empty() => Cell::Integer(0),
        Kind::Set => {
            let bit = |label| 1_i64.checked_shl(label_index(column, label)? as u32);
            Cell::Integer(
                text.split(',')
                    .try_fold(0, |bits, label| Some(bits | bit(label)?))?,
            )
        }
        Kind::Uuid => Cell::Bytes(
            u128::from_str_radix(&text.replace('-', ""), 16)
                .ok()?
                .to_be_bytes()
                .to_vec()
                .into(),
        ),
        Kind::Char => Cell::Text(text.trim_end_matches(' ').to_owned()),
        // Only trailing spaces may exceed the length.
        Kind::VarChar => Cell::Text(
            text.chars()
                .take(column.length.map_or(usize::MAX, |length| length as usize))
                .collect(),
        ),
        Kind::Text | Kind::Json | Kind::Inet4 | Kind::Inet6 => Cell::Text(text.to_owned()),
        Kind::Point | Kind::Geometry | Kind::Vector => return None,
    })
}

/// Falls back to ignoring case, since the server has already accepted the default.
fn label_index(column: &ColumnDefinition, text: &str) -> Option<usize> {
    let text = text.trim_end_matches(' ');
    let labels = &column.labels;
    let lower = text.to_lowercase();
    labels.iter().position(|label| label == text).or_else(|| {
        labels
            .iter()
            .position(|label| label.to_lowercase() == lower)
    })
}

fn parse_decimal(text: &str) -> Option<BigDecimal> {
    let rounded = || types::decimal(&text.parse::<f64>().ok()?.to_string()).ok();
    types::decimal(text).ok().or_else(rounded)
}

/// Rounds to the nearest integer. Unsigned values are returned as their `i64` bit pattern.
fn integer(text: &str) -> Option<i64> {
    let number: BigInt = parse_decimal(text)?
        .with_scale_round(0, RoundingMode::HalfUp)
        .into_bigint_and_exponent()
        .0;
    Some(number.to_i128()? as i64)
}

pub(super) fn full_year(year: i64) -> i64 {
    match year {
        0..70 => year + 2000,
        70..100 => year + 1900,
        _ => year,
    }
}

pub(super) fn big_endian(bytes: &[u8]) -> i64 {
    bytes
        .iter()
        .fold(0, |number, byte| number << 8 | i64::from(*byte))
}

/// Parses `Y-M-D` with an optional time of day, with or without separators.
fn parse_datetime(text: &str, digits: u32) -> Option<Moment> {
    if text == "0" {
        return Some(ZERO);
    }

    let is_compact = matches!(text.len(), 8 | 14) && text.bytes().all(|byte| byte.is_ascii_digit());
    let (date, clock) = match is_compact {
        true => (vec![&text[..4], &text[4..6], &text[6..8]], &text[8..]),
        false => {
            let (date, clock) = text.split_once([' ', 'T']).unwrap_or((text, ""));
            (date.split(['-', '/', '.']).collect(), clock)
        }
    };
    let [year, month, day] = date[..] else {
        return None;
    };

    let micros = if clock.is_empty() {
        0
    } else {
        time(
            Some(clock).filter(|clock| is_compact || clock.contains(':'))?,
            digits,
        )?
    };

    let moment = Moment {
        year: year.parse().ok()?,
        month: month.parse().ok()?,
        day: day.parse().ok()?,
        micros,
    };

    Some(if year.len() == 2 && moment != ZERO {
        Moment {
            year: full_year(moment.year.into()) as u16,
            ..moment
        }
    } else {
        moment
    })
}

/// Reads `H:M`, `H:M:S` or `HHMMSS`, with an optional fraction, as microseconds. MySQL rounds a
/// fraction that is longer than the column's `digits`, and MariaDB truncates it.
fn time(text: &str, digits: u32) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = Some(fraction.trim_end_matches('0'))
        .filter(|fraction| fraction.len() <= digits.min(6) as usize)?;
    let fraction = format!("{fraction:0<6}").parse::<u32>().ok()?.into();
    match whole
        .split(':')
        .map(|part| part.parse::<u32>().ok().map(i64::from))
        .collect::<Option<Vec<_>>>()?[..]
    {
        // The largest TIME is 838:59:59.
        [packed @ ..=8_385_959] => Some(micros(
            packed / 10_000,
            packed / 100 % 100,
            packed % 100,
            fraction,
        )),
        [hours @ ..=838, minutes @ ..60] => Some(micros(hours, minutes, 0, fraction)),
        [hours @ ..=838, minutes @ ..60, seconds @ ..60] => {
            Some(micros(hours, minutes, seconds, fraction))
        }
        _ => None,
    }
}
