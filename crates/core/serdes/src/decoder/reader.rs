//! Decodes records with one schema, and determines each record's Protobuf message type.

use std::collections::HashMap;
use std::sync::Once;

use ottla_schema::protobuf::outline::all_messages;
use ottla_schema::{Codec, CodecOptions, Schema, SchemaType, limits};

use super::Decoded;
use crate::error::{Result, invalid_record, invalid_schema};
use crate::notices::Notices;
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
    pub fn framed(
        &self,
        framed: &Framed<'_>,
        notices: &Notices,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        match self.schema_type {
            SchemaType::Protobuf => self.messages.read(framed, notices, |path, data| {
                self.read(Some(framed.id), path, data, out)
            }),
            _ => self.read(Some(framed.id), &[], framed.data(), out),
        }
    }

    /// Returns the full name of a record's Protobuf message, or `None` for other formats.
    pub fn message_name(&self, framed: &Framed<'_>) -> Option<&str> {
        let first = self.messages.names.get(FIRST_MESSAGE)?;
        let mut buffer = [0; limits::DEPTH];
        let stated = framed
            .message(&mut buffer)
            .ok()
            .and_then(|(path, _)| self.messages.names.get(path));
        Some(stated.unwrap_or(first))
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

/// The messages of a Protobuf schema. Empty for other formats.
pub(super) struct ProtobufMessages {
    /// Maps message indexes to the message's full name.
    pub(super) names: HashMap<Vec<i32>, String>,
    pathless_notice: Once,
}

impl ProtobufMessages {
    pub(super) fn from_schema(schema: &dyn Schema) -> ProtobufMessages {
        ProtobufMessages {
            names: all_messages(schema).into_iter().collect(),
            pathless_notice: Once::new(),
        }
    }

    /// Calls `read` with a record's message indexes and data. If it is unclear whether the record
    /// has indexes, tries the likelier interpretation first and then the other.
    pub(super) fn read(
        &self,
        framed: &Framed<'_>,
        notices: &Notices,
        mut read: impl FnMut(&[i32], &[u8]) -> Result<Decoded>,
    ) -> Result<Decoded> {
        let mut buffer = [0; limits::DEPTH];
        let stated = framed.message(&mut buffer);
        let Some(whole) = framed.payload_without_indexes() else {
            return stated.and_then(|(path, data)| read(path, data));
        };
        let has_known_path = stated
            .as_ref()
            .is_ok_and(|(path, _)| self.names.contains_key(*path));
        let mut attempt = |follows_path: bool| {
            if follows_path {
                return stated.clone().and_then(|(path, data)| read(path, data));
            }
            read(FIRST_MESSAGE, whole).inspect(|_| {
                self.pathless_notice
                    .call_once(|| notices.warn(&missing_indexes_notice(framed.id)))
            })
        };
        attempt(has_known_path).or_else(|error| attempt(!has_known_path).map_err(|_| error))
    }
}

fn missing_indexes_notice(id: SchemaId) -> String {
    format!(
        "records of schema {id} do not say which Protobuf message they are, so they are read as \
         the first, unless a flag names another"
    )
}
