//! Limits the connectors and tasks per process, as MirrorMaker's workers share file descriptors.

use std::collections::BTreeMap;

use ottla_connect_core::config::WorkerConfig;
use ottla_resource_limits::max_job_fds;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::reporter::JobId;

const MAX_TASKS_KEY: &str = "worker.tasks.max";
/// Estimated file descriptors per task, for broker and external connections in a small cluster.
const FDS_PER_TASK: usize = 8;
/// The default task limit when file descriptors are not the constraint.
const DEFAULT_MAX_TASKS: usize = 10_000;

static SLOT_USAGE: Mutex<SlotUsage> = Mutex::new(SlotUsage {
    connectors: 0,
    tasks: 0,
    by_connector: BTreeMap::new(),
});
static SLOT_FREED: Notify = Notify::const_new();

struct SlotUsage {
    connectors: usize,
    tasks: usize,
    /// Task counts, keyed by worker and connector name.
    by_connector: BTreeMap<(String, String), usize>,
}

fn lock_slot_usage() -> MutexGuard<'static, SlotUsage> {
    SLOT_USAGE.lock()
}

pub(super) struct Slots {
    worker: String,
    limit: usize,
}

/// A permit to run a connector or task. Dropping it frees the slot.
pub(super) struct Slot(Option<(String, String)>);

impl Slots {
    /// `worker` distinguishes this worker from others in the process.
    pub(super) fn new(config: &WorkerConfig, worker: String) -> Slots {
        let given = config
            .values()
            .optional_integer(MAX_TASKS_KEY)
            .and_then(|limit| usize::try_from(limit).ok());
        Slots {
            worker,
            limit: given
                .unwrap_or_else(|| (max_job_fds() / FDS_PER_TASK).clamp(1, DEFAULT_MAX_TASKS)),
        }
    }

    /// For fairness, a connector gets a slot only while it holds fewer slots than remain free.
    pub(super) fn try_take(&self, subject: &JobId) -> Result<Slot, String> {
        let (mut taken, limit) = (lock_slot_usage(), self.limit);
        let advice =
            format!("raise {MAX_TASKS_KEY}, whose default follows the limit of open files");
        let JobId::Task(id) = subject else {
            if taken.connectors >= limit {
                return Err(format!(
                    "this worker runs {limit} connectors, which is its limit; delete one, or \
                     {advice}"
                ));
            }
            taken.connectors += 1;
            return Ok(Slot(None));
        };

        let connector = (self.worker.clone(), id.connector.clone());
        let own = taken.by_connector.get(&connector).copied().unwrap_or(0);
        let free = limit.saturating_sub(taken.tasks);
        if own >= free {
            return Err(format!(
                "this worker has room for {limit} tasks, and a connector may not hold more slots \
                 than remain free: this one has {own}, and {free} are free; lower its tasks.max, \
                 or {advice}"
            ));
        }

        taken.tasks += 1;
        taken.by_connector.insert(connector.clone(), own + 1);
        Ok(Slot(Some(connector)))
    }

    pub(super) async fn take(&self, subject: &JobId) -> Slot {
        loop {
            let freed = SLOT_FREED.notified();
            if let Ok(slot) = self.try_take(subject) {
                return slot;
            }
            freed.await;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = lock_slot_usage();
        match self.0.take() {
            None => taken.connectors -= 1,
            Some(connector) => {
                taken.tasks -= 1;
                if let Some(own @ 2..) = taken.by_connector.remove(&connector) {
                    taken.by_connector.insert(connector, own - 1);
                }
            }
        }
        SLOT_FREED.notify_waiters();
    }
}
