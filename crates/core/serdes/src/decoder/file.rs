//! Decodes records with a local schema file as the reader schema.
//!
//! Invariant: records are parsed with their writer schema. Only if that is unavailable is the
//! file's schema used instead, with a warning.

use std::collections::HashMap;
use std::sync::{Arc, Once};

use ottla_schema::avro::binary::strip_length_prefix;
use ottla_schema::avro::types::{Types, strip_namespace};
use ottla_schema::avro::{ExtraFields, Resolver, types_of};
use ottla_schema::{CodecOptions, Schema, SchemaType};
use ottla_wire::protocol::batch::RecordHeader;

use super::Decoded;
use super::envelope::Envelope;
use super::messages::ProtobufMessages;
use super::reader::Reader;
use crate::avro;
use crate::error::{Result, SerdesError, invalid_record};
use crate::notices::Notices;
use crate::registry::Registry;
use crate::schema::expect_type;
use crate::wire::{Framed, Part, SchemaId};
use crate::writers::WriterSchemaCache;

pub(super) struct FileReader {
    reader: Reader,
    /// Whether the user chose a Protobuf message, which overrides the records' message indexes.
    has_chosen_message: bool,
    normalized: Option<String>,
    avro: Option<Arc<Types>>,
    pub(super) registry: Option<Registry>,
    writers: WriterSchemaCache<WriterSchema>,
    unchecked_notice: Once,
    envelope_notice: Once,
}

/// How records of one writer schema are converted to the file's schema.
enum WriterSchema {
    /// No conversion: the schemas are equal, or the records are self-describing.
    Alike,
    Avro(Resolver),
    /// The writer's messages, and a map from their indexes to those in the file.
    Protobuf(ProtobufMessages, HashMap<Vec<i32>, Vec<i32>>),
    Unusable(SerdesError),
}

impl FileReader {
    pub(super) fn new(schema: &dyn Schema, options: &CodecOptions) -> Result<FileReader> {
        Ok(FileReader {
            reader: Reader::new(schema, options)?,
            has_chosen_message: options.message.is_some(),
            normalized: schema.normalized().ok(),
            avro: types_of(schema).cloned(),
            registry: None,
            writers: WriterSchemaCache::default(),
            unchecked_notice: Once::new(),
            envelope_notice: Once::new(),
        })
    }

    /// Decodes a record that is marked as another registry's. This comes first, because such a
    /// frame can also be valid Avro, or have an id like Confluent's. Returns `None` for others.
    pub(super) fn decode_recognized(
        &self,
        part: Part,
        headers: &[RecordHeader],
        framed: Option<Framed<'_>>,
        bytes: &[u8],
        notices: &Notices,
        out: &mut Vec<u8>,
    ) -> Option<Result<Decoded>> {
        let is_protobuf = self.reader.schema_type == SchemaType::Protobuf;
        let envelope = Envelope::recognize(part, headers, bytes, is_protobuf)?;
        let decoded = self.decode_envelope(envelope, notices, out);

        // The mark may be a coincidence or a leftover header. But Protobuf data that is read
        // without its frame would be shown as the first message.
        let has_confluents_frame = || {
            framed.is_some_and(|framed| {
                framed.has_plausible_id() && self.reader.messages.stated_name(&framed).is_some()
            })
        };
        (decoded.is_ok() || (is_protobuf && !has_confluents_frame())).then_some(decoded)
    }

    pub(super) fn decode(
        &self,
        topic: &str,
        framed: Option<Framed<'_>>,
        bytes: &[u8],
        notices: &Notices,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let read_unframed = |out: &mut Vec<u8>| {
            self.reader.read(None, &[], bytes, out).or_else(|error| {
                Envelope::split(bytes)
                    .and_then(|envelope| self.decode_envelope(envelope, notices, out).ok())
                    .ok_or(error)
            })
        };
        let Some(framed) = framed else {
            return read_unframed(out);
        };
        // An unframed Avro record can also start with 0 or 1, so both readings may be valid.
        if !framed.has_plausible_id() {
            return read_unframed(out)
                .or_else(|error| self.framed(topic, &framed, notices, out).map_err(|_| error));
        }
        self.framed(topic, &framed, notices, out).or_else(|error| {
            match self.writers.get(topic, framed.id) {
                // The data is valid for the id's schema, so it is framed and the error stands.
                Some(Ok(WriterSchema::Avro(resolver)))
                    if resolver.matches_writer_schema(framed.data()) =>
                {
                    Err(error)
                }
                _ => read_unframed(out).map_err(|_| error),
            }
        })
    }

    /// Decodes a record in the frame of another registry, with the file as its writer schema.
    fn decode_envelope(
        &self,
        envelope: Envelope<'_>,
        notices: &Notices,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let decoded = envelope.decode(&self.reader, self.has_chosen_message, out)?;
        self.envelope_notice.call_once(|| {
            notices.hint(&format!(
                "records have {}, whose schema is not compared with the schema file",
                envelope.name()
            ))
        });
        Ok(decoded)
    }

    pub(super) fn is_cache_miss(&self, topic: &str, id: SchemaId) -> bool {
        self.registry.is_some() && self.writers.get(topic, id).is_none()
    }

    /// Caches the result of fetching a schema id: the schema and its size.
    pub(super) fn cache_fetch_result(
        &mut self,
        topic: &str,
        id: SchemaId,
        fetched: Result<(Arc<dyn Schema>, usize)>,
        notices: &Notices,
    ) {
        match fetched {
            // Retrying would stall a reader that can work without the registry.
            Err(error) if !error.is_not_found() && !matches!(error, SerdesError::Schema(_)) => {
                notices.warn(&format!(
                    "using the schema file as the writer schema: {error}"
                ));
                self.registry = None;
                // Suppress the later notice, which would repeat this warning.
                self.unchecked_notice.call_once(|| {});
            }
            fetched => {
                let writer = fetched.map(|(schema, size)| {
                    (
                        self.writer(id, &*schema, notices)
                            .unwrap_or_else(WriterSchema::Unusable),
                        size,
                    )
                });
                self.writers.put(topic, id, writer);
            }
        }
    }

    /// Determines how records written with `schema` are converted for the schema file.
    fn writer(&self, id: SchemaId, schema: &dyn Schema, notices: &Notices) -> Result<WriterSchema> {
        expect_type(schema.schema_type(), self.reader.schema_type)?;
        Ok(match (schema.schema_type(), &self.avro) {
            (SchemaType::Avro, Some(own)) => {
                let resolver = Resolver::new(&avro::types(schema)?, own, ExtraFields::Drop);
                if resolver.is_identity() {
                    WriterSchema::Alike
                } else {
                    WriterSchema::Avro(resolver)
                }
            }
            (SchemaType::Protobuf, _) => {
                if schema.normalized().ok() != self.normalized {
                    notices.warn(&format!(
                        "schema {id} differs from the schema file, whose fields are matched with \
                         it by their numbers"
                    ));
                }
                let written = ProtobufMessages::from_schema(schema);
                let places = map_messages(&written, &self.reader.messages);
                WriterSchema::Protobuf(written, places)
            }
            _ => WriterSchema::Alike,
        })
    }

    /// Decodes a record that has a schema id. Returns `Decoded::Miss` if that schema must be
    /// fetched first. If it is unavailable, the schema file stands in for it.
    fn framed(
        &self,
        topic: &str,
        framed: &Framed<'_>,
        notices: &Notices,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let id = framed.id;
        match self.writers.get(topic, id) {
            Some(Ok(writer)) => self
                .decode_with_writer(writer, framed, out)
                .map_err(|error| error.about(format_args!("schema {id}"))),
            None if self.registry.is_some() => Ok(Decoded::Miss),
            unknown => {
                let decoded = self.decode_with_file_schema(framed, out)?;
                if self.reader.schema_type != SchemaType::Json {
                    self.unchecked_notice.call_once(|| match unknown {
                        Some(Err(error)) => notices.warn(&format!(
                            "using the schema file as the writer schema: {error}"
                        )),
                        _ => notices.hint(&format!(
                            "records name schema {id}, which only a registry could compare with \
                             the schema file"
                        )),
                    });
                }
                Ok(decoded)
            }
        }
    }

    /// Reads a record with the file as its writer schema.
    fn decode_with_file_schema(&self, framed: &Framed<'_>, out: &mut Vec<u8>) -> Result<Decoded> {
        if self.has_chosen_message {
            return self.reader.messages.read(framed, true, |_, data| {
                self.reader.read(Some(framed.id), &[], data, out)
            });
        }
        self.reader.framed(framed, out)
    }

    fn decode_with_writer(
        &self,
        writer: &WriterSchema,
        framed: &Framed<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded> {
        let id = Some(framed.id);
        match writer {
            WriterSchema::Unusable(error) => Err(error.clone()),
            WriterSchema::Avro(resolver) => {
                self.reader
                    .read(id, &[], &resolve_to_vec(resolver, framed.data())?, out)
            }
            WriterSchema::Protobuf(written, paths_in_file) => {
                written.read(framed, self.has_chosen_message, |path, data| {
                    let name = written.names.get(path).ok_or_else(|| {
                        invalid_record("the schema has no message at the record's indexes")
                    })?;
                    let lacking = || {
                        invalid_record(format_args!(
                            "the schema file has no message {name}; specify which message type \
                             to use"
                        ))
                    };
                    let path_in_file: &[i32] = if self.has_chosen_message {
                        &[]
                    } else {
                        paths_in_file.get(path).ok_or_else(lacking)?
                    };
                    self.reader.read(id, path_in_file, data, out)
                })
            }
            WriterSchema::Alike => self.decode_with_file_schema(framed, out),
        }
    }
}

fn resolve_to_vec(resolver: &Resolver, data: &[u8]) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(data.len());
    resolver
        .resolve_record(data, &mut out)
        .map_err(invalid_record)?;
    if resolver.reader().is_bare() {
        strip_length_prefix(&mut out, 0);
    }
    Ok(out)
}

/// Maps the writer's messages to the file's by full name, or else by unique simple name.
fn map_messages(written: &ProtobufMessages, own: &ProtobufMessages) -> HashMap<Vec<i32>, Vec<i32>> {
    let mut by_full_name = HashMap::new();
    let mut by_simple_name = HashMap::new();
    for (path, name) in &own.names {
        by_full_name.insert(name.as_str(), path);
        by_simple_name
            .entry(strip_namespace(name))
            .and_modify(|only| *only = None)
            .or_insert(Some(path));
    }

    let find_in_file = |name: &str| {
        by_full_name
            .get(name)
            .copied()
            .or_else(|| *by_simple_name.get(strip_namespace(name))?)
    };
    written
        .names
        .iter()
        .filter_map(|(path, name)| Some((path.clone(), find_in_file(name)?.clone())))
        .collect()
}
