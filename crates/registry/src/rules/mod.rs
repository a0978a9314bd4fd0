//! The registry's business logic: validates requests and plans the records to write.
//!
//! These functions do no I/O. They hold the store's lock only to copy data, never while parsing.
//! Functions that build a [`plan::WritePlan`] must run under the write lock, so that the store does
//! not change before the plan is written.

pub(crate) mod compatibility;
pub(crate) mod delete;
pub(crate) mod error;
pub(crate) mod lookup;
pub(crate) mod parser;
pub(crate) mod plan;
pub(crate) mod register;
pub(crate) mod scopes;
mod strict;
pub(crate) mod tags;
