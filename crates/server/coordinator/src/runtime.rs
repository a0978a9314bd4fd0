//! Runs the shards of a coordinator. Each partition of the coordinator's topic that this broker
//! leads has one shard and one task. Source: `CoordinatorRuntime`.
//!
//! A shard's task runs one operation after the other. It appends the records that an operation
//! returns, applies them to the shard's state, and sends the response when they are committed,
//! which means replicated to all in-sync replicas. Operations that only append (such as offset
//! commits) share a batch if they are already in the queue; none waits for others to arrive.
//!
//! Invariant: only its own task accesses a shard.
//! Invariant: a response is sent after every record that it depends on is committed, so no client
//! learns of a change that a failure could still undo.
//! Invariant: records are applied to the state after they are in the log, so a failed append needs
//! no undoing.
//! Invariant: a shard's state is that of the log since it was loaded. Once another broker has led
//! the partition, the log refuses the shard's appends, and the shard ends.

pub(crate) mod reads;
mod shard_task;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::future::Future;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use ottla_log::internal::Task;
use ottla_wire::common::clock::Clock;
use ottla_wire::internal::sync::Mutex;
use ottla_wire::protocol::codec::EncodeError;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::timers::Now;
use reads::{ReadOperation, Read, PendingReads, View};
use shard_task::ShardTask;

/// Identifies a waiting request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WaiterId(pub u64);

/// The response to a parked request.
#[derive(Clone, Debug, PartialEq)]
pub struct Completed<P> {
    pub waiter: WaiterId,
    pub response: P,
}

/// The effects of an operation besides its own result: records `R`, a step `A` that follows their
/// commit, and responses `P` to parked requests.
#[derive(Debug)]
pub struct Effects<R, A, P> {
    /// The records to append, in this order. They go into one batch unless `divisible` is set.
    pub records: Vec<R>,
    /// Each record is independent, so they may be spread over as many batches as needed.
    pub divisible: bool,
    /// Apply the records to the state with [`Shard::replay`] after the append. If this is false,
    /// the state already contains them.
    pub replay: bool,
    /// Passed to [`Shard::committed`] when the records are committed, or have failed.
    pub after_commit: Option<A>,
    /// Parked requests that get their response now.
    pub completed: Vec<Completed<P>>,
}

impl<R, A, P> Default for Effects<R, A, P> {
    fn default() -> Effects<R, A, P> {
        Effects { records: Vec::new(), divisible: false, replay: false, after_commit: None, completed: Vec::new() }
    }
}

/// The effects of an operation on `S`.
pub type EffectsOf<S> = Effects<<S as Shard>::Record, <S as Shard>::AfterCommit, <S as Shard>::Parked>;

/// A producer that appends records within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionalProducer {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// If set, the log rejects the records unless the transaction is open there or `guard` matches
    /// its verification guard.
    pub verify: bool,
    pub guard: Option<u64>,
}

/// A marker that ends a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The leader epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    pub commit: bool,
    /// The producer's transaction.version.
    pub transaction_version: i16,
}

/// A pure state machine for the records of one partition.
pub trait Shard: Send + 'static {
    type Record: Send;
    type AfterCommit: Send;
    type Parked: Send;

    /// Returns a record's key and value for the log.
    fn encode(record: &Self::Record) -> Result<(Bytes, Option<Bytes>), EncodeError>;

    /// Applies a record that this shard returned.
    fn replay(&mut self, offset: i64, record: Self::Record);

    /// Applies a record that this shard returned within a producer's transaction.
    fn replay_transactional(&mut self, offset: i64, producer_id: i64, record: Self::Record) {
        let _ = producer_id;
        self.replay(offset, record);
    }

    /// Notes that a transaction has ended. Some of its records may be in this shard.
    fn replay_end_transaction(&mut self, producer_id: i64, commit: bool) {
        let _ = (producer_id, commit);
    }

    /// Sets the leader epoch under which the shard will be loaded.
    fn begin_epoch(&mut self, leader_epoch: i32) {
        let _ = leader_epoch;
    }

    /// Called when this broker leads the partition in a new epoch without having lost it.
    fn continue_in_epoch(&mut self, leader_epoch: i32) {
        self.begin_epoch(leader_epoch);
    }

    /// Applies an entry of the log while the shard is loaded.
    fn load(&mut self, entry: LogEntry);

    /// Copies state that is not in the log, such as cluster metadata, from the live shard `latest`
    /// into this committed copy.
    #[doc(hidden)]
    fn copy_context(&mut self, latest: &Self)
    where
        Self: Sized,
    {
        let _ = latest;
    }

    /// Called when the whole log is loaded.
    fn on_loaded(&mut self, now: Now) -> EffectsOf<Self>
    where
        Self: Sized;

    /// Called when this broker loses leadership. Returns the responses to parked requests.
    fn on_unloaded(&mut self, now: Now) -> EffectsOf<Self>
    where
        Self: Sized;

    /// Returns when [`Shard::poll`] must be called next, in monotonic milliseconds.
    fn next_deadline(&self) -> Option<u64>;

    /// Handles the earliest expired deadline. Returns `None` if none has expired.
    fn poll(&mut self, now: Now) -> Option<EffectsOf<Self>>
    where
        Self: Sized;

    /// Continues a step that waited for its records to be committed.
    fn committed(&mut self, after: Self::AfterCommit, result: Result<(), ErrorCode>, now: Now) -> EffectsOf<Self>
    where
        Self: Sized;
}

/// An entry of a partition's log, as a loader reads it.
#[derive(Clone, Debug, PartialEq)]
pub enum LogEntry {
    /// A record. `producer_id` is that of its transaction, if it belongs to one.
    Record { offset: i64, producer_id: Option<i64>, key: Bytes, value: Option<Bytes> },
    /// The end of a transaction.
    EndTransaction { producer_id: i64, commit: bool },
}

/// Appends to the coordinator's topic. `since_epoch` is the leader epoch in which the shard was
/// loaded. If another broker has led the partition since then, all methods fail.
pub trait PartitionWriter: Send + Sync + 'static {
    /// Appends these keys and values as one batch. Returns the offset of the first record. The
    /// batch need not be committed yet.
    fn append(
        &self,
        partition: i32,
        since_epoch: i32,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) -> impl Future<Output = Result<i64, ErrorCode>> + Send;

    /// As [`PartitionWriter::append`], within a producer's transaction. Only needed for
    /// coordinators whose topic takes part in transactions.
    fn append_in_transaction(
        &self,
        partition: i32,
        since_epoch: i32,
        producer: TransactionalProducer,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) -> impl Future<Output = Result<i64, ErrorCode>> + Send {
        let _ = (partition, since_epoch, producer, records);
        std::future::ready(Err(ErrorCode::InvalidTxnState))
    }

    /// Appends the marker that ends a producer's transaction. Returns its offset.
    fn append_marker(
        &self,
        partition: i32,
        since_epoch: i32,
        marker: TransactionMarker,
    ) -> impl Future<Output = Result<i64, ErrorCode>> + Send {
        let _ = (partition, since_epoch, marker);
        std::future::ready(Err(ErrorCode::InvalidTxnState))
    }

    /// Waits until everything below `offset` is committed.
    fn wait_until_committed(&self, partition: i32, since_epoch: i32, offset: i64) -> impl Future<Output = Result<(), ErrorCode>> + Send;
}

/// Reads the coordinator's topic.
pub trait PartitionLoader: Send + Sync + 'static {
    /// Calls `visit` with all entries of the partition's log in order, and returns the offset at
    /// which the log ended. The last entries need not be committed yet. Blocks.
    fn load(&self, partition: i32, visit: &mut dyn FnMut(LogEntry)) -> Result<i64, ErrorCode>;

    /// As [`PartitionLoader::load`], for the entries from `offset` up to the high watermark, which
    /// it returns. An offset of 0 stands for the start of the log.
    #[doc(hidden)]
    fn load_committed(&self, partition: i32, offset: i64, visit: &mut dyn FnMut(LogEntry)) -> Result<i64, ErrorCode> {
        let _ = (partition, offset, visit);
        Err(ErrorCode::UnsupportedVersion)
    }

    /// Returns whether this broker hosts the partition but its log is missing or damaged.
    #[doc(hidden)]
    fn lacks_log(&self, partition: i32) -> bool {
        let _ = partition;
        false
    }
}

/// Returns the error code for a client whose operation failed in the log.
pub fn operation_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}

/// The number of partitions that load at the same time.
const CONCURRENT_LOADS: usize = 4;

const LOADING: u8 = 0;
const ACTIVE: u8 = 1;
const FAILED: u8 = 2;

type ShardFactory<S> = Arc<dyn Fn(i32) -> S + Send + Sync>;
type Reply = Box<dyn FnOnce(Result<(), ErrorCode>) + Send>;
type Operation<S> = Box<dyn FnOnce(&mut S, Now) -> (EffectsOf<S>, Reply) + Send>;
type ParkingOperation<S> = Box<dyn FnOnce(&mut S, Now, WaiterId) -> EffectsOf<S> + Send>;

enum ShardJob<S: Shard> {
    /// `batchable`: the operation does not depend on earlier records in the same batch.
    Run {
        operation: Operation<S>,
        batchable: bool,
    },
    RunInTransaction {
        operation: Operation<S>,
        producer: TransactionalProducer,
    },
    Read(Box<dyn Read<S>>),
    EndTransaction {
        marker: TransactionMarker,
        reply: Reply,
    },
    Park {
        operation: ParkingOperation<S>,
        answer: oneshot::Sender<Result<S::Parked, ErrorCode>>,
    },
    /// This broker remains the partition's leader in this new epoch.
    ContinueInEpoch(i32),
    Unload,
}

struct Handle<S: Shard> {
    leader_epoch: i32,
    state: Arc<AtomicU8>,
    jobs: mpsc::UnboundedSender<ShardJob<S>>,
}

impl<S: Shard> Clone for Handle<S> {
    fn clone(&self) -> Handle<S> {
        Handle { leader_epoch: self.leader_epoch, state: Arc::clone(&self.state), jobs: self.jobs.clone() }
    }
}

/// The shards that this broker owns.
pub struct Runtime<S: Shard, W> {
    shards: Mutex<HashMap<i32, Handle<S>>>,
    log: Arc<W>,
    clock: Arc<dyn Clock>,
    new_shard: ShardFactory<S>,
    loads: Arc<Semaphore>,
    commit_timeout: Duration,
    tasks: tokio::runtime::Handle,
}

impl<S: Shard, W: PartitionWriter + PartitionLoader> Runtime<S, W> {
    /// Returns a runtime without shards. `new_shard` returns the empty shard of a partition, and
    /// `commit_timeout_ms` limits the wait for a commit. It must be called within a tokio runtime,
    /// which then runs the shards.
    pub fn new(
        log: Arc<W>,
        clock: Arc<dyn Clock>,
        commit_timeout_ms: u64,
        new_shard: impl Fn(i32) -> S + Send + Sync + 'static,
    ) -> Runtime<S, W> {
        Runtime {
            shards: Mutex::new(HashMap::new()),
            log,
            clock,
            new_shard: Arc::new(new_shard),
            loads: Arc::new(Semaphore::new(CONCURRENT_LOADS)),
            commit_timeout: Duration::from_millis(commit_timeout_ms),
            tasks: tokio::runtime::Handle::current(),
        }
    }

    fn shards(&self) -> MutexGuard<'_, HashMap<i32, Handle<S>>> {
        // The map is only changed by single calls, so it stays consistent even after a panic.
        self.shards.lock()
    }

    /// Loads and serves a partition, because this broker leads it in this epoch. A shard that is
    /// here already goes on: no other broker has led the partition since, or
    /// [`Runtime::unload`] would have been called.
    pub fn load(&self, partition: i32, leader_epoch: i32) {
        let mut shards = self.shards();
        if let Some(handle) = shards.get_mut(&partition).filter(|handle| handle.state.load(Ordering::Acquire) != FAILED) {
            if handle.leader_epoch >= leader_epoch {
                return;
            }
            handle.leader_epoch = leader_epoch;
            if handle.jobs.send(ShardJob::ContinueInEpoch(leader_epoch)).is_ok() {
                return;
            }
        }
        let (sender, jobs) = mpsc::unbounded_channel();
        let state = Arc::new(AtomicU8::new(LOADING));
        shards.insert(partition, Handle { leader_epoch, state: Arc::clone(&state), jobs: sender });
        drop(shards);
        let mut shard = (self.new_shard)(partition);
        shard.begin_epoch(leader_epoch);
        let (log, clock) = (Arc::clone(&self.log), Arc::clone(&self.clock));
        let reads = PendingReads::new(partition, Arc::clone(&self.new_shard), Arc::clone(&self.loads));
        let task = ShardTask::new(partition, leader_epoch, shard, reads, log, clock, self.commit_timeout);
        self.tasks.spawn(Task::new(task.load_and_run(Arc::clone(&self.loads), state, jobs)));
    }

    /// Stops serving a partition, because this broker no longer leads it.
    pub fn unload(&self, partition: i32) {
        if let Some(handle) = self.shards().remove(&partition) {
            let _ = handle.jobs.send(ShardJob::Unload);
        }
    }

    /// Returns the partitions that are served or being loaded.
    pub fn partitions(&self) -> Vec<i32> {
        let mut partitions: Vec<i32> = self.shards().keys().copied().collect();
        partitions.sort_unstable();
        partitions
    }

    fn send(&self, partition: i32, job: ShardJob<S>) -> Result<(), ErrorCode> {
        let handle = self.shards().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)?;
        match handle.state.load(Ordering::Acquire) {
            ACTIVE => handle.jobs.send(job).map_err(|_| ErrorCode::NotCoordinator),
            LOADING => Err(ErrorCode::CoordinatorLoadInProgress),
            _ => Err(ErrorCode::NotCoordinator),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        partition: i32,
        job: impl FnOnce(Operation<S>) -> ShardJob<S>,
        operation: impl FnOnce(&mut S, Now) -> Result<(T, EffectsOf<S>), ErrorCode> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        let operation: Operation<S> = Box::new(move |shard, now| {
            let (answer, effects) = match operation(shard, now) {
                Ok((answer, effects)) => (Ok(answer), effects),
                Err(error) => (Err(error), Effects::default()),
            };
            let reply: Reply = Box::new(move |committed| {
                let _ = sender.send(committed.map_err(operation_error).and(answer));
            });
            (effects, reply)
        });
        self.send(partition, job(operation))?;
        receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// Runs an operation and returns its result once its records are committed.
    pub async fn write<T: Send + 'static>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut S, Now) -> Result<(T, EffectsOf<S>), ErrorCode> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.run(partition, |operation| ShardJob::Run { operation, batchable: false }, operation).await
    }

    /// As [`Runtime::write`], for operations that may share a batch because they do not depend on
    /// the records of others in it.
    pub async fn submit_batchable<T: Send + 'static>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut S, Now) -> Result<(T, EffectsOf<S>), ErrorCode> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.run(partition, |operation| ShardJob::Run { operation, batchable: true }, operation).await
    }

    /// As [`Runtime::write`], with the records in a producer's transaction.
    pub async fn write_in_transaction<T: Send + 'static>(
        &self,
        partition: i32,
        producer: TransactionalProducer,
        operation: impl FnOnce(&mut S, Now) -> Result<(T, EffectsOf<S>), ErrorCode> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.run(partition, |operation| ShardJob::RunInTransaction { operation, producer }, operation).await
    }

    /// Ends a producer's transaction in this partition. The shard begins at once. The future
    /// returns when the marker is committed, or with the log's own error.
    pub fn end_transaction(&self, partition: i32, marker: TransactionMarker) -> impl Future<Output = Result<(), ErrorCode>> + use<S, W> {
        let (sender, receiver) = oneshot::channel();
        let reply: Reply = Box::new(move |committed| {
            let _ = sender.send(committed);
        });
        let sent = self.send(partition, ShardJob::EndTransaction { marker, reply });
        async move {
            sent?;
            receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator))
        }
    }

    /// Queues an operation on every shard without waiting. Loading shards run it once loaded.
    pub fn tell_all(&self, operation: impl Fn(&mut S, Now) -> EffectsOf<S> + Send + Sync + 'static) {
        let operation = Arc::new(operation);
        for handle in self.shards().values() {
            let operation = Arc::clone(&operation);
            let operation: Operation<S> = Box::new(move |shard, now| (operation(shard, now), Box::new(|_| ())));
            let _ = handle.jobs.send(ShardJob::Run { operation, batchable: false });
        }
    }

    /// Reads at the high watermark, falling back to [`Runtime::read`] on a `None` result.
    #[doc(hidden)]
    pub async fn read_committed<T: Send + 'static>(
        &self,
        partition: i32,
        operation: impl Fn(&View<'_, S>) -> Option<T> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        self.send(partition, ShardJob::Read(Box::new(ReadOperation { operation, answer: None, sender })))?;
        receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }

    /// Reads the latest state, and returns the result once that state is committed. So it fails
    /// while a write cannot commit.
    pub async fn read<T: Send + 'static>(&self, partition: i32, operation: impl FnOnce(&S) -> T + Send + 'static) -> Result<T, ErrorCode> {
        self.write(partition, move |shard, _| Ok((operation(shard), Effects::default()))).await
    }

    /// Runs an operation that appends nothing, and returns its result without waiting for a commit.
    /// The result may depend on records that are not committed yet.
    pub async fn run_now<T: Send + 'static>(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut S, Now) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        let operation: Operation<S> = Box::new(move |shard, now| {
            let _ = sender.send(operation(shard, now));
            (Effects::default(), Box::new(|_| ()))
        });
        self.send(partition, ShardJob::Run { operation, batchable: false })?;
        receiver.await.map_err(|_| ErrorCode::NotCoordinator)
    }

    /// Runs an operation whose response may come much later, under its waiter's id.
    pub async fn park(
        &self,
        partition: i32,
        operation: impl FnOnce(&mut S, Now, WaiterId) -> EffectsOf<S> + Send + 'static,
    ) -> Result<S::Parked, ErrorCode> {
        let (answer, receiver) = oneshot::channel();
        self.send(partition, ShardJob::Park { operation: Box::new(operation), answer })?;
        receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}
