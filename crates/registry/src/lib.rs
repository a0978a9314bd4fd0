//! The Schema Registry: Confluent's REST API on the compacted topic `_schemas`.
//!
//! A schema gets its id in five steps:
//! 1. `service/http_server/` accepts the connection, authenticates the client and reads the body.
//!    `rest` finds the route.
//! 2. `instance` acquires the single write lock, or forwards the request to the leader that
//!    `election` has found.
//! 3. `rules` decides (`rules/register.rs`). It reads the `store`, has the crate `schema` parse and
//!    compare the schemas, and returns the response and the records to write, without modifying any
//!    state.
//! 4. `writer` appends them to `_schemas` as one batch, which the broker accepts only if no other
//!    writer has appended since step 2.
//! 5. `topic` reads the batch back and applies it to the `store`, as every other instance does.
//!    Then the response is sent.
//!
//! Tools and programs reach a registry only over HTTP, through the crate `serdes`.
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
