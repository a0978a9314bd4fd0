//! `--key` finds the records of one key.

use ottla_cli::exit::Usage;
use ottla_wire::common::escape::shell_word;
use serde_json::Value;

use super::deserializer::Deserializer;
use crate::readable;
use crate::to_print::{DataFormat, PrintableRecord};

/// The key that `--key` searches for, and the state of the search.
pub(crate) struct KeySearch {
    text: String,
    /// The key's serialized bytes, assuming no schema.
    pub(super) bytes: Vec<u8>,
    /// The JSON values that a decoded key may equal: the argument as a string, or parsed as JSON.
    decoded: Vec<Value>,
    is_text: bool,
    /// Whether the key was found, or the user was told that it was not.
    is_settled: bool,
    has_met_binary_keys: bool,
}

impl KeySearch {
    pub(crate) fn new(text: &str, deserializer: Option<Deserializer>) -> Result<KeySearch, Usage> {
        let deserializer = deserializer.unwrap_or(Deserializer::String);
        let Some(bytes) = deserializer.bytes_of(text) else {
            let name = deserializer.name();
            return Err(Usage(format!(
                "--key '{text}' is not a valid value for {name}"
            )));
        };

        // A decoded key matches the text as a string, or as JSON if it is valid JSON.
        let mut decoded = vec![Value::from(text)];
        decoded.extend(serde_json::from_str::<Value>(text).ok());

        Ok(KeySearch {
            text: text.to_owned(),
            bytes,
            decoded,
            is_text: deserializer == Deserializer::String,
            is_settled: false,
            has_met_binary_keys: false,
        })
    }

    /// Returns whether a record has this key. `decoded` is the same record after decoding.
    pub(crate) fn matches(
        &mut self,
        record: &PrintableRecord<'_>,
        decoded: &PrintableRecord<'_>,
    ) -> bool {
        let Some((key, json)) = record.key.zip(decoded.key) else {
            return false;
        };

        let has_schema = decoded.shown[0] != DataFormat::Bytes;
        let is_match = key == self.bytes
            || (has_schema
                && serde_json::from_slice(json)
                    .is_ok_and(|key: Value| self.decoded.contains(&key)));

        // A match rules out the "key not found" hint.
        self.is_settled |= is_match;
        self.has_met_binary_keys =
            self.has_met_binary_keys || (!has_schema && readable::as_text(key).is_none());
        is_match
    }

    /// Returns the one-time "key not found" hint. `hashed` names the partitions chosen by key hash.
    pub(super) fn not_found(&mut self, hashed: Option<&str>, began_at_end: bool) -> Option<String> {
        if std::mem::replace(&mut self.is_settled, true) {
            return None;
        }

        let mut notice = format!("found no record with the key {}", shell_word(&self.text));
        if let Some(partitions) = hashed {
            notice += &format!(" in {partitions}; omit --partitioner to search all partitions");
        }
        if began_at_end {
            notice += "; only new records were read: add --from-beginning";
        } else if self.is_text && self.has_met_binary_keys {
            notice += "; some keys are not text: add --key-deserializer long or hex, or name their \
                       schema";
        }
        Some(notice)
    }
}
