//! Reads and writes the ASN.1 types of Kerberos messages. Readers return `None` for malformed
//! input, and do not recurse, so input cannot overflow the stack.

use std::time::Duration;

use der::asn1::GeneralizedTime;
use der::{Decode, Encode, Length, Reader, SliceReader};

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const GENERAL_STRING: u8 = 0x1b;
const SEQUENCE: u8 = 0x30;
pub(crate) const APPLICATION: u8 = 0x60;
const CONTEXT: u8 = 0xa0;

/// 9999-12-31T23:59:59Z, the latest time with a four-digit year.
const MAX_TIME_SECS: i64 = 253_402_300_799;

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
        let (&tag, rest) = bytes.split_first()?;
        let mut reader = SliceReader::new(rest).ok()?;
        let length = Length::decode(&mut reader).ok()?;
        let content = reader.read_slice(length).ok()?;
        Some(Value {
            tag,
            content,
            encoded: bytes.get(..1 + usize::try_from(reader.position()).ok()?)?,
        })
    }

    fn content_of(self, tag: u8) -> Option<&'a [u8]> {
        (self.tag == tag).then_some(self.content)
    }

    pub(crate) fn items(self) -> Option<Vec<Value<'a>>> {
        let mut rest = self.content_of(SEQUENCE)?;
        let mut items = Vec::new();
        while !rest.is_empty() {
            let item = Value::read(rest)?;
            rest = &rest[item.encoded.len()..];
            items.push(item);
        }
        Some(items)
    }

    /// Reads a sequence of tagged fields. Tags must be increasing, which rules out duplicates.
    pub(crate) fn fields(self) -> Option<Fields<'a>> {
        let mut fields = Fields([None; 13]);
        let mut min_tag = CONTEXT;
        for item in self.items()? {
            if !(min_tag..CONTEXT + 31).contains(&item.tag) {
                return None;
            }
            min_tag = item.tag + 1;
            if let Some(field) = fields.0.get_mut(usize::from(item.tag - CONTEXT)) {
                *field = Some(
                    Value::read(item.content)
                        .filter(|inner| inner.encoded.len() == item.content.len())?,
                );
            }
        }
        Some(fields)
    }

    /// Reads the fields of the message type `number`.
    pub(crate) fn message(self, number: u8) -> Option<Fields<'a>> {
        Value::read(self.content_of(APPLICATION + number)?)?.fields()
    }

    pub(crate) fn int(self) -> Option<i64> {
        let digits = self
            .content_of(INTEGER)
            .filter(|digits| (1..=8).contains(&digits.len()))?;
        Some(
            digits[1..]
                .iter()
                .fold(i64::from(digits[0] as i8), |sum, digit| {
                    sum << 8 | i64::from(*digit)
                }),
        )
    }

    /// Reads a `u32`, accepting the negative encoding that some implementations use.
    pub(crate) fn uint(self) -> Option<u32> {
        self.int()
            .filter(|number| (i64::from(i32::MIN)..=i64::from(u32::MAX)).contains(number))
            .map(|number| number as u32)
    }

    pub(crate) fn octets(self) -> Option<&'a [u8]> {
        self.content_of(OCTET_STRING)
    }

    /// Reads a string as bytes: Active Directory's computer account salts need not be valid text.
    pub(crate) fn raw_string(self) -> Option<&'a [u8]> {
        self.content_of(GENERAL_STRING)
    }

    /// Reads a string. Rejects invalid UTF-8, since lossy decoding could conflate two users.
    pub(crate) fn string(self) -> Option<String> {
        str::from_utf8(self.raw_string()?).ok().map(str::to_owned)
    }

    /// Reads a `KerberosTime` as Unix seconds.
    pub(crate) fn time(self) -> Option<i64> {
        GeneralizedTime::from_der(self.encoded)
            .ok()
            .map(|time| time.to_unix_duration().as_secs() as i64)
    }

    /// Returns the first 32 flags. Flag 0 is the highest bit.
    pub(crate) fn flags(self) -> Option<u32> {
        let bits = self.content_of(BIT_STRING)?.get(1..)?;
        Some(u32::from_be_bytes(std::array::from_fn(|index| {
            bits.get(index).copied().unwrap_or(0)
        })))
    }
}

pub(crate) struct Fields<'a>([Option<Value<'a>>; 13]);

impl<'a> Fields<'a> {
    pub(crate) fn get(&self, number: usize) -> Option<Value<'a>> {
        self.0[number]
    }

    /// Returns `Some(None)` for a field that is absent, and `None` for one that is malformed.
    pub(crate) fn optional<T>(
        &self,
        number: usize,
        read: fn(Value<'a>) -> Option<T>,
    ) -> Option<Option<T>> {
        self.get(number)
            .map_or(Some(None), |value| read(value).map(Some))
    }
}

pub(crate) fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = Length::try_from(content.len())
        .and_then(|length| length.to_der())
        .expect("all that is read is far below 4 GiB");
    [&[tag], &length[..], content].concat()
}

pub(crate) fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    tagged(SEQUENCE, &items.concat())
}

/// Writes a sequence of numbered fields, and leaves out those that are empty.
pub(crate) fn fields(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let present = fields.iter().filter(|(_, value)| !value.is_empty());
    sequence(
        &present
            .map(|(number, value)| tagged(CONTEXT + number, value))
            .collect::<Vec<_>>(),
    )
}

pub(crate) fn message(number: u8, content: &[(u8, Vec<u8>)]) -> Vec<u8> {
    tagged(APPLICATION + number, &fields(content))
}

pub(crate) fn int(number: i64) -> Vec<u8> {
    number.to_der().expect("every integer has an encoding")
}

pub(crate) fn octets(bytes: &[u8]) -> Vec<u8> {
    tagged(OCTET_STRING, bytes)
}

pub(crate) fn string(text: &str) -> Vec<u8> {
    tagged(GENERAL_STRING, text.as_bytes())
}

pub(crate) fn time(secs: i64) -> Vec<u8> {
    let time = GeneralizedTime::from_unix_duration(Duration::from_secs(
        secs.clamp(0, MAX_TIME_SECS) as u64,
    ));
    time.and_then(|time| time.to_der())
        .expect("the time was clamped")
}

pub(crate) fn flags(flags: u32) -> Vec<u8> {
    tagged(BIT_STRING, &[&[0], &flags.to_be_bytes()[..]].concat())
}
