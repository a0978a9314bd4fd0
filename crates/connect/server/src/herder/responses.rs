//! The herder's response types for connectors and tasks.
//!
//! Source: `org.apache.kafka.connect.runtime.rest.entities`.

use std::collections::BTreeMap;

use ottla_connect_api::Properties;
use ottla_connect_core::storage::{Entry, EntryKey, Snapshot, Status};

/// The config is unmodified: references are unresolved and passwords are unmasked.
#[derive(Clone, Debug)]
pub(crate) struct ConnectorInfo {
    pub(crate) name: String,
    pub(crate) config: Properties,
    pub(crate) task_count: u32,
    /// `source`, `sink` or `unknown`.
    pub(crate) kind: &'static str,
}

#[derive(Clone, Debug)]
pub(crate) struct ConnectorStateInfo {
    pub(crate) name: String,
    pub(crate) connector: Status,
    /// Sorted by task number.
    pub(crate) tasks: Vec<(u32, Status)>,
    /// Summed over the tasks, newest entry first.
    pub(crate) ledger: Vec<(EntryKey, Entry)>,
    /// Keyed by snapshot id.
    pub(crate) snapshots: BTreeMap<String, Snapshot>,
    /// `source`, `sink` or `unknown`.
    pub(crate) kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// HTTP 503. The message describes what the worker is waiting for.
    Starting(String),
    Healthy,
    /// HTTP 500. The message explains why the worker cannot handle requests.
    Unhealthy(String),
}
