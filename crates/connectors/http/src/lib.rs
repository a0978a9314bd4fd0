//! The HTTP sink of ottla's Kafka Connect.
//!
//! Invariant: a message names a server, and never the rest of a URL, which may hold a secret.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod sink;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    sink::plugins()
}
