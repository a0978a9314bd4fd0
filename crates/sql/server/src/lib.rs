//! The SQL server, which implements ksqlDB's REST API.
//!
//! A persistent query is a Streams application. A server validates the statement with `sql/engine`,
//! and appends the command to the command topic. Every server of the service reads it there and
//! starts the same query.
//!
//! | File | Job |
//! |---|---|
//! | `server`, `config`, `headless` | startup, shutdown and configuration |
//! | `rest`, `health`, `api_error`, `session` | routes, errors, and what a request sets |
//! | `statements`, `describe`, `peer_status`, `windows`, `connectors`, `assertions`, `termination` | what `/ksql` does |
//! | `select`, `plans`, `pull`, `look_up`, `forwarded`, `push`, `print`, `outbox`, `query_response`, `websocket`, `json`, `inserts` | rows out and in |
//! | `node`, `commands`, `ledger` | shared state, the command topic, and its state machine |
//! | `persistent`, `lag`, `leftovers`, `processing_log`, `kafka` | running queries, and cleaning up after them |
//! | `guarantee`, `first_offsets` | whether a new query runs exactly once, and where it begins |
//! | `permissions`, `owners` | the ACLs of a statement's sender, and of a running query's owner |
//! | `budgets`, `confinement` | resource limits and secret masking |
//!
//! Invariant: only the reader of the command topic changes streams, tables and queries, so all
//! servers of a service agree.
//!
//! Invariant: work that scales with a request's input never blocks other requests. The only queries
//! that run on request threads are lookups of up to 64 keys that just select and compare columns,
//! so `/info` and the probes stay responsive during any query.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod api_error;
mod assertions;
mod budgets;
mod colocated;
mod commands;
mod config;
mod confinement;
mod connectors;
mod describe;
mod first_offsets;
mod forwarded;
mod group_session;
mod guarantee;
mod headless;
mod health;
mod inserts;
mod json;
mod kafka;
mod lag;
mod layers;
mod ledger;
mod leftovers;
mod look_up;
mod node;
mod outbox;
mod owners;
mod peer_status;
mod permissions;
mod persistent;
mod plans;
mod print;
mod processing_log;
mod pull;
mod push;
mod query_response;
mod registries;
mod rest;
mod retries;
mod select;
mod server;
mod session;
mod statements;
mod termination;
mod transients;
mod websocket;
mod windows;

pub use colocated::SERVICE;
pub use config::{DEFAULT_PORT, ENV_PREFIX, JAVA_OPTIONS, SUBSTITUTION_KEY};
pub use layers::{java_properties, overlay};
pub use server::{Server, StartError};
