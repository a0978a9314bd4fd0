//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.
//!
//! ottla's MirrorMaker 2.

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    Vec::new()
}
