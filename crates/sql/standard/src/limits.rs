//! The memory limit and cancellation flag of a query.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Ends the error for a group whose aggregate exceeds the memory limit.
pub const GROUP_MEMORY_ADVICE: &str = "Raise --max-memory, or choose fewer rows.";

#[derive(Clone, Debug)]
pub struct Limits {
    /// The memory limit. Data spills to disk, except for an aggregate's state, which must fit.
    pub max_bytes: usize,
    pub is_cancelled: Arc<AtomicBool>,
}
