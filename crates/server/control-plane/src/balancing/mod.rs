//! The balancer's state that request handlers read. `ottla-node` runs the balancer.

pub mod desk;
pub mod poll;
pub mod status;
