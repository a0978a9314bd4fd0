//! Debezium's placeholder for an unchanged TOAST value in a PostgreSQL update.
//!
//! Source: `UnchangedToastedPlaceholder`.

use md5::{Digest, Md5};
use ottla_connect_api::{Config, ConfigKey, ConfigType, Value};

use crate::hex;

const NAME: &str = "unavailable.value.placeholder";

#[derive(Clone, Debug)]
pub struct Placeholder {
    bytes: Vec<u8>,
    text: String,
    uuid: String,
    hstore: String,
}

impl Placeholder {
    /// The sink's config key, with the same name and default as the source's.
    pub const KEY: ConfigKey = ConfigKey::new(
        NAME,
        ConfigType::String,
        "What the source sends for a large value that has not changed.",
    )
    .default("__debezium_unavailable_value")
    .check(|text| match Placeholder::parse(text) {
        Some(placeholder) if !placeholder.bytes.is_empty() => Ok(()),
        _ => Err("write a text, or hex: and pairs of digits".to_owned()),
    });

    /// The repair advice for a value that a sink has neither received nor stored.
    pub const FIX_HINT: &str = "give the source's table REPLICA IDENTITY FULL, and read it again \
                                with ottla connect snapshot on the source connector";

    pub fn new(config: &Config) -> Placeholder {
        Placeholder::parse(config.string(NAME))
            .unwrap_or_else(|| Placeholder::from_bytes(Vec::new()))
    }

    /// Parses a literal string, or `hex:` followed by hex bytes.
    pub fn parse(text: &str) -> Option<Placeholder> {
        text.strip_prefix("hex:")
            .map_or_else(|| Some(text.into()), hex::decode)
            .map(Placeholder::from_bytes)
    }

    pub fn from_bytes(bytes: Vec<u8>) -> Placeholder {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let quoted = serde_json::Value::from(text.as_str()).to_string();
        Placeholder {
            uuid: name_uuid(&bytes),
            hstore: format!("{{{quoted}:{quoted}}}"),
            bytes,
            text,
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the placeholder element of a UUID array.
    pub fn uuid(&self) -> &str {
        &self.uuid
    }

    pub fn matches(&self, value: &Value) -> bool {
        match value {
            // An empty placeholder would match every empty value.
            _ if self.bytes.is_empty() => false,
            Value::Array(items) => {
                // In an integer array, the placeholder is its bytes as signed Java values.
                let numbers = self
                    .bytes
                    .iter()
                    .map(|byte| Some(i64::from(byte.cast_signed())));
                let is_single_match = match &items[..] {
                    [only] => self.matches_item(only) || only.as_str() == Some(&self.uuid),
                    _ => false,
                };
                is_single_match || items.iter().map(Value::as_i64).eq(numbers)
            }
            _ => self.matches_item(value),
        }
    }

    fn matches_item(&self, value: &Value) -> bool {
        match value {
            Value::String(text) => *text == self.text || *text == self.hstore,
            Value::Bytes(bytes) => *bytes == self.bytes,
            Value::Map(entries) => {
                matches!(&entries[..], [(key, _)] if key.as_str() == Some(&self.text))
            }
            _ => false,
        }
    }
}

/// Java's `UUID.nameUUIDFromBytes`.
fn name_uuid(bytes: &[u8]) -> String {
    let bits = u128::from_be_bytes(Md5::digest(bytes).into()) & !(0xf << 76 | 0x3 << 62)
        | (0x3 << 76 | 0x2 << 62);
    let hex = format!("{bits:032x}");
    [
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..],
    ]
    .join("-")
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ConfigDef, Properties};

    use super::*;

    fn placeholder(text: Option<&str>) -> Option<Placeholder> {
        let properties: Properties = text
            .map(|text| (NAME.to_owned(), text.to_owned()))
            .into_iter()
            .collect();
        ConfigDef::new(&[Placeholder::KEY])
            .parse(&properties)
            .ok()
            .map(|config| Placeholder::new(&config))
    }

    #[test]
    fn the_placeholder_is_recognized_in_each_type() {
        let own = placeholder(Some("hex:3fc3a9")).unwrap();
        let forms = [
            "?é".into(),
            r#"{"?é":"?é"}"#.into(),
            Value::Bytes("?é".into()),
            Value::Map(vec![("?é".into(), "?é".into())]),
            Value::Array(vec!["?é".into()]),
            Value::Array(vec![63.into(), (-61).into(), (-87).into()]),
        ];

        let usual = placeholder(None).unwrap();
        assert!(
            forms
                .iter()
                .all(|form| own.matches(form) && !usual.matches(form))
        );
        assert!(usual.matches(&Value::Array(vec![
            "b68a35a7-17ad-35b3-af2a-ae46edb4545a".into()
        ])));
        assert!(
            !usual.matches(&Value::Array(Vec::new()))
                && !Placeholder::from_bytes(Vec::new()).matches(&"".into())
        );
        assert!(placeholder(Some("")).is_none() && placeholder(Some("hex:1")).is_none());
    }
}
