//! Keeps fsyncs off request threads, and out of the lock that appends need.
//!
//! Invariant: a thread that polls a task, or holds a [`NoSync`] guard, syncs only within
//! [`block_for_sync`]. Debug builds assert this.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use tokio::runtime::{Handle, RuntimeFlavor};

use super::calls;

thread_local! {
    static GUARDS: Cell<u32> = const { Cell::new(0) };
    static IS_EXEMPT: Cell<bool> = const { Cell::new(false) };
}

/// A lock guard under which nothing may be synced.
pub(in crate::storage) struct NoSync<G>(G);

impl<G> NoSync<G> {
    pub(in crate::storage) fn new(guard: G) -> NoSync<G> {
        if cfg!(debug_assertions) {
            GUARDS.set(GUARDS.get() + 1);
        }
        NoSync(guard)
    }
}

impl<G> Drop for NoSync<G> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            GUARDS.set(GUARDS.get() - 1);
        }
    }
}

impl<G> Deref for NoSync<G> {
    type Target = G;

    fn deref(&self) -> &G {
        &self.0
    }
}

impl<G> DerefMut for NoSync<G> {
    fn deref_mut(&mut self) -> &mut G {
        &mut self.0
    }
}

fn is_request_thread() -> bool {
    calls::is_in_step()
        && Handle::try_current()
            .is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread)
}

pub(super) fn assert_may_sync() {
    debug_assert!(
        IS_EXEMPT.get() || (GUARDS.get() == 0 && !is_request_thread()),
        "fsync on a request thread or under a log's writer lock"
    );
}

/// Runs a rare sync that the caller cannot continue without. A request thread first hands its other
/// tasks to a new thread.
pub fn block_for_sync<T>(sync: impl FnOnce() -> T) -> T {
    let was_exempt = IS_EXEMPT.replace(true);
    let result = if is_request_thread() {
        tokio::task::block_in_place(sync)
    } else {
        sync()
    };
    IS_EXEMPT.set(was_exempt);
    result
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;
    use crate::storage::fs;
    use crate::workers::Task;

    #[test]
    #[should_panic = "under a log's writer lock"]
    fn a_sync_under_a_guard_panics() {
        let dir = fs::faults::dir_in_memory();
        let _guard = NoSync::new(());
        let _ = fs::sync_dir(dir.path());
    }

    #[test]
    fn a_task_syncs_only_after_handing_over_its_thread() {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let run = |work: fn()| runtime.block_on(runtime.spawn(Task::new(async move { work() })));
        fn sync() {
            fs::sync_dir(fs::faults::dir_in_memory().path()).expect("synced");
        }

        assert!(run(|| block_for_sync(sync)).is_ok());
        assert!(run(sync).is_err_and(|error| error.is_panic()));
    }
}
