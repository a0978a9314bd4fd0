//! The command-line framework of `ottla`. This crate is internal: any release may change it.
//!
//! A command defines and parses its flags with [`args`], runs in a [`session`], reaches a cluster
//! with [`connect`], prints its result with [`report`], and ends with an [`exit`] code.
//!
//! Invariant: this crate implements no command, and reaches a cluster only as a client. Each
//! group of modules below uses only itself and the groups after it.

// Modules that use a session.
pub mod connect;
pub mod examples;
pub mod help;
pub mod local_registry;
pub mod lost_brokers;
pub mod outcome;
pub mod output;
pub mod profile;
pub mod propagation;
pub mod report;
pub mod schema_registry;
pub mod secret;
pub mod signals;
pub mod tool;
pub mod units;

// The arguments and state of one invocation.
pub mod args;
pub mod session;
pub mod suggestion;

// Modules that need no session.
pub mod advertised;
mod client_properties;
mod connect_error;
mod consent;
mod denied;
pub mod error_code;
pub mod exit;
mod format;
pub mod java_exception;
pub mod java_json;
mod json_error;
pub mod json_fields;
mod local_broker;
mod misspelled_property;
mod progress;
pub mod retry_notices;
pub mod secret_text;
pub mod select;
pub mod terminal;
pub mod time;
