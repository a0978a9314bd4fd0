//! Decodes record keys or values to JSON text, for the CLI tools.
//!
//! Invariant: [`Decoder::decode`] never blocks. When decoding with the record's writer schema, it
//! takes no locks and makes no allocations of its own.

mod envelope;
mod file;
mod messages;
mod reader;
#[cfg(test)]
mod tests;

use ottla_schema::{CodecOptions, Schema};
use ottla_wire::protocol::batch::RecordHeader;

pub use self::envelope::Envelope;
use self::file::FileReader;
pub use self::reader::Reader;
use crate::error::{BoxedFuture, Result, SerdesError};
use crate::notices::Notices;
use crate::registry::Registry;
use crate::wire::{Framed, Part, SchemaId};
use crate::writers::{self, WriterSchemaCache};

/// The result of [`Decoder::decode`]. Only `Json` appends output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// `id` is `None` for an unframed record. `unknown_fields` counts the skipped fields.
    Json {
        id: Option<SchemaId>,
        unknown_fields: usize,
    },
    /// The record has no schema id.
    NoSchema,
    /// The schema is not cached. Call [`Decoder::fetch`] with the [`Decoder::missing`] id, then
    /// retry.
    Miss,
}

/// Returns the warning about unknown fields, for viewers that cannot print a final count.
pub fn unknown_fields_notice(part: Part) -> String {
    format!(
        "a {} has fields that its schema lacks; such fields are not shown, so check that it is the \
         writer's schema",
        part.name()
    )
}

/// Decodes either record keys or record values to JSON, for any number of topics.
pub struct Decoder {
    part: Part,
    options: CodecOptions,
    source: SchemaSource,
    notices: Notices,
}

enum SchemaSource {
    Registry(Registry, Box<WriterSchemaCache<Reader>>),
    Local(Box<FileReader>),
}

impl Decoder {
    /// Creates a decoder that looks up each record's schema id in the registry.
    pub fn new(registry: Registry, part: Part, options: CodecOptions) -> Decoder {
        Decoder {
            part,
            options,
            notices: Notices::default(),
            source: SchemaSource::Registry(registry, Box::default()),
        }
    }

    /// Decodes all records with one local schema, whether or not they have a schema id.
    pub fn local(schema: &dyn Schema, part: Part, options: CodecOptions) -> Result<Decoder> {
        Ok(Decoder {
            part,
            source: SchemaSource::Local(Box::new(FileReader::new(schema, &options)?)),
            options,
            notices: Notices::default(),
        })
    }

    /// Lets a [local](Decoder::local) decoder look up each record's writer schema in the registry.
    pub fn enable_id_lookup(&mut self, registry: &Registry) {
        if let SchemaSource::Local(file) = &mut self.source {
            file.registry = Some(registry.clone());
        }
    }

    /// Shares warnings between decoders, so that each is reported only once.
    pub fn share_notices(&mut self, notices: &Notices) {
        self.notices = notices.clone();
    }

    pub fn notices(&self) -> &Notices {
        &self.notices
    }

    /// Appends a key or value to `out` as JSON. On error, `out` is left unchanged.
    pub fn decode(
        &self,
        topic: &str,
        headers: &[RecordHeader],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        match (&self.source, Framed::read(self.part, headers, bytes)) {
            (SchemaSource::Registry(..), None) => Ok(Decoded::NoSchema),
            (SchemaSource::Registry(_, writers), Some(framed)) => {
                match writers.get(topic, framed.id) {
                    Some(reader) => reader?
                        .framed(&framed, out)
                        .map_err(|error| error.about(format_args!("schema {}", framed.id))),
                    None => Ok(Decoded::Miss),
                }
            }
            (SchemaSource::Local(file), framed) => file
                .decode_recognized(self.part, headers, framed, bytes, &self.notices, out)
                .unwrap_or_else(|| file.decode(topic, framed, bytes, &self.notices, out)),
        }
    }

    /// Returns the registry, if this decoder cannot work without one.
    pub fn required_registry(&self) -> Option<&Registry> {
        if let SchemaSource::Registry(registry, _) = &self.source {
            Some(registry)
        } else {
            None
        }
    }

    /// Returns the id to fetch if [`Decoder::decode`] returns a miss.
    pub fn missing(&self, topic: &str, headers: &[RecordHeader], bytes: &[u8]) -> Option<SchemaId> {
        Framed::read(self.part, headers, bytes)
            .map(|framed| framed.id)
            .filter(|id| match &self.source {
                SchemaSource::Registry(_, writers) => writers.get(topic, *id).is_none(),
                SchemaSource::Local(file) => file.is_cache_miss(topic, *id),
            })
    }

    /// Fetches a schema from the registry. On failure, [`Decoder::decode`] returns the error, or
    /// falls back to the local schema if there is one. Cancel-safe.
    pub fn fetch<'a>(&'a mut self, topic: &'a str, id: SchemaId) -> BoxedFuture<'a, ()> {
        Box::pin(async move {
            let registry = match &self.source {
                SchemaSource::Registry(registry, _) => Some(registry),
                SchemaSource::Local(file) => file.registry.as_ref(),
            };
            let Some(registry) = registry else { return };
            let about = |error: SerdesError| error.about(format_args!("schema {id}"));
            let fetched = writers::fetch(registry, topic, self.part, id, &self.notices).await;
            let fetched =
                fetched.and_then(|schema| Ok((schema.parse().map_err(about)?, schema.size())));

            match &mut self.source {
                SchemaSource::Registry(_, writers) => {
                    let reader = fetched.and_then(|(schema, size)| {
                        Ok((Reader::new(&*schema, &self.options).map_err(about)?, size))
                    });
                    writers.put(topic, id, reader);
                }
                SchemaSource::Local(file) => {
                    file.cache_fetch_result(topic, id, fetched, &self.notices)
                }
            }
        })
    }
}
