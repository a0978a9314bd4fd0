//! Coordinator reads that see only committed state and do not block on a stalled write. Source:
//! `CoordinatorRuntime.scheduleReadOperation`.
//!
//! A shard's state includes uncommitted records, so a read normally waits about a millisecond for
//! them to commit. If the high watermark does not advance for 200 ms, the log is loaded up to it
//! into a second shard, the *committed copy*, which serves the read instead. That copy takes as
//! much memory as the shard, and is dropped after a minute without such a read.
//!
//! Invariant: a read sees every write that this shard had acknowledged when the read arrived.
//!
//! Differs: Kafka snapshots the state for each uncommitted batch, adding overhead to every write.

use std::sync::Arc;

use ottla_log::storage::is_any_stalled;
use ottla_log::workers::{Task, run_unless_stalled};
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;

use super::{PartitionLoader, Shard, ShardFactory, operation_error};

/// How long a batch may stay uncommitted before reads stop waiting for it.
const COMMIT_STALL_MS: u64 = 200;
/// How long an unused copy of the committed state is kept.
const COPY_IDLE_TIMEOUT_MS: u64 = 60_000;
/// The backoff after a committed copy failed to load.
const LOAD_BACKOFF_MS: u64 = 5000;

/// The shard states visible to a read. They differ only while a commit is stalled.
pub struct View<'a, S> {
    /// The state at the high watermark.
    pub committed: &'a S,
    /// The state at the end of the log.
    pub latest: &'a S,
    /// Whether some records loaded from the log are still above the high watermark. A previous
    /// leader may have acknowledged them.
    may_lack_acknowledged: bool,
}

impl<S> View<'_, S> {
    /// Returns the read's result if it is the same for the committed and the latest state.
    pub fn stable<T: PartialEq>(&self, read: impl Fn(&S) -> T) -> Option<T> {
        let answer = read(self.committed);
        let is_stable = std::ptr::eq(self.committed, self.latest) || answer == read(self.latest);
        is_stable.then_some(answer)
    }

    /// Reads the committed state. Returns `None` if the result could miss an acknowledged write.
    pub fn acknowledged<T: PartialEq>(&self, read: impl Fn(&S) -> T) -> Option<T> {
        if self.may_lack_acknowledged {
            self.stable(read)
        } else {
            Some(read(self.committed))
        }
    }
}

/// A read operation with its result type erased.
pub(super) trait Read<S>: Send {
    /// Evaluates the read on `view` and stores the result. Returns false if it yields none.
    fn evaluate(&mut self, view: &View<'_, S>) -> bool;

    fn finish(self: Box<Self>, result: Result<(), ErrorCode>);
}

pub(super) struct ReadOperation<F, T> {
    pub(super) operation: F,
    pub(super) answer: Option<T>,
    pub(super) sender: oneshot::Sender<Result<T, ErrorCode>>,
}

impl<S, T: Send, F: Fn(&View<'_, S>) -> Option<T> + Send> Read<S> for ReadOperation<F, T> {
    fn evaluate(&mut self, view: &View<'_, S>) -> bool {
        let Some(answer) = (self.operation)(view) else {
            return false;
        };
        self.answer = Some(answer);
        true
    }

    fn finish(self: Box<Self>, result: Result<(), ErrorCode>) {
        let answer = match result {
            Ok(()) => self.answer.ok_or(ErrorCode::UnknownServerError),
            Err(error) => Err(operation_error(error)),
        };
        let _ = self.sender.send(answer);
    }
}

/// A read whose result depends on uncommitted records.
struct WaitingRead<S> {
    read: Box<dyn Read<S>>,
    /// The result may be sent once everything below this offset is committed.
    end_offset: i64,
    /// The committed offset when the read arrived, which a committed copy must reach to serve it.
    /// `None` after a copy yielded no result.
    min_offset: Option<i64>,
    deadline_ms: u64,
}

/// A second copy of the shard that holds only the committed records below `end_offset`.
pub(super) struct CommittedCopy<S> {
    shard: S,
    end_offset: i64,
}

/// A shard's pending reads and its committed copy.
pub(super) struct PendingReads<S> {
    partition: i32,
    new_shard: ShardFactory<S>,
    loads: Arc<Semaphore>,
    /// The waiting reads, oldest first.
    waiting: Vec<WaitingRead<S>>,
    committed_offset: i64,
    /// The log end offset at the time the shard was loaded.
    pub(super) loaded_offset: i64,
    copy: Option<CommittedCopy<S>>,
    /// The task that owns the committed copy while loading it up to the high watermark.
    loading: Option<JoinHandle<Result<CommittedCopy<S>, ErrorCode>>>,
    /// When a read last needed the committed copy, because a commit was stalled.
    needed_ms: u64,
    /// The earliest time to retry loading the committed copy.
    retry_ms: u64,
}

impl<S: Shard> PendingReads<S> {
    pub(super) fn new(
        partition: i32,
        new_shard: ShardFactory<S>,
        loads: Arc<Semaphore>,
    ) -> PendingReads<S> {
        PendingReads {
            partition,
            new_shard,
            loads,
            waiting: Vec::new(),
            committed_offset: 0,
            loaded_offset: 0,
            copy: None,
            loading: None,
            needed_ms: 0,
            retry_ms: 0,
        }
    }

    /// Completes or queues a read. If `latest` has uncommitted records, `wait` holds their end
    /// offset and the read's deadline.
    pub(super) fn begin(
        &mut self,
        mut read: Box<dyn Read<S>>,
        latest: &S,
        wait: Option<(i64, u64)>,
    ) {
        read.evaluate(&View {
            committed: latest,
            latest,
            may_lack_acknowledged: false,
        });
        match wait {
            None => read.finish(Ok(())),
            Some((end_offset, deadline_ms)) => {
                self.waiting.push(WaitingRead {
                    read,
                    end_offset,
                    min_offset: Some(self.committed_offset),
                    deadline_ms,
                });
            }
        }
    }

    /// Notes that everything below `offset` is committed.
    pub(super) fn committed(&mut self, offset: i64) {
        self.committed_offset = offset;
        if !self.waiting.is_empty() {
            self.waiting
                .extract_if(.., |waiting| waiting.end_offset <= offset)
                .for_each(|waiting| waiting.read.finish(Ok(())));
        }
    }

    /// Returns whether [`PendingReads::poll`] has nothing to do.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.copy.is_none()
    }

    /// Completes reads that are ready or timed out, and loads, refreshes or drops the committed
    /// copy. `since_ms` is the append time of the oldest uncommitted batch. Returns the next poll
    /// time. All times are monotonic. With `fails_at_once`, no read waits for a commit.
    pub(super) fn poll(
        &mut self,
        log: &Arc<impl PartitionLoader>,
        latest: &S,
        since_ms: Option<u64>,
        now_ms: u64,
        fails_at_once: bool,
    ) -> Option<u64> {
        let overdue_ms = since_ms.map_or(u64::MAX, |since_ms| {
            since_ms.saturating_add(COMMIT_STALL_MS)
        });
        if !self.waiting.is_empty() && overdue_ms <= now_ms {
            self.needed_ms = now_ms;
        }

        let copy_expiry_ms = self.needed_ms.saturating_add(COPY_IDLE_TIMEOUT_MS);
        if copy_expiry_ms <= now_ms {
            self.copy = None;
        }

        self.serve_from_committed_copy(latest);
        let has_failed = |waiting: &mut WaitingRead<S>| {
            waiting.deadline_ms <= now_ms || (fails_at_once && waiting.min_offset.is_none())
        };
        self.waiting
            .extract_if(.., has_failed)
            .for_each(|waiting| waiting.read.finish(Err(ErrorCode::RequestTimedOut)));

        // An existing copy catches up at once. A new one is loaded only when a commit has stalled.
        let mut next_load_ms = None;
        let wants_copy = |waiting: &WaitingRead<S>| waiting.min_offset.is_some();
        if self.loading.is_none() && self.waiting.iter().any(wants_copy) {
            let earliest_ms = overdue_ms.max(self.retry_ms);
            if self.copy.is_some() || earliest_ms <= now_ms {
                self.begin_load(Arc::clone(log));
            } else {
                next_load_ms = Some(earliest_ms);
            }
        }

        let next_drop_ms = self.copy.is_some().then_some(copy_expiry_ms);
        let next_timeout_ms = self.waiting.first().map(|waiting| waiting.deadline_ms);
        [next_load_ms, next_drop_ms, next_timeout_ms]
            .into_iter()
            .flatten()
            .min()
    }

    fn serve_from_committed_copy(&mut self, latest: &S) {
        let Some(copy) = &mut self.copy else { return };
        if self.waiting.is_empty() {
            return;
        }

        copy.shard.copy_context(latest);
        let view = View {
            committed: &copy.shard,
            latest,
            may_lack_acknowledged: copy.end_offset < self.loaded_offset,
        };

        // Each read is tried once on the copy. If that yields no result, it waits for the commit.
        let try_answer = |waiting: &mut WaitingRead<S>| match waiting.min_offset {
            Some(min_offset) if min_offset <= copy.end_offset => {
                waiting.min_offset = None;
                waiting.read.evaluate(&view)
            }
            _ => false,
        };
        self.waiting
            .extract_if(.., try_answer)
            .for_each(|waiting| waiting.read.finish(Ok(())));
    }

    pub(super) fn new_shard(&self) -> S {
        (self.new_shard)(self.partition)
    }

    fn begin_load(&mut self, log: Arc<impl PartitionLoader>) {
        let partition = self.partition;
        let loads = Arc::clone(&self.loads);
        let min_offset = self.committed_offset;
        let mut copy = self.copy.take().unwrap_or_else(|| CommittedCopy {
            shard: self.new_shard(),
            end_offset: 0,
        });

        self.loading = Some(tokio::spawn(Task::new(async move {
            // Loads stuck on a hung disk may hold all semaphore permits.
            let permit = run_unless_stalled(is_any_stalled, loads.acquire_owned()).await;
            let loaded = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                copy.end_offset = log.load_committed(partition, copy.end_offset, &mut |entry| {
                    copy.shard.load(entry)
                })?;
                // The high watermark only decreases on truncation, which implies another leader.
                if copy.end_offset < min_offset {
                    Err(ErrorCode::NotLeaderOrFollower)
                } else {
                    Ok(copy)
                }
            });
            loaded.await.unwrap_or(Err(ErrorCode::UnknownServerError))
        })));
    }

    /// Waits for the committed copy to load. Never resolves if no load is running. Cancel safe.
    pub(super) async fn wait_for_load(&mut self) -> Result<CommittedCopy<S>, ErrorCode> {
        let Some(loading) = &mut self.loading else {
            return std::future::pending().await;
        };
        let loaded = loading.await.unwrap_or(Err(ErrorCode::UnknownServerError));
        self.loading = None;
        loaded
    }

    pub(super) fn on_copy_loaded(
        &mut self,
        loaded: Result<CommittedCopy<S>, ErrorCode>,
        now_ms: u64,
    ) {
        match loaded {
            Ok(copy) => self.copy = Some(copy),
            Err(error) => {
                if error != ErrorCode::NotLeaderOrFollower {
                    tracing::warn!(
                        partition = self.partition,
                        %error,
                        "could not load a coordinator's committed state, so reads wait"
                    );
                }
                self.retry_ms = now_ms.saturating_add(LOAD_BACKOFF_MS);
            }
        }
    }

    /// Fails all pending reads after this broker loses leadership.
    pub(super) fn close(self) {
        for waiting in self.waiting {
            waiting.read.finish(Err(ErrorCode::NotCoordinator));
        }
    }
}
