//! Incremental snapshots: re-reads a table in key-ordered chunks while streaming continues. See
//! `docs/connect/connectors/cdc.md`.
//!
//! Requests and `signals` fill the `queue`, which is stored in the offset. `chunks` reads each
//! chunk in the background with a [`Reader`], while the `window` tracks concurrent changes.
//!
//! # Why it needs no watermark
//!
//! Debezium writes watermark rows around each query. Here each chunk follows these steps instead:
//!
//! 1. The window opens between two streamed transactions.
//! 2. The reader waits until everything streamed so far is visible to queries. Both databases log a
//!    commit before it becomes visible, notably under synchronous replication.
//! 3. It reads the rows, then queries the end of the log. That position is the chunk's mark.
//! 4. Once the stream passes the mark, the rows that did not change in the window are emitted.
//!
//! Step 2 ensures that rows reflect all changes before the window. Steps 3 and 4 ensure that no row
//! is ahead of the stream. So an unchanged row is current when it is emitted, and a changed row is
//! covered by its change event.
//!
//! A change event may have outdated columns if the stream lags behind a migration. So a chunk is
//! accepted only if an earlier read saw the same table definition and the stream has passed that
//! read's mark. A table's first read therefore fetches no rows. This also keeps windows short, and
//! lets a restarted task finish replaying first.
//!
//! Invariant: a chunk and its updated queue share one batch, so a restart resumes after it.
//!
//! Source: `AbstractIncrementalSnapshotChangeEventSource`, and Andreakis and Papapanagiotou,
//! "DBLog".

mod chunks;
pub(crate) mod config;
mod names;
mod plan;
mod queue;
mod read;
mod signals;
#[cfg(test)]
mod simulation;
mod snapshots;
mod task;
mod topic;

pub use self::chunks::{Chunks, ConvertedRows, Log};
pub use self::names::CapturedTable;
pub use self::plan::{Definition, SortColumn};
pub use self::queue::Key;
pub use self::read::{ChunkRows, Reader, Scan};
pub use self::snapshots::Snapshots;
