//! What a registry accepts, and which records a change writes.
//!
//! These functions wait for nothing. They hold the store's lock only to copy what they need, and
//! never while they parse. One that returns a [`plan::WritePlan`] must run under the write lock, so that
//! the store stays as it is until the plan is written.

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
