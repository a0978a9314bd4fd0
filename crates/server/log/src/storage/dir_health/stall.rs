//! The stall level of a disk, as set by `storage::hangs`.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

/// The number of stalled directories in the process.
static STALLED_DIR_COUNT: AtomicUsize = AtomicUsize::new(0);

/// How severely a slow file call is blocking other work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StallLevel {
    None,
    /// Reads are rejected, writes wait, and multi-partition work defers this directory.
    Short,
    /// Client writes are rejected as well as reads.
    Long,
}

/// Returns whether any directory is stalled, as a fast check before a lookup.
#[inline]
pub fn is_any_stalled() -> bool {
    STALLED_DIR_COUNT.load(Ordering::Acquire) > 0
}

#[derive(Debug, Default)]
pub(super) struct AtomicStall(AtomicU8);

impl AtomicStall {
    #[inline]
    pub(super) fn get(&self) -> StallLevel {
        match self.0.load(Ordering::Acquire) {
            0 => StallLevel::None,
            1 => StallLevel::Short,
            _ => StallLevel::Long,
        }
    }

    /// Returns the previous value. Only one thread may call this.
    pub(super) fn replace(&self, stall: StallLevel) -> StallLevel {
        let before = self.get();
        if before == StallLevel::None && stall != StallLevel::None {
            STALLED_DIR_COUNT.fetch_add(1, Ordering::AcqRel);
        }
        self.0.store(stall as u8, Ordering::Release);
        if before != StallLevel::None && stall == StallLevel::None {
            STALLED_DIR_COUNT.fetch_sub(1, Ordering::AcqRel);
        }
        before
    }
}
