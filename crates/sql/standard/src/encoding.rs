//! Encodes values for SQLite and as byte keys. Both preserve the order of `ordering::compare`.
//!
//! A key is a marker byte, followed by the value if the marker is `PRESENT`. Equal values have
//! equal keys, so decoding turns -0.0 into 0.0 and drops a decimal's trailing zeros.

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};
use bytes::Bytes;
use ottla_sql_language::Value;
use ottla_sql_language::times::{microseconds, time_value, timestamp_value};
use rusqlite::types::{Value as Stored, ValueRef};

use crate::types::Type;

// Marker order makes a prefix sort before longer sequences, and NULL sort last.
const END: u8 = 0;
const PRESENT: u8 = 1;
const NULL: u8 = 2;

const NEGATIVE: u8 = 0;
const ZERO: u8 = 1;
const POSITIVE: u8 = 2;

/// Follows a literal 0 byte in a string or BYTES value. The terminator is 0, `END`.
const ESCAPED_ZERO: u8 = 1;

pub(crate) fn to_sqlite(value: &Value) -> Stored {
    match value {
        Value::Null => Stored::Null,
        Value::Boolean(flag) => Stored::Integer(i64::from(*flag)),
        Value::Integer(number) | Value::Date(number) => Stored::Integer(i64::from(*number)),
        Value::BigInt(_) | Value::Time(_) | Value::Timestamp(_) => {
            Stored::Integer(microseconds(value))
        }
        // SQLite stores NaN as NULL, so use a string, which sorts after all numbers.
        Value::Double(number) if number.is_nan() => Stored::Text("NaN".to_owned()),
        Value::Double(number) => Stored::Real(*number),
        Value::String(text) => Stored::Text(String::from(&**text)),
        Value::Bytes(bytes) => Stored::Blob(bytes.to_vec()),
        Value::Decimal(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            Stored::Blob(encode_key(value))
        }
    }
}

/// The inverse of `to_sqlite`. Invalid input yields NULL.
pub(crate) fn from_sqlite(stored: ValueRef<'_>, ty: &Type) -> Value {
    match (stored, ty) {
        (ValueRef::Integer(number), Type::Double) => Value::Double(number as f64),
        (ValueRef::Integer(number), _) => from_integer(number, ty),
        (ValueRef::Real(number), Type::Double) => Value::Double(number),
        (ValueRef::Text(_), Type::Double) => Value::Double(f64::NAN),
        (ValueRef::Text(text), Type::String | Type::TimeText(_)) => {
            std::str::from_utf8(text).ok().into()
        }
        (ValueRef::Blob(bytes), Type::Bytes) => Value::Bytes(Bytes::copy_from_slice(bytes)),
        (ValueRef::Blob(key), _) => from_key(key, ty),
        _ => Value::Null,
    }
}

/// Appends a self-delimiting, order-preserving encoding of the value.
pub(crate) fn append_key(value: &Value, key: &mut Vec<u8>) {
    key.push(if value.is_null() { NULL } else { PRESENT });
    match value {
        Value::Null => {}
        Value::Decimal(number) => append_decimal(number, key),
        Value::String(text) => append_bytes(text.as_bytes(), key),
        Value::Bytes(bytes) => append_bytes(bytes, key),
        Value::Array(items) | Value::Struct(items) => {
            items.iter().for_each(|item| append_key(item, key));
            key.push(END);
        }
        Value::Map(entries) => {
            entries
                .iter()
                .flat_map(|(name, item)| [name, item])
                .for_each(|part| append_key(part, key));
            key.push(END);
        }
        _ => key.extend_from_slice(&sortable_bytes(ordinal_of(value).unwrap_or_default())),
    }
}

pub(crate) fn encode_key(value: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    append_key(value, &mut key);
    key
}

pub(crate) fn from_key(key: &[u8], ty: &Type) -> Value {
    KeyReader(key).value(ty).unwrap_or_default()
}

/// Returns whether `ordinal_of` supports this type.
pub(crate) fn has_ordinals(ty: &Type) -> bool {
    matches!(
        ty,
        Type::Boolean
            | Type::Integer
            | Type::BigInt
            | Type::Double
            | Type::Date
            | Type::Time
            | Type::Timestamp
    )
}

/// Maps a fixed-size value to an order-preserving integer.
pub(crate) fn ordinal_of(value: &Value) -> Option<i64> {
    match value {
        Value::Boolean(flag) => Some(i64::from(*flag)),
        Value::Integer(number) | Value::Date(number) => Some(i64::from(*number)),
        Value::BigInt(_) | Value::Time(_) | Value::Timestamp(_) => Some(microseconds(value)),
        Value::Double(number) if number.is_nan() => Some(i64::MAX),
        Value::Double(number) => {
            let magnitude = number.abs().to_bits().cast_signed();
            Some(if *number < 0.0 { -magnitude } else { magnitude })
        }
        _ => None,
    }
}

pub(crate) fn from_ordinal(ordinal: i64, ty: &Type) -> Value {
    if *ty != Type::Double {
        return from_integer(ordinal, ty);
    }
    let magnitude = f64::from_bits(ordinal.unsigned_abs());
    Value::Double(if ordinal < 0 { -magnitude } else { magnitude })
}

fn from_integer(number: i64, ty: &Type) -> Value {
    let small = i32::try_from(number).ok();
    match ty {
        Type::Boolean => Value::Boolean(number != 0),
        Type::Integer => small.into(),
        Type::BigInt => Value::BigInt(number),
        Type::Date => small.map(Value::Date).into(),
        Type::Time => time_value(number),
        Type::Timestamp => timestamp_value(number),
        _ => Value::Null,
    }
}

fn sortable_bytes(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn from_sortable_bytes(bytes: [u8; 8]) -> i64 {
    i64::from_be_bytes(bytes) ^ i64::MIN
}

fn append_bytes(bytes: &[u8], key: &mut Vec<u8>) {
    if bytes.contains(&0) {
        for &byte in bytes {
            key.push(byte);
            key.extend((byte == 0).then_some(ESCAPED_ZERO));
        }
    } else {
        key.extend_from_slice(bytes);
    }
    key.extend_from_slice(&[0, END]);
}

/// Writes the sign, the number of digits before the point, and the digits without trailing zeros.
/// After the sign of a negative number all bits are inverted, which reverses the order.
fn append_decimal(number: &BigDecimal, key: &mut Vec<u8>) {
    let (unscaled, scale) = number.as_bigint_and_scale();
    let (sign, digits) = unscaled.to_radix_be(10);
    let Some(last) = digits.iter().rposition(|digit| *digit != 0) else {
        return key.push(ZERO);
    };
    let (marker, mask) = if sign == Sign::Minus {
        (NEGATIVE, u8::MAX)
    } else {
        (POSITIVE, 0)
    };
    let exponent = (digits.len() as i64).saturating_sub(scale);
    key.push(marker);
    key.extend(sortable_bytes(exponent).map(|byte| byte ^ mask));
    key.extend(digits[..=last].iter().map(|digit| (b'0' + digit) ^ mask));
    key.push(END ^ mask);
}

struct KeyReader<'a>(&'a [u8]);

impl<'a> KeyReader<'a> {
    /// Decodes the next value, as written by `append_key`. Returns `None` if the key is malformed.
    fn value(&mut self, ty: &Type) -> Option<Value> {
        if self.take()? == [NULL] {
            return Some(Value::Null);
        }

        match ty {
            Type::Decimal { .. } => self.decimal().map(Value::from),
            Type::String | Type::TimeText(_) => {
                String::from_utf8(self.bytes()?).ok().map(Value::from)
            }
            Type::Bytes => Some(Value::Bytes(self.bytes()?.into())),
            Type::Array(item) => self.sequence(std::iter::repeat(&**item)).map(Value::array),
            Type::Struct(fields) => self
                .sequence(fields.iter().map(|(_, field)| field))
                .map(Value::structure),
            Type::Interval => self
                .sequence([Type::BigInt, Type::BigInt].iter())
                .map(Value::structure),
            Type::Map(name, item) => {
                let parts = self.sequence([&**name, &**item].into_iter().cycle())?;
                let (entries, _) = parts.as_chunks();
                Some(Value::map(
                    entries
                        .iter()
                        .map(|[key, value]| (key.clone(), value.clone())),
                ))
            }
            _ => Some(from_ordinal(from_sortable_bytes(self.take()?), ty)),
        }
    }

    fn sequence<'t>(&mut self, mut types: impl Iterator<Item = &'t Type>) -> Option<Vec<Value>> {
        let mut values = Vec::new();
        while *self.0.first()? != END {
            values.push(self.value(types.next()?)?);
        }
        self.take::<1>()?;
        Some(values)
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            bytes.extend_from_slice(self.until(0)?);
            if self.take()? == [END] {
                return Some(bytes);
            }
            bytes.push(0);
        }
    }

    /// Decodes what `append_decimal` wrote.
    fn decimal(&mut self) -> Option<BigDecimal> {
        let (sign, mask) = match self.take::<1>()? {
            [NEGATIVE] => (Sign::Minus, u8::MAX),
            [POSITIVE] => (Sign::Plus, 0),
            _ => return Some(BigDecimal::from(0)),
        };
        let exponent = from_sortable_bytes(self.take::<8>()?.map(|byte| byte ^ mask));
        let digits: Vec<u8> = self
            .until(END ^ mask)?
            .iter()
            .map(|byte| (byte ^ mask).wrapping_sub(b'0'))
            .collect();
        Some(BigDecimal::new(
            BigInt::from_radix_be(sign, &digits, 10)?,
            (digits.len() as i64).saturating_sub(exponent),
        ))
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*taken)
    }

    /// Consumes through the next `stop` byte, and returns the bytes before it.
    fn until(&mut self, stop: u8) -> Option<&'a [u8]> {
        let (before, rest) = self
            .0
            .split_at(self.0.iter().position(|byte| *byte == stop)?);
        self.0 = &rest[1..];
        Some(before)
    }
}

#[cfg(test)]
mod tests;
