//! A cached view of a cluster's topics and groups for one principal, with one hour of history.
//!
//! List routes read a `Snapshot` instead of querying the cluster, so they stay fast on large or
//! unhealthy clusters. The `Sampler` refreshes the snapshot using `gather`.

mod denials;
mod gather;
mod model;
mod sampler;

pub(crate) use model::{Group, Snapshot, Topic};
pub(crate) use sampler::Sampler;
