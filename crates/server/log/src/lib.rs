//! What ottla keeps on disk: [`storage`] has the logs, [`raft`] decides what the cluster's own log holds, and
//! [`metadata`] is what that log says.
//!
//! A crate of its own because the tools that read a data directory need it without the broker. Programs use
//! it as `ottla::storage`, `ottla::raft` and `ottla::metadata`.

#[doc(hidden)]
pub mod internal;
pub mod metadata;
pub mod raft;
pub mod storage;
mod workers;
