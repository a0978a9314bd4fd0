//! The stall level of a disk, as set by `storage::hangs`.

use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

/// The number of stalled directories in the process.
static STALLED: AtomicUsize = AtomicUsize::new(0);

/// How severely a slow file call is blocking other work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stall {
    None,
    /// Reads are rejected, writes wait, and multi-partition work defers this directory.
    Short,
    /// Writes of clients are refused too.
    Long,
}

/// Returns whether any directory is stalled, as a fast check before a lookup.
#[inline]
pub fn is_any_stalled() -> bool {
    STALLED.load(Ordering::Acquire) > 0
}

#[derive(Debug, Default)]
pub(super) struct AtomicStall(AtomicU8);

impl AtomicStall {
    #[inline]
    pub(super) fn get(&self) -> Stall {
        match self.0.load(Ordering::Acquire) {
            0 => Stall::None,
            1 => Stall::Short,
            _ => Stall::Long,
        }
    }

    /// Returns the previous value. Only one thread may call this.
    pub(super) fn replace(&self, stall: Stall) -> Stall {
        let before = self.get();
        if before == Stall::None && stall != Stall::None {
            STALLED.fetch_add(1, Ordering::AcqRel);
        }
        self.0.store(stall as u8, Ordering::Release);
        if before != Stall::None && stall == Stall::None {
            STALLED.fetch_sub(1, Ordering::AcqRel);
        }
        before
    }
}
