//! The web console: serves the UI in `assets` and the JSON API that `assets/api.js` describes.
//!
//! | File | Job |
//! |---|---|
//! | `command`, `colocated`, `settings` | `ottla ui`, `ottla serve --with ui`, and their settings |
//! | `server`, `assets`, `sessions` | HTTP, static files and authentication |
//! | `routes`, `dispatch`, `pins`, `permits` | the route table, and the checks for all routes |
//! | `api` | one module for each page |
//! | `call`, `fields`, `list`, `plan`, `problem` | requests, responses and errors |
//! | `snapshot` | each principal's cached cluster state, refreshed in the background |
//! | `records` | scans, filters, rendering and partitioning |
//! | `fuzz` | the parsers, for property tests and the fuzzer |
//! | `clients`, `rest`, `work` | each principal's connections, and the worker threads |
//!
//! Invariant: addresses and client settings come only from `settings`, never from a request.
//! Invariant: routes access clusters and services only through the user's `Clients`, which use that
//! user's credentials and reject changes in read-only mode.
//! Invariant: each cluster has its own `Settings` and `Sessions`, and a request uses one cluster.
//! Invariant: the console sends no requests before the first visit, or after an hour without any.
//!
//! This crate is internal: it may change in any release, and `ottla` does not re-export it.

mod api;
mod assets;
mod call;
mod clients;
mod colocated;
mod command;
mod dispatch;
mod fields;
pub mod fuzz;
mod list;
mod permits;
mod pins;
mod plan;
mod problem;
mod records;
mod rest;
mod routes;
mod server;
mod sessions;
mod settings;
mod shell_input;
mod snapshot;
mod work;

pub use colocated::SERVICE;
pub use command::{command, main};
pub use routes::{Kind, ROUTES, Route};
