//! The HTTP sink of ottla's Kafka Connect.
//!
//! Invariant: messages show only a URL's server, because the rest may contain a secret.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod sink;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    sink::plugins()
}
