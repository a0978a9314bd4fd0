//! The JSON of connectors, tasks and their statuses.
//!
//! Source: `org.apache.kafka.connect.runtime.rest.entities`.

use ottla_connect_core::config::{WorkerConfig, config_for_display};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_core::storage::{Entry, EntryKey, Snapshot, Status};
use serde_json::{Map, Value, json};

use crate::herder::{ConnectorInfo, ConnectorStateInfo};

pub(super) fn task_id(connector: &str, task: usize) -> Value {
    json!({"connector": connector, "task": task})
}

pub(super) fn connector(worker: &WorkerConfig, plugins: &Plugins, info: &ConnectorInfo) -> Value {
    let tasks: Vec<Value> = (0..info.task_count as usize)
        .map(|task| task_id(&info.name, task))
        .collect();
    json!({
        "name": info.name,
        "config": config_for_display(worker, plugins, &info.config),
        "tasks": tasks,
        "type": info.kind,
    })
}

/// Differs: Java has no `ledger` and no `snapshots`. Both are left out while they are empty.
pub(super) fn connector_status(info: &ConnectorStateInfo) -> Value {
    let tasks: Vec<Value> = info
        .tasks
        .iter()
        .map(|(task, task_status)| status(Some(*task), task_status))
        .collect();
    let mut json = json!({
        "name": info.name,
        "connector": status(None, &info.connector),
        "tasks": tasks,
        "type": info.kind,
    });

    if !info.ledger.is_empty() {
        json["connector"]["ledger"] = info
            .ledger
            .iter()
            .map(|(key, entry)| ledger_entry_json(key, entry))
            .collect();
    }

    if !info.snapshots.is_empty() {
        json["snapshots"] = info
            .snapshots
            .iter()
            .map(|(id, progress)| snapshot(id, progress))
            .collect();
    }

    json
}

fn ledger_entry_json(key: &EntryKey, entry: &Entry) -> Value {
    let place = key.column.as_ref().map_or_else(
        || key.table.clone(),
        |column| format!("{}.{column}", key.table),
    );
    let message = format!("{place}: {}; {}", entry.problem, entry.suggested_fix);
    let mut json = merge_objects(
        json!({"message": message, "table": key.table, "column": key.column}),
        entry.to_json(),
    );
    (json["count"], json["kind"]) = (entry.cases().into(), json!(key.kind));
    json
}

pub(super) fn snapshot(id: &str, snapshot: &Snapshot) -> Value {
    merge_objects(json!({"id": id}), snapshot.to_json())
}

fn merge_objects(mut front: Value, back: Value) -> Value {
    if let (Value::Object(front), Value::Object(back)) = (&mut front, back) {
        front.extend(back);
    }
    front
}

/// Differs: Java has no `last_error`.
pub(super) fn status(task: Option<u32>, status: &Status) -> Value {
    let fields = [
        ("id", task.map(Value::from)),
        ("state", Some(json!(status.state.name()))),
        ("worker_id", Some(json!(status.worker_id))),
        (
            "trace",
            status
                .trace
                .as_deref()
                .filter(|trace| !trace.is_empty())
                .map(Value::from),
        ),
        ("version", Some(json!(status.version))),
        (
            "last_error",
            status
                .last_error
                .as_ref()
                .map(|error| json!({"message": error.message, "timestamp": error.timestamp})),
        ),
    ];

    Value::Object(
        fields
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect::<Map<_, _>>(),
    )
}
