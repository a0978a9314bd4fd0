//! Helpers shared by the control and data planes: request context, rate limiting, task spawning.

pub mod account;
pub mod complaints;
pub mod rate;
mod remembered;
pub mod request_context;
pub mod side_by_side;
pub mod tasks;
