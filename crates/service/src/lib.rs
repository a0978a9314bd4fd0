//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! It holds what a process needs that runs until it is stopped. [`endpoint`] serves `/metrics` and
//! the probes over HTTP, [`exposition`] writes the metrics, [`loggers`] sets up the log, and
//! [`signals`] waits for the request to stop. [`http_server`] serves a REST API to the users in
//! [`logins`] and not to other sites' pages in [`browsers`], as [`rest_config`] says; its bodies
//! can be [`streamed`] or go over a [`websocket`]. A [`companion`] is a service that runs beside a
//! broker. In a container it has its properties in [`variables`].
//!
//! Invariant: it knows nothing of brokers or their data, so it never uses `ottla-log` or
//! `ottla-node`.
//! Invariant: it writes no line to the log. It reports to its caller, so that each line has the
//! name of the caller's logger and follows the level that a user has set for it.
//! Invariant: [`http_client`], with which a service calls another, follows no redirect.

pub mod browsers;
pub mod companion;
pub mod endpoint;
pub mod exposition;
mod http2;
pub mod http_client;
pub mod http_server;
pub mod loggers;
pub mod logins;
pub mod open_files;
pub mod rest_config;
pub mod signals;
pub mod streamed;
pub mod variables;
pub mod websocket;

use ottla_wire::common;
