//! Partition replication: the leader and follower replicas on a broker, driven by the metadata.
//!
//! - [`replicas::Replicas`] owns every [`partition::Partition`], and [`host`] their shared state.
//! - [`leader`], [`follower`], [`leader_session`] and `gaps` hold the protocol logic, without I/O.
//! - [`fetcher`] replicates from leaders within the [`throttle`]; [`isr_changes`] updates ISRs.
//! - [`waiters`] parks delayed requests, and [`replica_log`] is the interface to the log.
//! - [`append_queue`] schedules expensive appends, and `group_commit` batches fsyncs.
//! - `counters` and `damage` hold metrics and repair status; `stall_bypass` skips hung disks.
//! - `tier` and `tier_rebuild` let replicas use tiered storage.
//!
//! Invariant: nothing here responds to a client or to another broker; the handlers do.
//! Invariant: no lock is held over an `await`.
//!
//! Source: Kafka's `ReplicaManager`, `Partition`.

pub mod append_queue;
pub(crate) mod counters;
pub(crate) mod damage;
mod fencing;
mod fetch_states;
pub mod fetcher;
pub mod follower;
mod gaps;
mod group_commit;
pub mod host;
pub mod isr_changes;
pub mod leader;
pub mod leader_session;
pub mod partition;
#[doc(hidden)]
pub mod peer_offsets;
pub mod replica_log;
pub mod replicas;
#[cfg(test)]
mod sim;
mod stall_bypass;
pub mod throttle;
#[doc(hidden)]
pub mod tier;
mod tier_rebuild;
pub mod waiters;
