//! What the commands of `ottla` share. This crate has no API: any release may change all of it.
//!
//! A command defines and parses its flags with [`args`], runs in a [`session`], reaches a cluster
//! with [`connect`], prints its result with [`output`], and ends with an [`exit`] code. Only
//! [`exit::Exit`] and [`help::KAFKA_VERSION`] are promised, because `ottla::tools` exports them.
//!
//! Invariant: this crate implements no command, and reaches a cluster only as a client. Each
//! group of modules below uses only itself and the groups after it.

// What a command does in its session.
pub mod brokers;
pub mod connect;
pub mod examples;
pub mod help;
pub mod local_registry;
pub mod lost_brokers;
pub mod outcome;
pub mod output;
pub mod profile;
pub mod schema_registry;
pub mod secret;
pub mod signals;
pub mod tool;

// One call of one command.
pub mod args;
pub mod session;

// What works without a session.
pub mod advertised;
mod client_properties;
mod connect_error;
mod consent;
mod denied;
pub mod exit;
mod format;
pub mod java_exception;
pub mod java_json;
pub mod json_fields;
mod local_broker;
mod progress;
pub mod secret_text;
pub mod select;
pub mod terminal;
pub mod time;
