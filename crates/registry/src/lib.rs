//! The Schema Registry: Confluent's REST API on the compacted topic `_schemas`.
//!
//! `rest` handles a request, `rules` validates it against `store`, `writer` appends the records,
//! and `topic` reads them back. `election` elects the single instance that writes.
//!
//! Invariant: a change is acknowledged only after its records are read back from the topic.
//! Invariant: no schema id is assigned twice.
//!
//! This crate is internal: it may change in any release, and `ottla` does not re-export it.

mod backend;
mod command;
mod config;
mod election;
mod instance;
mod rest;
mod rules;
mod server;
mod store;
mod topic;
mod writer;

pub use command::{SERVICE, command, main};
