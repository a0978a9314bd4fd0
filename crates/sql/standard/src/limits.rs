//! What bounds a run: its memory, and the caller's wish to stop it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

#[derive(Clone, Debug)]
pub struct Limits {
    /// What exceeds a share of this goes to disk. The state of one aggregate cannot, and must fit.
    pub max_bytes: usize,
    pub is_cancelled: Arc<AtomicBool>,
}
