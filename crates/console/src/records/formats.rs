//! The key and value formats of a request, named like the CLI's deserializers.

use ottla_record_tools::console_consumer::deserializer::Deserializer;
use ottla_record_tools::formats::{ChosenSchema, PartFormat};
use serde_json::Value;

use super::schema_file::read_schema_file;
use crate::fields::Fields;
use crate::problem::Result;

/// The deserializers that the pages offer, and two other formats. `auto` uses the record's schema
/// id if it has one, and `avro` needs a schema file.
const NAMES: [&str; 12] = [
    "auto", "text", "hex", "protobuf", "avro", "msgpack", "long", "integer", "short", "double",
    "float", "boolean",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Format(&'static str);

impl Format {
    pub(crate) const AUTO: Format = Format(NAMES[0]);
    pub(crate) const TEXT: Format = Format(NAMES[1]);
    pub(crate) const HEX: Format = Format(NAMES[2]);
    pub(crate) const PROTOBUF: Format = Format(NAMES[3]);
    const AVRO: Format = Format(NAMES[4]);
    const MESSAGE_PACK: Format = Format(NAMES[5]);

    pub(crate) fn read(fields: &impl Fields, field: &str, default: Format) -> Result<Format> {
        if fields.value(field).is_null() {
            Ok(default)
        } else {
            fields.choice(field, &NAMES).map(Format)
        }
    }

    pub(crate) fn name(self) -> &'static str {
        self.0
    }

    /// Returns whether records are shown as JSON from which their bytes cannot be restored.
    pub(crate) fn is_structured(self) -> bool {
        matches!(self, Format::PROTOBUF | Format::AVRO | Format::MESSAGE_PACK)
    }

    /// Returns `None` for `auto` and `avro`.
    pub(crate) fn deserializer(self) -> Option<Deserializer> {
        Deserializer::parse(self.0, false)
    }

    /// Returns how to decode records, with the request's schema file if this format takes one.
    pub(crate) fn with_file(self, file: &Value) -> Result<PartFormat> {
        let schema = read_schema_file(file)?
            .filter(|_| matches!(self, Format::PROTOBUF | Format::AVRO))
            .map(|(schema, message)| ChosenSchema::new(schema, message))
            .transpose()?;

        Ok(PartFormat {
            deserializer: self.deserializer().filter(|_| schema.is_none()),
            schema,
            keeps_bytes: matches!(self, Format::TEXT | Format::HEX),
        })
    }

    /// Encodes a string in this format. White space is significant only in text.
    pub(crate) fn bytes_of(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Format::AUTO | Format::TEXT => Some(text.into()),
            Format::HEX => Deserializer::Hex.bytes_of(&text.split_whitespace().collect::<String>()),
            _ => self.deserializer()?.bytes_of(text.trim()),
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Formats {
    /// The key format and the value format.
    pub(crate) parts: [Format; 2],
    pub(crate) headers: Format,
    /// Whether `auto` may show binary data as what it seems to be. Only the pages ask for that.
    pub(crate) guesses: bool,
}

impl Formats {
    /// Reads the formats from a request. Its `format` field is the default for all parts.
    pub(crate) fn read(fields: &impl Fields) -> Result<Formats> {
        let all = Format(fields.choice("format", &NAMES[..3])?);
        Ok(Formats {
            parts: [
                Format::read(fields, "keyFormat", all)?,
                Format::read(fields, "valueFormat", all)?,
            ],
            headers: all,
            guesses: *fields.value("guesses") == true,
        })
    }
}
