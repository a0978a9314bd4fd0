//! The known reasons why an application makes no progress.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_wire::common::uuid::Uuid;
use tokio::time::Instant;

/// A write, commit or restart loop that lasts longer than this counts as a stall.
pub(super) const WRITE_STALL_TIME: Duration = Duration::from_secs(5);
/// After this time, a lagging task without progress or an unassigned thread counts as stalled.
pub(super) const TASK_STALL_TIME: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct Restarts {
    pub(super) count: u32,
    pub(super) since: Instant,
    pub(super) last_at: Instant,
    pub(super) reason: String,
}

#[derive(Default)]
pub(super) struct Stalls {
    /// Each thread's output topics, with their topic ids once resolved.
    pub(super) outputs: BTreeMap<usize, BTreeMap<String, Option<Uuid>>>,
    /// The stall reason of each blocked thread.
    pub(super) of_threads: BTreeMap<usize, String>,
    pub(super) of_inputs: Option<String>,
    /// The last heartbeat warning, until the group recovers.
    pub(super) group_warning: Option<String>,
}

impl Stalls {
    pub(super) fn note_output(&mut self, thread: usize, topic: &str, id: Option<Uuid>) {
        self.outputs
            .entry(thread)
            .or_default()
            .insert(topic.to_owned(), id);
    }

    pub(super) fn forget_outputs(&mut self, thread: usize) {
        self.outputs.remove(&thread);
    }

    /// Returns the most informative reason for the stall.
    pub(super) fn cause<'a>(
        &self,
        mut restarts: impl Iterator<Item = &'a Restarts>,
    ) -> Option<String> {
        // Ignore old failures: a recovered thread may be in a long restore before it commits.
        let keeps_failing = restarts.find(|restart| {
            restart.count > 1
                && restart.since.elapsed() >= WRITE_STALL_TIME
                && restart.last_at.elapsed() < TASK_STALL_TIME
        });
        let restarting = || {
            keeps_failing
                .map(|restarts| format!("a thread keeps starting over: {}", restarts.reason))
        };
        self.of_threads
            .values()
            .next()
            .cloned()
            .or_else(restarting)
            .or_else(|| self.of_inputs.clone())
    }
}
