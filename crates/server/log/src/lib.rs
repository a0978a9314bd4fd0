//! ottla's persistence layer: [`storage`] implements partition logs, [`raft`] replicates the
//! metadata log (KRaft), and [`metadata`] builds the cluster's metadata from its records.
//!
//! A crate of its own because the tools that read a data directory need it without the broker.
//! Programs use it as `ottla::storage`, `ottla::raft` and `ottla::metadata`.

#[doc(hidden)]
pub mod internal;
pub mod metadata;
pub mod raft;
pub mod storage;
mod workers;
