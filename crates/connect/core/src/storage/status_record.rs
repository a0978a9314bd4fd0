//! The records of the status topic, with Java's keys and JSON.
//!
//! Source: `KafkaStatusBackingStore`, `AbstractStatus`.
//!
//! Differs: a status has the field `last_error` after an error. Java ignores it.

use serde_json::{Value, json};

use super::job::Job;
use super::ledger_record::{Entry, EntryKey, Snapshot};
use super::log::KeyValue;

/// The last error or warning of a connector or task. It is kept after recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastError {
    pub message: String,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Unassigned,
    Running,
    Paused,
    Failed,
    Restarting,
    Stopped,
}

impl State {
    const ALL: [State; 6] = [
        State::Unassigned,
        State::Running,
        State::Paused,
        State::Failed,
        State::Restarting,
        State::Stopped,
    ];

    /// Returns the name used in the REST API and the status topic.
    pub fn name(self) -> &'static str {
        match self {
            State::Unassigned => "UNASSIGNED",
            State::Running => "RUNNING",
            State::Paused => "PAUSED",
            State::Failed => "FAILED",
            State::Restarting => "RESTARTING",
            State::Stopped => "STOPPED",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    pub trace: Option<String>,
    pub worker_id: String,
    /// The group's generation when the worker wrote this.
    pub generation: i32,
    pub version: Option<String>,
    pub last_error: Option<LastError>,
}

/// Which task first used a topic, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicFirstUse {
    pub task: u32,
    pub timestamp: i64,
}

/// A status topic record. A `None` value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatusRecord {
    Job(Job, Option<Status>),
    Topic {
        connector: String,
        topic: String,
        discovery: Option<TopicFirstUse>,
    },
    Entry(String, EntryKey, Option<Entry>),
    Snapshot(String, String, Option<Snapshot>),
}

impl StatusRecord {
    pub fn encode(&self) -> KeyValue {
        let (key, value) = match self {
            StatusRecord::Job(job, status) => (
                format!(
                    "status-{}-{job}",
                    if job.task.is_some() {
                        "task"
                    } else {
                        "connector"
                    }
                ),
                status.as_ref().map(to_json),
            ),
            StatusRecord::Topic {
                connector,
                topic,
                discovery,
            } => {
                let to_json = |TopicFirstUse { task, timestamp }| {
                    json!({
                        "topic": {
                            "name": topic,
                            "connector": connector,
                            "task": task,
                            "discoverTimestamp": timestamp,
                        },
                    })
                };
                (
                    format!("status-topic-{topic}:connector-{connector}"),
                    discovery.map(to_json),
                )
            }
            StatusRecord::Entry(
                connector,
                EntryKey {
                    table,
                    column,
                    kind,
                    task,
                },
                entry,
            ) => (
                format!("ledger-{}", json!([connector, table, column, kind, task])),
                entry.as_ref().map(Entry::to_json),
            ),
            StatusRecord::Snapshot(connector, id, snapshot) => (
                format!("snapshot-{}", json!([connector, id])),
                snapshot.as_ref().map(Snapshot::to_json),
            ),
        };

        (
            key.into_bytes(),
            value.map(|value| value.to_string().into_bytes()),
        )
    }

    /// Returns `None` for an unrecognized record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Option<StatusRecord> {
        let key = str::from_utf8(key).ok()?;
        let value: Option<Value> = value.map(serde_json::from_slice).transpose().ok()?;
        if let Some(names) = key.strip_prefix("ledger-") {
            let (connector, table, column, kind, task) = serde_json::from_str(names).ok()?;
            let entry = if let Some(value) = &value {
                Some(Entry::from_json(value)?)
            } else {
                None
            };

            return Some(StatusRecord::Entry(
                connector,
                EntryKey {
                    table,
                    column,
                    kind,
                    task,
                },
                entry,
            ));
        }

        if let Some(names) = key.strip_prefix("snapshot-") {
            let (connector, id) = serde_json::from_str(names).ok()?;
            let snapshot = if let Some(value) = &value {
                Some(Snapshot::from_json(value)?)
            } else {
                None
            };
            return Some(StatusRecord::Snapshot(connector, id, snapshot));
        }

        if let Some(names) = key.strip_prefix("status-topic-") {
            let (topic, connector) = names.split_once(":connector-")?;
            let discovery = match value.as_ref().map(|value| &value["topic"]) {
                Some(fields) => Some(TopicFirstUse {
                    task: fields["task"].as_u64()?.try_into().ok()?,
                    timestamp: fields["discoverTimestamp"].as_i64()?,
                }),
                None => None,
            };
            return Some(StatusRecord::Topic {
                connector: connector.to_owned(),
                topic: topic.to_owned(),
                discovery,
            });
        }

        let job = match key.strip_prefix("status-connector-") {
            Some(name) => Job::connector(name),
            None => Job::parse_task(key.strip_prefix("status-task-")?)?,
        };
        match value {
            Some(value) => Some(StatusRecord::Job(job, Some(from_json(&value)?))),
            None => Some(StatusRecord::Job(job, None)),
        }
    }
}

fn to_json(status: &Status) -> Value {
    let Status {
        state,
        trace,
        worker_id,
        generation,
        version,
        last_error,
    } = status;
    let mut json = json!({
        "state": state.name(),
        "trace": trace,
        "worker_id": worker_id,
        "generation": generation,
        "version": version,
    });
    if let Some(LastError { message, timestamp }) = last_error {
        json["last_error"] = json!({"message": message, "timestamp": timestamp});
    }
    json
}

fn from_json(json: &Value) -> Option<Status> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let last_error =
        text(&json["last_error"]["message"]).zip(json["last_error"]["timestamp"].as_i64());
    Some(Status {
        state: State::ALL
            .into_iter()
            .find(|state| json["state"] == state.name())?,
        trace: text(&json["trace"]),
        worker_id: text(&json["worker_id"])?,
        generation: json["generation"].as_i64()?.try_into().ok()?,
        version: text(&json["version"]),
        last_error: last_error.map(|(message, timestamp)| LastError { message, timestamp }),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::storage::ledger_record::{Occurrence, SnapshotState};

    #[test]
    fn records_have_the_bytes_that_java_writes() {
        for (key, value) in [
            (
                "status-connector-a-1",
                Some(
                    r#"{"state":"RUNNING","trace":null,"worker_id":"h:8083","generation":2,"version":"4.3.0"}"#,
                ),
            ),
            (
                "status-task-a-1-0",
                Some(
                    r#"{"state":"FAILED","trace":"a\n\tb","worker_id":"h:8083","generation":2,"version":null}"#,
                ),
            ),
            ("status-task-a-0", None),
            (
                "status-topic-t:connector-a",
                Some(
                    r#"{"topic":{"name":"t","connector":"a","task":0,"discoverTimestamp":1700000000000}}"#,
                ),
            ),
            ("status-topic-t:connector-a", None),
        ] {
            let bytes = (
                key.as_bytes().to_vec(),
                value.map(|value| value.as_bytes().to_vec()),
            );
            assert_eq!(
                StatusRecord::decode(&bytes.0, bytes.1.as_deref())
                    .expect(key)
                    .encode(),
                bytes
            );
        }
    }

    proptest! {
        #[test]
        fn any_name_and_error_round_trip(connector in "[a0-9:-]{0,8}|:connector-.{0,4}", task in prop::option::of(0..99_u32), text in ".{0,9}") {
            let (seen, note) = (Occurrence { offset: Some(text.clone()), timestamp: 1 }, Occurrence { offset: None, timestamp: 2 });
            let key = EntryKey { table: text.clone(), column: task.map(|_| text.clone()), kind: "a-b".to_owned(), task };
            let entry = Entry { problem: text.clone(), suggested_fix: text.clone(), count: u64::MAX, first: seen, last: note };
            let entry = StatusRecord::Entry(connector.clone(), key, task.map(|_| entry));
            let (state, error) = (SnapshotState::Failed, Some(text.clone()));
            let snapshot = Snapshot { table: text.clone(), state, rows: 3, error, timestamp: 4, is_signal: true };
            let snapshot = StatusRecord::Snapshot(connector.clone(), text.clone(), task.map(|_| snapshot));
            let last_error = Some(LastError { message: text.clone(), timestamp: 1 });
            let status = Status { state: State::Failed, trace: Some(text.clone()), worker_id: text, generation: -1, version: None, last_error };
            let topic = StatusRecord::Topic { connector: connector.clone(), topic: "t-1".to_owned(), discovery: None };
            for record in [StatusRecord::Job(Job { connector, task }, Some(status)), topic, entry, snapshot] {
                let (key, value) = record.encode();
                prop_assert_eq!(StatusRecord::decode(&key, value.as_deref()), Some(record));
            }
        }
    }
}
