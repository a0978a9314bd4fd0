//! The partitions that have a replica on this broker, kept up to date with the metadata.
//! [`replicas::Replicas`] owns them all, [`partition::Partition`] is one of them, and [`waiters`]
//! holds the requests that wait for a change of a partition. [`append_queue`] keeps long appends
//! from delaying other requests, and `group_commit` lets many appends share a sync.
//!
//! The leader's decisions are in [`leader`], the follower's in [`follower`] and [`leader_session`];
//! they are pure, as is `gaps`, which keeps a replica with a hole out of the ISR.
//! [`fetcher`] copies partitions from other brokers, by the decisions in `copies`, and
//! [`isr_changes`] asks the controller for changes of the in-sync replicas. [`host`] holds what all
//! partitions share, [`replica_log`] says what they need of their logs, and [`throttle`] limits how
//! fast they are copied. `counters` has what the metrics show of all this, and `damage` how the repair
//! of damaged logs goes. `detour` keeps work on many partitions from waiting for a disk that hangs.
//! `tier` says what they need of tiered storage, and `tier_rebuild` lets a follower skip what is there.
//!
//! Invariant: nothing here responds to a client or to another broker; the handlers do.
//! Invariant: no lock is held over an `await`.
//!
//! Source: Kafka's `ReplicaManager`, `Partition`.

pub mod append_queue;
mod copies;
pub(crate) mod counters;
pub(crate) mod damage;
mod detour;
mod fencing;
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
mod stray_comparison;
pub mod throttle;
#[doc(hidden)]
pub mod tier;
mod tier_rebuild;
pub mod waiters;
