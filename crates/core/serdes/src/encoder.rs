//! Encodes JSON text as record keys or values, for the CLI tools.

use ottla_schema::{Codec, CodecOptions, Schema};
use ottla_wire::protocol::batch::RecordHeader;
use serde_json::Value;

use crate::entities::RegisteredSchema;
use crate::error::{Result, invalid_record, invalid_schema};
use crate::rules::NoWriteRules;
use crate::wire::{Frame, IdLocation};

pub struct Encoder {
    codec: Box<dyn Codec>,
    frame: Frame,
}

impl Encoder {
    /// Creates an encoder for unframed records, which have no schema id.
    pub fn new(schema: &dyn Schema, options: &CodecOptions) -> Result<Encoder> {
        Ok(Encoder {
            codec: schema.codec(options).map_err(invalid_schema)?,
            frame: Frame::default(),
        })
    }

    /// Adds the id of `registered`, which must be the encoder's schema, to each record.
    pub fn naming(
        self,
        permit: NoWriteRules,
        registered: &RegisteredSchema,
        place: IdLocation,
    ) -> Result<Encoder> {
        Ok(Encoder {
            frame: permit.frame(registered, place, self.codec.message_path())?,
            ..self
        })
    }

    /// Appends the encoded record to `out`. On error, `out` is left unchanged.
    pub fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<()> {
        let before = out.len();
        out.extend_from_slice(&self.frame.prefix);
        self.codec.encode(json, out).map_err(|error| {
            out.truncate(before);
            invalid_record(error)
        })
    }

    /// Like [`Encoder::encode`], but falls back to a string, so `u1` and `"u1"` are one key.
    pub fn encode_key(&self, text: &str, out: &mut Vec<u8>) -> Result<()> {
        self.encode(text, out).or_else(|as_json| {
            let looks_like_json = text.trim_start().starts_with(['{', '[', '"'])
                || serde_json::from_str::<Value>(text).is_ok();
            // Do not retry an already quoted string, or the quotes would become part of the key.
            if serde_json::from_str::<String>(text).is_ok() {
                return Err(as_json);
            }
            self.encode(&Value::from(text).to_string(), out)
                .map_err(|as_string| if looks_like_json { as_json } else { as_string })
        })
    }

    /// Returns a warning to show before producing, if the schema is ambiguous.
    pub fn warning(&self) -> Option<String> {
        self.codec.write_warning()
    }

    /// Returns the schema id header to add to each record whose key or value is not null.
    pub fn header(&self) -> Option<&RecordHeader> {
        self.frame.header.as_ref()
    }
}
