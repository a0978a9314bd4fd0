//! KRaft: how the nodes of a quorum agree on one log (KIP-595, KIP-630, KIP-853, KIP-996).
//!
//! [`engine::Engine`] is pure: events go in (a timer, a vote, "the log is durable up to here"),
//! commands come out, to be carried out in their order. It knows no file, no socket and no clock,
//! and reaches the log through [`log::RaftLog`]. The shell around it is `broker/quorum/`.
//!
//! Invariant: what a node says or does depends only on what is durable: a command that persists
//! comes before every command that relies on it. Invariant: the log is opaque here, but for KRaft's
//! own control records. Sources: Kafka's `KafkaRaftClient`, `QuorumState` and the `EpochState`s.

pub mod control;
pub mod election;
pub mod engine;
pub mod fetching;
pub mod leadership;
pub mod log;
pub mod quorum_state;
pub mod reconfiguration;
pub mod snapshot;
pub mod state;
mod upgrade;
pub mod voters;

#[cfg(test)]
mod cluster_sim;
#[cfg(test)]
mod sim;
