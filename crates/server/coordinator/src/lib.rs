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
//!
//! # An offset commit, from the request to the response
//! 1. `data-plane/handlers/offset_commit.rs` calls `data-plane/coordinators/group.rs`, which finds
//!    the shard of the group. There is one for each partition of `__consumer_offsets`.
//! 2. `runtime.rs` queues the operation. The shard's own task runs it, so a shard needs no locks.
//! 3. `group/offsets.rs` checks the member and its generation, and returns the response and the
//!    records.
//! 4. The runtime appends the records to the partition, as any producer would. Commits that were
//!    queued together share a batch.
//! 5. The shard applies the records to its state, and the response is sent when the high watermark
//!    has passed them.
//!
//! `data-plane/coordinators/log.rs` implements the trait for step 4. That is why the calls go from
//! the broker to the coordinator and back, and why tests can run tens of thousands of random
//! coordinator histories without a disk.

pub mod group;
pub mod java_hash;
pub mod runtime;
pub mod share;
pub mod timers;
pub mod transaction;

pub use self::group::committed::{describe_group, list_groups};
pub use self::group::expiry::TopicRetention;
pub use self::group::streams::describe::{describe_streams_group, update_topology_description};
pub use self::group::streams::settings::StreamsSettings;
pub use self::runtime::reads::View;
pub use self::transaction::confirmation::confirm_leadership_on_error;
pub use self::transaction::lost_state::{LossCheck, PartitionProducer};
