//! Reads records without a consumer, so that browsing joins no group and commits nothing.
//!
//! `fetch` gets batches and the fate of their transactions, `scan` walks all partitions at once
//! and goes on from a `cursor`, `judge` applies a request's `filter` to what `secrets` leaves of a
//! record, and `show` turns that into text.

pub(crate) mod cursor;
pub(crate) mod fetch;
pub(crate) mod filter;
pub(crate) mod judge;
pub(crate) mod scan;
pub(crate) mod secrets;
pub(crate) mod show;
