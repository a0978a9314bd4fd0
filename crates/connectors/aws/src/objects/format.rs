//! Serializes records in the configured object format.

use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use ottla_connect_api::{Config, ConnectError, Data, Result, SchemaRef, Value};
use ottla_connector_kit::json;
use ottla_connector_kit::keys::{ConfigResult, problem};
use ottla_data::registry::AvroWriter;

use super::avro;
use super::layout::simple_name;
use super::store::Content;

pub(super) const AVRO_CODECS: &[&str] = &["null", "deflate", "snappy"];
/// How much of an existing object is compared with the one that would replace it.
const COMPARED_PREFIX_BYTES: usize = 4096;
const MAX_AVRO_WRITERS: usize = 256;

enum Kind {
    Json { has_numeric_decimals: bool },
    Bytes { separator: String },
    Avro(Avro),
}

struct Avro {
    codec: &'static str,
    is_enhanced: bool,
    keeps_meta_data: bool,
    /// Most recently used last.
    writers: Vec<(Option<SchemaRef>, AvroWriter)>,
}

impl Avro {
    /// Returns the writer for a schema, from a cache that keeps the most recently used one last.
    fn writer(&mut self, schema: &Option<SchemaRef>) -> Result<&AvroWriter> {
        let entry = match self
            .writers
            .iter()
            .rposition(|(known, _)| is_same_schema(known, schema))
        {
            Some(place) => self.writers.remove(place),
            None => (
                schema.clone(),
                AvroWriter::new(schema.as_deref(), self.is_enhanced, self.keeps_meta_data)?,
            ),
        };
        if self.writers.len() == MAX_AVRO_WRITERS {
            self.writers.remove(0);
        }
        self.writers.push(entry);
        Ok(&self.writers[self.writers.len() - 1].1)
    }
}

/// Compares pointers first, because most records share their schema.
pub(super) fn is_same_schema(one: &Option<SchemaRef>, other: &Option<SchemaRef>) -> bool {
    one.as_ref().map(SchemaRef::as_ptr) == other.as_ref().map(SchemaRef::as_ptr) || one == other
}

pub(super) struct Format {
    kind: Kind,
    gzip: Option<Compression>,
    pub(super) extension: String,
}

impl Format {
    pub(super) fn new(config: &Config) -> ConfigResult<Format> {
        let level = u32::try_from(config.integer("s3.compression.level"))
            .map_or_else(|_| Compression::default(), Compression::new);
        let gzip = (config.string("s3.compression.type") == "gzip").then_some(level);
        let (kind, extension) = match simple_name(config.string("format.class")) {
            "JsonFormat" => (
                Kind::Json {
                    has_numeric_decimals: config.string("json.decimal.format") == "NUMERIC",
                },
                ".json",
            ),
            "ByteArrayFormat" => {
                // Read the raw value, because config parsing would trim a newline separator.
                let given = config
                    .originals()
                    .get("format.bytearray.separator")
                    .map_or("\n", String::as_str);
                let separator = given
                    .replace("\\n", "\n")
                    .replace("\\r", "\r")
                    .replace("\\t", "\t");
                (
                    Kind::Bytes { separator },
                    config.string("format.bytearray.extension"),
                )
            }
            "AvroFormat" if gzip.is_some() => {
                return Err(problem(
                    "s3.compression.type",
                    "AvroFormat is compressed with avro.codec",
                ));
            }
            "AvroFormat" => {
                let codec = AVRO_CODECS
                    .iter()
                    .find(|codec| **codec == config.string("avro.codec"))
                    .expect("one of the key's words");
                let is_enhanced = config.boolean("enhanced.avro.schema.support");
                let keeps_meta_data = config.boolean("connect.meta.data");

                (
                    Kind::Avro(Avro {
                        codec,
                        is_enhanced,
                        keeps_meta_data,
                        writers: Vec::new(),
                    }),
                    ".avro",
                )
            }
            _ => {
                return Err(problem(
                    "format.class",
                    "only JsonFormat, ByteArrayFormat and AvroFormat are supported",
                ));
            }
        };

        Ok(Format {
            kind,
            gzip,
            extension: format!("{extension}{}", if gzip.is_some() { ".gz" } else { "" }),
        })
    }

    pub(super) fn write(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<()> {
        match &mut self.kind {
            Kind::Json {
                has_numeric_decimals,
            } => json::write(data, *has_numeric_decimals, out).map(|()| out.push(b'\n')),
            Kind::Bytes { separator } => {
                out.extend_from_slice(match &data.value {
                    Value::Bytes(bytes) => bytes,
                    Value::String(text) => text.as_bytes(),
                    _ => {
                        return Err(ConnectError::config(
                            "ByteArrayFormat needs bytes: set value.converter to \
                             ByteArrayConverter",
                        ));
                    }
                });
                out.extend_from_slice(separator.as_bytes());
                Ok(())
            }
            Kind::Avro(format) => {
                avro::write_record(format.writer(&data.schema)?, &data.value, out)
            }
        }
    }

    /// Returns the uncompressed object, and the length of the prefix that any replay reproduces.
    pub(super) fn finish(
        &mut self,
        schema: &Option<SchemaRef>,
        records: Content,
    ) -> Result<(Content, usize)> {
        let Kind::Avro(format) = &mut self.kind else {
            return Ok((records, COMPARED_PREFIX_BYTES));
        };
        let codec = format.codec;
        Ok(avro::build_container_file(
            format.writer(schema)?,
            codec,
            records,
        ))
    }

    pub(super) fn compressed(&self, content: Content) -> Content {
        match self.gzip {
            Some(level) => Box::new(GzEncoder::new(content, level)),
            None => content,
        }
    }

    pub(super) fn decompressed(&self, content: Content) -> Content {
        if self.gzip.is_some() {
            Box::new(GzDecoder::new(content))
        } else {
            content
        }
    }
}
