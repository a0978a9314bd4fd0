//! Recognizes the subjects of `TopicRecordNameStrategy`, which are named `TOPIC-RECORD`.
//!
//! A subject's name alone cannot tell: `shop-money.proto` has nothing to do with the topic `shop`.
//! So its schema must define RECORD. That name never has a hyphen, or a writer of `shop` could
//! claim the subjects of `shop-eu`.

use ottla_schema::{SchemaType, names};
use serde_json::Value;

use crate::store::version::SchemaContent;

/// Returns the topic and the record name, if the subject's name can be one of that strategy.
pub(super) fn split(subject: &str) -> Option<(&str, &str)> {
    let (topic, record) = names::split(subject).1.rsplit_once('-')?;
    (!matches!(record, "key" | "value")).then_some((topic, record))
}

/// Returns whether a schema defines the record, message or title with this full name. It reads
/// only the names, because authorization must be cheap and cannot follow references.
pub(super) fn defines(content: &SchemaContent, record: &str) -> bool {
    if content.schema_type == SchemaType::Protobuf.name() {
        return defines_message(&content.text, record);
    }

    let schema: Value = serde_json::from_str(&content.text).unwrap_or_default();
    let is_in_namespace = record.rsplit_once('.').is_some_and(|(namespace, name)| {
        schema["namespace"] == namespace && schema["name"] == name
    });
    is_in_namespace || schema["name"] == record || schema["title"] == record
}

fn defines_message(text: &str, full_name: &str) -> bool {
    let words: Vec<&str> = text
        .split(|letter: char| letter.is_whitespace() || matches!(letter, ';' | '{' | '}'))
        .filter(|word| !word.is_empty())
        .collect();
    let declares = |keyword: &str, name: &str| words.windows(2).any(|pair| pair == [keyword, name]);

    // A nested message follows its parents, and those follow the package.
    let mut rest = full_name;
    while let Some((parent, message)) = rest.rsplit_once('.') {
        if !declares("message", message) {
            return false;
        }
        if declares("package", parent) {
            return true;
        }
        rest = parent;
    }
    declares("message", rest)
}
