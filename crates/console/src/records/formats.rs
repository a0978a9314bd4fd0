//! The key and value formats of a request, named like the CLI's deserializers.

use std::sync::Arc;

use ottla_record_tools::console_consumer::deserializer::Deserializer;
use ottla_schema::protobuf::outline::all_messages;
use ottla_schema::{Schema, SchemaType, Strictness};
use serde_json::Value;

use crate::fields::Fields;
use crate::problem::{Cause, Result};

/// `auto` uses the record's schema id if it has one, and otherwise guesses from the bytes.
const NAMES: [&str; 10] = [
    "auto", "text", "hex", "protobuf", "long", "integer", "short", "double", "float", "boolean",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Format(&'static str);

impl Format {
    pub(crate) const AUTO: Format = Format(NAMES[0]);
    pub(crate) const TEXT: Format = Format(NAMES[1]);
    pub(crate) const HEX: Format = Format(NAMES[2]);
    pub(crate) const PROTOBUF: Format = Format(NAMES[3]);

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

    /// Returns `None` for `auto` and `protobuf`.
    pub(crate) fn deserializer(self) -> Option<Deserializer> {
        Deserializer::parse(
            if self == Format::TEXT {
                "string"
            } else {
                self.0
            },
            false,
        )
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
        })
    }
}

/// Parses the text of a .proto file in a request, and returns it with the chosen message.
pub(crate) fn read_proto(proto: &Value) -> Result<Option<(Arc<dyn Schema>, String)>> {
    let Some(text) = proto.maybe_text("text")? else {
        return Ok(None);
    };
    let schema = ottla_schema::parse(
        SchemaType::Protobuf,
        text.trim_start_matches('\u{feff}'),
        &[],
        Strictness::New,
    );
    let schema = schema.map_err(|error| {
        Cause::Invalid.because(format!("the .proto file is not valid: {error}"))
    })?;
    let top_level_names: Vec<String> = all_messages(&*schema)
        .into_iter()
        .filter(|(path, _)| path.len() == 1)
        .map(|(_, name)| name)
        .collect();

    match (proto.maybe_name("message")?, &top_level_names[..]) {
        (Some(name), _) => Ok(Some((schema, name.to_owned()))),
        (None, [only]) => Ok(Some((schema, only.clone()))),
        (None, []) => Err(Cause::Invalid.because("the .proto file has no message")),
        _ => Err(Cause::Invalid
            .because("the .proto file has several messages")
            .advise(format!("choose one of {}", top_level_names.join(", ")))),
    }
}
