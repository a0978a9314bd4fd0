//! The schemaless Protobuf wire format, used for descriptors and all records.

use prost::bytes::Buf;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum WireValue<'a> {
    Varint(u64),
    Four(u32),
    Eight(u64),
    /// A length-delimited value.
    Sized(&'a [u8]),
    /// The fields between the start and the end of a group.
    Group(&'a [u8]),
}

/// A wire format decoding error.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum Malformed {
    #[error("the data ends within a field")]
    Truncated,
    #[error("a field has an invalid number or wire type")]
    Key,
    #[error("a varint is too long or cut off")]
    Varint,
    #[error("a group has an end tag without a start tag")]
    Group,
}

impl<'a> WireValue<'a> {
    /// Encodes an `int32` or enum number, sign-extended to 64 bits.
    #[inline]
    pub fn int32(number: i32) -> WireValue<'a> {
        WireValue::Varint(i64::from(number) as u64)
    }

    /// Reads the next field, and returns it with its number.
    #[inline]
    pub fn read_field(bytes: &mut &'a [u8]) -> Result<(u32, WireValue<'a>), Malformed> {
        match decode_key(bytes).map_err(|_| Malformed::Key)? {
            (number, WireType::StartGroup) => {
                Ok((number, WireValue::Group(read_group(number, bytes)?)))
            }
            (number, wire_type) => Ok((number, WireValue::read(wire_type, bytes)?)),
        }
    }

    /// Reads a value without a field tag, as in a packed field.
    #[inline]
    pub(super) fn read(
        wire_type: WireType,
        bytes: &mut &'a [u8],
    ) -> Result<WireValue<'a>, Malformed> {
        match wire_type {
            WireType::Varint => decode_varint(bytes)
                .map(WireValue::Varint)
                .map_err(|_| Malformed::Varint),
            WireType::ThirtyTwoBit => bytes
                .try_get_u32_le()
                .map(WireValue::Four)
                .map_err(|_| Malformed::Truncated),
            WireType::SixtyFourBit => bytes
                .try_get_u64_le()
                .map(WireValue::Eight)
                .map_err(|_| Malformed::Truncated),
            WireType::LengthDelimited => {
                let len = decode_varint(bytes).map_err(|_| Malformed::Varint)?;
                usize::try_from(len)
                    .ok()
                    .and_then(|len| bytes.split_off(..len))
                    .map(WireValue::Sized)
                    .ok_or(Malformed::Truncated)
            }
            WireType::StartGroup | WireType::EndGroup => Err(Malformed::Group),
        }
    }

    #[inline]
    pub(super) fn wire_type(&self) -> WireType {
        match self {
            WireValue::Varint(_) => WireType::Varint,
            WireValue::Four(_) => WireType::ThirtyTwoBit,
            WireValue::Eight(_) => WireType::SixtyFourBit,
            WireValue::Sized(_) => WireType::LengthDelimited,
            WireValue::Group(_) => WireType::StartGroup,
        }
    }

    /// Returns the body of a length-delimited or group-encoded message. Both are accepted, because
    /// schema text derived from a descriptor does not mark groups.
    pub fn message(self) -> Option<&'a [u8]> {
        match self {
            WireValue::Sized(fields) | WireValue::Group(fields) => Some(fields),
            _ => None,
        }
    }

    #[inline]
    pub fn is_zero(&self) -> bool {
        matches!(
            self,
            WireValue::Varint(0) | WireValue::Four(0) | WireValue::Eight(0) | WireValue::Sized([])
        )
    }

    /// Writes the value without a field tag, as in a packed field.
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            WireValue::Varint(number) => encode_varint(*number, out),
            WireValue::Four(number) => out.extend(number.to_le_bytes()),
            WireValue::Eight(number) => out.extend(number.to_le_bytes()),
            WireValue::Sized(bytes) => {
                encode_varint(bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
            WireValue::Group(fields) => out.extend_from_slice(fields),
        }
    }

    #[inline]
    pub fn write_field(&self, number: u32, out: &mut Vec<u8>) {
        encode_key(number, self.wire_type(), out);
        self.write(out);
        if matches!(self, WireValue::Group(_)) {
            encode_key(number, WireType::EndGroup, out);
        }
    }
}

/// Consumes the rest of a group and returns its fields. Nested groups need no recursion.
fn read_group<'a>(number: u32, bytes: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let all = *bytes;
    let mut inner_groups = 0_usize;
    while !bytes.is_empty() {
        let len = all.len() - bytes.len();
        match decode_key(bytes).map_err(|_| Malformed::Key)? {
            (_, WireType::StartGroup) => inner_groups += 1,
            (_, WireType::EndGroup) if inner_groups > 0 => inner_groups -= 1,
            (end, WireType::EndGroup) if end == number => return Ok(&all[..len]),
            (_, wire_type) => _ = WireValue::read(wire_type, bytes)?,
        }
    }
    Err(Malformed::Truncated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_ends_at_its_matching_end_tag() {
        let mut bytes = &[0x13, 0x13, 0x0a, 1, 0x14, 0x14, 0x14, 8, 1][..];
        assert_eq!(
            WireValue::read_field(&mut bytes),
            Ok((2, WireValue::Group(&[0x13, 0x0a, 1, 0x14, 0x14][..])))
        );
        assert_eq!(bytes, [8, 1]);
    }

    #[test]
    fn malformed_fields_have_distinct_errors() {
        for (mut bytes, expected) in [
            (&[0x13, 8, 1][..], Malformed::Truncated),
            (&[0x13; 100_000], Malformed::Truncated),
            (&[0x0a, 2, 0], Malformed::Truncated),
            (&[0x13, 0x1c], Malformed::Group),
            (&[0x14], Malformed::Group),
            (&[0, 0], Malformed::Key),
            (&[8, 0x80], Malformed::Varint),
        ] {
            assert_eq!(WireValue::read_field(&mut bytes), Err(expected));
        }
    }
}
