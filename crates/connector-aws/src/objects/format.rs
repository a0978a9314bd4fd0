//! Turns records into the bytes of an object.

use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use ottla_connect_api::{Config, ConnectError, Data, Result, Value};
use ottla_connector_http::json;
use ottla_connector_http::keys::{Checked, problem};

use super::layout::simple_name;
use super::store::Content;

pub(super) struct Format {
    /// Only values that are written as they are have one.
    separator: Option<Vec<u8>>,
    has_numeric_decimals: bool,
    gzip: Option<Compression>,
    pub(super) extension: String,
}

impl Format {
    pub(super) fn new(config: &Config) -> Checked<Format> {
        let (separator, extension) = match simple_name(config.string("format.class")) {
            "JsonFormat" => (None, ".json"),
            "ByteArrayFormat" => {
                // Parsing would trim a line break away.
                let given = config.originals().get("format.bytearray.separator").map_or("\n", String::as_str);
                let separator = given.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t");
                (Some(separator.into_bytes()), config.string("format.bytearray.extension"))
            }
            _ => return Err(problem("format.class", "only JsonFormat and ByteArrayFormat are supported")),
        };
        let level = u32::try_from(config.integer("s3.compression.level")).map_or_else(|_| Compression::default(), Compression::new);
        let gzip = (config.string("s3.compression.type") == "gzip").then_some(level);
        Ok(Format {
            separator,
            has_numeric_decimals: config.string("json.decimal.format") == "NUMERIC",
            gzip,
            extension: format!("{extension}{}", if gzip.is_some() { ".gz" } else { "" }),
        })
    }

    pub(super) fn write(&self, data: &Data, out: &mut Vec<u8>) -> Result<()> {
        match (&self.separator, &data.value) {
            (None, _) => json::write(data, self.has_numeric_decimals, out)?,
            (Some(_), Value::Bytes(bytes)) => out.extend_from_slice(bytes),
            (Some(_), Value::String(text)) => out.extend_from_slice(text.as_bytes()),
            (Some(_), _) => return Err(ConnectError::config("ByteArrayFormat needs bytes: set value.converter to ByteArrayConverter")),
        }
        out.extend_from_slice(self.separator.as_deref().unwrap_or(b"\n"));
        Ok(())
    }

    pub(super) fn compressed(&self, content: Content) -> Content {
        match self.gzip {
            Some(level) => Box::new(GzEncoder::new(content, level)),
            None => content,
        }
    }

    pub(super) fn decompressed(&self, content: Content) -> Content {
        if self.gzip.is_some() { Box::new(GzDecoder::new(content)) } else { content }
    }
}
