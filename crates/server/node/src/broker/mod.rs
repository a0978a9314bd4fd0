//! The broker: listeners, connections, the table of served APIs with their handlers, and the code
//! that connects everything to one node.
//!
//! A request passes through `net` (`listener` -> `connection` -> `socket`), [`dispatch`],
//! `handlers`, `replication::partition` and `storage::log`.
//!
//! | Folder | Contents |
//! |---|---|
//! | `net` | ports, connections and sockets |
//! | `authentication` | the certificates and logins of listeners, and those of the node itself |
//! | `handlers` | a file for each API |
//! | `access` | what a client may do |
//! | `coordinators` | groups, transactions and the state of share groups |
//! | `share` | which member of a share group has which records |
//! | `schema_validation` | which records a topic with schemas takes |
//! | `remote_reads` | reads of the records that only the bucket has |
//! | `tiering` | the uploads and the expiry of remote segments |
//! | `backup` | what a restore needs in the bucket beside the tiered segments |
//! | `balancing` | the balancer of the active controller, and what brokers tell it |
//! | `inter_broker` | calls to the other brokers of the cluster |
//! | [`quorum`] | the metadata log, Raft and the controller |
//! | `controller_link` | what connects a broker with a controller in another process |
//! | [`config`] | the configs of a node, and how they change and are described |
//! | `quota` | the limits on what a client may use |
//! | `metrics` | the metrics for operators, and those that clients report |
//! | `node` | the start, the end and the periodic work of a node |
//!
//! Invariant: only [`node::server`] creates the parts of a node. Handlers receive them in the
//! `context`. Invariant: no two files import each other, not even through other files
//! (`tests/it/tidy.rs`). The exception is [`dispatch`] and `handlers::envelope`, because an
//! Envelope carries a request of another API.
//!
//! # What a request costs
//! A small produce request takes a read from the socket, a write to the file, a write to the
//! socket, and about 20,000 instructions between them. `benches/instructions` guards that number.
//! These changes were measured:
//! - mimalloc instead of glibc's allocator saves a tenth of the instructions of a small produce
//!   request, and at least a third of the time of a Metadata request with 2,000 topics. jemalloc
//!   was as fast, but used 2 MB more in an idle process. Version 3 of mimalloc used 7 MB more, and
//!   huge pages 15 MB more.
//! - One timer for a connection's idle time, instead of one for each read, saves 4 %.
//! - Computing the summary of a produce request's records without decoding them saves 28 % for
//!   records of 100 bytes.
//! - Sending a response with less than 16 KiB from a file in one write instead of three saves two
//!   system calls. The latency did not change measurably.
//! - A fetch of large file regions costs as much as `sendfile` itself, so nothing more can be saved
//!   there.

mod access;
mod authentication;
mod backup;
mod balancing;
pub mod config;
mod context;
pub(crate) mod controller_link;
mod coordinators;
mod delegation_tokens;
pub mod dispatch;
pub(crate) mod fetch_session;
mod handlers;
mod inter_broker;
mod leader_endpoints;
mod metrics;
mod net;
mod node;
pub mod quorum;
mod quorum_parts;
mod quota;
mod rejected_records;
mod remote_reads;
mod reply;
pub mod request_context;
pub(crate) mod schema_validation;
mod service_states;
mod share;
mod side_by_side;
mod tasks;
mod tier_report;
mod tiering;

#[doc(hidden)]
pub use node::container;
pub use node::temporary::TemporaryBroker;
pub use node::{serve, server};
