//! The queue of pending table snapshots with their progress, and its encoding in the offset.

use std::collections::BTreeMap;

use ottla_connect_api::{ConnectError, JsonMap, Result, SnapshotRequest};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::filter::TableId;

/// The queue's key in the offset. Its value is a JSON string, because offsets must be flat.
const OFFSET_KEY: &str = "incremental_snapshots";
const DEBEZIUM_OFFSET_KEY: &str = "incremental_snapshot_collections";
/// The size limit, so that the offset fits in a record even after JSON escaping.
const MAX_BYTES: usize = 400_000;

/// A row's sort key, as strings that the database's reader turns into SQL.
pub type Key = Vec<String>;

/// The next offset to read in each partition of the signal topic.
pub(super) type SignalOffsets = BTreeMap<i32, i64>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Queue {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) orders: Vec<SnapshotCommand>,
    /// Finished jobs are kept until the worker records them, or a new task would rerun them.
    pub(super) jobs: Vec<Job>,
    #[serde(rename = "paused")]
    pub(super) is_paused: bool,
    /// The consumed signal positions, kept until the signal topic's own offset is stored.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) signals: SignalOffsets,
}

/// A request or a signal whose tables have yet to be looked up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct SnapshotCommand {
    pub(super) id: String,
    pub(super) names: Vec<String>,
    pub(super) is_signal: bool,
    pub(super) conditions: Vec<Condition>,
    pub(super) surrogate_key: Option<String>,
    /// The table names in stop signals received after this command.
    pub(super) stopped: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Condition {
    pub(super) tables: String,
    pub(super) filter: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Job {
    pub(super) id: String,
    pub(super) name: String,
    /// The remaining (namespace, name) pairs. A partitioned table may have several.
    pub(super) parts: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) surrogate_key: Option<String>,
    pub(super) rows: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cursor: Option<Cursor>,
}

/// The read position in a job's current table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// The sort columns with types and collations. The keys are valid only for this order.
    pub(super) order: String,
    pub(super) after: Key,
    /// The maximum key when the snapshot started. Rows added later arrive through the stream.
    pub(super) last: Key,
}

impl SnapshotCommand {
    pub(super) fn request(&self) -> SnapshotRequest {
        SnapshotRequest {
            id: self.id.clone(),
            table: self.names.join(", "),
        }
    }
}

impl Job {
    pub(super) fn request(&self) -> SnapshotRequest {
        SnapshotRequest {
            id: self.id.clone(),
            table: self.name.clone(),
        }
    }

    pub(super) fn table(&self) -> Option<TableId> {
        self.parts
            .first()
            .map(|(namespace, name)| TableId::new(namespace, name))
    }

    pub(super) fn is_done(&self) -> bool {
        self.parts.is_empty()
    }
}

impl Queue {
    pub(super) fn from_offset(offset: &JsonMap) -> Result<Queue> {
        let unreadable = |key: &str| {
            ConnectError::config(format!(
                "{key} in the offset cannot be read: remove it to end those snapshots"
            ))
        };
        match (offset.get(OFFSET_KEY), offset.get(DEBEZIUM_OFFSET_KEY)) {
            (Some(own), _) => own
                .as_str()
                .and_then(|text| serde_json::from_str(text).ok())
                .ok_or_else(|| unreadable(OFFSET_KEY)),
            (None, Some(Json::String(text))) => {
                Queue::from_debezium_offset(text).ok_or_else(|| unreadable(DEBEZIUM_OFFSET_KEY))
            }
            _ => Ok(Queue::default()),
        }
    }

    /// Debezium's cursor is a serialized Java object, so its current table starts over.
    fn from_debezium_offset(text: &str) -> Option<Queue> {
        let mut queue = Queue::default();
        for (number, entry) in serde_json::from_str::<Vec<JsonMap>>(text)
            .ok()?
            .iter()
            .enumerate()
        {
            let field = |name: &str| {
                let text = entry
                    .get(&format!("{DEBEZIUM_OFFSET_KEY}_{name}"))?
                    .as_str();
                text.filter(|text| !text.is_empty()).map(str::to_owned)
            };
            let conditions = field("additional_condition").map(|filter| Condition {
                tables: ".*".to_owned(),
                filter,
            });

            queue.orders.push(SnapshotCommand {
                id: format!("debezium-{number:04}"),
                names: vec![field("id")?],
                is_signal: true,
                conditions: conditions.into_iter().collect(),
                surrogate_key: field("surrogate_key"),
                stopped: Vec::new(),
            });
        }

        Some(queue)
    }

    /// Serializes the queue as an offset entry, or returns `None` if it is empty.
    pub(super) fn to_entry(&self) -> Option<(String, Json)> {
        let is_empty = self.orders.is_empty() && self.jobs.is_empty() && self.signals.is_empty();
        (!is_empty).then(|| (OFFSET_KEY.to_owned(), self.text().into()))
    }

    fn text(&self) -> String {
        serde_json::to_string(self).expect("all keys are texts or numbers")
    }

    pub(super) fn check_size(&self) -> Result<(), String> {
        match self.text().len() > MAX_BYTES {
            true => Err("too many table snapshots are pending: request fewer at a time".to_owned()),
            false => Ok(()),
        }
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.orders.iter().any(|order| order.id == id) || self.jobs.iter().any(|job| job.id == id)
    }

    pub(super) fn has_work(&self) -> bool {
        !self.orders.is_empty() || self.jobs.iter().any(|job| !job.is_done())
    }

    pub(super) fn current(&mut self) -> Option<&mut Job> {
        self.jobs
            .iter_mut()
            .find(|job| !job.is_done())
            .filter(|_| !self.is_paused)
    }
}
