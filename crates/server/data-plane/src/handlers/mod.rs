//! The handlers of the requests that running producers and consumers send. All other handlers are
//! in `ottla-node`, whose `handlers` module describes the conventions.
//!
//! The handlers are split between two crates because this one is optimized for speed, and
//! `ottla-node` for size, which compiles much faster.
//!
//! Generic and async code is compiled in the crate that instantiates it. If the API table in
//! `ottla-node` named an async `handle` function here, that function would be optimized for size
//! too. So the table names the plain function `serve` above it, which instantiates the decoding,
//! the handler and the encoding in this crate. ApiVersions needs none, as clients send it only
//! when they connect.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod api_versions;
pub mod consumer_group_heartbeat;
pub mod end_txn;
pub mod fetch;
pub mod heartbeat;
pub mod list_offsets;
pub mod metadata;
pub mod offset_commit;
pub mod produce;
pub mod share_acknowledge;
pub mod share_fetch;
pub mod txn_offset_commit;
pub mod write_txn_markers;
