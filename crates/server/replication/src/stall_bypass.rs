//! Runs work on many partitions, and bypasses those whose disk hangs.
//!
//! A file system call cannot be cancelled, and any call may hang. So work that the whole broker
//! waits for runs on a helper thread. If that is stuck, a new one takes the remaining items.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::{is_any_stalled, step};
use parking_lot::{Condvar, Mutex, MutexGuard};

/// How long one item may take while a disk is stalled.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);

/// Per-item work that can be abandoned if the item's disk hangs.
pub(super) trait BypassableWork: Send + Sync + 'static {
    type Item: Send + Sync + 'static;
    type Output: Send + 'static;

    fn run(&self, item: &Self::Item) -> Self::Output;

    /// Called when the caller stops waiting for an item.
    fn abandon(&self, _: &Self::Item) {}

    /// Called when an abandoned item eventually completes.
    fn finish_abandoned(&self, item: &Self::Item);
}

struct WorkQueue<W: BypassableWork> {
    work: W,
    state: Mutex<State<W>>,
    ended: Condvar,
}

struct State<W: BypassableWork> {
    due: VecDeque<W::Item>,
    /// The item that the active helper thread is processing.
    current: Option<Arc<W::Item>>,
    outputs: Vec<std::thread::Result<W::Output>>,
}

/// Processes the items in order. Returns the outputs of those that were not abandoned.
pub(super) fn run_all<W: BypassableWork>(work: W, items: Vec<W::Item>) -> Vec<W::Output> {
    if items.is_empty() {
        return Vec::new();
    }

    let state = Mutex::new(State {
        due: items.into(),
        current: None,
        outputs: Vec::new(),
    });
    let queue = Arc::new(WorkQueue {
        work,
        state,
        ended: Condvar::new(),
    });
    queue.start_helper();

    let mut state = queue.state();
    while state.is_running() {
        let due_before = state.due.len();
        queue
            .ended
            .wait_while_for(&mut state, |state| state.is_running(), STALL_TIMEOUT);

        // If the helper has taken no item since, leave it behind and start another.
        let is_stuck = state.due.len() == due_before && is_any_stalled();
        if let Some(item) = state.current.take_if(|_| is_stuck) {
            queue.work.abandon(&item);
            drop(state);
            queue.start_helper();
            state = queue.state();
        }
    }

    std::mem::take(&mut state.outputs)
        .into_iter()
        .map(|output| output.unwrap_or_else(|panic| resume_unwind(panic)))
        .collect()
}

impl<W: BypassableWork> State<W> {
    fn is_running(&self) -> bool {
        self.current.is_some() || !self.due.is_empty()
    }
}

impl<W: BypassableWork> WorkQueue<W> {
    fn state(&self) -> MutexGuard<'_, State<W>> {
        self.state.lock()
    }

    fn start_helper(self: &Arc<Self>) {
        let queue = Arc::clone(self);
        let spawned = std::thread::Builder::new()
            .name("partitions".to_owned())
            .spawn(move || queue.process_items());
        if spawned.is_err() {
            // Without a helper, a hung disk cannot be bypassed, but the work still gets done.
            self.process_items();
        }
    }

    /// Runs the queued items, until none is left or the caller has abandoned this thread's item.
    fn process_items(&self) {
        let mut state = self.state();
        while let Some(item) = state.due.pop_front().map(Arc::new) {
            state.current = Some(Arc::clone(&item));
            drop(state);

            let output = catch_unwind(AssertUnwindSafe(|| step(|| self.work.run(&item))));

            state = self.state();
            let is_abandoned = state
                .current
                .take_if(|current| Arc::ptr_eq(current, &item))
                .is_none();
            if is_abandoned {
                drop(state);
                return self.work.finish_abandoned(&item);
            }
            state.outputs.push(output);
        }
        self.ended.notify_one();
    }
}
