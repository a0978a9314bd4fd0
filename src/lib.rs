//! ottla: Kafka as one native program. It has the broker (`ottla serve`) and every `kafka-*` tool,
//! with its own client core.
//!
//! # For programs
//! [`library`] (`docs/rust/client.md`) is the guide, with examples. Programs use [`client`],
//! [`protocol`], and [`broker::TemporaryBroker`] or [`broker::server::Server`] to embed a broker.
//! [`streams`] (`docs/rust/streams.md`) computes on topics.
//!
//! Every path that a release has made public keeps working, so the boundary is kept narrow:
//! - A new item is private unless programs need it. If another crate of the workspace needs it, it
//!   goes into its crate's one `#[doc(hidden)] pub mod internal`, which carries no promise.
//! - A new public enum, or struct with public fields, is `#[non_exhaustive]`. Adding that attribute
//!   to a released type breaks programs, so new kinds of failure get a new type.
//! - An item that moves leaves a `pub use` at its old path.
//! - This crate re-exports another one only if that is meant for programs.
//!
//! `.ci/public-items` compares the public items and their signatures with a committed list. The
//! list also has the broker's released internals, such as `storage` and `security::acl`. They keep
//! working, but this reference hides them. No other hidden item carries a promise.
//!
//! # How to use this document
//! The rest is the map of the code. Read it once, then open the module that you want to change.
//! Each module begins with its purpose, its invariants and its sources. Names are Kafka's, so
//! Kafka's documentation, a KIP or a Java class named in a header explains the same thing.
//!
//! # Bird's-eye view
//! A client's bytes take six steps to the disk:
//! 1. `broker::net::connection`: one task for each socket, one request at a time
//! 2. [`broker::dispatch`]: the table of served APIs
//! 3. `broker::handlers::<api>`: checks the request, calls one method, builds the response
//! 4. [`replication::partition`]: leadership, the high watermark, requests that wait
//! 5. [`storage::log`]
//! 6. `storage::segment`
//!
//! On this way the broker checks each record of a batch, and stamps the batch's header. It stores
//! the records as they came. For a fetch, the kernel sends the batch from the file to the socket.
//!
//! The cluster's topics, configs and brokers are also stored in a log: `__cluster_metadata`,
//! Kafka's own KRaft log, which even a single node has. [`controller`] decides about a change
//! (pure: a request in, a response and records out), and [`raft`] agrees on it (pure: events in,
//! commands out). Only then are the records replayed into the [`metadata`] image and published, and
//! clients see the change.
//!
//! The tools talk to a broker through [`client`] and know nothing about its internals.
//! `kafka-dump-log`, `kafka-storage` and `ottla check` work on files.
//!
//! # Entry points
//! | To see | Open |
//! |---|---|
//! | what a request does | `broker/dispatch.rs`, then its file in `broker/handlers/` |
//! | what a handler can use | `broker/context.rs` |
//! | how a node starts | `broker/node/serve.rs`, `broker/node/server.rs` |
//! | how data is stored on disk | `storage/log.rs`, `storage/loader.rs`; to look at it, `storage/inspect.rs`, `storage/check.rs` |
//! | how a directory is formatted | `metadata/format.rs` |
//! | how a topic is created | `controller/topics.rs`, `metadata/image.rs`, `replication/replicas.rs` |
//! | how groups work | `coordinator/group/`, then `broker/coordinators/group.rs` |
//! | how a client stays a member of a group | `crates/client/src/group/`, then `consumer/group.rs` |
//! | how transactions work | `coordinator/transaction/`, then `broker/coordinators/transaction.rs` and `storage/verification.rs` |
//! | which member of a share group gets a record | `broker/share/share_partition.rs`, then `coordinator/share/` |
//! | who a client is, and what it may do | `broker/net/handshake.rs`, `broker/access/`, then `crates/base/security` |
//! | how a client is held to its quota | `broker/quota/`, then `broker/dispatch.rs` |
//! | how metrics and the log get out | `broker/metrics/`, then `crates/base/service` |
//! | how a record is checked against its schema | `broker/schema_validation/`, then `crates/formats/serdes/src/validation/` |
//! | how a schema gets its id | `crates/registry/src/rest/`, `rules/register.rs`, `writer.rs` |
//! | when a connector's offsets are stored | `crates/connect/api/src/lib.rs`, then `crates/connect/worker/src/worker/` |
//! | what Streams does with a record | `crates/streams/src/task.rs`, then `dsl/` |
//! | what a statement of SQL does | `crates/sql/engine/src/lib.rs`, then `crates/sql/server/src/lib.rs` |
//! | what a click in the console does | `crates/console/src/routes.rs`, then its file in `api/` |
//! | what a tool does | `crates/tools/commands/src/lib.rs`, then the tool's own module |
//! | what a short command means | `crates/tools/commands/src/short/` |
//! | why a copy has no duplicates | `crates/tools/record-tools/src/relay/topic_sink.rs` |
//! | what a new command can use | `crates/tools/cli/src/lib.rs` |
//! | what the bytes mean | `protocol/definitions/*.def`, from which the neighbouring `messages/` is generated |
//!
//! # Modules
//! The modules are in the crates of one workspace, so that after an edit only its dependents are
//! compiled. A crate uses only those in its own row of this table and in the rows below;
//! `tests/it/tidy.rs` has the exact rules. This crate puts them together:
//!
//! | Crate | Modules |
//! |---|---|
//! | `crates/console` | not re-exported: the web console |
//! | `crates/tools/commands` | `tools` |
//! | `crates/tools/record-tools` | none: it holds the tools that do work for each record |
//! | `crates/registry` | not re-exported: the Schema Registry |
//! | `crates/sql/cli`, `crates/sql/cases` | none: they hold `ottla sql`, and the runner of its tests |
//! | `crates/sql/topics`, `crates/sql/standard` | not re-exported: topics as the tables of ad-hoc queries; standard SQL on SQLite |
//! | `crates/sql/server` | not re-exported: ksqlDB's REST API, the command topic, the queries that run |
//! | `crates/sql/engine` | not re-exported: it checks statements and compiles them onto `streams` |
//! | `crates/sql/functions`, `crates/sql/formats`, `crates/sql/language` | not re-exported: expressions; records as rows; types and grammar |
//! | `crates/connect/start`, `crates/connect/cli` | none: they hold `ottla mirror-maker` and `ottla connect` |
//! | `crates/connectors/*` | none: each holds the connectors for one system, or what several of them share |
//! | `crates/connect/worker` | not re-exported: the worker of Kafka Connect |
//! | `crates/connect/transforms`, `crates/connect/converters` | not re-exported: what a record passes between a connector and a topic |
//! | `crates/connect/rest` | not re-exported: what a worker and the clients of its REST API share |
//! | `crates/connect/api` | `connect` |
//! | `crates/streams` | `streams` |
//! | `crates/tools/cli` | none: it holds what commands share (arguments, session, connections, profiles, output) |
//! | `crates/formats/serdes` | `serdes` |
//! | `crates/formats/data` | the values in `connect` |
//! | `crates/formats/schema` | not re-exported: Avro, Protobuf and JSON Schema; pure |
//! | `crates/formats/java` | not re-exported: JSON, dates and decimals as Java has them |
//! | `crates/broker` | none: it offers `TemporaryBroker` to tests that need no tool or service |
//! | `crates/server/node` | `broker`, `controller`, `replication` |
//! | `crates/server/coordinator` | `coordinator` |
//! | `crates/base/service` | not re-exported: HTTP, metrics and health, the log, the signals that stop a server |
//! | `crates/base/resource-limits` | not re-exported: it keeps one connector or query from ending its service |
//! | `crates/base/balance` | not re-exported: where replicas and leaders belong; pure |
//! | `crates/client` | `client` |
//! | `crates/server/log` | `metadata`, `raft`, `storage` |
//! | `crates/base/security` | `security` |
//! | `crates/base/kerberos` | not re-exported: Kerberos 5 and its GSS-API mechanism |
//! | `crates/base/wire` | `protocol`, `common` |
//!
//! `crates/simulator` is not part of the product. It runs the built program under faults.
//!
//! - [`tools`]: the command-line tools. Invariant: they reach a broker only over the network, and a
//!   data directory only through [`storage`].
//! - [`broker`]: sockets, dispatch, handlers, and the code that connects the parts of a node.
//! - [`coordinator`], [`controller`], [`replication`]: groups and transactions; the owner of the
//!   metadata; partitions and the requests that wait for them. Invariant: the first two use no
//!   socket, file, clock or random source.
//! - [`client`], [`metadata`], [`raft`], [`storage`]: the client core; images and configs;
//!   consensus; logs on disk. Invariant: `storage` is synchronous, and no other module touches the
//!   files of a data directory.
//! - [`security`]: TLS, SASL and the rule of ACLs, for brokers and clients. Invariant: it never
//!   prints a secret.
//! - [`protocol`]: the wire format. Invariant: a decoder never allocates by a length or count that
//!   it read, only by the bytes that are really there.
//! - [`common`]: time, random numbers, identifiers. Invariant: code that makes decisions or stores
//!   data gets the time and random numbers from here.
//!
//! # Non-obvious
//! - Metadata records take effect when they are replayed, not when they are written. A handler that
//!   creates a topic waits for its own record to come back.
//! - The kernel sends the file region of a fetch after the partition's lock is released. The region
//!   stays valid, because segments only grow and a deleted file stays readable while it is open.
//! - With `KAFKA_CLI_COMPAT=4.3` in the environment, the tools' stdout and exit codes are Apache
//!   Kafka's exactly, including their oddities.

#[doc(inline)]
pub use ottla_client as client;
#[doc(inline)]
pub use ottla_serdes as serdes;
#[doc(inline)]
pub use ottla_streams as streams;
#[doc(inline)]
pub use ottla_tools as tools;
pub use ottla_wire::{common, protocol};

// The broker's internals are released, so they must keep working. They are hidden here, because
// rustdoc would drop the methods that `.ci/public-items` reads if their definitions were hidden.
#[doc(hidden)]
pub use ottla_coordinator as coordinator;
#[doc(hidden)]
pub use ottla_log::{metadata, raft, storage};
#[doc(hidden)]
pub use {ottla_controller as controller, ottla_replication as replication};

/// A broker inside a program or a test.
pub mod broker {
    #[doc(inline)]
    pub use ottla_control_plane::config;
    #[doc(hidden)]
    pub use ottla_control_plane::quorum;
    #[doc(inline)]
    pub use ottla_node::{TemporaryBroker, server};
    #[doc(hidden)]
    pub use ottla_node::{container, dispatch, serve};
    #[doc(hidden)]
    pub use ottla_server_common::request_context;
}

/// The settings of TLS and SASL, and secrets that are never printed.
pub mod security {
    #[doc(hidden)]
    pub use ottla_security::*;
    #[doc(inline)]
    pub use ottla_security::{allow_commands, secret, security_protocol, settings, tls};
}

// Only rustdoc sees this module. It shows the page, and runs the page's examples as tests.
#[cfg(any(doc, doctest))]
#[doc = include_str!("../docs/rust/client.md")]
pub mod library {}

#[cfg(any(doc, doctest))]
#[doc = include_str!("../docs/rust/serializers.md")]
pub mod serializers {}

#[cfg(doctest)]
#[doc = include_str!("../docs/rust/streams.md")]
mod streams_guide {}

#[cfg(doctest)]
#[doc = include_str!("../docs/rust/streams-topics.md")]
mod streams_topics_guide {}

pub mod connect;
pub mod registry;

#[doc(hidden)]
pub use mimalloc::MiMalloc as Allocator;

/// Defines the `main` of an executable, and its allocator. A response consists of many small pieces
/// that are freed together. With glibc's allocator this took a third of the time of a Metadata
/// request, and a tenth of that of a small Produce request. The library sets no allocator, so that
/// tests can choose one.
#[macro_export]
macro_rules! executable {
    ($run:expr) => {
        #[global_allocator]
        static ALLOCATOR: $crate::Allocator = $crate::Allocator;

        fn main() -> std::process::ExitCode {
            $run
        }
    };
}
