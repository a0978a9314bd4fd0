//! The memory limit and cancellation flag of a query.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

#[derive(Clone, Debug)]
pub struct Limits {
    /// The memory limit. Data spills to disk, except for an aggregate's state, which must fit.
    pub max_bytes: usize,
    pub is_cancelled: Arc<AtomicBool>,
}
