//! Reads records without a consumer, so that browsing joins no group and commits nothing.
//!
//! `fetch` gets batches and the fate of their transactions, `scan` walks all partitions at once,
//! `judge` applies a request's filter, and `show` turns a record into text.

pub(crate) mod fetch;
pub(crate) mod judge;
pub(crate) mod scan;
pub(crate) mod show;
