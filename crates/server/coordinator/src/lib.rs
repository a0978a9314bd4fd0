//! The group, transaction and share coordinators: state machines backed by Kafka's internal topics.
//!
//! A coordinator's core is pure. A request returns a response (now, or parked until something else
//! happens) and records. Records change the state only through `replay`, which is the same code for
//! a live request, a restart and a new leader. [`runtime`] has one task for each partition of the
//! internal topic. It appends the records, and sends a response only when its records are
//! committed.
//!
//! Request flow: a broker handler calls the runtime, which runs the operation on the shard and
//! appends its records through [`runtime::PartitionWriter`]. That trait keeps sockets and files out
//! of this crate and its tests.
//!
//! As in Kafka, "committed" here means replicated to all in-sync replicas. With one replica,
//! records commit immediately, possibly before an fsync. The metadata log differs: it requires an
//! fsync on a majority of voters.
//!
//! Invariant: the modules `group`, `share` and `transaction` use no sockets, files, clocks or
//! unseeded random numbers. The time is passed in ([`timers::Now`]), and member ids come from a
//! seeded generator.

pub mod group;
#[doc(hidden)]
pub mod internal;
pub mod java_hash;
pub mod runtime;
pub mod share;
pub mod timers;
pub mod transaction;
