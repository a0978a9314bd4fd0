//! Redacts secrets in the records of Connect's and SQL's internal topics.
//!
//! Invariant: filters see only redacted records, so they cannot probe for a secret.

use bytes::Bytes;
use ottla_cli::secret_text::HIDDEN;
use ottla_client_core::ConsumerRecord;
use ottla_connect_cli::{mask_url_passwords, without_stored_secrets};
use ottla_sql_language::{is_secret_name, mask_secrets};
use ottla_wire::common::topic_owner::TopicOwner;
use serde_json::Value;

use crate::problem::{Cause, Problem};

/// Redacts `value`, the member called `name`. Returns whether anything was changed.
pub(crate) fn redact(value: &mut Value, name: &str) -> bool {
    match value {
        Value::Object(members) => members.iter_mut().fold(false, |changed, (name, value)| {
            redact(value, name) | changed
        }),
        Value::Array(items) => items
            .iter_mut()
            .fold(false, |changed, item| redact(item, name) | changed),
        Value::String(text) => {
            let shown = match name {
                "statement" | "statementText" | "text" => mask_url_passwords(&mask_secrets(text)),
                // Match only dotted config names, not the `token` field that identifies a command.
                _ if name.contains('.') && is_secret_name(name) && !text.is_empty() => {
                    HIDDEN.to_owned()
                }
                _ => mask_url_passwords(text),
            };
            std::mem::replace(text, shown) != *text
        }
        _ => false,
    }
}

fn redact_json(json: &[u8]) -> Option<Bytes> {
    let mut value = serde_json::from_slice(json).ok()?;
    redact(&mut value, "").then(|| value.to_string().into())
}

/// Returns a record of `owner`'s topic without its secrets, or `None` if it has none.
pub(crate) fn hidden(owner: Option<TopicOwner>, record: &ConsumerRecord) -> Option<ConsumerRecord> {
    let key = record.key.as_deref().unwrap_or_default();
    let value = record.value.as_deref().unwrap_or_default();
    Some(match owner.filter(|owner| owner.has_secrets())? {
        TopicOwner::ConnectConfigs => ConsumerRecord {
            value: Some(without_stored_secrets(key, value)?.into()),
            ..record.clone()
        },
        TopicOwner::ConnectOffsets => ConsumerRecord {
            key: Some(redact_json(key)?),
            ..record.clone()
        },
        _ => ConsumerRecord {
            value: Some(redact_json(value)?),
            ..record.clone()
        },
    })
}

/// The error for copying a record with secrets, which would leak them or store their masks.
pub(crate) fn copy_denied(record: &ConsumerRecord) -> Problem {
    let place = format!("offset {} of partition {}", record.offset, record.partition);
    Cause::Denied
        .because(format!(
            "the record at {place} may have passwords, so the console does not copy it"
        ))
        .advise("use the command line; see 'ottla copy --help'")
}
