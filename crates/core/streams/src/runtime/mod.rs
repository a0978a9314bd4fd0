//! Runs a topology against brokers.
//!
//! The runtime is a member of a streams group. It restores the stores of its tasks and fetches
//! their partitions, and `task.rs` carries each record through the operators. A task does no I/O,
//! so the test driver runs the same code. The runtime then writes results, changelogs and offsets
//! in one transaction. Only committed writes reach the task's file.
//!
//! | File | Job |
//! |---|---|
//! | `builder`, `config`, `handle`, `status` | the public configuration and status API |
//! | `pool`, `application` | state shared between applications, and between threads |
//! | `supervisor` | thread startup and shutdown |
//! | `member`, `commit`, `job` | a thread's main loop, commits and background jobs |
//! | `progress` | the progress of upstream tasks, for stream time behind a repartition |
//! | `membership`, `group_topology`, `topology_change`, `offsets` | the streams group |
//! | `patterns`, `matched` | pattern subscriptions |
//! | `internal_topics`, `leftovers` | internal topics from earlier topology versions |
//! | `opening`, `restore`, `work`, `writer` | task initialization, restoration, input and output |
//! | `first_start`, `offset_file`, `lost_offsets` | starting without committed offsets |
//! | `topic_rules` | client-side record validation |
//! | `watch`, `stalls`, `recent_drops`, `metrics` | stall detection and monitoring |
//! | `state`, `state_file`, `sorter`, `directory` | committed state, in memory and on disk |
//!
//! Invariant: task state contains only committed data, checkpointed by changelog offset. So all
//! failures are handled alike: drop the tasks and their uncommitted work, rejoin, restore the
//! changelog tails, and resume from the committed offsets.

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
mod job;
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
mod progress;
mod purging;
mod recent_drops;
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
pub use handle::{RunningStreams, recent_drops_of, stall_of};
pub use pool::StreamsPool;
pub use status::{Endpoint, InputStatus, Owner, StreamsState, TaskId, TaskRole, TaskStatus};
