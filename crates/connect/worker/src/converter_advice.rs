//! Suggests the converter that fits a key or value which the configured one has rejected.
//!
//! Skipping such a record would lose data, because a wrong converter rejects every record.

use ottla_connect_api::RecordHeader;
use serde_json::Value;

/// The registry's converters, by the schema type that an error of one of them names.
const REGISTRY_CONVERTERS: [(&str, &str); 3] = [
    ("the schema type is AVRO", "AvroConverter"),
    ("the schema type is PROTOBUF", "ProtobufConverter"),
    ("the schema type is JSON", "JsonSchemaConverter"),
];

/// A key or value, and how its converter has failed.
pub(super) struct Rejected<'a> {
    /// `key` or `value`.
    pub(super) part: &'a str,
    pub(super) bytes: &'a [u8],
    pub(super) headers: &'a [RecordHeader],
    pub(super) class: &'a str,
    pub(super) error: &'a str,
}

impl Rejected<'_> {
    /// Returns `None` if the converter fits the format, so that the record itself is bad.
    pub(super) fn advice(&self) -> Option<String> {
        let part = self.part;
        let (format, converter) = self.fitting_converter()?;

        Some(format!(
            "The {part} looks like {format}. If all {part}s do, set {part}.converter={converter}. "
        ))
    }

    /// Returns the name of the format, and its converter with the settings that it needs.
    fn fitting_converter(&self) -> Option<(&'static str, String)> {
        let Rejected { part, bytes, .. } = *self;
        if let Some(payload) = self.registry_payload() {
            let converter = self.registry_converter(payload)?;
            return Some(("data with a registered schema", converter));
        }

        let json = serde_json::from_slice::<Value>(bytes).unwrap_or_default();
        if json.is_object() || json.is_array() {
            let has_envelope = json.as_object().is_some_and(|members| {
                members.len() == 2
                    && members.contains_key("schema")
                    && members.contains_key("payload")
            });
            let format = match has_envelope {
                true if self.class.ends_with("JsonConverter") => return None,
                true => "JSON with a schema envelope",
                false => "JSON without a schema envelope",
            };
            let converter =
                format!("JsonConverter and {part}.converter.schemas.enable={has_envelope}");
            return Some((format, converter));
        }

        let is_binary = |byte: &u8| byte.is_ascii_control() && !b"\t\n\r\x1b".contains(byte);
        let is_text = str::from_utf8(bytes).is_ok() && !bytes.iter().any(is_binary);
        let (format, converter) = match bytes.len() {
            // This is broken JSON, which another converter would only pass on.
            _ if bytes.starts_with(b"{\"") => return None,
            0 => return None,
            _ if is_text => ("plain text", "StringConverter"),
            4 => ("a number of 4 bytes", "IntegerConverter, or FloatConverter"),
            8 => ("a number of 8 bytes", "LongConverter, or DoubleConverter"),
            _ => ("binary data", "ByteArrayConverter"),
        };
        Some((format, converter.to_owned()))
    }

    /// Returns the data after the schema id, if there is an id in a header or in the first bytes.
    fn registry_payload(&self) -> Option<&[u8]> {
        let id_header = format!("__{}_schema_id", self.part);
        if self.headers.iter().any(|header| header.key == id_header) {
            return Some(self.bytes);
        }

        // A long also begins with zeros. A time in milliseconds would have an id above 65,535.
        match self.bytes {
            [0, 0, 0, 0, 0, ..] => None,
            [0, 0, 0, _, _, payload @ ..] => Some(payload),
            [0, _, _, _, _, payload @ ..] if payload.len() != 3 => Some(payload),
            _ => None,
        }
    }

    /// Only the registry knows a schema's type. So unless the error names it, this is a guess.
    fn registry_converter(&self, payload: &[u8]) -> Option<String> {
        if self.class.starts_with("io.confluent.") {
            let named = REGISTRY_CONVERTERS
                .iter()
                .find(|(phrase, _)| self.error.contains(phrase));
            return named.map(|(_, converter)| (*converter).to_owned());
        }

        let converter = match payload {
            [b'{', b'"', ..] => "JsonSchemaConverter",
            // The index of the first message, and the tag of its first field.
            [0, 0x08 | 0x0a, ..] => "ProtobufConverter (AvroConverter for an Avro schema)",
            _ => "AvroConverter (ProtobufConverter for a Protobuf schema)",
        };
        Some(format!(
            "{converter} and {}.converter.schema.registry.url",
            self.part
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
    const AVRO: &str = "io.confluent.connect.avro.AvroConverter";

    fn converter(class: &str, error: &str, bytes: &[u8]) -> Option<String> {
        let rejected = Rejected {
            part: "value",
            bytes,
            headers: &[],
            class,
            error,
        };
        let (_, converter) = rejected.fitting_converter()?;
        converter.split([' ', ',']).next().map(str::to_owned)
    }

    #[test]
    fn each_format_has_its_converter() {
        for (bytes, expected) in [
            (&b"[INFO] started"[..], "StringConverter"),
            (b"1234", "StringConverter"),
            (b"{\"id\": 1}", "JsonConverter"),
            (b"\0\0\0\0\x07\x02a", "AvroConverter"),
            (b"\0\0\0\0\x07\x04ab", "AvroConverter"),
            (b"\0\0\x01\x86\xa1\x02a", "AvroConverter"),
            (b"\0\0\0\0\x07\0\x0a\x01a", "ProtobufConverter"),
            (b"\0\0\0\0\x07{\"id\":1}", "JsonSchemaConverter"),
            (&7_i32.to_be_bytes(), "IntegerConverter"),
            (&7_i64.to_be_bytes(), "LongConverter"),
            (&1_700_000_000_000_i64.to_be_bytes(), "LongConverter"),
            (b"\x89PNG\r\n", "ByteArrayConverter"),
        ] {
            let found = converter(JSON, "", bytes);
            assert_eq!(found.as_deref(), Some(expected), "{bytes:?}");
        }
    }

    #[test]
    fn a_bad_record_in_the_right_format_gets_no_advice() {
        for (class, bytes) in [
            (JSON, &b"{\"id\": "[..]),
            (
                JSON,
                b"{\"schema\": {\"type\": \"int8\"}, \"payload\": \"a\"}",
            ),
            (AVRO, b"\0\0\0\0\x07\xff"),
        ] {
            assert_eq!(converter(class, "it is cut", bytes), None, "{bytes:?}");
        }
    }
}
