//! Partition replication: the leader and follower replicas on a broker, driven by the metadata.
//!
//! - [`replicas::Replicas`] owns every [`partition::Partition`], and [`host`] their shared state.
//! - [`leader`], [`follower`], [`leader_session`], `gaps` and `absence` hold the protocol logic,
//!   without I/O.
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
//!
//! # A record, from the leader to the other replicas
//! 1. `replicas.rs` learns from the published image which partitions this broker leads and which it
//!    follows. For each leader, a task in `fetcher.rs` fetches the partitions that it replicates
//!    from that leader.
//! 2. On the leader, `data-plane/handlers/fetch.rs` responds to the follower, and `leader.rs`
//!    records its position. When every in-sync replica has a record, the high watermark passes it,
//!    and the waiting `acks=all` requests complete.
//! 3. `follower.rs` decides where to truncate a log that diverges from the leader's, and the
//!    fetcher appends the batches unchanged.
//! 4. A replica that falls behind, or has caught up, changes the ISR. `isr_changes.rs` sends the
//!    change to the controller, and the new ISR takes effect when the response or the new image
//!    arrives.
//!
//! When a broker's process exits, `node/death_watch.rs` on the active controller detects that its
//! heartbeat connection and its port are closed. It expires the broker's session, and the
//! controller elects new leaders.
//!
//! # Order of locks
//! A thread that holds one of these takes only locks further down the list.
//!
//! 1. `Replicas.changing`, then a partition's entry in `LogDirs.creating`. They are held while the
//!    logs of partitions are created or removed.
//! 2. `Partition.state`, which is read while appending and written when leadership changes. Then
//!    the partition's `Followers` on a leader, or its `Gaps` on a follower.
//! 3. `MoveState.turn` (`log/storage/log_dirs/moves.rs`), during a move between directories.
//! 4. The locks of the log and then those of a segment, in the order that `log/storage/log.rs`
//!    lists.
//!
//! On a hung disk, a thread can hold any of these forever; see "Hung disks" in
//! `docs/internals/steps/broker.md`. So a task that takes one is spawned through `tasks::boxed`,
//! and a loop over all partitions that the broker depends on goes through `stall_bypass.rs`.
//!
//! Other locks have orders of their own, which their modules state after the words "Lock order".
//! Code that holds one lock while it takes another adds its order here or there.

mod absence;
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
pub mod peer_offsets;
pub mod replica_log;
pub mod replicas;
#[cfg(test)]
mod sim;
mod stall_bypass;
pub mod throttle;
pub mod tier;
mod tier_rebuild;
pub mod waiters;
