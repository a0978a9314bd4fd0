//! The status types of a running application.

use std::fmt;

/// The lifecycle state of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamsState {
    /// A thread is waiting for its task assignment.
    Rebalancing,
    /// A task or a global table has yet to catch up with its changelog.
    Restoring,
    /// All tasks of this process, if any, are running.
    Running,
    /// The application shut down cleanly.
    Stopped,
    /// The application stopped with an error.
    Failed,
    /// The application is making no progress, but keeps retrying. The cause is logged.
    Stalled,
}

/// Identifies a task by sub-topology and partition. Displayed like `0_3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct TaskId {
    /// The sub-topology id, as shown by [`Topology::describe`](crate::Topology::describe).
    pub subtopology: usize,
    /// The partition that the task reads in each input.
    pub partition: i32,
}

impl TaskId {
    pub(super) fn new(subtopology: usize, partition: i32) -> TaskId {
        TaskId {
            subtopology,
            partition,
        }
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

/// A task's role in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TaskRole {
    /// The task processes records.
    Active,
    /// The task restores its state from the changelogs, and then becomes active.
    Restoring,
    /// The task follows the changelogs, so that it can take over quickly.
    Standby,
    /// The task populates a global table.
    Global,
}

/// A task of this process, as of its last commit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskStatus {
    /// The task's id.
    pub id: TaskId,
    /// The task's role in this process.
    pub role: TaskRole,
    /// Progress per changelog for restoring and standby tasks, otherwise per input topic.
    pub inputs: Vec<InputStatus>,
    /// The largest timestamp that the task has seen.
    pub stream_time: Option<i64>,
    /// The task's warnings about late or misplaced records, lost offsets and changelog retention.
    pub warnings: Vec<String>,
}

/// A task's progress in one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InputStatus {
    /// The topic name. The partition number is the task's.
    pub topic: String,
    /// The offset up to which the task has committed or restored.
    pub offset: i64,
    /// The partition's last known end offset.
    pub end_offset: i64,
}

impl TaskStatus {
    /// Returns the number of offsets that the task has yet to commit or restore.
    pub fn lag(&self) -> i64 {
        self.inputs
            .iter()
            .map(|input| (input.end_offset - input.offset).max(0))
            .sum()
    }
}

/// The `application.server` of a process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[doc(alias = "HostInfo")]
pub struct Endpoint {
    /// A host name or IP address, without IPv6 brackets.
    pub host: String,
    /// The port at which the program itself serves queries.
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&ottla_client_core::host_and_port(&self.host, self.port))
    }
}

/// The processes that host one partition of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "KeyQueryMetadata")]
pub struct Owner {
    /// The store's partition.
    pub partition: i32,
    /// Whether this process has the active task, which may still be restoring.
    pub is_local: bool,
    /// The active host. `None` during reassignment, or if it has no `application.server`.
    pub active: Option<Endpoint>,
    /// The processes that host a standby replica.
    pub standbys: Vec<Endpoint>,
}
