//! The status of co-located services (`ottla serve --with`), for `ottla health`. It is JSON in a
//! tagged field of the DescribeLogDirs response, added only if the client requests the damage
//! report.

use serde_json::{Value, json};

use super::codec::{TaggedField, TaggedFields};

/// The tagged field number, following the damage report's tag.
const TAG: u32 = 10_001;

/// Follows the name in [`ServiceReport::failed`] if the connector restarts by itself.
pub const NEXT_ATTEMPT: &str = " (next attempt at ";

/// A persistent SQL query's state, as in `SHOW QUERIES`, or else [`DROPPING`]; and its ID.
pub type QueryFinding = [String; 2];
/// The query has recently dropped or skipped records.
pub const DROPPING: &str = "DROPPING";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Running,
    /// The process is running, but does not respond to the node.
    Silent,
    /// The service's process has exited and its replacement is not ready yet, or it is slow to
    /// start.
    Restarting,
    /// The node has not finished the service's first start, which has not failed or been slow yet.
    Starting,
}

const STATES: [(State, &str); 4] = [
    (State::Running, "running"),
    (State::Silent, "silent"),
    (State::Restarting, "restarting"),
    (State::Starting, "starting"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceReport {
    /// The service's name, as passed to `--with`.
    pub name: String,
    pub state: State,
    /// The number of times the process has exited since the service first became ready.
    pub ends: u64,
    /// The time (epoch milliseconds) and reason of the last exit.
    pub last_end: Option<(i64, String)>,
    /// The connectors that have failed or have a failed task.
    pub failed: Vec<String>,
    pub queries: Vec<QueryFinding>,
}

pub fn to_json(services: &[ServiceReport]) -> String {
    let entry = |service: &ServiceReport| {
        let state = STATES
            .iter()
            .find(|(state, _)| *state == service.state)
            .map(|(_, name)| *name);
        let (ended_ms, cause) = service.last_end.clone().unzip();
        json!({
            "name": service.name,
            "state": state,
            "ends": service.ends,
            "endedMs": ended_ms,
            "cause": cause,
            "failed": service.failed,
            "queries": service.queries,
        })
    };
    services.iter().map(entry).collect::<Value>().to_string()
}

pub fn from_json(text: &[u8]) -> Option<Vec<ServiceReport>> {
    let entry = |service: &Value| {
        Some(ServiceReport {
            name: service["name"].as_str()?.to_owned(),
            state: STATES.iter().find(|(_, name)| service["state"] == *name)?.0,
            ends: service["ends"].as_u64()?,
            last_end: service["endedMs"]
                .as_i64()
                .zip(service["cause"].as_str().map(str::to_owned)),
            failed: serde_json::from_value(service["failed"].clone()).unwrap_or_default(),
            queries: serde_json::from_value(service["queries"].clone()).unwrap_or_default(),
        })
    };
    serde_json::from_slice::<Value>(text)
        .ok()?
        .as_array()?
        .iter()
        .map(entry)
        .collect()
}

/// Adds the service reports as a tagged field, unless there are none.
pub fn add_to(fields: &mut TaggedFields, services: &[ServiceReport]) {
    if !services.is_empty() {
        fields.push(TaggedField {
            tag: TAG,
            data: to_json(services).into(),
        });
    }
}

pub fn from_fields(fields: &TaggedFields) -> Vec<ServiceReport> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == TAG)
        .and_then(|field| from_json(&field.data))
        .unwrap_or_default()
}
