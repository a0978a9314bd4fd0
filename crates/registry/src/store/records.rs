//! The keys and values of the topic `_schemas`, byte for byte as Confluent's registry writes them.

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_schema::fields::{Fields, object_without_empty};
use ottla_schema::identity::Guid;
use ottla_schema::names;
use serde_json::{Value, json};

use super::config::{Config, Mode, STORED_LEVEL_KEY};
use super::version::{SchemaContent, Version};

const TENANT: &str = "default";

/// A record key. A scope is a subject or a context, and "" is the top level.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Schema {
        subject: String,
        version: i32,
    },
    Config {
        scope: String,
    },
    Mode {
        scope: String,
    },
    /// Soft-deletes a subject's versions, up to the version number in the record's value.
    DeleteSubject {
        subject: String,
    },
    /// Removes the soft-deleted versions in a scope.
    ClearSubject {
        scope: String,
    },
    Context {
        context: String,
    },
    /// Preserves a context's highest id after compaction removes its schema. It is a NOOP key with
    /// an extra field, so Confluent ignores it, and other NOOPs do not compact it away.
    HighestId {
        context: String,
    },
    Noop,
}

impl Key {
    pub(super) fn from_json(key: &Value) -> Result<Key, String> {
        let fields = Fields::from_value(key, "the key")?;
        let required = |name: &str| {
            fields
                .text(name)?
                .ok_or_else(|| format!("the key has no '{name}'"))
        };
        let subject = || required("subject").map(|subject| names::normalize(&subject));

        // A missing or null subject means the top level. Confluent treats "" as a different scope.
        let scope = || match fields.get("subject") {
            None => Ok(String::new()),
            Some(_) => Some(subject()?)
                .filter(|scope| !scope.is_empty())
                .ok_or_else(|| "the key's subject is empty".to_owned()),
        };

        Ok(match required("keytype")?.as_str() {
            "SCHEMA" => match (fields.int("magic")?.unwrap_or(1), fields.int("version")?) {
                (0 | 1, Some(version)) => Key::Schema {
                    subject: subject()?,
                    version,
                },
                (_, None) => return Err("the key has no 'version'".to_owned()),
                (magic, _) => {
                    return Err(format!(
                        "the key's magic is {magic}, and only 0 and 1 are known"
                    ));
                }
            },
            "CONFIG" => Key::Config { scope: scope()? },
            "MODE" => Key::Mode { scope: scope()? },
            "DELETE_SUBJECT" => Key::DeleteSubject {
                subject: subject()?,
            },
            "CLEAR_SUBJECT" => Key::ClearSubject { scope: scope()? },
            "CONTEXT" => Key::Context {
                context: required("context")?,
            },
            "NOOP" => fields
                .text("highestIdOf")?
                .map_or(Key::Noop, |context| Key::HighestId { context }),
            other => return Err(format!("the key type {other:?} is not supported")),
        })
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let quoted = |text: &str| Value::from(text).to_string();
        let scoped = |key_type: &str, scope: &str| {
            let subject = if scope.is_empty() {
                String::new()
            } else {
                format!(r#""subject":{},"#, quoted(scope))
            };
            format!(r#"{{"keytype":"{key_type}",{subject}"magic":0}}"#)
        };

        to_bytes(match self {
            Key::Schema { subject, version } => {
                format!(
                    r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                    quoted(subject)
                )
            }
            Key::Config { scope } => scoped("CONFIG", scope),
            Key::Mode { scope } => scoped("MODE", scope),
            Key::DeleteSubject { subject } => format!(
                r#"{{"keytype":"DELETE_SUBJECT","subject":{},"magic":0}}"#,
                quoted(subject)
            ),
            Key::ClearSubject { scope } => scoped("CLEAR_SUBJECT", scope),
            Key::Context { context } => format!(
                r#"{{"keytype":"CONTEXT","tenant":"{TENANT}","context":{},"magic":0}}"#,
                quoted(context)
            ),
            Key::HighestId { context } => format!(
                r#"{{"keytype":"NOOP","magic":0,"highestIdOf":{}}}"#,
                quoted(context)
            ),
            Key::Noop => r#"{"keytype":"NOOP","magic":0}"#.to_owned(),
        })
    }
}

/// Encodes JSON, escaping characters above U+FFFF like Jackson, so key bytes match for compaction.
fn to_bytes(json: String) -> Vec<u8> {
    if json.is_ascii() {
        return json.into_bytes();
    }
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        match letter.encode_utf16(&mut [0; 2]) {
            [high, low] => escaped.push_str(&format!("\\u{high:04X}\\u{low:04X}")),
            _ => escaped.push(letter),
        }
    }
    escaped.into_bytes()
}

fn value(fields: Vec<(&str, Value)>) -> Vec<u8> {
    to_bytes(object_without_empty(fields).to_string())
}

pub(crate) fn schema_value(version: &Version) -> Vec<u8> {
    // Store the hash only if it cannot be recomputed, as when Confluent encrypted the metadata.
    let md5 =
        (version.guid != version.content.guid()).then(|| BASE64_STANDARD.encode(version.guid.0));
    let mut fields = vec![
        ("subject", json!(*version.subject)),
        ("version", json!(version.number)),
        ("id", json!(version.id)),
        ("md5", json!(md5)),
    ];
    fields.extend(version.content.to_fields());
    fields.push(("deleted", json!(version.deleted)));
    value(fields)
}

pub(crate) fn config_value(scope: &str, config: &Config) -> Vec<u8> {
    value(
        [
            vec![("subject", json!(scope))],
            config.to_fields(STORED_LEVEL_KEY),
        ]
        .concat(),
    )
}

pub(crate) fn mode_value(scope: &str, mode: Mode) -> Vec<u8> {
    value(vec![
        ("subject", json!(scope)),
        ("mode", json!(mode.name())),
    ])
}

pub(crate) fn delete_subject_value(subject: &str, up_to: i32) -> Vec<u8> {
    value(vec![("subject", json!(subject)), ("version", json!(up_to))])
}

pub(crate) fn context_value(context: &str) -> Vec<u8> {
    value(vec![("tenant", json!(TENANT)), ("context", json!(context))])
}

pub(crate) fn highest_id_value(id: i32) -> Vec<u8> {
    value(vec![("id", json!(id))])
}

pub(super) fn read_version(
    subject: &str,
    number: i32,
    fields: Fields<'_>,
    timestamp: i64,
) -> Result<Version, String> {
    let content = SchemaContent::from_json(fields)?;
    if content.text.is_empty() {
        return Err("the value has no 'schema'".to_owned());
    }
    let stored_guid = fields
        .text("md5")?
        .and_then(|md5| BASE64_STANDARD.decode(md5).ok()?.try_into().ok())
        .map(Guid);
    Ok(Version {
        subject: subject.into(),
        number,
        id: fields.int("id")?.ok_or("the value has no 'id'")?,
        guid: stored_guid.unwrap_or_else(|| content.guid()),
        content: Arc::new(content),
        deleted: fields.flag("deleted")?.unwrap_or_default(),
        timestamp: Some(timestamp),
        shape: OnceLock::new(),
    })
}

/// Extracts the highest id from a possibly truncated or invalid value. `id` fields inside the
/// schema text never match, because their quotes are escaped.
pub(super) fn salvage_id(value: &[u8]) -> Option<i32> {
    let id = |rest: &str| {
        let digits = rest
            .trim_start()
            .strip_prefix(':')?
            .trim_start()
            .trim_start_matches('"');
        digits
            .split(|letter: char| !letter.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    };
    String::from_utf8_lossy(value)
        .split("\"id\"")
        .skip(1)
        .filter_map(id)
        .max()
}
