//! How tools list and purge a broker's quarantine: JSON in a tagged field, which Apache Kafka and
//! earlier releases ignore.
//!
//! | Request | Its field | The response's field |
//! |---|---|---|
//! | DescribeLogDirs | `null` | the entries |
//! | AlterReplicaLogDirs | the paths of the entries to delete | an error for each that stays |

use ottla_wire::protocol::codec::{TaggedField, TaggedFields};
pub use serde_json::Value;
use serde_json::json;

const QUARANTINE_TAG: u32 = 10_003;

pub fn add_field(fields: &mut TaggedFields, value: &Value) {
    fields.push(TaggedField {
        tag: QUARANTINE_TAG,
        data: value.to_string().into(),
    });
}

pub fn field(fields: &TaggedFields) -> Option<Value> {
    let field = fields
        .as_slice()
        .iter()
        .find(|field| field.tag == QUARANTINE_TAG)?;
    serde_json::from_slice(&field.data).ok()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedEntry {
    /// The absolute path of the entry's directory.
    pub path: String,
    pub topic: String,
    pub partition: i64,
    /// `stray`, `damaged` or `truncated`.
    pub kind: String,
    pub bytes: u64,
    pub expires_at_ms: Option<i64>,
    /// Why the entry is kept, or empty.
    pub note: String,
}

impl ReportedEntry {
    pub fn to_json(&self) -> Value {
        json!({
            "path": self.path,
            "topic": self.topic,
            "partition": self.partition,
            "kind": self.kind,
            "bytes": self.bytes,
            "expiresAtMs": self.expires_at_ms,
            "note": self.note,
        })
    }

    /// Parses the entries in a response. Returns `None` if the broker sent no list.
    pub fn from_fields(fields: &TaggedFields) -> Option<Vec<ReportedEntry>> {
        let parse = |json: &Value| {
            let text = |name: &str| json[name].as_str().map(str::to_owned);
            Some(ReportedEntry {
                path: text("path")?,
                topic: text("topic")?,
                partition: json["partition"].as_i64()?,
                kind: text("kind")?,
                bytes: json["bytes"].as_u64()?,
                expires_at_ms: json["expiresAtMs"].as_i64(),
                note: text("note")?,
            })
        };
        field(fields)?.as_array()?.iter().map(parse).collect()
    }
}
