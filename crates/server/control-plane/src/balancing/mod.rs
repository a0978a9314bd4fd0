//! The balancer's state that request handlers read. `ottla-node` runs the balancer.

pub mod poll;
pub mod poll_registry;
pub mod status;
