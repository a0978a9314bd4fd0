//! Hooks for a server, such as the SQL server, that hosts applications.

use ottla_wire::common::uuid::Uuid;

/// The server that hosts an application. With a host, `latest` resets an out-of-range offset to the
/// earliest record instead of the end.
pub trait Host: Send + Sync {
    /// Wraps all work on the task threads. Must call `work` once.
    fn run(&self, work: &mut dyn FnMut());

    /// Whether the application starts paused. Pausing it later would let some records through.
    fn starts_paused(&self) -> bool;

    /// The starting offset for a partition without a committed one. It is treated as committed.
    fn first_offset(&self, topic_id: Uuid, partition: i32) -> Option<i64>;

    /// Distinguishes this application from an earlier one with its id, whose offset copy is stale.
    fn origin(&self) -> Option<Uuid>;

    /// The `cleanup.policy` that output topics need. If set, they must not be auto-created.
    fn output_policy(&self) -> Option<&str>;

    /// The config name and size of the limit on one record's buffered outputs and state changes.
    fn memory_limit(&self) -> (&'static str, usize);

    /// Whether the host has cancelled the current record.
    fn has_given_up(&self) -> bool;

    /// Reports that a restart will duplicate results that consumers may have seen.
    fn note_repeats(&self);
}
