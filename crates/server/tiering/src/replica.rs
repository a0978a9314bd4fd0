//! The tiering task of one replica. It wakes on a timer, or when its log, segment list or metadata
//! changes. Each round re-reads the log and the segment list, so no state is stale after an
//! election or a move between disks (KAFKA-16711).

mod copy;
mod empty_leader;
mod expiry;
mod holes;
mod log_start;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_log::storage::log::Log;
use ottla_log::storage::log::tier::ReplicaHistory;
use ottla_log::storage::log::upload::LocalSegment;
use ottla_replication::partition::Partition;
use ottla_replication::tier::is_tiered;
use ottla_replication::waiters::Waiter;
use ottla_tiered_storage::SegmentMetadata;
use ottla_tiered_storage::list::ReplicaView;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::status::{PartitionStatus, QUIET_FAILURES};
use super::{Tiering, TieringError, partition_key, view};

/// The maximum number of partitions that list or check their objects concurrently.
const MAX_SEARCHES: u64 = 16;
/// The maximum sleep between rounds, because retention uses the wall clock, which may jump.
const LONGEST_SLEEP_MS: u64 = 3_600_000;

pub(super) struct Replica {
    pub(super) partition: Arc<Partition>,
    woken: Notify,
    /// The partition's change counter at the start of the last round.
    seen: AtomicU64,
    status: Mutex<PartitionStatus>,
}

impl Replica {
    pub(super) fn new(partition: Arc<Partition>) -> Arc<Replica> {
        let status = Mutex::new(PartitionStatus::new(partition.topic_partition().clone()));
        Arc::new(Replica {
            partition,
            woken: Notify::new(),
            seen: AtomicU64::new(0),
            status,
        })
    }

    pub(super) fn wake(&self) {
        self.woken.notify_one();
    }

    /// Wakes the task after appends, which affect `retention.bytes` but do not wake it themselves.
    pub(super) fn wake_if_changed(&self) {
        if self.partition.wake_ups() != self.seen.load(Ordering::Relaxed) {
            self.wake();
        }
    }

    pub(super) fn status(&self) -> PartitionStatus {
        self.status.lock().clone()
    }
}

/// The steps of a round. Each has its own backoff, so failing deletions do not block uploads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Inherit,
    RepairList,
    Release,
    Expire,
    Copy,
    Delete,
    Sweep,
    Start,
}

impl Step {
    fn effect_of_failure(self) -> &'static str {
        match self {
            Step::Inherit => {
                "the leader may lack its last records, and serves nobody until it knows the remote \
                 records"
            }
            Step::RepairList => "old records cannot be read",
            Step::Release => "segments stay on the disk",
            Step::Expire => "retention is not applied",
            Step::Copy => "segments are not uploaded",
            Step::Delete | Step::Sweep => "expired objects are not deleted from the store",
            Step::Start => {
                "the log start is not compared with the store's, so deleted records can come back"
            }
        }
    }
}

struct Failure {
    count: u32,
    retry_ms: u64,
    cause: TieringError,
}

/// The tiering task's state between rounds. All times are on the monotonic clock.
#[derive(Default)]
struct TaskState {
    role: Option<Role>,
    failures: BTreeMap<Step, Failure>,
    /// A finished upload whose completion is not in the segment list yet.
    unannounced: Option<Box<SegmentMetadata>>,
    /// Uploads that this task abandoned, which will never finish.
    abandoned: Vec<Uuid>,
    /// Uploaded segments missing from the store, whose records still exist locally or in another
    /// segment.
    missing: Vec<Uuid>,
    /// When all in-sync replicas learned that each segment is obsolete.
    obsolete_since_ms: BTreeMap<Uuid, u64>,
    /// When the store was first changed after the last sweep.
    unswept_since_ms: Option<u64>,
    /// The segment list's abandoned upload count before the last orphan sweep.
    swept_uploads: u64,
    /// The replica's role during the last orphan sweep.
    swept_as: Option<Role>,
    /// When this leader, not yet serving, began to wait for the segment list.
    awaits_list_since_ms: Option<u64>,
    /// Whether the log may come from a disk snapshot, and so have a stale start offset.
    may_be_rolled_back: bool,
    /// Whether this leader knows the log start offset of previous leaders.
    has_learned_start: bool,
    /// The log start offset known to be persisted in the object store.
    stored_start: i64,
    due_ms: Option<u64>,
    /// The last stable offset for which the next upload waits.
    awaited_offset: Option<i64>,
}

/// A replica's leadership and tiering status from the metadata. A change cancels the current round.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Role {
    /// The leader epoch, or `None` on a follower.
    leader_epoch: Option<i32>,
    /// Stays true while the replica drains after tiering was disabled.
    is_tiered: bool,
}

impl Role {
    fn from_metadata(tiering: &Tiering, partition: &Partition) -> Role {
        let image = tiering.replicas.image();
        let name = partition.topic_partition();
        let registration = image
            .topics
            .topic_by_id(partition.topic_id())
            .and_then(|topic| topic.partition(name.partition));
        let led = registration.filter(|registration| {
            registration.leader == tiering.broker_id() && tiering.replicas.host().is_registered()
        });
        Role {
            leader_epoch: led.map(|registration| registration.leader_epoch),
            is_tiered: is_tiered(&image, &name.topic) || tiering.replicas.is_draining(name),
        }
    }
}

/// Runs a replica's tiering rounds. A change of its role cancels the current round.
pub(super) async fn run(tiering: Arc<Tiering>, replica: Arc<Replica>) {
    let mut memory = TaskState::default();
    let partition = &*replica.partition;
    loop {
        let role = Role::from_metadata(&tiering, partition);
        let previous_role = memory.role.replace(role);
        if previous_role != Some(role) {
            memory.failures = BTreeMap::new();
            memory.unannounced = None;
            memory.missing = Vec::new();
            memory.has_learned_start = false;
            memory.stored_start = 0;
            memory.awaits_list_since_ms = None;
            let status = PartitionStatus::new(partition.topic_partition().clone());
            *replica.status.lock() = PartitionStatus {
                is_leader: role.leader_epoch.is_some(),
                ..status
            };
        }

        memory.due_ms = None;
        memory.awaited_offset = None;
        replica.seen.store(partition.wake_ups(), Ordering::Relaxed);
        let mut has_changes = false;
        let role_has_changed = async {
            while Role::from_metadata(&tiering, partition) == role {
                replica.woken.notified().await;
                has_changes = true;
            }
        };
        tokio::select! {
            biased;
            () = role_has_changed => continue,
            // Boxed, so that an idle task does not hold this large future.
            () = Box::pin(run_round(&tiering, &replica, role, &mut memory)) => {}
        }

        if !has_changes {
            let pause = memory
                .due_ms
                .map(|ms| Duration::from_millis(ms.saturating_sub(tiering.clock.monotonic_ms())));
            tokio::select! {
                biased;
                _ = timeout(pause.unwrap_or(Duration::MAX), replica.woken.notified()) => {}
                () = wait_for_stable_offset(partition, memory.awaited_offset) => {}
            }
        }
    }
}

/// Waits until the last stable offset reaches `offset`, or forever if that is `None`.
async fn wait_for_stable_offset(partition: &Partition, offset: Option<i64>) {
    let Some(offset) = offset else {
        return std::future::pending().await;
    };
    let waiter = Waiter::new();
    let _registration = partition.register(&waiter);
    while partition.is_stalled()
        || !partition
            .log()
            .is_ok_and(|log| log.last_stable_offset() >= offset)
    {
        waiter.woken().await;
        // Debounce, so that a hanging transaction does not cause a wake-up on every append.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Runs the steps of the replica's role once. A leader that still awaits its remote state runs only
/// `Step::Inherit`.
async fn run_round(tiering: &Tiering, replica: &Replica, role: Role, memory: &mut TaskState) {
    let partition = &replica.partition;
    let inherits = !partition.is_stalled() && partition.awaits_remote_state();
    let serving_epoch = role.leader_epoch.filter(|_| !inherits);
    let log = partition.check_disk().and_then(|()| {
        serving_epoch.map_or_else(|| partition.log(), |epoch| partition.leader_log(epoch))
    });
    let Some(log) = log.ok().filter(|log| log.is_tiered() == role.is_tiered) else {
        memory.due_ms = Some(tiering.clock.monotonic_ms() + tiering.interval().as_millis() as u64);
        return;
    };

    let mut round = TieringRound {
        tiering,
        replica,
        role,
        history: log.history(),
        log,
        local: Vec::new(),
        highest_remote_offset: -1,
        memory,
    };
    if inherits {
        return round.take(Step::Inherit).await;
    }

    round.memory.failures.remove(&Step::Inherit);
    if round.look().is_err() {
        tiering.tier.lists.ready(partition_key(partition)).await;
        return replica.wake();
    }

    let steps: &[Step] = match (role.leader_epoch, role.is_tiered) {
        (Some(_), true) => &[
            Step::Start,
            Step::RepairList,
            Step::Release,
            Step::Expire,
            Step::Copy,
            Step::Delete,
            Step::Sweep,
        ],
        (Some(_), false) => &[Step::Delete, Step::Sweep],
        (None, true) => &[Step::Release],
        (None, false) => &[],
    };

    for &step in steps {
        round.take(step).await;
    }
}

struct TieringRound<'a> {
    tiering: &'a Tiering,
    replica: &'a Replica,
    role: Role,
    log: Arc<Log>,
    history: ReplicaHistory,
    /// The local segments, listed only when a step needs them.
    local: Vec<LocalSegment>,
    highest_remote_offset: i64,
    memory: &'a mut TaskState,
}

impl TieringRound<'_> {
    /// Compares the log with the segment list, and updates the log's highest uploaded offset.
    fn look(&mut self) -> Result<(), TieringError> {
        self.history = self.log.history();
        self.local = Vec::new();
        let found = self.trusted(|view| (view.highest_remote_offset(), view.list.totals()));
        self.log.set_highest_remote_offset(
            &self.history,
            found.as_ref().ok().map(|(offset, _)| *offset),
        );
        let mut status = self.replica.status.lock();
        status.is_ready = found.is_ok();
        (
            self.highest_remote_offset,
            (status.remote_segments, status.remote_bytes),
        ) = found?;
        Ok(())
    }

    fn view<T>(&self, look: impl FnOnce(ReplicaView<'_>) -> T) -> Result<T, TieringError> {
        self.tiering
            .tier
            .lists
            .with(partition_key(&self.replica.partition), |list| {
                look(view(list, &self.history))
            })
    }

    /// Calls `look` with a view of the remote segments that excludes known missing segments.
    fn trusted<T>(&self, look: impl FnOnce(ReplicaView<'_>) -> T) -> Result<T, TieringError> {
        self.view(|view| {
            look(ReplicaView {
                without: &self.memory.missing,
                ..view
            })
        })
    }

    async fn catch_up(&mut self) -> Result<(), TieringError> {
        self.tiering
            .catch_up_with_list(partition_key(&self.replica.partition))
            .await?;
        self.look()
    }

    async fn list_local_segments(&mut self) -> Result<(), TieringError> {
        if self.local.is_empty()
            && self.history.local_log_start_offset < self.history.log_end_offset
        {
            let log = Arc::clone(&self.log);
            self.local = self
                .tiering
                .limits
                .on_disk(move || log.local_segments())
                .await?;
        }
        Ok(())
    }

    fn has_role(&self) -> bool {
        Role::from_metadata(self.tiering, &self.replica.partition) == self.role
    }

    fn now_ms(&self) -> u64 {
        self.tiering.clock.monotonic_ms()
    }

    fn schedule_round_in(&mut self, pause_ms: u64) {
        let due_ms = self.now_ms() + pause_ms.min(LONGEST_SLEEP_MS);
        self.memory.due_ms = Some(self.memory.due_ms.map_or(due_ms, |known| known.min(due_ms)));
    }

    /// Returns whether the monotonic time `due_ms` has passed. If not, schedules a round for then.
    fn is_due(&mut self, due_ms: u64) -> bool {
        let pause_ms = due_ms.saturating_sub(self.now_ms());
        if pause_ms > 0 {
            self.schedule_round_in(pause_ms);
        }
        pause_ms == 0
    }

    fn plan_sweep(&mut self) {
        self.memory.unswept_since_ms = self.memory.unswept_since_ms.or(Some(self.now_ms()));
    }

    /// Runs a step unless it is backing off after a failure, and updates the replica's reported
    /// problem.
    async fn take(&mut self, step: Step) {
        let (count, retry_ms) = self
            .memory
            .failures
            .get(&step)
            .map_or((0, 0), |failure| (failure.count, failure.retry_ms));
        if !self.is_due(retry_ms) {
            return;
        }

        // Boxed, because thousands of rounds may be pending and most steps have nothing to do.
        let result = match step {
            Step::Inherit => Box::pin(self.inherit()).await,
            Step::Start => Box::pin(self.sync_log_start()).await,
            Step::RepairList => Box::pin(self.repair_list()).await,
            Step::Release => Box::pin(self.release()).await,
            Step::Expire => Box::pin(self.expire()).await,
            Step::Copy => Box::pin(self.copy()).await,
            Step::Delete => Box::pin(self.delete()).await,
            Step::Sweep => Box::pin(self.sweep()).await,
        };

        self.memory.failures.remove(&step);
        if let Err(cause) = result {
            let effect = format!(
                "{}: {}",
                self.replica.partition.topic_partition(),
                step.effect_of_failure()
            );
            tracing::debug!("{effect}: {cause}");
            if count >= QUIET_FAILURES {
                self.tiering.warnings.warn_limited(&effect, &cause);
            }

            let pause_ms = self.tiering.retry_backoff(count).as_millis() as u64;
            let failure = Failure {
                count: count.saturating_add(1),
                retry_ms: self.now_ms() + pause_ms,
                cause,
            };
            self.memory.failures.insert(step, failure);
            self.schedule_round_in(pause_ms);
        }

        let lasting = self
            .memory
            .failures
            .iter()
            .find(|(_, failure)| failure.count > QUIET_FAILURES);
        let problem = lasting
            .map(|(step, failure)| format!("{}: {}", step.effect_of_failure(), failure.cause));
        self.replica.status.lock().problem = problem.or_else(|| self.hanging_transaction());
    }
}
