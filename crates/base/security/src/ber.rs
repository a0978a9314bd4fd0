//! A minimal ASN.1 BER reader for certificates and keystores. Malformed input yields `None`.

use x509_parser::asn1_rs::{Any, FromBer};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
const CONSTRUCTED: u8 = 0x20;

#[derive(Clone, Copy)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// The value's full encoding: tag, length and content.
    pub(crate) encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Reads the value at the front of `bytes`.
    pub(crate) fn read(bytes: &'a [u8]) -> Option<Value<'a>> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        Some(Value {
            tag: *bytes.first()?,
            content: any.data,
            encoded: &bytes[..bytes.len() - rest.len()],
        })
    }

    /// Returns the values inside a sequence, a set or an explicit tag.
    pub(crate) fn items(self) -> Option<Vec<Value<'a>>> {
        let mut rest = (self.tag & CONSTRUCTED != 0).then_some(self.content)?;
        let mut items = Vec::new();
        while !rest.is_empty() {
            let item = Value::read(rest)?;
            rest = &rest[item.encoded.len()..];
            items.push(item);
        }
        Some(items)
    }

    pub(crate) fn item(self, index: usize) -> Option<Value<'a>> {
        self.items()?.get(index).copied()
    }

    /// Returns an octet string's bytes, concatenating the chunks of a constructed one.
    pub(crate) fn octets(self) -> Vec<u8> {
        self.items().map_or_else(
            || self.content.to_vec(),
            |pieces| {
                pieces
                    .iter()
                    .flat_map(|piece| piece.content)
                    .copied()
                    .collect()
            },
        )
    }

    pub(crate) fn oid(self) -> Option<String> {
        oid((self.tag == OBJECT_IDENTIFIER).then_some(self.content)?)
    }

    pub(crate) fn number(self) -> Option<u32> {
        let digits = (self.tag == INTEGER).then_some(self.content)?;
        digits.iter().try_fold(0u32, |sum, byte| {
            Some(sum.checked_mul(256)? + u32::from(*byte))
        })
    }
}

/// Formats an object identifier in dotted notation.
pub(crate) fn oid(content: &[u8]) -> Option<String> {
    if *content.last()? >= 0x80 {
        return None;
    }
    let number = |bytes: &[u8]| {
        bytes.iter().try_fold(0u128, |sum, byte| {
            Some(sum.checked_mul(128)? + u128::from(byte & 0x7f))
        })
    };
    let mut numbers = content.split_inclusive(|byte| *byte < 0x80).map(number);
    let first_two = numbers.next()??;
    let first = (first_two / 40).min(2);
    numbers.try_fold(
        format!("{first}.{}", first_two - 40 * first),
        |text, number| Some(text + "." + &number?.to_string()),
    )
}

/// Returns the DER encoding of a value.
pub(crate) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = &length[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ ..0x80 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, content].concat(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn reads_indefinite_lengths_and_constructed_strings() {
        let items = Value::read(b"\x30\x80\x24\x80\x04\x01a\x04\x02bc\0\0\x02\x02\x08\0\0\0")
            .unwrap()
            .items()
            .unwrap();
        assert_eq!(
            (items.len(), items[0].octets(), items[1].number()),
            (2, b"abc".to_vec(), Some(2048))
        );
    }

    proptest! {
        #[test]
        fn reads_what_it_encodes(content in prop::collection::vec(any::<u8>(), 0..400)) {
            prop_assert_eq!(Value::read(&encode(OCTET_STRING, &content)).unwrap().octets(), content);
        }
    }
}
