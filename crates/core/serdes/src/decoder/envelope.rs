//! The frames of serializers other than Confluent's. Only a schema file can decode their data,
//! because their ids belong to other registries.
//!
//! | Frame | Bytes before the data | Then, for Protobuf |
//! |---|---|---|
//! | Avro's single object | C3 01, and a fingerprint of 8 bytes | |
//! | AWS Glue | 3, then 0 or (for zlib) 5, and a UUID | The index among the sorted message names |
//! | Apicurio 2 | 0, and an id of 8 bytes | A message with the name of the record's message |

use std::borrow::Cow;
use std::io::Read;

use flate2::read::ZlibDecoder;
use ottla_schema::SchemaType;
use ottla_schema::avro::types::strip_namespace;
use ottla_schema::protobuf::codec::WireValue;
use prost::decode_length_delimiter;

use super::Decoded;
use super::reader::Reader;

const MAX_INFLATED_BYTES: u64 = 16 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Envelope {
    SingleObject,
    Glue { is_compressed: bool },
    Apicurio,
}

impl Envelope {
    /// Returns the frame that the bytes begin with, and what follows it.
    pub fn split(bytes: &[u8]) -> Option<(Envelope, &[u8])> {
        let (envelope, size) = match bytes {
            [0xc3, 1, ..] => (Envelope::SingleObject, 10),
            [3, compression @ (0 | 5), ..] => {
                let is_compressed = *compression == 5;
                (Envelope::Glue { is_compressed }, 18)
            }
            // Ids are counted from 1, so their upper half is zero.
            [0, 0, 0, 0, 0, ..] => (Envelope::Apicurio, 9),
            _ => return None,
        };
        Some((envelope, bytes.get(size..)?))
    }

    /// Returns whether the bytes begin with Glue's frame and a random (version 4) UUID. Data
    /// without a frame hardly ever does.
    pub(super) fn has_glue_uuid(bytes: &[u8]) -> bool {
        matches!(bytes, [3, 0 | 5, ..])
            && matches!(bytes.get(8..11), Some([0x40..=0x4f, _, 0x80..=0xbf]))
    }

    pub fn name(self) -> &'static str {
        match self {
            Envelope::SingleObject => "Avro's single-object frame",
            Envelope::Glue { .. } => "AWS Glue's frame",
            Envelope::Apicurio => "Apicurio's frame",
        }
    }

    /// Appends what follows the frame to `out` as JSON. Returns `None` if it does not fit the
    /// schema. A message that the user has chosen overrides the one that the frame names.
    pub(super) fn decode(
        self,
        reader: &Reader,
        has_chosen_message: bool,
        rest: &[u8],
        out: &mut Vec<u8>,
    ) -> Option<Decoded> {
        let inflated: Cow<'_, [u8]> = match self {
            Envelope::Glue {
                is_compressed: true,
            } => inflate(rest)?.into(),
            _ => rest.into(),
        };

        let mut data = &inflated[..];
        let mut path: &[i32] = &[];
        if reader.schema_type == SchemaType::Protobuf {
            let name = self.take_message_name(reader, &mut data)?;
            if !has_chosen_message {
                path = reader.message_indexes(name?)?;
            }
        }
        reader.read(None, path, data, out).ok()
    }

    /// Removes the reference to a Protobuf message from `data`. The inner `None` means that the
    /// schema has no such message.
    fn take_message_name<'a>(
        self,
        reader: &'a Reader,
        data: &mut &[u8],
    ) -> Option<Option<&'a str>> {
        let mut names = Vec::from_iter(reader.messages.names.values().map(String::as_str));
        names.sort_unstable();

        let number = decode_length_delimiter(&mut *data).ok()?;
        if self != Envelope::Apicurio {
            return Some(names.get(number).copied());
        }

        let mut reference = data.split_off(..number)?;
        let (_, name) = WireValue::read_field(&mut reference).ok()?;
        let name = strip_namespace(str::from_utf8(name.message()?).ok()?);
        Some(names.into_iter().find(|own| strip_namespace(own) == name))
    }
}

fn inflate(compressed: &[u8]) -> Option<Vec<u8>> {
    let mut data = Vec::new();
    let mut limited = ZlibDecoder::new(compressed).take(MAX_INFLATED_BYTES + 1);
    limited.read_to_end(&mut data).ok()?;
    (limited.limit() > 0).then_some(data)
}
