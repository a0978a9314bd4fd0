//! Turns keys or values into JSON text, for the tools.
//!
//! Invariant: [`Decoder::decode`] never waits, and for a record that it can decode it takes no lock
//! and allocates nothing itself.

use ottla_schema::{Codec, CodecOptions, Schema, SchemaType, limits};
use ottla_wire::protocol::batch::RecordHeader;

use crate::error::{Boxed, Result, invalid_record, invalid_schema};
use crate::registry::Registry;
use crate::wire::{Framed, Part, SchemaId};
use crate::writers::{self, Writers};

/// What [`Decoder::decode`] has done. Only `Json` has appended something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoded {
    /// The id is `None` for a bare record that a local schema has read. The JSON lacks the
    /// `unknown_fields`, which the record has and the schema does not.
    Json { id: Option<SchemaId>, unknown_fields: usize },
    /// The bytes do not name a schema.
    NoSchema,
    /// Await [`Decoder::fetch`] for the id that is [`Decoder::missing`], and decode again.
    Miss,
}

/// Decodes either the keys or the values of any topics.
pub struct Decoder {
    part: Part,
    options: CodecOptions,
    source: Source,
}

enum Source {
    Registry(Registry, Box<Writers<Reader>>),
    Local(Reader),
}

struct Reader {
    schema_type: SchemaType,
    codec: Box<dyn Codec>,
}

impl Decoder {
    /// Reads each record with the schema that it names.
    pub fn new(registry: Registry, part: Part, options: CodecOptions) -> Decoder {
        Decoder { part, options, source: Source::Registry(registry, Box::default()) }
    }

    /// Reads all records with one schema, whether they have an id or not.
    pub fn local(schema: &dyn Schema, part: Part, options: CodecOptions) -> Result<Decoder> {
        Ok(Decoder { part, source: Source::Local(Reader::new(schema, &options)?), options })
    }

    /// Appends the JSON of a key or value to `out`. After an error `out` is as it was before.
    pub fn decode(&self, topic: &str, headers: &[RecordHeader], bytes: &[u8], out: &mut Vec<u8>) -> Result<Decoded> {
        match (&self.source, self.framed(headers, bytes)) {
            (Source::Registry(..), None) => Ok(Decoded::NoSchema),
            (Source::Registry(_, writers), Some(framed)) => match writers.get(topic, framed.id) {
                Some(reader) => reader?.framed(&framed, true, out).map_err(|error| error.about(format_args!("schema {}", framed.id))),
                None => Ok(Decoded::Miss),
            },
            (Source::Local(reader), None) => reader.read(None, &[], bytes, out),
            // A bare Avro record can begin with a zero or a one too, and may fit in both ways.
            (Source::Local(reader), Some(framed)) => {
                let follows_path = self.options.message.is_none();
                if framed.is_likely() {
                    reader.framed(&framed, follows_path, out).or_else(|error| reader.read(None, &[], bytes, out).map_err(|_| error))
                } else {
                    reader.read(None, &[], bytes, out).or_else(|error| reader.framed(&framed, follows_path, out).map_err(|_| error))
                }
            }
        }
    }

    fn framed<'a>(&self, headers: &'a [RecordHeader], bytes: &'a [u8]) -> Option<Framed<'a>> {
        let is_in_header = || headers.iter().any(|header| header.key == self.part.header().as_bytes());
        if self.takes_for_long(bytes) && !is_in_header() { None } else { Framed::read(self.part, headers, bytes) }
    }

    /// Returns whether it leaves bytes alone that seem to name a schema. Each long from 2^24 to
    /// 2^56 begins like a record with a schema, so only a registry that the user has named decides.
    pub fn takes_for_long(&self, bytes: &[u8]) -> bool {
        bytes.len() == size_of::<i64>() && matches!(&self.source, Source::Registry(registry, _) if registry.is_discovered())
    }

    /// Returns the id for which [`Decoder::decode`] would return a miss.
    pub fn missing(&self, topic: &str, headers: &[RecordHeader], bytes: &[u8]) -> Option<SchemaId> {
        let Source::Registry(_, writers) = &self.source else { return None };
        self.framed(headers, bytes).map(|framed| framed.id).filter(|id| writers.get(topic, *id).is_none())
    }

    /// Asks the registry for a schema. If that fails, [`Decoder::decode`] returns the error. The
    /// future may be dropped.
    pub fn fetch<'a>(&'a mut self, topic: &'a str, id: SchemaId) -> Boxed<'a, ()> {
        Box::pin(async move {
            let Source::Registry(registry, writers) = &mut self.source else { return };
            let reader = writers::fetch(registry, topic, self.part, id).await.and_then(|schema| {
                let reader = schema.parse().and_then(|parsed| Reader::new(&*parsed, &self.options));
                Ok((reader.map_err(|error| error.about(format_args!("schema {id}")))?, schema.size()))
            });
            writers.put(topic, id, reader);
        })
    }
}

impl Reader {
    fn new(schema: &dyn Schema, options: &CodecOptions) -> Result<Reader> {
        Ok(Reader { schema_type: schema.schema_type(), codec: schema.codec(options).map_err(invalid_schema)? })
    }

    fn framed(&self, framed: &Framed<'_>, follows_path: bool, out: &mut Vec<u8>) -> Result<Decoded> {
        if self.schema_type != SchemaType::Protobuf {
            return self.read(Some(framed.id), &[], framed.data(), out);
        }
        let mut buffer = [0; limits::DEPTH];
        let (path, data) = framed.message(&mut buffer)?;
        self.read(Some(framed.id), if follows_path { path } else { &[] }, data, out)
    }

    fn read(&self, id: Option<SchemaId>, path: &[i32], data: &[u8], out: &mut Vec<u8>) -> Result<Decoded> {
        let before = out.len();
        let unknown_fields = self.codec.decode_counting(path, data, out).inspect_err(|_| out.truncate(before)).map_err(invalid_record)?;
        Ok(Decoded::Json { id, unknown_fields })
    }
}

#[cfg(test)]
mod tests {
    use ottla_schema::Strictness;

    use super::*;

    #[test]
    fn a_bare_record_that_also_fits_after_five_bytes_is_read_whole() {
        let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"long"},{"name":"s","type":"string"}]}"#;
        let schema = ottla_schema::parse(SchemaType::Avro, text, &[], Strictness::Stored).unwrap();
        let decoder = Decoder::local(&*schema, Part::Value, CodecOptions::default()).unwrap();
        // The letter d is also the length 50, and so many letters follow it.
        let note = format!("the d{}", "x".repeat(50));
        for prefix in [&b""[..], &b"\0\0\0\0\x07"[..]] {
            let mut out = Vec::new();
            decoder.decode("t", &[], &[prefix, &[0, 110][..], note.as_bytes()].concat(), &mut out).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), format!(r#"{{"a":0,"s":"{note}"}}"#));
        }
    }
}
