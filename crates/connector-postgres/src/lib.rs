//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! PostgreSQL for ottla's Kafka Connect.

mod connection;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    Vec::new()
}
