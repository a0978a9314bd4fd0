//! The JSON of connectors, tasks and their statuses.
//!
//! Source: `org.apache.kafka.connect.runtime.rest.entities`.

use serde_json::{Map, Value, json};

use crate::config::hide_secrets;
use crate::herder::{ConnectorInfo, ConnectorStateInfo};
use crate::plugins::Plugins;
use crate::storage::Status;

pub(super) fn task_id(connector: &str, task: usize) -> Value {
    json!({"connector": connector, "task": task})
}

pub(super) fn connector(plugins: &Plugins, info: &ConnectorInfo) -> Value {
    let tasks: Vec<Value> = (0..info.task_count as usize).map(|task| task_id(&info.name, task)).collect();
    json!({"name": info.name, "config": hide_secrets(plugins, &info.config), "tasks": tasks, "type": info.kind})
}

pub(super) fn connector_status(info: &ConnectorStateInfo) -> Value {
    let tasks: Vec<Value> = info.tasks.iter().map(|(task, it)| status(Some(*task), it)).collect();
    json!({"name": info.name, "connector": status(None, &info.connector), "tasks": tasks, "type": info.kind})
}

/// Differs: Java has no `last_error`.
pub(super) fn status(task: Option<u32>, status: &Status) -> Value {
    let fields = [
        ("id", task.map(Value::from)),
        ("state", Some(json!(status.state.name()))),
        ("worker_id", Some(json!(status.worker_id))),
        ("trace", status.trace.as_deref().filter(|trace| !trace.is_empty()).map(Value::from)),
        ("version", Some(json!(status.version))),
        ("last_error", status.last_error.as_ref().map(|error| json!({"message": error.message, "timestamp": error.timestamp}))),
    ];
    Value::Object(fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect::<Map<_, _>>())
}
