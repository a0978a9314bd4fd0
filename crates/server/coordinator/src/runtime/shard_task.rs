//! Runs the operations of one shard: appends their records, applies them to the shard's state, and
//! responds when they are committed.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_log::storage::is_any_stalled;
use ottla_log::workers::run_unless_stalled;
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::reads::PendingReads;
use super::{
    ACTIVE, Completed, EffectsOf, FAILED, ParkingOperation, PartitionLoader, PartitionWriter,
    Reply, Shard, ShardJob, TransactionMarker, TransactionalProducer, WaiterId, retry_delay_ms,
};
use crate::timers::Now;

/// The batch size limit, chosen to stay below the default `max.message.bytes`. Only records that
/// must be written atomically can exceed it.
const MAX_BATCH_BYTES: usize = 512 * 1024;

/// An estimate of what a record adds to a batch besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 16;

/// How often a shard checks whether its partition's missing log has become available.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A response or post-commit action that is waiting for a commit.
enum CommitWaiter<S: Shard> {
    Reply(Reply),
    After(S::AfterCommit),
}

/// Records to append, with the responses and actions waiting for their commit.
struct Batch<S: Shard> {
    records: Vec<(Bytes, Option<Bytes>)>,
    size_bytes: usize,
    /// Records to apply to the state, with their index in the batch.
    replay: Vec<(usize, S::Record)>,
    pending: Vec<CommitWaiter<S>>,
    /// The producer whose transaction the records belong to.
    producer: Option<TransactionalProducer>,
}

impl<S: Shard> Batch<S> {
    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.pending.is_empty()
    }
}

impl<S: Shard> Default for Batch<S> {
    fn default() -> Batch<S> {
        Batch {
            records: Vec::new(),
            size_bytes: 0,
            replay: Vec::new(),
            pending: Vec::new(),
            producer: None,
        }
    }
}

/// An appended batch awaiting commit, with the responses and actions that depend on it.
struct UncommittedBatch<S: Shard> {
    end_offset: i64,
    /// The batch's append time, in monotonic milliseconds.
    since_ms: u64,
    pending: Vec<CommitWaiter<S>>,
    /// When the waiters in `pending` time out, in monotonic milliseconds.
    deadline_ms: u64,
}

/// The task that owns one shard. Only this task accesses it.
pub(super) struct ShardTask<S: Shard, W> {
    partition: i32,
    /// The leader epoch in which the shard was loaded.
    since_epoch: i32,
    shard: S,
    reads: PendingReads<S>,
    log: Arc<W>,
    clock: Arc<dyn Clock>,
    commit_timeout: Duration,
    parked: HashMap<WaiterId, oneshot::Sender<Result<S::Parked, ErrorCode>>>,
    next_waiter: u64,
    /// The batches to append next, in order.
    batches: VecDeque<Batch<S>>,
    /// Uncommitted batches in log order. Batches without waiters are tracked too, so that reads
    /// never expose uncommitted state.
    uncommitted: VecDeque<UncommittedBatch<S>>,
    /// Why the last append has failed, if it has.
    append_error: Option<ErrorCode>,
    /// Whether requests fail instead of waiting for a commit; see [`Shard::SERVES_BROKERS`].
    fails_at_once: bool,
    /// While the partition refuses appends, all timers share one backoff. These are the number of
    /// its rounds so far, and the monotonic time of the next.
    timer_retries: u32,
    timers_resume_ms: u64,
}

/// Returns whether an append's error concerns all appends to the partition.
fn is_outage(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotEnoughReplicas | ErrorCode::KafkaStorageError
    )
}

type CommitWait = Pin<Box<dyn Future<Output = Result<(), ErrorCode>> + Send>>;

impl<S: Shard, W: PartitionWriter + PartitionLoader> ShardTask<S, W> {
    pub(super) fn new(
        partition: i32,
        since_epoch: i32,
        shard: S,
        reads: PendingReads<S>,
        log: Arc<W>,
        clock: Arc<dyn Clock>,
        commit_timeout: Duration,
    ) -> ShardTask<S, W> {
        ShardTask {
            partition,
            since_epoch,
            shard,
            reads,
            log,
            clock,
            commit_timeout,
            parked: HashMap::new(),
            next_waiter: 0,
            batches: VecDeque::new(),
            uncommitted: VecDeque::new(),
            append_error: None,
            fails_at_once: false,
            timer_retries: 0,
            timers_resume_ms: 0,
        }
    }

    /// Loads the shard from its log and serves `jobs`. `loads` limits the number of concurrent
    /// loads. `state` becomes `ACTIVE` after the load, and `FAILED` when the load fails or serving
    /// ends.
    pub(super) async fn load_and_run(
        mut self,
        loads: Arc<Semaphore>,
        state: Arc<AtomicU8>,
        jobs: mpsc::UnboundedReceiver<ShardJob<S>>,
    ) {
        let partition = self.partition;
        let mut is_outdated = false;
        // The task moves to a blocking thread for the load, and comes back with the result.
        let loaded = loop {
            // Poll: no metadata signals that a log was repaired, or created after a full disk.
            while is_outdated || self.log.lacks_log(partition) {
                if jobs.is_closed() {
                    return;
                }
                tokio::time::sleep(LOG_POLL_INTERVAL).await;

                // An empty shard depends on the partition's state, which may have changed.
                self.shard = self.reads.new_shard();
                self.shard.begin_epoch(self.since_epoch);
                is_outdated = false;
            }

            // Loads stuck on a hung disk may hold all semaphore permits.
            let permit =
                run_unless_stalled(is_any_stalled, Arc::clone(&loads).acquire_owned()).await;
            let log = Arc::clone(&self.log);
            let loading = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                let result = log.load(partition, &mut |entry| self.shard.load(entry));
                (self, result)
            });

            match loading.await {
                // The log may be repaired, so start again with an empty shard.
                Ok((task, Err(ErrorCode::KafkaStorageError))) if !jobs.is_closed() => {
                    self = task;
                    is_outdated = true;
                }
                loaded => break loaded,
            }
        };

        match loaded {
            Ok((mut task, Ok(end_offset))) => {
                tracing::debug!(
                    partition,
                    epoch = task.since_epoch,
                    "coordinator shard loaded"
                );

                // The log's tail may be uncommitted, so hide it from clients until it commits.
                task.add_uncommitted(end_offset, Vec::new());
                task.reads.loaded_offset = end_offset;
                task.check_isr();
                let now = task.now();
                let effects = task.shard.on_loaded(now);
                task.queue_effects(effects, None);
                task.flush().await;
                state.store(ACTIVE, Ordering::Release);
                task.serve(jobs).await;
            }
            // Expected after a restart: stale metadata may list this broker as leader until it
            // re-registers. The next election reloads the shard.
            // Differs: Kafka logs this as an error.
            Ok((_, Err(ErrorCode::NotLeaderOrFollower))) => {
                tracing::info!(
                    partition,
                    "not loading the coordinator's partition, because this process does not lead it"
                );
            }
            Ok((_, Err(error))) => {
                tracing::error!(partition, %error, "could not load the coordinator's partition")
            }
            Err(panicked) => {
                tracing::error!(
                    partition,
                    error = %panicked,
                    "could not load the coordinator's partition"
                )
            }
        }

        state.store(FAILED, Ordering::Release);
    }

    fn now(&self) -> Now {
        Now {
            wall_ms: self.clock.now_ms(),
            monotonic_ms: self.clock.monotonic_ms(),
        }
    }

    /// Runs jobs and timers, and completes committed batches, until the shard is unloaded or this
    /// broker loses the leadership.
    async fn serve(mut self, mut jobs: mpsc::UnboundedReceiver<ShardJob<S>>) {
        let mut commit_wait: Option<CommitWait> = None;
        loop {
            // Poll timers on every iteration, so that a busy queue does not delay them.
            self.run_timers().await;

            self.expire_waits();
            self.flush().await;
            if commit_wait.is_none() {
                commit_wait = self.commit_wait();
            }

            let deadlines = [
                self.shard
                    .next_deadline()
                    .map(|deadline_ms| deadline_ms.max(self.timers_resume_ms)),
                self.next_expiry(),
                self.poll_reads(),
            ];
            let until_deadline = deadlines.into_iter().flatten().min().map(|deadline_ms| {
                Duration::from_millis(deadline_ms.saturating_sub(self.clock.monotonic_ms()))
            });
            let sleep_time = until_deadline.unwrap_or_default();

            tokio::select! {
                biased;
                result = wait_for_commit(&mut commit_wait), if commit_wait.is_some() => {
                    commit_wait = None;
                    if let Err(error) = result {
                        tracing::info!(
                            partition = self.partition,
                            %error,
                            "this broker no longer leads the coordinator's partition"
                        );
                        return self.close();
                    }
                    self.on_oldest_batch_committed().await;
                }
                loaded = self.reads.wait_for_load() => {
                    self.reads.on_copy_loaded(loaded, self.clock.monotonic_ms());
                }
                job = jobs.recv() => {
                    if !self.run_queued(job, &mut jobs).await {
                        return self.close();
                    }
                }
                () = tokio::time::sleep(sleep_time), if until_deadline.is_some() => {}
            }
        }
    }

    /// Runs the timers that are due, unless they are backing off.
    async fn run_timers(&mut self) {
        let mut now = self.now();
        if now.monotonic_ms < self.timers_resume_ms {
            return;
        }

        let mut is_refused = false;
        while let Some(effects) = self.shard.poll(now) {
            let writes = !effects.records.is_empty();
            self.queue_effects(effects, None);
            // Flush first, because the next timer may depend on these records.
            self.flush().await;

            // The time stands still after a refusal, or slow retries could fall due for ever.
            is_refused |= writes && self.append_error.is_some_and(is_outage);
            if !is_refused {
                now = self.now();
            }
        }

        if is_refused {
            self.timers_resume_ms = self.clock.monotonic_ms() + retry_delay_ms(self.timer_retries);
            self.timer_retries = self.timer_retries.saturating_add(1);
        }
    }

    /// Ends the timers' backoff, because the partition may take appends again.
    fn resume_timers(&mut self) {
        self.timer_retries = 0;
        self.timers_resume_ms = 0;
    }

    fn check_isr(&mut self) {
        self.fails_at_once = S::SERVES_BROKERS && self.log.is_below_min_isr(self.partition);
    }

    fn add_uncommitted(&mut self, end_offset: i64, pending: Vec<CommitWaiter<S>>) {
        let since_ms = self.clock.monotonic_ms();
        self.uncommitted.push_back(UncommittedBatch {
            end_offset,
            since_ms,
            pending,
            deadline_ms: self.commit_deadline(since_ms),
        });
    }

    fn poll_reads(&mut self) -> Option<u64> {
        if self.reads.is_idle() {
            return None;
        }
        self.reads.poll(
            &self.log,
            &self.shard,
            self.uncommitted.front().map(|batch| batch.since_ms),
            self.clock.monotonic_ms(),
            self.fails_at_once,
        )
    }

    fn commit_deadline(&self, now_ms: u64) -> u64 {
        let timeout_ms = u64::try_from(self.commit_timeout.as_millis()).unwrap_or(u64::MAX);
        now_ms.saturating_add(timeout_ms)
    }

    /// Returns a future for the commit of the oldest uncommitted batch.
    fn commit_wait(&self) -> Option<CommitWait> {
        let end_offset = self.uncommitted.front()?.end_offset;
        let log = Arc::clone(&self.log);
        let partition = self.partition;
        let epoch = self.since_epoch;
        Some(Box::pin(async move {
            log.wait_until_committed(partition, epoch, end_offset).await
        }))
    }

    async fn on_oldest_batch_committed(&mut self) {
        if let Some(front) = self.uncommitted.pop_front() {
            self.reads.committed(front.end_offset);
            self.complete_waiters(front.pending, Ok(()));
        }
        self.flush().await;
    }

    /// Returns the earliest commit deadline. The queue is ordered by deadline.
    fn next_expiry(&self) -> Option<u64> {
        self.uncommitted
            .iter()
            .find(|batch| !batch.pending.is_empty())
            .map(|batch| batch.deadline_ms)
    }

    /// Fails the waiters whose batches were not committed in time. The batches stay tracked.
    fn expire_waits(&mut self) {
        let now_ms = self.clock.monotonic_ms();
        if self.fails_at_once {
            // No event announces a lower `min.insync.replicas`.
            self.check_isr();
        }

        let has_waiters = |batch: &&mut UncommittedBatch<S>| !batch.pending.is_empty();
        while let Some(oldest) = self.uncommitted.iter_mut().find(has_waiters)
            && (oldest.deadline_ms <= now_ms || self.fails_at_once)
        {
            let pending = std::mem::take(&mut oldest.pending);
            self.complete_waiters(pending, Err(ErrorCode::RequestTimedOut));
        }
    }

    /// Runs a job and all jobs queued after it. Returns false if the task must end.
    /// `first` is `None` if the job channel has closed.
    async fn run_queued(
        &mut self,
        first: Option<ShardJob<S>>,
        jobs: &mut mpsc::UnboundedReceiver<ShardJob<S>>,
    ) -> bool {
        let mut next = first;
        loop {
            match next {
                None | Some(ShardJob::Unload) => return false,
                Some(ShardJob::ContinueInEpoch(leader_epoch)) => {
                    self.shard.continue_in_epoch(leader_epoch)
                }
                Some(ShardJob::Changed) => {
                    self.resume_timers();
                    self.check_isr();
                }
                Some(ShardJob::Run {
                    operation,
                    batchable,
                }) => {
                    if !batchable {
                        self.flush().await;
                    }
                    let now = self.now();
                    let (effects, reply) = operation(&mut self.shard, now);
                    self.queue_effects(effects, Some(reply));
                    if !batchable
                        || self.batches.len() > 1
                        || self.last_batch().size_bytes >= MAX_BATCH_BYTES
                    {
                        self.flush().await;
                    }
                }
                Some(ShardJob::RunInTransaction {
                    operation,
                    producer,
                }) => {
                    // Flush first, because a transaction's records need a batch of their own.
                    self.flush().await;
                    let now = self.now();
                    let (effects, reply) = operation(&mut self.shard, now);
                    self.queue_effects(effects, Some(reply));
                    for batch in &mut self.batches {
                        batch.producer = Some(producer);
                    }
                    self.flush().await;
                }
                Some(ShardJob::Read(read)) => {
                    self.flush().await;
                    // The read waits until the records that it could see are committed.
                    let wait = self.uncommitted.back().map(|last| {
                        let deadline_ms = self.commit_deadline(self.clock.monotonic_ms());
                        (last.end_offset, deadline_ms)
                    });
                    self.reads.begin(read, &self.shard, wait);
                }
                Some(ShardJob::EndTransaction { marker, reply }) => {
                    self.flush().await;
                    self.end_transaction(marker, reply).await;
                }
                Some(ShardJob::Park { operation, answer }) => {
                    self.flush().await;
                    self.park(operation, answer).await;
                }
            }

            match jobs.try_recv() {
                Ok(job) => next = Some(job),
                Err(mpsc::error::TryRecvError::Empty) => break,
                Err(mpsc::error::TryRecvError::Disconnected) => return false,
            }
        }

        self.flush().await;
        true
    }

    /// Runs an operation that may respond later. If it has records, even an immediate response
    /// waits for their append, and the request fails if that does.
    ///
    /// Differs: Kafka gives out a member id for a new group whose record it then cannot append. It
    /// rejects that id in the next JoinGroup, and Java's client repeats both without a backoff.
    async fn park(
        &mut self,
        operation: ParkingOperation<S>,
        answer: oneshot::Sender<Result<S::Parked, ErrorCode>>,
    ) {
        self.next_waiter += 1;
        let waiter = WaiterId(self.next_waiter);
        let now = self.now();
        let mut effects = operation(&mut self.shard, now, waiter);
        if effects.records.is_empty() {
            self.parked.insert(waiter, answer);
            self.queue_effects(effects, None);
            return self.flush().await;
        }

        let is_own = |completed: &mut Completed<_>| completed.waiter == waiter;
        let held_back = effects.completed.extract_if(.., is_own).collect();
        let (sender, mut outcome) = oneshot::channel();
        let reply: Reply = Box::new(move |result| {
            let _ = sender.send(result);
        });
        self.queue_effects(effects, Some(reply));
        self.flush().await;

        // The commit comes later, so only a failure is known by now.
        if let Ok(Err(error)) = outcome.try_recv() {
            let _ = answer.send(Err(error));
        } else {
            self.parked.insert(waiter, answer);
            self.answer_parked(held_back);
        }
    }

    /// Sends the responses to parked requests, and adds the records to the current batch.
    fn queue_effects(&mut self, effects: EffectsOf<S>, reply: Option<Reply>) {
        self.answer_parked(effects.completed);
        let after_commit = effects.after_commit.map(CommitWaiter::After);
        let waiters = after_commit
            .into_iter()
            .chain(reply.map(CommitWaiter::Reply));

        let mut encoded = Vec::with_capacity(effects.records.len());
        for record in &effects.records {
            match S::encode(record) {
                Ok(bytes) => encoded.push(bytes),
                Err(error) => {
                    tracing::error!(
                        partition = self.partition,
                        %error,
                        "failed to encode a coordinator record"
                    );
                    return self
                        .complete_waiters(waiters.collect(), Err(ErrorCode::UnknownServerError));
                }
            }
        }

        let sizes = encoded.iter().map(|(key, value)| {
            key.len() + value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD_BYTES
        });
        let sizes: Vec<usize> = sizes.collect();
        if !effects.divisible {
            self.roll_batch_if_full(sizes.iter().sum());
        }

        let replay = effects.replay;
        for ((record, encoded), size_bytes) in effects.records.into_iter().zip(encoded).zip(sizes) {
            if effects.divisible {
                self.roll_batch_if_full(size_bytes);
            }
            let batch = self.last_batch();
            batch.size_bytes += size_bytes;
            if replay {
                batch.replay.push((batch.records.len(), record));
            }
            batch.records.push(encoded);
        }

        self.last_batch().pending.extend(waiters);
    }

    fn last_batch(&mut self) -> &mut Batch<S> {
        if self.batches.is_empty() {
            self.batches.push_back(Batch::default());
        }
        let last = self.batches.len() - 1;
        &mut self.batches[last]
    }

    /// Starts a new batch at the size limit, so that oversized records cannot fail other writes.
    fn roll_batch_if_full(&mut self, size_bytes: usize) {
        let last = self.last_batch();
        if !last.records.is_empty() && last.size_bytes + size_bytes > MAX_BATCH_BYTES {
            self.batches.push_back(Batch::default());
        }
    }

    /// Appends the batches, replays their records, and queues the operations that await the commit.
    async fn flush(&mut self) {
        while let Some(batch) = self.batches.pop_front() {
            if batch.is_empty() {
                continue;
            }

            if batch.records.is_empty() {
                self.wait_for_earlier_batches(batch.pending);
                continue;
            }

            let count = batch.records.len() as i64;
            let appended = match batch.producer {
                None => {
                    self.log
                        .append(self.partition, self.since_epoch, batch.records)
                        .await
                }
                Some(producer) => {
                    self.log
                        .append_in_transaction(
                            self.partition,
                            self.since_epoch,
                            producer,
                            batch.records,
                        )
                        .await
                }
            };

            let earlier_error = std::mem::replace(&mut self.append_error, appended.err());
            match appended {
                Ok(base_offset) => {
                    if earlier_error.is_some_and(is_outage) {
                        self.resume_timers();
                        tracing::info!(
                            shard = std::any::type_name::<S>().rsplit("::").next(),
                            partition = self.partition,
                            "the coordinator's partition takes appends again"
                        );
                    }
                    self.replay_batch(base_offset, batch.producer, batch.replay);
                    self.add_uncommitted(base_offset + count, batch.pending);
                }
                Err(error) => {
                    // Every client retries, so only the first failure of a series is logged.
                    if earlier_error != Some(error) {
                        tracing::warn!(
                            shard = std::any::type_name::<S>().rsplit("::").next(),
                            partition = self.partition,
                            %error,
                            "could not append to the coordinator's partition"
                        );
                    }
                    self.check_isr();
                    self.complete_waiters(batch.pending, Err(error));
                }
            }
        }
    }

    /// Makes operations without records wait for the last batch, whose effects they may have read.
    fn wait_for_earlier_batches(&mut self, pending: Vec<CommitWaiter<S>>) {
        let deadline_ms = self.commit_deadline(self.clock.monotonic_ms());
        let Some(last) = self.uncommitted.back_mut() else {
            return self.complete_waiters(pending, Ok(()));
        };

        if last.pending.is_empty() {
            last.deadline_ms = deadline_ms;
        }
        last.pending.extend(pending);
    }

    fn replay_batch(
        &mut self,
        base_offset: i64,
        producer: Option<TransactionalProducer>,
        records: Vec<(usize, S::Record)>,
    ) {
        for (index, record) in records {
            let offset = base_offset + index as i64;
            match producer {
                None => self.shard.replay(offset, record),
                Some(producer) => {
                    self.shard
                        .replay_transactional(offset, producer.producer_id, record)
                }
            }
        }
    }

    async fn end_transaction(&mut self, marker: TransactionMarker, reply: Reply) {
        let appended = self
            .log
            .append_marker(self.partition, self.since_epoch, marker)
            .await;
        match appended {
            Ok(offset) => {
                self.shard
                    .replay_end_transaction(marker.producer_id, marker.commit);
                self.add_uncommitted(offset + 1, vec![CommitWaiter::Reply(reply)]);
            }
            Err(error) => reply(Err(error)),
        }
    }

    /// Completes the operations that awaited a commit, and queues their follow-up records.
    fn complete_waiters(&mut self, pending: Vec<CommitWaiter<S>>, result: Result<(), ErrorCode>) {
        for waiter in pending {
            match waiter {
                CommitWaiter::Reply(reply) => reply(result),
                CommitWaiter::After(after) => {
                    let now = self.now();
                    let effects = self.shard.committed(after, result, now);
                    self.queue_effects(effects, None);
                }
            }
        }
    }

    fn answer_parked(&mut self, completed: Vec<Completed<S::Parked>>) {
        for Completed { waiter, response } in completed {
            if let Some(answer) = self.parked.remove(&waiter) {
                let _ = answer.send(Ok(response));
            }
        }
    }

    /// Fails all pending requests after this broker loses leadership.
    fn close(mut self) {
        let now = self.now();
        let effects = self.shard.on_unloaded(now);
        self.answer_parked(effects.completed);
        self.reads.close();

        let uncommitted = self.uncommitted.into_iter().flat_map(|batch| batch.pending);
        let unwritten = self.batches.into_iter().flat_map(|batch| batch.pending);
        for waiter in uncommitted.chain(unwritten) {
            if let CommitWaiter::Reply(reply) = waiter {
                reply(Err(ErrorCode::NotCoordinator));
            }
        }
        for (_, answer) in self.parked {
            let _ = answer.send(Err(ErrorCode::NotCoordinator));
        }
    }
}

async fn wait_for_commit(commit_wait: &mut Option<CommitWait>) -> Result<(), ErrorCode> {
    match commit_wait {
        Some(commit_wait) => commit_wait.await,
        None => std::future::pending().await,
    }
}
