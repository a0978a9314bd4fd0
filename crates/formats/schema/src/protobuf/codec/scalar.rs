//! Protobuf scalar types and their wire encodings.

use prost::encoding::WireType;

use super::fault::CodecResult;
use crate::fault::Fault;
use crate::protobuf::number;
use crate::protobuf::scanner::ESCAPES;
use crate::protobuf::tree::SCALARS;
use crate::protobuf::wire::WireValue;

/// A Protobuf scalar type. The variant order must match `SCALARS`.
#[derive(Clone, Copy, PartialEq)]
pub enum Scalar {
    Double,
    Float,
    Int64,
    Uint64,
    Int32,
    Fixed64,
    Fixed32,
    Bool,
    String,
    Bytes,
    Uint32,
    Sfixed32,
    Sfixed64,
    Sint32,
    Sint64,
}

pub enum ScalarValue<'a> {
    Bool(bool),
    /// A signed or unsigned 32-bit integer.
    Int(i64),
    Long(i64),
    UnsignedLong(u64),
    Float(f32),
    Double(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

impl Scalar {
    pub fn from_name(name: &str) -> Option<Scalar> {
        use Scalar::*;
        let all = [
            Double, Float, Int64, Uint64, Int32, Fixed64, Fixed32, Bool, String, Bytes, Uint32,
            Sfixed32, Sfixed64, Sint32, Sint64,
        ];
        all.into_iter().find(|scalar| scalar.name() == name)
    }

    pub fn name(self) -> &'static str {
        SCALARS[self as usize].0
    }

    #[inline]
    pub(super) fn zero(self) -> WireValue<'static> {
        match self {
            Scalar::Double | Scalar::Fixed64 | Scalar::Sfixed64 => WireValue::Eight(0),
            Scalar::Float | Scalar::Fixed32 | Scalar::Sfixed32 => WireValue::Four(0),
            Scalar::String | Scalar::Bytes => WireValue::Sized(&[]),
            _ => WireValue::Varint(0),
        }
    }

    #[inline]
    pub fn read(self, raw: WireValue<'_>) -> CodecResult<ScalarValue<'_>> {
        let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        Ok(match (self, raw) {
            (Scalar::Bool, WireValue::Varint(bits)) => ScalarValue::Bool(bits != 0),
            (Scalar::Int32, WireValue::Varint(bits)) => ScalarValue::Int((bits as i32).into()),
            (Scalar::Uint32, WireValue::Varint(bits)) => ScalarValue::Int((bits as u32).into()),
            (Scalar::Sint32, WireValue::Varint(bits)) => {
                ScalarValue::Int(unzigzag((bits as u32).into()))
            }
            (Scalar::Fixed32, WireValue::Four(bits)) => ScalarValue::Int(bits.into()),
            (Scalar::Sfixed32, WireValue::Four(bits)) => ScalarValue::Int((bits as i32).into()),
            (Scalar::Int64, WireValue::Varint(bits))
            | (Scalar::Sfixed64, WireValue::Eight(bits)) => ScalarValue::Long(bits as i64),
            (Scalar::Sint64, WireValue::Varint(bits)) => ScalarValue::Long(unzigzag(bits)),
            (Scalar::Uint64, WireValue::Varint(bits))
            | (Scalar::Fixed64, WireValue::Eight(bits)) => ScalarValue::UnsignedLong(bits),
            (Scalar::Float, WireValue::Four(bits)) => ScalarValue::Float(f32::from_bits(bits)),
            (Scalar::Double, WireValue::Eight(bits)) => ScalarValue::Double(f64::from_bits(bits)),
            (Scalar::String, WireValue::Sized(bytes)) => ScalarValue::Text(
                str::from_utf8(bytes).map_err(|_| Fault::new("the string is not UTF-8"))?,
            ),
            (Scalar::Bytes, WireValue::Sized(bytes)) => ScalarValue::Bytes(bytes),
            _ => return Err(wire_type_error(raw)),
        })
    }

    /// Encodes an integer. Returns `None` if this is not an integer type or the value is out of
    /// range.
    #[inline]
    pub fn integer(self, value: i128) -> Option<WireValue<'static>> {
        let zigzag = |value: i64| ((value << 1) ^ (value >> 63)) as u64;
        Some(match self {
            Scalar::Int32 => WireValue::int32(value.try_into().ok()?),
            Scalar::Int64 => WireValue::Varint(i64::try_from(value).ok()? as u64),
            Scalar::Uint32 => WireValue::Varint(u32::try_from(value).ok()?.into()),
            Scalar::Uint64 => WireValue::Varint(value.try_into().ok()?),
            Scalar::Sint32 => WireValue::Varint(zigzag(i32::try_from(value).ok()?.into())),
            Scalar::Sint64 => WireValue::Varint(zigzag(value.try_into().ok()?)),
            Scalar::Fixed32 => WireValue::Four(value.try_into().ok()?),
            Scalar::Fixed64 => WireValue::Eight(value.try_into().ok()?),
            Scalar::Sfixed32 => WireValue::Four(i32::try_from(value).ok()? as u32),
            Scalar::Sfixed64 => WireValue::Eight(i64::try_from(value).ok()? as u64),
            Scalar::Double | Scalar::Float | Scalar::Bool | Scalar::String | Scalar::Bytes => {
                return None;
            }
        })
    }

    /// Encodes a field's `default` option. Returns `None` if it is invalid for this type.
    pub(super) fn write_default(self, text: &str, out: &mut Vec<u8>) -> Option<()> {
        match self {
            Scalar::Double => WireValue::Eight(text.parse::<f64>().ok()?.to_bits()).write(out),
            Scalar::Float => WireValue::Four(text.parse::<f32>().ok()?.to_bits()).write(out),
            Scalar::Bool => WireValue::Varint(text.parse::<bool>().ok()?.into()).write(out),
            Scalar::String => WireValue::Sized(text.as_bytes()).write(out),
            Scalar::Bytes => WireValue::Sized(&unescape_c(text)?).write(out),
            _ => self
                .integer(number::parse_integer(text).or_else(|| text.parse().ok())?)?
                .write(out),
        }
        Some(())
    }
}

pub(super) fn wire_type_error(raw: WireValue<'_>) -> Fault {
    let found = match raw.wire_type() {
        WireType::Varint => "a varint",
        WireType::ThirtyTwoBit => "a number of 4 bytes",
        WireType::SixtyFourBit => "a number of 8 bytes",
        WireType::LengthDelimited => "bytes with a length",
        WireType::StartGroup | WireType::EndGroup => "a group",
    };
    Fault::new(format!(
        "the record has {found} here, which is not the wire type of the field"
    ))
}

/// Decodes the C-style escapes that descriptors use in `bytes` defaults.
fn unescape_c(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        let (radix, max_digits, code) = escape
            .strip_prefix(['x', 'X'])
            .map_or((8, 3, escape), |digits| (16, 2, digits));
        let (digits, after) = code.split_at(
            code.chars()
                .take(max_digits)
                .take_while(|digit| digit.is_digit(radix))
                .count(),
        );
        bytes.extend(plain.bytes());

        if digits.is_empty() {
            let (_, character) = ESCAPES
                .iter()
                .chain(&[('?', '?')])
                .find(|(letter, _)| escape.starts_with(*letter))?;
            bytes.push(*character as u8);
            rest = &escape[1..];
        } else {
            bytes.push(u8::from_str_radix(digits, radix).ok()?);
            rest = after;
        }
    }

    bytes.extend(rest.bytes());
    Some(bytes)
}
