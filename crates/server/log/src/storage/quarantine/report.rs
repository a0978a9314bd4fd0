//! How tools list and purge a broker's quarantine: JSON in a tagged field, which Apache Kafka and
//! earlier releases ignore.
//!
//! | Request | Its field | The response's field |
//! |---|---|---|
//! | DescribeLogDirs | `null` | the entries |
//! | AlterReplicaLogDirs | the paths of the entries to delete | an error for each that was not deleted |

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
    serde_json::from_slice(
        &fields
            .as_slice()
            .iter()
            .find(|field| field.tag == QUARANTINE_TAG)?
            .data,
    )
    .ok()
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
        let ReportedEntry {
            path,
            topic,
            partition,
            kind,
            bytes,
            expires_at_ms,
            note,
        } = self;
        json!({"path": path, "topic": topic, "partition": partition, "kind": kind, "bytes": bytes, "expiresAtMs": expires_at_ms, "note": note})
    }

    /// Parses the entries in a response. Returns `None` if the broker sent no list.
    pub fn from_fields(fields: &TaggedFields) -> Option<Vec<ReportedEntry>> {
        let entry = |it: &Value| {
            let [path, topic, kind, note] =
                ["path", "topic", "kind", "note"].map(|name| it[name].as_str().map(str::to_owned));
            let partition = it["partition"].as_i64()?;
            let bytes = it["bytes"].as_u64()?;
            let expires_at_ms = it["expiresAtMs"].as_i64();
            Some(ReportedEntry {
                path: path?,
                topic: topic?,
                partition,
                kind: kind?,
                bytes,
                expires_at_ms,
                note: note?,
            })
        };
        field(fields)?.as_array()?.iter().map(entry).collect()
    }
}
