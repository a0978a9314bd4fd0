//! Shared code for HTTP-based connectors: the client, config keys, batching and retries.
//!
//! Invariant: messages show only a URL's server, because the rest may contain a secret.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

pub mod bad_records;
pub mod batches;
pub mod client;
pub mod json;
pub mod keys;
pub mod proxy;
pub mod retries;
pub mod time_slice;
pub mod tls;
pub mod url;
