//! Kafka's wire format, most of it generated, and small helpers for time, randomness, identifiers
//! and text. All other crates of ottla use this one.
//!
//! It is a separate crate because it changes rarely and is a fifth of the code: after an edit in a
//! handler or a tool it is not compiled again. Programs use it as `ottla::common` and
//! `ottla::protocol`.

pub mod common;
#[doc(hidden)]
pub mod internal;
pub mod protocol;
