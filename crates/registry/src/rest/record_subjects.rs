//! Recognizes the subjects of `TopicRecordNameStrategy`, which are named `TOPIC-RECORD`.
//!
//! A subject's name alone cannot tell: `shop-money.proto` has nothing to do with the topic `shop`.
//! So its schema must define RECORD. That name never has a hyphen, or a writer of `shop` could
//! claim the subjects of `shop-eu`.

use ottla_schema::{SchemaType, names, protobuf};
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
        return protobuf::defines_message(&content.text, record);
    }

    let schema: Value = serde_json::from_str(&content.text).unwrap_or_default();
    let is_in_namespace = record.rsplit_once('.').is_some_and(|(namespace, name)| {
        schema["namespace"] == namespace && schema["name"] == name
    });
    is_in_namespace || schema["name"] == record || schema["title"] == record
}
