//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! The converters of ottla's Kafka Connect.

mod registry;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    registry::plugins()
}
