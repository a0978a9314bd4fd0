//! Validates Avro logical types, and converts their values to and from readable text.
//!
//! A value with no readable form, such as a date after 9999, is shown as its underlying type.

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use num_bigint::BigInt;
use ottla_java::decimal;

use super::syntax::Json;
use crate::limits::AVRO_DIGITS;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECONDS_PER_DAY: i64 = 86_400;

/// An Avro logical type. `digits` is the fractional-second precision: 3, 6 or 9.
#[derive(Clone, Copy, Debug)]
pub(super) enum Logical {
    Decimal {
        precision: usize,
        scale: usize,
    },
    Date,
    Time {
        digits: u32,
    },
    Timestamp {
        digits: u32,
        is_local: bool,
    },
    Uuid,
    /// A valid logical type whose values are shown as the underlying type.
    Other,
}

#[derive(Clone, Copy)]
pub(super) enum BaseType {
    Int,
    Long,
    Bytes,
    String,
    Fixed(usize),
    /// An array of records with the fields `key` and `value`.
    Entries,
    /// A record with the `bytes` fields `metadata` and `value`.
    Variant,
    Other,
}

impl Logical {
    /// Parses a type's `logicalType`. Returns `None` if it is invalid, since Avro then ignores it.
    pub(super) fn from_json(definition: &Json<'_>, underlying: BaseType) -> Option<Logical> {
        // These properties select the Java class of the values, so they act like logical types.
        let class_keys = [
            "avro.java.string",
            "java-class",
            "java-key-class",
            "java-element-class",
        ];

        if class_keys
            .iter()
            .any(|key| definition.get(key).and_then(Json::as_str).is_some())
        {
            return None;
        }

        let decimal = |max_precision: f64| {
            let number = |json: &Json<'_>| usize::try_from(json.as_int()?).ok();
            let precision = number(definition.get("precision")?)?;
            let scale = definition.get("scale").map_or(Some(0), number)?;
            (precision > 0 && precision as f64 <= max_precision && scale <= precision)
                .then_some(Logical::Decimal { precision, scale })
        };

        Some(
            match (definition.get("logicalType")?.as_str()?, underlying) {
                ("decimal", BaseType::Bytes) => decimal(f64::INFINITY)?,
                ("decimal", BaseType::Fixed(size)) => {
                    decimal(std::f64::consts::LOG10_2 * (8.0 * size as f64 - 1.0))?
                }
                ("date", BaseType::Int) => Logical::Date,
                ("time-millis", BaseType::Int) => Logical::Time { digits: 3 },
                ("time-micros", BaseType::Long) => Logical::Time { digits: 6 },
                ("uuid", BaseType::String | BaseType::Fixed(16)) => Logical::Uuid,
                ("big-decimal", BaseType::Bytes)
                | ("duration", BaseType::Fixed(12))
                | ("map", BaseType::Entries)
                | ("variant", BaseType::Variant) => Logical::Other,
                (name, BaseType::Long) => {
                    let without_local = name.strip_prefix("local-");
                    let digits = match without_local.unwrap_or(name) {
                        "timestamp-millis" => 3,
                        "timestamp-micros" => 6,
                        "timestamp-nanos" => 9,
                        _ => return None,
                    };
                    Logical::Timestamp {
                        digits,
                        is_local: without_local.is_some(),
                    }
                }
                _ => return None,
            },
        )
    }

    /// Writes `value` as a readable date, time or timestamp. Returns `false` if that is impossible.
    pub(super) fn write_number(self, value: i64, out: &mut Vec<u8>) -> bool {
        let (seconds, fraction, digits) = match self {
            Logical::Date => (value.saturating_mul(SECONDS_PER_DAY), 0, 0),
            Logical::Time { digits } | Logical::Timestamp { digits, .. } => (
                value.div_euclid(10_i64.pow(digits)),
                value.rem_euclid(10_i64.pow(digits)),
                digits,
            ),
            _ => return false,
        };

        let is_time = matches!(self, Logical::Time { .. });
        let Ok(moment) = EPOCH.checked_add(SignedDuration::from_secs(seconds)) else {
            return false;
        };
        if moment.year() < 0 || (is_time && !(0..SECONDS_PER_DAY).contains(&seconds)) {
            return false;
        }

        out.push(b'"');
        if !is_time {
            write_padded(out, b"", moment.year().into(), 4);
            write_padded(out, b"-", moment.month().into(), 2);
            write_padded(out, b"-", moment.day().into(), 2);
        }

        if digits > 0 {
            write_padded(
                out,
                if is_time { b"" } else { b"T" },
                moment.hour().into(),
                2,
            );
            write_padded(out, b":", moment.minute().into(), 2);
            write_padded(out, b":", moment.second().into(), 2);
            write_padded(out, b".", fraction, digits);
        }

        out.extend_from_slice(
            if matches!(
                self,
                Logical::Timestamp {
                    is_local: false,
                    ..
                }
            ) {
                b"Z\""
            } else {
                b"\""
            },
        );

        true
    }

    /// Parses a date, time or timestamp. Rejects digits and offsets that would be lost.
    pub(super) fn read_number(self, text: &str) -> Option<i64> {
        let (nanos, unit) = match self {
            Logical::Time { digits }
                if text.contains(':')
                    && text
                        .bytes()
                        .all(|byte| byte.is_ascii_digit() || b":.".contains(&byte)) =>
            {
                (
                    text.parse::<Time>()
                        .ok()?
                        .duration_since(Time::midnight())
                        .as_nanos(),
                    10_i128.pow(9 - digits),
                )
            }
            // Require dashes, or a quoted number could be misparsed as a date.
            Logical::Date | Logical::Timestamp { .. } if text.contains('-') => {
                let pieces = Pieces::parse(text).ok()?;
                let (time, offset, unit) = match (self, pieces.time(), pieces.to_numeric_offset()) {
                    (Logical::Date, None, None) => (
                        Time::midnight(),
                        0,
                        i128::from(SECONDS_PER_DAY) * 1_000_000_000,
                    ),
                    (Logical::Timestamp { digits, is_local }, Some(time), offset)
                        if is_local == offset.is_none() =>
                    {
                        (
                            time,
                            offset.map_or(0, |offset| offset.seconds()),
                            10_i128.pow(9 - digits),
                        )
                    }
                    _ => return None,
                };

                (
                    pieces
                        .date()
                        .to_datetime(time)
                        .duration_since(EPOCH)
                        .as_nanos()
                        - i128::from(offset) * 1_000_000_000,
                    unit,
                )
            }
            _ => return None,
        };

        if nanos % unit == 0 {
            (nanos / unit).try_into().ok()
        } else {
            None
        }
    }

    /// Writes `bytes` as a readable decimal or UUID. Returns `false` if that is impossible.
    pub(super) fn write_bytes(self, bytes: &[u8], out: &mut Vec<u8>) -> bool {
        match (self, bytes.len()) {
            (Logical::Decimal { scale, .. }, _) if scale > AVRO_DIGITS => return false,
            (Logical::Decimal { scale, .. }, 1..=16) => {
                // Sign-extend to 128 bits.
                let mut wide = [if bytes[0] < 0x80 { 0 } else { 0xff }; 16];
                wide[16 - bytes.len()..].copy_from_slice(bytes);
                write_decimal(
                    out,
                    itoa::Buffer::new().format(i128::from_be_bytes(wide)),
                    scale,
                );
            }
            (Logical::Decimal { scale, .. }, 17..=AVRO_DIGITS) => {
                write_decimal(out, &BigInt::from_signed_bytes_be(bytes).to_string(), scale)
            }
            (Logical::Uuid, 16) => {
                out.push(b'"');
                for (position, byte) in bytes.iter().enumerate() {
                    out.extend(matches!(position, 4 | 6 | 8 | 10).then_some(b'-'));
                    out.extend(
                        [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]),
                    );
                }
                out.push(b'"');
            }
            _ => return false,
        }

        true
    }

    pub(super) fn describe_expected(self) -> Option<String> {
        let fraction = |digits: u32| "0".repeat(digits as usize);
        Some(match self {
            Logical::Decimal { precision, scale } if scale <= AVRO_DIGITS => {
                format!(
                    "a number such as 12 or 0.5, with at most {} digits before the point and \
                     {scale} after it",
                    precision - scale
                )
            }
            Logical::Date => "a date such as \"2024-05-17\"".to_owned(),
            Logical::Time { digits } => format!("a time such as \"14:30:00.{}\"", fraction(digits)),
            Logical::Timestamp { digits, is_local } => {
                format!(
                    "a timestamp such as \"2024-05-17T14:30:00.{}{}\"",
                    fraction(digits),
                    if is_local { "" } else { "Z" }
                )
            }
            Logical::Uuid => "a UUID in quotes".to_owned(),
            Logical::Decimal { .. } | Logical::Other => return None,
        })
    }
}

fn write_padded(out: &mut Vec<u8>, before: &[u8], mut value: i64, width: u32) {
    out.extend_from_slice(before);
    let start = out.len();
    out.resize(start + width as usize, b'0');
    for digit in out[start..].iter_mut().rev() {
        *digit += (value % 10) as u8;
        value /= 10;
    }
}

/// Writes an unscaled integer with a decimal point before its last `scale` digits.
fn write_decimal(out: &mut Vec<u8>, integer: &str, scale: usize) {
    let digits = integer.trim_start_matches('-');
    out.extend((digits.len() < integer.len()).then_some(b'-'));
    out.resize(out.len() + (scale + 1).saturating_sub(digits.len()), b'0');
    out.extend_from_slice(digits.as_bytes());
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
}

/// Returns `number * 10^scale`, if that is an integer of at most `precision` digits.
pub(super) fn parse_unscaled(number: &str, precision: usize, scale: usize) -> Option<BigInt> {
    let number = decimal::parse_with_limits(number, number.len(), u64::MAX)?;
    let is_zero = number.sign() == num_bigint::Sign::NoSign;
    if !is_zero && decimal::integer_digit_count(&number) + scale as i64 > precision as i64 {
        return None;
    }
    Some(
        decimal::set_scale(&number, scale as i64)?
            .into_bigint_and_scale()
            .0,
    )
}

pub(super) fn read_uuid(text: &str) -> Option<[u8; 16]> {
    let is_valid_at = |(position, byte): (usize, u8)| {
        if matches!(position, 8 | 13 | 18 | 23) {
            byte == b'-'
        } else {
            byte.is_ascii_hexdigit()
        }
    };
    let is_uuid = text.len() == 36 && text.bytes().enumerate().all(is_valid_at);
    is_uuid.then(|| {
        text.chars()
            .filter_map(|c| c.to_digit(16))
            .fold(0, |value, digit| (value << 4) | u128::from(digit))
            .to_be_bytes()
    })
}
