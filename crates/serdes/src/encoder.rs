//! Turns JSON text into keys or values, for the tools.

use ottla_schema::{Codec, CodecOptions, Schema};
use ottla_wire::protocol::batch::RecordHeader;

use crate::entities::RegisteredSchema;
use crate::error::{Result, SerdesError, invalid_record, invalid_schema};
use crate::wire::{Frame, Part};

/// Where a record names its schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IdPlace {
    #[default]
    Prefix,
    /// The GUID is in the header for this part.
    Header(Part),
}

/// Encodes records of one schema.
pub struct Encoder {
    codec: Box<dyn Codec>,
    frame: Frame,
}

impl Encoder {
    /// Writes bare records, which do not name their schema.
    pub fn new(schema: &dyn Schema, options: &CodecOptions) -> Result<Encoder> {
        Ok(Encoder { codec: schema.codec(options).map_err(invalid_schema)?, frame: Frame::default() })
    }

    /// Lets each record name `registered`, which must be the encoder's schema.
    pub fn naming(self, registered: &RegisteredSchema, place: IdPlace) -> Result<Encoder> {
        Ok(Encoder { frame: frame(registered, place, self.codec.message_path())?, ..self })
    }

    /// Appends the record to `out`. After an error `out` is as it was before.
    pub fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<()> {
        let before = out.len();
        out.extend_from_slice(&self.frame.prefix);
        self.codec.encode(json, out).map_err(|error| {
            out.truncate(before);
            invalid_record(error)
        })
    }

    /// Returns the header that each record needs, except one whose part is null.
    pub fn header(&self) -> Option<&RecordHeader> {
        self.frame.header.as_ref()
    }
}

pub fn frame(registered: &RegisteredSchema, place: IdPlace, path: &[i32]) -> Result<Frame> {
    match (place, registered.id) {
        (IdPlace::Header(part), _) => Frame::in_header(part, registered.guid, path),
        (IdPlace::Prefix, Some(id)) => Ok(Frame::in_front(id, path)),
        (IdPlace::Prefix, None) => Err(SerdesError::Protocol("the registry has not named the schema's id".to_owned())),
    }
}
