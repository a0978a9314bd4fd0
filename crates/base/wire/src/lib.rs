//! Kafka's wire format, most of it generated, and small helpers for time, randomness, identifiers
//! and text. All other crates of ottla use this one.
//!
//! It is a separate crate because it is large and rarely changes, so most edits do not recompile
//! it.

pub mod common;
pub mod protocol;
