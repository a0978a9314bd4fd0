//! Helpers shared by the control and data planes: request context, rate limiting, task spawning.

pub mod concurrent;
mod permission_cache;
pub mod quota_usage;
pub mod rate;
pub mod request_context;
pub mod runtimes;
pub mod tasks;
pub mod warning_limiter;
