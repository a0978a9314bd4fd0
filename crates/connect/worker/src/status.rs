//! The states and events that a worker reports for its connectors and tasks.
//!
//! Source: `ConnectorTaskId`, `TargetState`, `AbstractStatus`, `TaskStatus.Listener`.

use std::fmt;

use ottla_connect_api::Properties;
use ottla_connect_core::storage::LastError;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    pub connector: String,
    pub task: u32,
}

impl TaskId {
    pub fn new(connector: impl Into<String>, task: u32) -> TaskId {
        TaskId {
            connector: connector.into(),
            task,
        }
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.connector, self.task)
    }
}

/// The states that a worker reports. `Unassigned` follows a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    Unassigned,
    Running,
    Paused,
    Stopped,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub state: RunState,
    /// The error, if the state is `Failed`.
    pub trace: Option<String>,
    /// Always `None` with `KAFKA_CLI_COMPAT=4.3`.
    pub last_error: Option<LastError>,
}

/// Receives job events from the worker. It must not block or call back into the worker.
pub trait StatusListener: Send + Sync {
    fn on_connector(&self, connector: &str, report: Report);

    fn on_task(&self, task: &TaskId, report: Report);

    /// Reports an active topic, unless tracking is off. Repeats per batch, to survive a reset.
    fn on_topic(&self, task: &TaskId, topic: &str);

    /// Reports the fingerprint of the resolved config with which a connector starts or resumes.
    fn on_secrets(&self, connector: &str, fingerprint: u64);

    /// Reports a running connector's task configs, with references unresolved. Called when the
    /// connector starts or resumes, and when the configs change.
    fn on_task_configs(&self, connector: &str, configs: Vec<Properties>);
}
