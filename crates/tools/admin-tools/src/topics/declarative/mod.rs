//! Topics as code: `ottla topics export`, `ottla topics apply`, and the file of `ottla serve
//! --topics`.
//!
//! Invariant: nothing here deletes a topic.
//!
//! Invariant: applying an export changes nothing.

pub mod apply;
mod cluster;
pub mod export;
mod file;
mod plan;
mod requests;
pub mod startup;
