//! Runs a topology against brokers.
//!
//! | File | Job |
//! |---|---|
//! | `builder`, `config`, `handle`, `status` | what a program sets, and what it can ask |
//! | `pool`, `application` | what applications share, and what the threads of one share |
//! | `supervisor` | the start and the end of the threads |
//! | `member`, `commit` | a thread's loop over its tasks, and how it commits them |
//! | `membership`, `group_topology`, `topology_change`, `offsets` | the streams group |
//! | `patterns`, `matched` | the topics that match a pattern, as they come and go |
//! | `internal_topics`, `leftovers` | the internal topics that an earlier version has left |
//! | `opening`, `restore`, `work`, `writer` | a task's start, its restore, its input and its output |
//! | `first_start`, `offset_file`, `lost_offsets` | where a task begins if the group has no offset |
//! | `topic_rules` | client-side record validation |
//! | `watch`, `stalls`, `metrics` | why there is no progress, and what operators see |
//! | `state`, `state_file`, `sorter`, `directory` | committed state, in memory and on disk |
//!
//! Invariant: the state of a task holds only what is committed, with the changelog offsets up to
//! which it is complete. So every failure is handled the same way: drop the tasks with their
//! uncommitted work, join again, and go on from the committed offsets and the tails of the
//! changelogs.

mod application;
mod builder;
mod commit;
mod config;
mod directory;
mod fault;
mod first_start;
mod group_topology;
mod handle;
mod internal_topics;
mod leftovers;
mod lost_offsets;
mod matched;
mod member;
mod membership;
#[cfg(feature = "metrics")]
mod metrics;
mod offset_file;
mod offsets;
mod opening;
mod patterns;
mod pool;
mod restore;
mod sorter;
mod stalls;
mod state;
mod state_file;
mod status;
mod supervisor;
mod topic_rules;
mod topology_change;
mod watch;
mod work;
mod writer;

pub use builder::{Streams, hosted};
pub use config::OffsetReset;
pub use handle::{RunningStreams, stall_of};
pub use pool::StreamsPool;
pub use status::{Endpoint, InputStatus, Owner, StreamsState, TaskId, TaskRole, TaskStatus};
