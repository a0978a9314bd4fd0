//! Whether a disk is stalled, as set by `storage::hangs`.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The number of stalled directories in the process.
static STALLED_DIR_COUNT: AtomicUsize = AtomicUsize::new(0);
static STALL_ENDED: Notify = Notify::const_new();

/// Returns whether any directory is stalled, as a fast check before a lookup.
#[inline]
pub fn is_any_stalled() -> bool {
    STALLED_DIR_COUNT.load(Ordering::Acquire) > 0
}

/// Completes when the stall of any directory ends after this call.
pub fn stall_ended() -> Notified<'static> {
    STALL_ENDED.notified()
}

#[derive(Debug, Default)]
pub(super) struct AtomicStall(AtomicBool);

impl AtomicStall {
    #[inline]
    pub(super) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Only one thread may call this.
    pub(super) fn set(&self, is_stalled: bool) {
        if is_stalled && !self.get() {
            STALLED_DIR_COUNT.fetch_add(1, Ordering::AcqRel);
        }
        let was_stalled = self.0.swap(is_stalled, Ordering::AcqRel);
        if was_stalled && !is_stalled {
            STALLED_DIR_COUNT.fetch_sub(1, Ordering::AcqRel);
            STALL_ENDED.notify_waiters();
        }
    }
}
