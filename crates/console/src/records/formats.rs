//! The key and value formats of a request, named like the CLI's deserializers.

use ottla_record_tools::console_consumer::deserializer::Deserializer;

use crate::fields::Fields;
use crate::problem::Result;

/// `auto` uses the record's schema id if it has one, and otherwise guesses from the bytes.
const NAMES: [&str; 9] = ["auto", "text", "hex", "long", "integer", "short", "double", "float", "boolean"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Format(&'static str);

impl Format {
    pub(crate) const AUTO: Format = Format(NAMES[0]);
    pub(crate) const TEXT: Format = Format(NAMES[1]);
    pub(crate) const HEX: Format = Format(NAMES[2]);

    pub(crate) fn read(fields: &impl Fields, field: &str, default: Format) -> Result<Format> {
        if fields.value(field).is_null() { Ok(default) } else { fields.choice(field, &NAMES).map(Format) }
    }

    pub(crate) fn name(self) -> &'static str {
        self.0
    }

    /// Returns `None` for `auto`.
    pub(crate) fn deserializer(self) -> Option<Deserializer> {
        Deserializer::parse(if self == Format::TEXT { "string" } else { self.0 }, false)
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
        Ok(Formats { parts: [Format::read(fields, "keyFormat", all)?, Format::read(fields, "valueFormat", all)?], headers: all })
    }
}
