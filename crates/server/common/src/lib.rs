//! Types and helpers that the control plane and the data plane of a node share: the request context,
//! rate limiting and task spawning.

pub mod account;
pub mod complaints;
pub mod rate;
mod remembered;
pub mod request_context;
pub mod side_by_side;
pub mod tasks;
