//! The topics and groups of a cluster as one principal sees them, with the history of an hour.
//!
//! Lists read a `Snapshot` and never wait for the cluster, so their speed does not depend on its
//! size or its health. The `Sampler` renews it with `gather`.

mod denials;
mod gather;
mod model;
mod sampler;

pub(crate) use model::{Group, Snapshot, Topic};
pub(crate) use sampler::Sampler;
