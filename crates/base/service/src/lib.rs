//! Shared server infrastructure: HTTP, authentication, limits, metrics, logging and shutdown.
//!
//! | Job | Modules |
//! |---|---|
//! | HTTP | [`http_server`], [`routes`], [`streamed`] bodies, [`forwarding`] |
//! | Listening | [`ports`], for the broker's listeners too |
//! | Security | cross-site checks ([`browsers`]), [`logins`] and their [`throttle`], [`cluster_users`], [`caller`] permissions, per-client limits ([`shares`]), `audit` |
//! | Configuration | [`rest_config`], the [`advertised`] host, environment [`variables`] |
//! | Monitoring | [`endpoint`], [`metrics_port`], [`exposition`], [`loggers`] |
//! | Process | [`signals`], [`open_files`], co-located services ([`colocated`]) |
//!
//! Invariant: this crate talks to brokers only as a client, and never uses `ottla-log` or
//! `ottla-node`.
//! Invariant: only `audit` logs requests directly. Other modules report them to their caller, which
//! chooses the level.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

pub mod advertised;
mod audit;
pub mod browsers;
pub mod caller;
pub mod cluster_users;
pub mod colocated;
pub mod endpoint;
pub mod exposition;
pub mod forwarding;
pub mod http_server;
pub mod loggers;
pub mod logins;
pub mod metrics_port;
pub mod open_files;
pub mod ports;
pub mod rest_config;
pub mod routes;
pub mod shares;
pub mod signals;
pub mod streamed;
pub mod throttle;
pub mod variables;
