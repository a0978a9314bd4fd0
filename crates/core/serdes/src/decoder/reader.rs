//! Decodes records with one schema.

use ottla_schema::{Codec, CodecOptions, Schema, SchemaType};

use super::Decoded;
use super::messages::ProtobufMessages;
use crate::error::{Result, invalid_record, invalid_schema};
use crate::wire::{FIRST_MESSAGE, Framed, SchemaId};

pub struct Reader {
    pub(super) schema_type: SchemaType,
    codec: Box<dyn Codec>,
    pub(super) messages: ProtobufMessages,
}

impl Reader {
    pub fn new(schema: &dyn Schema, options: &CodecOptions) -> Result<Reader> {
        let codec = schema.codec(options).map_err(invalid_schema)?;
        Ok(Reader {
            schema_type: schema.schema_type(),
            codec,
            messages: ProtobufMessages::from_schema(schema),
        })
    }

    /// Decodes a record that was written with this schema.
    pub fn framed(&self, framed: &Framed<'_>, out: &mut Vec<u8>) -> Result<Decoded> {
        match self.schema_type {
            SchemaType::Protobuf => self.messages.read(framed, false, |path, data| {
                self.read(Some(framed.id), path, data, out)
            }),
            _ => self.read(Some(framed.id), &[], framed.data(), out),
        }
    }

    /// Returns the full name of a record's Protobuf message, or `None` for other formats.
    pub fn message_name(&self, framed: &Framed<'_>) -> Option<&str> {
        let first = self.messages.names.get(FIRST_MESSAGE)?;
        Some(self.messages.stated_name(framed).unwrap_or(first))
    }

    pub fn message_indexes(&self, name: &str) -> Option<&[i32]> {
        self.messages
            .names
            .iter()
            .find(|(_, own)| *own == name)
            .map(|(path, _)| &path[..])
    }

    /// Appends `data` to `out` as JSON. `path` holds the Protobuf message indexes. On error, `out`
    /// is left unchanged.
    pub(super) fn read(
        &self,
        id: Option<SchemaId>,
        path: &[i32],
        data: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let before = out.len();
        let decoded = self
            .codec
            .decode_counting(path, data, out)
            .inspect_err(|_| out.truncate(before));
        Ok(Decoded::Json {
            id,
            unknown_fields: decoded.map_err(invalid_record)?,
        })
    }
}
