//! What ottla's servers share: HTTP and its guards, metrics, the log and shutdown.
//!
//! | Job | Modules |
//! |---|---|
//! | Serve HTTP | [`http_server`] finds a request's rules in a table of [`routes`]. Bodies can be [`streamed`] or go over a [`websocket`] |
//! | Guard it | [`browsers`], [`logins`] with their [`throttle`], [`cluster_users`], the rights of a [`caller`], its [`shares`] of the limits, and `audit` |
//! | Set it up | [`rest_config`], and in a container [`variables`] |
//! | Show how it is | [`endpoint`], [`metrics_port`], [`exposition`], [`loggers`] |
//! | Run and stop | [`signals`], [`open_files`]. A [`companion`] is a service that runs beside a broker |
//!
//! Invariant: it knows a broker only as a client does, so it never uses `ottla-log` or `ottla-node`.
//! Invariant: only `audit` writes to the log. All else reports to its caller, so that each line has
//! the name of the caller's logger and follows the level that a user has set for it.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod audit;
pub mod browsers;
pub mod caller;
pub mod cluster_users;
pub mod companion;
pub mod endpoint;
pub mod exposition;
pub mod http_server;
pub mod loggers;
pub mod logins;
pub mod metrics_port;
pub mod open_files;
pub mod rest_config;
pub mod routes;
pub mod shares;
pub mod signals;
pub mod streamed;
pub mod throttle;
pub mod variables;
pub mod websocket;
