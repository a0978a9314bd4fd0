//! Tiered storage on real nodes.

mod buckets;
pub(crate) mod fixture;
mod formats;
mod in_memory;
mod logs;
mod reads;
mod replicas;
mod serve_remote;
mod restore;
mod watching;
