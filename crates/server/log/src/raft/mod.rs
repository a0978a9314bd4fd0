//! KRaft: how the nodes of a quorum agree on one log (KIP-595, KIP-630, KIP-853, KIP-996).
//!
//! [`engine::Engine`] is a pure state machine that turns events (timers, votes, flushes) into
//! ordered commands. It uses no files, sockets or clocks, and accesses the log through
//! [`log::RaftLog`]. The `quorum` module of the control plane drives it.
//!
//! Invariant: a persist command precedes every command that depends on the persisted state.
//! Invariant: records are opaque here, except for KRaft's control records.
//! Sources: Kafka's `KafkaRaftClient`, `QuorumState` and the `EpochState`s.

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
