//! Tiered storage on real nodes.

pub(crate) mod fixture;
mod logs;
mod replicas;
