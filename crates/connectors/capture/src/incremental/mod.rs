//! Incremental snapshots: reads a table again, in chunks by key, while the stream goes on.
//! `docs/connect/connectors/snapshots.md` is the manual.
//!
//! Requests and `signals` (also from a `topic`) fill the `queue`, which is stored in the offset.
//! `snapshots` shares it between the worker's `task` and the stream. `chunks` has a [`Reader`]
//! `read` by a `plan` in the background, while the `window` tracks concurrent changes.
//!
//! # Why it needs no watermark
//!
//! Debezium writes a row before and after each query, and finds both in the log. Here each chunk
//! takes these steps instead:
//!
//! 1. The window opens between two transactions of the stream.
//! 2. The reader waits until queries see all that the stream had sent by then. Both servers put a
//!    commit into the log first, and show it only later: under synchronous replication, after a
//!    replica has answered. Each database's reader says how it knows.
//! 3. It reads the rows, and then asks for the end of the log. That is the chunk's mark.
//! 4. When the stream has passed the mark, the rows go out that the window has not seen change.
//!
//! By step 2, no row is older than a change before the window. By steps 3 and 4, no row is newer
//! than the stream. So a row that no change in the window has touched is exactly as the table had
//! it at the place where it goes out, and any other has just had its event.
//!
//! That event must have the table's present columns, which it may not if the stream lags behind a
//! migration. So a chunk counts only if an earlier read has found the same definition, and the
//! stream has passed that read's mark. The first read of a table therefore takes no rows. This also
//! keeps windows short, and lets a new task first repeat whatever its predecessor may have sent.
//!
//! Invariant: a chunk's rows and the queue after them are in one batch, so a task that starts from
//! an offset goes on with the next chunk.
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
