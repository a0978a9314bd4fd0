//! The Schema Registry wire format, which attaches a schema id to a record.
//!
//! | Where | Bytes |
//! |---|---|
//! | In front of the data | 0, and the id as 4 bytes |
//! | In the header `__key_schema_id` or `__value_schema_id` | 1, and the GUID as 16 bytes |
//!
//! Readers accept both forms in both places. For Protobuf, the message indexes follow as zigzag
//! varints: a count and then the indexes, or a single zero for the first message. Some clients,
//! such as KafkaJS, omit the indexes.

use std::fmt;

use bytes::Bytes;
use ottla_schema::avro::binary::{Input, write_long};
use ottla_schema::identity::Guid;
use ottla_schema::limits;
use ottla_wire::protocol::batch::RecordHeader;

use crate::error::{Result, SerdesError, invalid_record};

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }

    /// Returns the name of the schema id header for keys or values.
    pub fn header(self) -> &'static str {
        match self {
            Part::Key => "__key_schema_id",
            Part::Value => "__value_schema_id",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    Id(i32),
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Id(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IdLocation {
    #[default]
    Prefix,
    /// The schema GUID is stored in the key's or value's schema id header.
    Header(Part),
}

/// A key or value with a schema id.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    pub id: SchemaId,
    after_id: &'a [u8],
    /// The whole key or value, if the id is in a header.
    apart: Option<&'a [u8]>,
}

/// A buffer for Protobuf message indexes.
pub(crate) type PathBuffer = [i32; limits::DEPTH];

pub(crate) const FIRST_MESSAGE: &[i32] = &[0];

/// The smallest possible first byte of a Protobuf message, since field numbers start at 1.
const LOWEST_TAG: u8 = 1 << 3;

impl<'a> Framed<'a> {
    /// Reads the schema id from the headers or the byte prefix. Returns `None` if there is none.
    pub fn read(part: Part, headers: &'a [RecordHeader], bytes: &'a [u8]) -> Option<Framed<'a>> {
        let header = headers
            .iter()
            .rfind(|header| header.key == part.header().as_bytes())
            .and_then(|header| header.value.as_deref());
        Framed::with_header(header, bytes)
    }

    /// Like [`Framed::read`], but takes the value of the record's last [`Part::header`] header.
    #[inline]
    pub(crate) fn with_header(header: Option<&'a [u8]>, bytes: &'a [u8]) -> Option<Framed<'a>> {
        // The magic byte is 0 for a numeric id and 1 for a GUID.
        let (id, after_id) = match header.unwrap_or(bytes) {
            [0, rest @ ..] => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest))?,
            [1, rest @ ..] => rest
                .split_first_chunk()
                .map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest))?,
            _ => return None,
        };
        (!matches!(id, SchemaId::Id(..0))).then_some(Framed {
            id,
            after_id,
            apart: header.map(|_| bytes),
        })
    }

    /// Returns whether the id is plausible: ids start at 1 or 100,001, and GUIDs go in headers.
    pub fn has_plausible_id(&self) -> bool {
        self.apart.is_some() || matches!(self.id, SchemaId::Id(1..0x10_0000))
    }

    /// Returns the payload of an Avro or JSON record.
    pub fn data(&self) -> &'a [u8] {
        self.apart.unwrap_or(self.after_id)
    }

    /// Returns the message indexes and payload of a Protobuf record.
    pub fn message<'b>(&self, buffer: &'b mut PathBuffer) -> Result<(&'b [i32], &'a [u8])> {
        let invalid =
            || invalid_record("the schema id is not followed by the path of a Protobuf message");
        let mut input = Input::new(self.after_id, 0);
        let mut next = || input.int().ok().filter(|number| *number >= 0);
        let count = next().ok_or_else(invalid)? as usize;
        let path = buffer.get_mut(..count.max(1)).ok_or_else(invalid)?;
        path[0] = 0;
        for index in &mut path[..count] {
            *index = next().ok_or_else(invalid)?;
        }
        Ok((path, self.apart.unwrap_or(input.rest())))
    }

    /// Returns the payload if it may have been written without message indexes. Only paths of four
    /// or more indexes are ambiguous, because no message starts like a shorter one.
    pub(crate) fn payload_without_indexes(&self) -> Option<&'a [u8]> {
        self.after_id
            .first()
            .is_none_or(|first| self.apart.is_none() && *first >= LOWEST_TAG)
            .then(|| self.data())
    }

    /// Like [`Framed::message`], for readers that cannot warn: missing indexes are accepted only if
    /// the schema has one top-level message. `has_message` tests a path, only for unusual records.
    pub fn unambiguous_message<'b>(
        &self,
        buffer: &'b mut PathBuffer,
        has_message: impl Fn(&[i32]) -> bool,
    ) -> Result<(&'b [i32], &'a [u8])> {
        match (self.message(buffer), self.payload_without_indexes()) {
            (stated, None) => stated,
            (Ok((path, data)), _) if has_message(path) => Ok((path, data)),
            _ if has_message(&[1]) => Err(invalid_record(
                "the record does not say which of the schema's Protobuf messages it is",
            )),
            (_, Some(whole)) => Ok((FIRST_MESSAGE, whole)),
        }
    }
}

/// The schema id prefix or header that is added to each record.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    pub prefix: Vec<u8>,
    pub header: Option<RecordHeader>,
}

impl Frame {
    /// Creates a schema id prefix. `path` holds the Protobuf message indexes, if any.
    pub fn new_prefix(id: i32, path: &[i32]) -> Frame {
        Frame {
            prefix: append_message_indexes([&[0][..], &id.to_be_bytes()].concat(), path),
            header: None,
        }
    }

    pub(crate) fn new_header(part: Part, guid: Option<Guid>, path: &[i32]) -> Result<Frame> {
        let guid = guid.ok_or_else(|| {
            SerdesError::Config(
                "this registry has no GUIDs, so the schema id must be a prefix of the data"
                    .to_owned(),
            )
        })?;
        let value = append_message_indexes([&[1][..], &guid.0].concat(), path);
        let header = RecordHeader {
            key: Bytes::from_static(part.header().as_bytes()),
            value: Some(value.into()),
        };
        Ok(Frame {
            prefix: Vec::new(),
            header: Some(header),
        })
    }
}

fn append_message_indexes(mut bytes: Vec<u8>, path: &[i32]) -> Vec<u8> {
    match path {
        [] => {}
        [0] => bytes.push(0),
        _ => {
            write_long(&mut bytes, path.len() as i64);
            path.iter()
                .for_each(|index| write_long(&mut bytes, (*index).into()));
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_bytes_are_those_that_other_clients_write() {
        assert_eq!(Frame::new_prefix(258, &[]).prefix, [0, 0, 0, 1, 2]);
        assert_eq!(Frame::new_prefix(1, &[0]).prefix, [0, 0, 0, 0, 1, 0]);
        assert_eq!(
            Frame::new_prefix(1, &[1, 64]).prefix,
            [0, 0, 0, 0, 1, 4, 2, 0x80, 1]
        );
        let header = Frame::new_header(Part::Key, Some(Guid([7; 16])), &[0])
            .unwrap()
            .header
            .unwrap();
        assert_eq!(
            (&header.key[..], &header.value.unwrap()[..]),
            (
                &b"__key_schema_id"[..],
                &[&[1][..], &[7; 16], &[0]].concat()[..]
            )
        );
    }

    #[test]
    fn text_and_short_numbers_have_no_schema_id() {
        for bytes in [
            &b""[..],
            b"{\"a\": 1}",
            &[0, 0, 0, 7],
            &[0, 0xff, 0, 0, 0, 0],
            &[1; 16],
        ] {
            assert!(Framed::read(Part::Value, &[], bytes).is_none(), "{bytes:?}");
        }
    }

    #[test]
    fn missing_indexes_are_unambiguous_only_with_one_message() {
        let read = |after_id: &[u8], paths: &[&[i32]]| {
            let bytes = [&[0, 0, 0, 0, 1], after_id].concat();
            let mut buffer = [0; limits::DEPTH];
            let message = Framed::read(Part::Value, &[], &bytes)
                .unwrap()
                .unambiguous_message(&mut buffer, |path| paths.contains(&path));
            message.ok().map(|(path, data)| (path.to_vec(), data.len()))
        };
        assert_eq!(read(b"\x0a\x02hi", &[&[0]]), Some((vec![0], 4)));
        assert_eq!(read(b"\x0a\x02hi", &[&[0], &[1]]), None);
        assert_eq!(
            read(&[8, 2, 0, 0, 0, 8, 1], &[&[0], &[1], &[1, 0, 0, 0]]),
            Some((vec![1, 0, 0, 0], 2))
        );
    }

    proptest! {
        #[test]
        fn a_frame_is_read_as_it_was_written(id in 0..i32::MAX, path in prop::collection::vec(0..i32::MAX, 1..5), data: Vec<u8>, in_header: bool) {
            let guid = Guid([id as u8; 16]);
            let frame = if in_header { Frame::new_header(Part::Value, Some(guid), &path).unwrap() } else { Frame::new_prefix(id, &path) };
            let bytes = [&frame.prefix[..], &data].concat();
            let framed = Framed::read(Part::Value, frame.header.as_slice(), &bytes).unwrap();
            prop_assert_eq!(framed.id, if in_header { SchemaId::Guid(guid) } else { SchemaId::Id(id) });
            let mut buffer = [9; limits::DEPTH];
            prop_assert_eq!(framed.message(&mut buffer).unwrap(), (&path[..], &data[..]));
        }

        #[test]
        fn any_bytes_after_an_id_give_a_path_or_an_error(rest: Vec<u8>) {
            let bytes = [&[0; 5][..], &rest].concat();
            if let Ok((path, data)) = Framed::read(Part::Key, &[], &bytes).unwrap().message(&mut [0; limits::DEPTH]) {
                prop_assert!(!path.is_empty() && data.len() < rest.len());
            }
        }
    }
}
