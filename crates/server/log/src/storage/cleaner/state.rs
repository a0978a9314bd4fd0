//! One log's compaction state: its cleaned offset, and whether it is being cleaned, paused or
//! uncleanable. Sources: `LogCleanerManager`, `LogCleaningState`.
//!
//! ```text
//!   idle --begin--> running --end--> idle
//!                      | abort_and_pause (waits)
//!                      v
//!                   paused until the last pause ends
//! ```
//!
//! Invariant: at most one thread cleans a log, and none while it is paused.
//! Invariant: truncation lowers `cleaned_to` to at most the new log end.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

#[derive(Default)]
struct CleaningState {
    is_running: bool,
    abort: bool,
    pauses: usize,
    /// From `cleaner-offset-checkpoint`: everything below this offset was compacted.
    cleaned_to: Option<i64>,
    uncleanable: bool,
    space_wait: Option<SpaceWait>,
    /// The position of each follower that is catching up, and until when it counts (monotonic, ms).
    lagging_followers: BTreeMap<i32, (i64, u64)>,
}

/// When to retry a round that had no space: at this free space, or else at this monotonic time.
#[derive(Clone, Copy)]
pub(in crate::storage) struct SpaceWait {
    pub(in crate::storage) free_bytes: u64,
    pub(in crate::storage) until_ms: u64,
}

/// The compaction state of one log.
#[derive(Default)]
pub(in crate::storage) struct Cleaning {
    state: Mutex<CleaningState>,
    changed: Condvar,
}

/// A guard for exclusive cleaning of the log.
pub(in crate::storage) struct Running<'a>(&'a Cleaning);

/// Prevents any cleaning of the log until it is dropped.
pub(in crate::storage) struct Paused<'a>(&'a Cleaning);

impl Cleaning {
    fn state(&self) -> MutexGuard<'_, CleaningState> {
        self.state.lock()
    }

    /// Begins a cleaning. Returns None if another thread cleans the log or it is paused.
    pub(in crate::storage) fn begin(&self) -> Option<Running<'_>> {
        let mut state = self.state();
        if state.is_running || state.pauses > 0 {
            return None;
        }
        state.is_running = true;
        state.abort = false;
        Some(Running(self))
    }

    /// Returns whether [`Cleaning::begin`] could succeed.
    pub(in crate::storage) fn is_idle(&self) -> bool {
        let state = self.state();
        !state.is_running && state.pauses == 0
    }

    pub(in crate::storage) fn is_aborted(&self) -> bool {
        self.state().abort
    }

    /// Signals the running compaction to abort, without waiting.
    pub(in crate::storage) fn abort(&self) {
        self.state().abort = true;
        self.changed.notify_all();
    }

    /// Sleeps for `duration`, or until the cleaning is aborted.
    pub(in crate::storage) fn sleep(&self, duration: Duration) {
        self.changed
            .wait_while_for(&mut self.state(), |state| !state.abort, duration);
    }

    /// Stops the running cleaning, waits for its end, and prevents others. The caller must not hold
    /// a lock that cleaning needs.
    pub(in crate::storage) fn abort_and_pause(&self) -> Paused<'_> {
        let mut state = self.state();
        state.pauses += 1;
        state.abort = true;
        self.changed.notify_all();
        self.changed
            .wait_while(&mut state, |state| state.is_running);
        Paused(self)
    }

    /// Like [`Cleaning::abort_and_pause`], but stays paused until [`Cleaning::resume`].
    pub(in crate::storage) fn pause(&self) {
        std::mem::forget(self.abort_and_pause());
    }

    /// Ends one [`Cleaning::pause`].
    pub(in crate::storage) fn resume(&self) {
        drop(Paused(self));
    }

    pub(in crate::storage) fn cleaned_to(&self) -> Option<i64> {
        self.state().cleaned_to
    }

    /// Marks the log as clean up to `end_offset`, unless it was truncated during the round.
    pub(in crate::storage) fn on_cleaned(&self, end_offset: i64) {
        let mut state = self.state();
        if !state.abort {
            state.cleaned_to = Some(end_offset);
        }
    }

    /// Sets the offset from the checkpoint.
    pub(in crate::storage) fn set_cleaned_to(&self, offset: Option<i64>) {
        self.state().cleaned_to = offset;
    }

    /// Handles a truncation: aborts any running compaction and marks offsets from `offset` dirty.
    pub(in crate::storage) fn on_truncated(&self, offset: i64) {
        let mut state = self.state();
        state.abort = true;
        state.cleaned_to = state.cleaned_to.map(|cleaned_to| cleaned_to.min(offset));
        self.changed.notify_all();
    }

    /// Marks the log as uncleanable (an unreadable batch) until a restart or a repair.
    pub(in crate::storage) fn mark_uncleanable(&self) {
        self.state().uncleanable = true;
    }

    pub(in crate::storage) fn mark_cleanable(&self) {
        self.state().uncleanable = false;
    }

    pub(in crate::storage) fn space_wait(&self) -> Option<SpaceWait> {
        self.state().space_wait
    }

    pub(in crate::storage) fn set_space_wait(&self, wait: Option<SpaceWait>) {
        self.state().space_wait = wait;
    }

    pub(in crate::storage) fn set_lagging_follower(&self, id: i32, position: Option<(i64, u64)>) {
        let followers = &mut self.state().lagging_followers;
        match position {
            Some(position) => followers.insert(id, position),
            None => followers.remove(&id),
        };
    }

    /// Returns the offset from which followers still need the tombstones and markers.
    pub(in crate::storage) fn first_offset_to_replicate(&self, now_ms: u64) -> i64 {
        let followers = &mut self.state().lagging_followers;
        followers.retain(|_, (_, until_ms)| now_ms <= *until_ms);
        let offsets = followers.values().map(|(offset, _)| *offset);
        offsets.min().unwrap_or(i64::MAX)
    }

    pub(in crate::storage) fn is_uncleanable(&self) -> bool {
        self.state().uncleanable
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.is_running = false;
        state.abort = false;
        self.0.changed.notify_all();
    }
}

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.pauses = state.pauses.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thread_at_a_time_cleans() {
        let cleaning = Cleaning::default();
        let running = cleaning.begin().expect("idle");
        assert!(cleaning.begin().is_none());
        drop(running);
        assert!(cleaning.begin().is_some());
    }

    #[test]
    fn a_pause_waits_for_the_cleaner_and_blocks_new_rounds() {
        let cleaning = Cleaning::default();
        let (started, wait) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let running = cleaning.begin().expect("idle");
                started.send(()).expect("awaited");
                cleaning.sleep(Duration::from_secs(3600));
                assert!(cleaning.is_aborted());
                drop(running);
            });

            wait.recv().expect("started");
            let first = cleaning.abort_and_pause();
            let second = cleaning.abort_and_pause();
            drop(first);
            assert!(cleaning.begin().is_none());

            drop(second);
            let running = cleaning.begin().expect("no pause any more");
            assert!(!cleaning.is_aborted());
            drop(running);
        });
    }

    #[test]
    fn truncation_lowers_the_cleaned_offset() {
        let cleaning = Cleaning::default();
        cleaning.set_cleaned_to(Some(100));
        cleaning.on_truncated(200);
        assert_eq!(cleaning.cleaned_to(), Some(100));
        cleaning.on_truncated(40);
        assert_eq!(cleaning.cleaned_to(), Some(40));
    }
}
