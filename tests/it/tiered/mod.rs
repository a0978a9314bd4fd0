//! End-to-end tests of tiered storage.

mod buckets;
mod declared;
mod elections;
mod expiry;
pub(crate) mod fixture;
mod formats;
mod in_memory;
mod last_copies;
mod logs;
mod metadata_topic;
mod ownership;
mod reads;
pub(crate) mod replicas;
mod restore;
mod serve_remote;
mod switch_off;
mod uploads;
mod watching;
