//! Reads and writes the fields of an encoded message without a schema. Descriptors, the records of
//! the tools and those of Connect all pass through here.

use prost::bytes::{Buf, Bytes};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

/// One value as it is on the wire.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Raw<B> {
    Varint(u64),
    Four(u32),
    Eight(u64),
    /// The bytes that follow a length.
    Sized(B),
    /// The fields between the start and the end of a group.
    Group(B),
}

/// Why bytes are not an encoded message.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum Malformed {
    #[error("it ends within a field")]
    Truncated,
    #[error("a field has an invalid number or wire type")]
    Key,
    #[error("a varint is too long or cut off")]
    Varint,
    #[error("a group ends that has not started")]
    Group,
}

/// Bytes whose front can be split off without a copy.
pub trait Source: Buf + AsRef<[u8]> {
    fn split_front(&mut self, len: usize) -> Self;
}

impl Source for &[u8] {
    fn split_front(&mut self, len: usize) -> Self {
        let (front, rest) = self.split_at(len);
        *self = rest;
        front
    }
}

impl Source for Bytes {
    fn split_front(&mut self, len: usize) -> Bytes {
        self.split_to(len)
    }
}

impl<B: Source> Raw<B> {
    /// Reads the next field, and returns it with its number.
    pub fn read_field(bytes: &mut B) -> Result<(u32, Raw<B>), Malformed> {
        match decode_key(bytes).map_err(|_| Malformed::Key)? {
            (number, WireType::StartGroup) => Ok((number, Raw::Group(read_group(number, bytes)?))),
            (number, wire_type) => Ok((number, Raw::read(wire_type, bytes)?)),
        }
    }

    /// Reads a value without a key, as a packed field has them.
    pub fn read(wire_type: WireType, bytes: &mut B) -> Result<Raw<B>, Malformed> {
        match wire_type {
            WireType::Varint => decode_varint(bytes).map(Raw::Varint).map_err(|_| Malformed::Varint),
            WireType::ThirtyTwoBit => bytes.try_get_u32_le().map(Raw::Four).map_err(|_| Malformed::Truncated),
            WireType::SixtyFourBit => bytes.try_get_u64_le().map(Raw::Eight).map_err(|_| Malformed::Truncated),
            WireType::LengthDelimited => {
                let len = decode_varint(bytes).map_err(|_| Malformed::Varint)?;
                let len = usize::try_from(len).ok().filter(|len| *len <= bytes.remaining()).ok_or(Malformed::Truncated)?;
                Ok(Raw::Sized(bytes.split_front(len)))
            }
            WireType::StartGroup | WireType::EndGroup => Err(Malformed::Group),
        }
    }
}

/// Takes the rest of a group, and returns its fields. Inner groups are only counted, so their depth
/// costs no stack.
fn read_group<B: Source>(number: u32, bytes: &mut B) -> Result<B, Malformed> {
    let mut rest: &[u8] = B::as_ref(bytes);
    let (available, mut inner_groups) = (rest.len(), 0_usize);
    while !rest.is_empty() {
        let len = available - rest.len();
        match decode_key(&mut rest).map_err(|_| Malformed::Key)? {
            (_, WireType::StartGroup) => inner_groups += 1,
            (_, WireType::EndGroup) if inner_groups > 0 => inner_groups -= 1,
            (end, WireType::EndGroup) if end == number => {
                let end_len = available - rest.len() - len;
                let fields = bytes.split_front(len);
                bytes.advance(end_len);
                return Ok(fields);
            }
            (_, wire_type) => _ = Raw::read(wire_type, &mut rest)?,
        }
    }
    Err(Malformed::Truncated)
}

impl<B: AsRef<[u8]>> Raw<B> {
    pub fn wire_type(&self) -> WireType {
        match self {
            Raw::Varint(_) => WireType::Varint,
            Raw::Four(_) => WireType::ThirtyTwoBit,
            Raw::Eight(_) => WireType::SixtyFourBit,
            Raw::Sized(_) => WireType::LengthDelimited,
            Raw::Group(_) => WireType::StartGroup,
        }
    }

    /// Returns the fields of a message in either of its encodings. Readers take both, because the
    /// text that a registry makes of a descriptor does not say which fields were groups.
    pub fn message(&self) -> Option<&B> {
        match self {
            Raw::Sized(fields) | Raw::Group(fields) => Some(fields),
            _ => None,
        }
    }

    pub fn is_zero(&self) -> bool {
        matches!(self, Raw::Varint(0) | Raw::Four(0) | Raw::Eight(0)) || matches!(self, Raw::Sized(bytes) if bytes.as_ref().is_empty())
    }

    /// Writes the value without a key, as a packed field has them.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Raw::Varint(number) => encode_varint(*number, out),
            Raw::Four(number) => out.extend(number.to_le_bytes()),
            Raw::Eight(number) => out.extend(number.to_le_bytes()),
            Raw::Sized(bytes) => {
                encode_varint(bytes.as_ref().len() as u64, out);
                out.extend_from_slice(bytes.as_ref());
            }
            Raw::Group(fields) => out.extend_from_slice(fields.as_ref()),
        }
    }

    pub fn write_field(&self, number: u32, out: &mut Vec<u8>) {
        encode_key(number, self.wire_type(), out);
        self.write(out);
        if matches!(self, Raw::Group(_)) {
            encode_key(number, WireType::EndGroup, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_ends_at_its_own_end() {
        let mut bytes = &[0x13, 0x13, 0x0a, 1, 0x14, 0x14, 0x14, 8, 1][..];
        assert_eq!(Raw::read_field(&mut bytes), Ok((2, Raw::Group(&[0x13, 0x0a, 1, 0x14, 0x14][..]))));
        assert_eq!(bytes, [8, 1]);
    }

    #[test]
    fn damaged_fields_are_told_apart() {
        for (mut bytes, expected) in [
            (&[0x13, 8, 1][..], Malformed::Truncated),
            (&[0x13; 100_000], Malformed::Truncated),
            (&[0x0a, 2, 0], Malformed::Truncated),
            (&[0x13, 0x1c], Malformed::Group),
            (&[0x14], Malformed::Group),
            (&[0, 0], Malformed::Key),
            (&[8, 0x80], Malformed::Varint),
        ] {
            assert_eq!(Raw::read_field(&mut bytes), Err(expected));
        }
    }
}
