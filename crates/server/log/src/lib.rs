//! ottla's persistence layer: [`storage`] implements partition logs, [`raft`] replicates the
//! metadata log (KRaft), and [`metadata`] builds the cluster's metadata from its records.
//!
//! A crate of its own because the tools that read a data directory need it without the broker.

pub mod metadata;
pub mod raft;
pub mod start_check;
pub mod storage;
pub mod workers;

pub use ottla_config::{settings, unapplied};
