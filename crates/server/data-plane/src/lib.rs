//! The data plane of a broker: connections, and the requests of producers and consumers.
//!
//! A request passes through [`net`] (`listener` -> `connection` -> `socket`), [`dispatch`],
//! [`respond`], [`handlers`], `ottla_replication::partition` and `ottla_log::storage::log`.
//! Handlers get the parts of the node from [`context`].
//!
//! This crate is optimized for speed, which compiles slowly. Code that records do not pass through
//! belongs in `ottla-node` or `ottla-control-plane`.
//!
//! # What a request costs
//! A small produce request takes a read from the socket, a write to the file, a write to the
//! socket, and about 20,000 instructions between them. `benches/instructions` guards that number.
//! These changes were measured:
//! - mimalloc instead of glibc's allocator saves a tenth of the instructions of a small produce
//!   request, and at least a third of the time of a Metadata request with 2,000 topics. jemalloc
//!   was as fast, but used 2 MB more in an idle process. Huge pages used 15 MB more.
//! - One timer for a connection's idle time, instead of one for each read, saves 4 %.
//! - Computing the summary of a produce request's records without decoding them saves 28 % for
//!   records of 100 bytes.
//! - Sending a response with less than 16 KiB from a file in one write instead of three saves two
//!   system calls. The latency did not change measurably.
//! - A fetch of large file regions costs as much as `sendfile` itself, so nothing more can be saved
//!   there.

pub mod access;
mod cold_reads;
pub mod context;
pub mod coordinators;
pub mod disk_wait;
pub mod dispatch;
pub mod fetch_session;
pub mod handlers;
pub mod inter_broker;
mod leader_endpoints;
pub mod metrics;
pub mod net;
pub mod quota;
mod rejected_records;
pub mod remote_reads;
pub mod reply;
pub mod respond;
pub mod schema_validation;
pub mod share;
mod time_slice;
