//! The frames of serializers other than Confluent's. Only a schema file can decode their data,
//! because their ids belong to other registries.
//!
//! | Frame | Bytes before the data | Then, for Protobuf |
//! |---|---|---|
//! | Avro's single object | C3 01, and a fingerprint of 8 bytes | |
//! | AWS Glue | 3, then 0 or (for zlib) 5, and a UUID | The index among the sorted message names |
//! | Apicurio 2 | 0, and an id of 8 bytes | A message with the name of the record's message |
//! | Apicurio 3 | 0, and an id of 4 bytes | The same |
//! | Apicurio with headers, the default of version 2 | None | The same in version 3, else nothing |
//!
//! The records in `tests/golden/serializers` were written by those serializers.

use std::borrow::Cow;
use std::io::Read;

use flate2::read::ZlibDecoder;
use ottla_schema::SchemaType;
use ottla_wire::protocol::batch::RecordHeader;
use prost::decode_length_delimiter;

use super::Decoded;
use super::messages::split_message_name;
use super::reader::Reader;
use crate::error::{Result, invalid_record};
use crate::wire::Part;

const MAX_INFLATED_BYTES: u64 = 16 << 20;

/// A key or value in another serializer's frame.
#[derive(Clone, Copy)]
pub struct Envelope<'a> {
    kind: Kind,
    /// What follows the frame.
    rest: &'a [u8],
    /// The name of the Protobuf message, if a header has it.
    name_in_header: Option<&'a str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    SingleObject,
    Glue { is_compressed: bool },
    Apicurio,
}

impl<'a> Envelope<'a> {
    fn new(kind: Kind, rest: &'a [u8]) -> Envelope<'a> {
        Envelope {
            kind,
            rest,
            name_in_header: None,
        }
    }

    /// Returns the frame that the bytes begin with. Data without a frame may begin alike.
    pub fn split(bytes: &'a [u8]) -> Option<Envelope<'a>> {
        let (kind, size) = match bytes {
            [0xc3, 1, ..] => (Kind::SingleObject, 10),
            [3, compression @ (0 | 5), ..] => {
                let is_compressed = *compression == 5;
                (Kind::Glue { is_compressed }, 18)
            }
            // Ids are counted from 1, so their upper half is zero.
            [0, 0, 0, 0, 0, ..] => (Kind::Apicurio, 9),
            _ => return None,
        };
        Some(Envelope::new(kind, bytes.get(size..)?))
    }

    /// Returns a frame that other data hardly ever resembles: Glue's with a random (version 4)
    /// UUID, an id before the name of a Protobuf message, or Apicurio's headers.
    pub fn recognize(
        part: Part,
        headers: &'a [RecordHeader],
        bytes: &'a [u8],
        may_be_protobuf: bool,
    ) -> Option<Envelope<'a>> {
        let with_name = |id_size: usize| {
            let rest = bytes.get(1 + id_size..).filter(|_| may_be_protobuf)?;
            split_message_name(rest).map(|_| Envelope::new(Kind::Apicurio, rest))
        };
        let has_random_uuid = || matches!(bytes.get(8..11), Some([0x40..=0x4f, _, 0x80..=0xbf]));
        let in_bytes = match bytes {
            [3, 0 | 5, ..] if has_random_uuid() => Envelope::split(bytes),
            [0, 0, 0, 0, 0, ..] => with_name(8),
            [0, ..] => with_name(4),
            _ => None,
        };

        // Stream processors pass headers on with new values, so the bytes take precedence.
        in_bytes.or_else(|| Envelope::in_headers(part, headers, bytes))
    }

    fn in_headers(part: Part, headers: &'a [RecordHeader], rest: &'a [u8]) -> Option<Envelope<'a>> {
        let (prefix, name_header) = match part {
            Part::Key => ("apicurio.key.", "apicurio.protobuf.type.key"),
            Part::Value => ("apicurio.value.", "apicurio.protobuf.type"),
        };
        let name_in_header = headers
            .iter()
            .rfind(|header| header.key == name_header.as_bytes())
            .and_then(|header| str::from_utf8(header.value.as_deref()?).ok());

        let has_headers = name_in_header.is_some()
            || headers
                .iter()
                .any(|header| header.key.starts_with(prefix.as_bytes()));
        has_headers.then_some(Envelope {
            kind: Kind::Apicurio,
            rest,
            name_in_header,
        })
    }

    pub fn name(self) -> &'static str {
        match self.kind {
            Kind::SingleObject => "Avro's single-object frame",
            Kind::Glue { .. } => "AWS Glue's frame",
            Kind::Apicurio => "Apicurio's frame",
        }
    }

    /// Returns the fields of a Protobuf record that has such a frame. It needs no headers, because
    /// they leave at most the message's name in the bytes.
    pub fn protobuf_fields(bytes: &[u8]) -> Option<Vec<u8>> {
        let Some(envelope) =
            Envelope::recognize(Part::Value, &[], bytes, true).or_else(|| Envelope::split(bytes))
        else {
            return Some(split_message_name(bytes)?.1.to_vec());
        };

        let rest = envelope.inflated().ok()?;
        let mut fields = &rest[..];
        match envelope.kind {
            Kind::SingleObject => return None,
            Kind::Glue { .. } => _ = decode_length_delimiter(&mut fields).ok()?,
            Kind::Apicurio => fields = split_message_name(fields)?.1,
        }
        Some(fields.to_vec())
    }

    /// Appends what follows the frame to `out` as JSON. A message that the user has chosen
    /// overrides an index, which may refer to another file, but not a name that this file has.
    pub(super) fn decode(
        self,
        reader: &Reader,
        has_chosen_message: bool,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let rest = self.inflated()?;
        let mut data = &rest[..];
        if reader.schema_type != SchemaType::Protobuf {
            return reader.read(None, &[], data, out);
        }

        let messages = &reader.messages;
        let chosen: Option<&[i32]> = has_chosen_message.then_some(&[][..]);
        let path = match self.kind {
            Kind::SingleObject => return Err(invalid_record("the record is Avro, not Protobuf")),
            Kind::Glue { .. } => {
                let index = decode_length_delimiter(&mut data).map_err(invalid_record)?;
                chosen.map_or_else(|| messages.at_sorted_index(index), Ok)?
            }
            Kind::Apicurio => {
                let mut name = self.name_in_header;
                if let Some((in_bytes, fields)) = split_message_name(data) {
                    (name, data) = (Some(in_bytes), fields);
                }

                match name {
                    Some(name) => messages
                        .with_simple_name(name)
                        .or_else(|error| chosen.ok_or(error))?,
                    None if has_chosen_message => &[][..],
                    None => messages.implied()?,
                }
            }
        };
        reader.read(None, path, data, out)
    }

    fn inflated(self) -> Result<Cow<'a, [u8]>> {
        let Kind::Glue {
            is_compressed: true,
        } = self.kind
        else {
            return Ok(self.rest.into());
        };

        let mut data = Vec::new();
        let mut limited = ZlibDecoder::new(self.rest).take(MAX_INFLATED_BYTES + 1);
        limited.read_to_end(&mut data).map_err(invalid_record)?;
        if limited.limit() == 0 {
            return Err(invalid_record("the record has over 16 MiB uncompressed"));
        }
        Ok(data.into())
    }
}
