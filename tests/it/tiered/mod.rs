//! Tiered storage on real nodes.

mod buckets;
pub(crate) mod fixture;
mod formats;
mod logs;
mod replicas;
mod serve_remote;
mod restore;
