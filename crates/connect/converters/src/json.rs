//! `JsonConverter`: JSON, alone or in an envelope with its schema.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use ottla_connect_api::{
    Bytes, Chunks, Config, ConfigKey, ConfigType, ConnectError, Converter, Data, Discrepancy,
    HeaderConverter, Importance, RecordHeader, Result, SchemaRef, Value, async_trait,
};
use ottla_data::json::{DIALECT, Decimals, Reader, Style, Times, decode_leading_text, schemas};
use ottla_java::json::{Json, Parser};

use crate::nulls::ReplacedNulls;
use crate::schema_cache::SchemaCache;
use crate::zeros::find_lost_zero_signs;

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "schemas.enable",
        ConfigType::Boolean,
        "Whether each key or value is in an envelope with its schema.",
    )
    .default("true")
    .importance(Importance::High),
    ConfigKey::new(
        "schemas.cache.size",
        ConfigType::Int,
        "The most schemas that the converter remembers.",
    )
    .default("1000")
    .importance(Importance::High),
    ConfigKey::new(
        "schema.content",
        ConfigType::String,
        "The schema of all records that a sink reads. They then have no envelope.",
    )
    .importance(Importance::High),
    ConfigKey::new(
        "decimal.format",
        ConfigType::String,
        "How decimals are written: BASE64 or NUMERIC. Both are read.",
    )
    .default("BASE64")
    .one_of(&["BASE64", "NUMERIC"])
    .importance(Importance::Low),
    ConfigKey::new(
        "replace.null.with.default",
        ConfigType::Boolean,
        "Whether a null becomes the default of its field.",
    )
    .default("true")
    .importance(Importance::Low),
];

/// The maximum total size of the schema strings cached for reading.
const MAX_CACHED_BYTES: usize = 32 << 20;
const NO_ENVELOPE_ERROR: &str = "JsonConverter with schemas.enable requires \"schema\" and \
                                 \"payload\" fields and may not contain additional fields. If you \
                                 are trying to deserialize plain JSON data, set \
                                 schemas.enable=false in your converter configuration.";

pub(crate) struct JsonConverter {
    has_schemas: bool,
    content: Option<SchemaRef>,
    style: Style,
    /// The serialized envelope prefix that precedes the payload, cached per schema.
    written: SchemaCache<Vec<u8>>,
    read: HashMap<Arc<str>, SchemaRef>,
    read_bytes: usize,
    cache_size: usize,
    /// The last schema read. Most records repeat it, so comparing the text avoids parsing.
    last_read: Option<(Arc<str>, SchemaRef)>,
    last_payload_bytes: usize,
}

impl JsonConverter {
    pub(crate) fn new(config: &Config) -> Result<JsonConverter> {
        let decimals = if config.string("decimal.format") == "NUMERIC" {
            Decimals::Numeric
        } else {
            Decimals::Base64
        };
        let cache_size = config.count("schemas.cache.size");

        let mut converter = JsonConverter {
            has_schemas: config.boolean("schemas.enable"),
            content: None,
            style: Style {
                decimals,
                times: Times::Numeric,
                replace_null_with_default: config.boolean("replace.null.with.default"),
            },
            written: SchemaCache::new(cache_size),
            read: HashMap::new(),
            read_bytes: 0,
            cache_size,
            last_read: None,
            last_payload_bytes: 0,
        };

        if let Some(text) = config.optional("schema.content") {
            let invalid = |error| {
                ConnectError::config(format!(
                    "Failed to parse schema in converter config due to serialization error: {error}"
                ))
            };
            converter.content = converter.schema(text).map_err(invalid)?;
        }

        Ok(converter)
    }

    /// Parses the JSON text of a schema, with caching. Returns `None` for `null`.
    fn schema(&mut self, text: &str) -> Result<Option<SchemaRef>> {
        if let Some((text, schema)) = self.read.get_key_value(text) {
            self.last_read = Some((text.clone(), schema.clone()));
            return Ok(Some(schema.clone()));
        }
        let schema = match parse_document(text)? {
            Json::Null => return Ok(None),
            node => schemas::read(
                &node,
                &mut Reader::new(self.style.replace_null_with_default),
            )?,
        };
        if self.read.len() >= self.cache_size || self.read_bytes > MAX_CACHED_BYTES {
            self.read.clear();
            self.read_bytes = 0;
        }
        self.read_bytes += text.len();
        self.read.insert(text.into(), schema.clone());
        Ok(Some(schema))
    }

    /// `compare` receives the JSON payload and the value converted from it.
    fn read(
        &mut self,
        bytes: Option<&Bytes>,
        compare: &mut dyn FnMut(&Json<'_>, &Value),
    ) -> Result<Data> {
        let Some(bytes) = bytes else {
            return Ok(Data::default());
        };
        let text = decode_leading_text(bytes, |text| parse_document(text).is_ok())
            .map_err(invalid_json_error)?;
        let (schema, node) = if self.has_schemas && self.content.is_none() {
            self.parse_envelope(&text)?
        } else {
            (
                self.content.clone().filter(|_| self.has_schemas),
                parse_document(&text)?,
            )
        };
        let value =
            Reader::new(self.style.replace_null_with_default).read(schema.as_ref(), &node)?;
        compare(&node, &value);
        Ok(Data { schema, value })
    }

    /// Parses an object that has exactly the fields `schema` and `payload`. A schema whose text
    /// equals `last_read` is not parsed again.
    fn parse_envelope<'a>(&mut self, text: &'a str) -> Result<(Option<SchemaRef>, Json<'a>)> {
        let mut parser = Parser::new(text, DIALECT);
        let mut schema = None;
        let mut payload = None;
        let mut is_closed = !parser.eat(b'{') || parser.eat(b'}');
        while !is_closed {
            match &*parser.name().map_err(invalid_json_error)? {
                "payload" => payload = Some(parser.value().map_err(invalid_json_error)?),
                "schema" => {
                    schema = Some(match &self.last_read {
                        Some((text, schema)) if parser.eat_text(text) => Ok(Some(schema.clone())),
                        _ => self.schema(parser.skip().map_err(invalid_json_error)?),
                    });
                }
                _ => {
                    payload = None;
                    break;
                }
            }
            is_closed = parser.closes(b'}').map_err(invalid_json_error)?;
        }

        if let (Some(schema), Some(payload)) = (schema, payload) {
            return Ok((schema?, payload));
        }

        // The advice about envelopes would mislead if the text is not JSON at all.
        parse_document(text)?;
        Err(ConnectError::data(NO_ENVELOPE_ERROR))
    }
}

/// Parses the first JSON value and ignores trailing text. An empty document is null.
fn parse_document(text: &str) -> Result<Json<'_>> {
    let mut parser = Parser::new(text, DIALECT);
    if parser.peek().is_none() {
        Ok(Json::Null)
    } else {
        parser.first().map_err(invalid_json_error)
    }
}

fn invalid_json_error(error: impl Display) -> ConnectError {
    ConnectError::data(error)
        .context("Converting byte[] to Kafka Connect data failed due to serialization error")
}

impl JsonConverter {
    /// Replaces the content of `out`. Returns false if the data has no bytes, as in a tombstone.
    fn write(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<bool> {
        let style = self.style;
        let head: &[u8] = match &data.schema {
            None if data.value.is_null() => return Ok(false),
            _ if !self.has_schemas => b"",
            None => b"{\"schema\":null,\"payload\":",
            Some(schema) => self.written.get(schema, || {
                let mut head = b"{\"schema\":".to_vec();
                schemas::write(&mut head, schema, None, style)?;
                head.extend_from_slice(b",\"payload\":");
                Ok(head)
            })?,
        };
        out.clear();
        out.reserve_exact(head.len() + self.last_payload_bytes.min(4096) + 32);
        out.extend_from_slice(head);
        style.write(out, data.schema.as_deref(), &data.value)?;
        self.last_payload_bytes = out.len() - head.len();
        out.extend(self.has_schemas.then_some(b'}'));
        Ok(true)
    }
}

impl HeaderConverter for JsonConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        let mut out = Vec::new();
        Ok(self.write(data, &mut out)?.then(|| out.into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        self.read(bytes, &mut |_, _| {})
    }
}

/// The key and value converter. Reports replaced nulls and negative zeros to the ledger.
pub(crate) struct JsonRecordConverter {
    converter: JsonConverter,
    nulls: ReplacedNulls,
    zeros: Vec<Discrepancy>,
    buffer: Vec<u8>,
    chunks: Chunks,
}

impl JsonRecordConverter {
    pub(crate) fn new(config: &Config, is_key: bool) -> Result<JsonRecordConverter> {
        let setting = config
            .boolean("replace.null.with.default")
            .then_some("replace.null.with.default=false");
        Ok(JsonRecordConverter {
            converter: JsonConverter::new(config)?,
            nulls: ReplacedNulls::new(is_key, setting),
            zeros: Vec::new(),
            buffer: Vec::new(),
            chunks: Chunks::default(),
        })
    }
}

#[async_trait]
impl Converter for JsonRecordConverter {
    async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        _: &mut Vec<RecordHeader>,
    ) -> Result<Option<Bytes>> {
        let has_bytes = self.converter.write(data, &mut self.buffer)?;
        self.nulls.record_serialized(topic, &data.value);
        Ok(has_bytes.then(|| self.chunks.take(&mut self.buffer)))
    }

    async fn decode(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        _: &[RecordHeader],
    ) -> Result<Data> {
        self.converter.read(bytes, &mut |json, value| {
            self.nulls.record_deserialized(topic, json, value);
            find_lost_zero_signs(topic, json, value, &mut self.zeros);
        })
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        let mut found = self.nulls.take();
        found.append(&mut self.zeros);
        found
    }
}
