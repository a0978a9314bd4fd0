//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! The HTTP sink of ottla's Kafka Connect, and what other connectors over HTTP share.

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    Vec::new()
}
