//! Helpers shared by the control and data planes: request context, rate limiting, task spawning.

pub mod quota_usage;
pub mod warning_limiter;
pub mod rate;
mod permission_cache;
pub mod request_context;
pub mod concurrent;
pub mod tasks;
