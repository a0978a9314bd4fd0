//! Requests for ad hoc table snapshots, and their progress.

/// A request from `ottla connect snapshot` to re-read a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// Unique among the connector's requests. Later requests sort after earlier ones.
    pub id: String,
    /// The table's name as the user has typed it.
    pub table: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    /// The number of rows sent so far.
    Running(u64),
    /// The total row count. Reported only once the offset after the last row is stored.
    Done(u64),
    /// Why the table cannot be read, and what to do.
    Failed(String),
}

/// The worker's side of [`Context::snapshot_requests`](crate::Context::snapshot_requests).
pub trait Snapshots: Send + Sync {
    fn requests(&self) -> Vec<SnapshotRequest>;

    fn cancelled(&self) -> Vec<String> {
        Vec::new()
    }

    fn report(&self, request: &SnapshotRequest, progress: SnapshotProgress);
}
