//! The status of a connector or a task.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Unassigned,
    Running,
    Paused,
    Failed,
    Destroyed,
    Restarting,
    Stopped,
}

impl State {
    /// Returns the word of REST and of the status topic, such as `RUNNING`.
    pub(crate) fn name(self) -> &'static str {
        todo!()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: State,
    pub(crate) trace: Option<String>,
    pub(crate) worker_id: String,
    pub(crate) generation: i32,
    pub(crate) version: Option<String>,
    pub(crate) last_error: Option<crate::worker::LastError>,
}
