//! A sink task's consumer group membership: polling, pausing, committing and rebalancing.
//!
//! Invariant: an offset is committed only after `pre_commit` returns it and all earlier dead
//! letters are acknowledged.
//!
//! Source: `WorkerSinkTask.commitOffsets`, `WorkerSinkTask.HandleRebalance`.
//!
//! Differs: in Java, a task whose `put` takes longer than `max.poll.interval.ms` drops out of its
//! group, cannot commit, and writes the same records without end. Here it stays in the group.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use ottla_client_core::consumer::{OffsetAndMetadata, RebalanceHook};
use ottla_client_core::{Consumer, ConsumerError, ConsumerRecord, ErrorCode};
use ottla_connect_api::{
    ConnectError, ErrorKind, PutProgress, Rejection, Result, SinkOffsets, SinkRecord, SinkTask,
    TopicPartition,
};
use ottla_connect_core::plugins::catch_panic;
use tokio::time::{Instant, timeout};

use super::control::Command;
use super::dead_letters::DeadLetters;
use super::progress::LagOffsets;
use super::resets::{OffsetResets, ResetPolicy};
use super::response_topics::ResponseTopics;
use super::run::JobContext;

const PAUSE_IGNORED_ERROR: &str = "a paused consumer has returned records";
const MIN_KEEPALIVE_PERIOD: Duration = Duration::from_millis(10);

pub(super) struct Member<'a> {
    run: &'a JobContext,
    pub(super) task: Box<dyn SinkTask>,
    pub(super) dead_letters: Option<DeadLetters>,
    response_topics: Option<ResponseTopics>,
    /// The progress of the last `put`, if it has failed.
    pub(super) progress: Option<PutProgress>,
    /// Per partition with records: the offset after the last one put or skipped.
    pub(super) current: SinkOffsets,
    /// Per partition: the offset up to which the task has confirmed everything it received.
    pub(super) confirmed: SinkOffsets,
    committed: SinkOffsets,
    /// The task's start offsets, including partitions without records so far.
    pub(super) beginnings: SinkOffsets,
    /// The partitions whose start offset is not known yet.
    unplaced: BTreeSet<TopicPartition>,
    /// Commit limits: the offsets of rejected records in topics with no accepted record yet.
    pub(super) ceilings: SinkOffsets,
    /// The partitions revoked or lost since the caller last cleared this.
    pub(super) taken: Vec<TopicPartition>,
    /// Whether another consumer has taken this one's `group.instance.id`.
    pub(super) is_fenced: bool,
    /// Whether the task is healthy enough for `pre_commit` to be called.
    is_healthy: bool,
    pub(super) resets: OffsetResets,
    is_holding: bool,
    /// Whether the poll is currently calling into the task, and so must not be cancelled.
    is_in_task: Arc<AtomicBool>,
    keep_alive: KeepAlive,
}

/// Keeps the consumer in its group while the task works on the records of one poll.
struct KeepAlive {
    /// The consumer's `max.poll.interval.ms`.
    interval: Duration,
    /// The time of the task's last poll. `shown` also counts keep-alive polls.
    polled: Instant,
    shown: Instant,
    /// An error from a keep-alive poll, which the task's next poll returns.
    error: Option<PollError>,
}

impl KeepAlive {
    fn period(&self) -> Duration {
        (self.interval / 4).max(MIN_KEEPALIVE_PERIOD)
    }

    /// Does a keep-alive poll if one is due. It consumes no records and defers any rebalance.
    fn poll_if_due(&mut self, consumer: &Consumer, resets: &mut OffsetResets, run: &JobContext) {
        if self.shown.elapsed() < self.period() || self.error.is_some() {
            return;
        }

        pause(consumer, &consumer.assignment());
        self.error = match consumer
            .poll_with_hook(Duration::ZERO, &mut DeferRebalance)
            .now_or_never()
        {
            Some(Ok(records)) if !records.is_empty() => {
                Some(PollError::Task(ConnectError::failed(PAUSE_IGNORED_ERROR)))
            }
            Some(Err(error)) => resets
                .handle_out_of_range(consumer, error)
                .err()
                .map(PollError::Consumer),
            Some(Ok(_)) | None => None,
        };

        resume(consumer);
        self.shown = Instant::now();

        if self.polled.elapsed() >= self.interval {
            run.reporter.warn(
                "the records of one poll take longer than max.poll.interval.ms, so a rebalance \
                 would repeat them; lower consumer.override.max.poll.records",
            );
        }
    }
}

/// A rebalance listener that never completes, which defers the event to the next poll.
struct DeferRebalance;

impl RebalanceHook for DeferRebalance {
    type Error = ConsumerError;

    const DEFERS: bool = true;

    async fn on_partitions_revoked(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        std::future::pending().await
    }

    async fn on_partitions_lost(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        std::future::pending().await
    }

    async fn on_partitions_assigned(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        std::future::pending().await
    }
}

pub(super) enum PollError {
    Consumer(ConsumerError),
    Task(ConnectError),
}

impl From<ConsumerError> for PollError {
    fn from(error: ConsumerError) -> PollError {
        PollError::Consumer(error)
    }
}

impl<'a> Member<'a> {
    pub(super) fn new(
        run: &'a JobContext,
        task: Box<dyn SinkTask>,
        dead_letters: Option<DeadLetters>,
        response_topics: Option<ResponseTopics>,
        interval: Duration,
        policy: ResetPolicy,
    ) -> Member<'a> {
        let (current, confirmed, committed, beginnings, unplaced, ceilings, taken, is_in_task) =
            Default::default();
        let keep_alive = KeepAlive {
            interval,
            polled: Instant::now(),
            shown: Instant::now(),
            error: None,
        };

        Member {
            run,
            task,
            dead_letters,
            response_topics,
            progress: None,
            current,
            confirmed,
            committed,
            beginnings,
            unplaced,
            ceilings,
            taken,
            is_fenced: false,
            is_healthy: true,
            resets: OffsetResets::new(policy),
            is_holding: false,
            is_in_task,
            keep_alive,
        }
    }

    /// Calls the task's `put` while keeping the consumer in its group.
    pub(super) async fn put(
        &mut self,
        consumer: &Consumer,
        records: &[SinkRecord],
    ) -> Result<Vec<Rejection>> {
        // Remains false if the task panics.
        self.is_healthy = false;

        let result = {
            let mut put = self.task.put(records);
            loop {
                self.keep_alive
                    .poll_if_due(consumer, &mut self.resets, self.run);
                if let Ok(result) = timeout(self.keep_alive.period(), &mut put).await {
                    break result;
                }
            }
        };

        let has_failed = result
            .as_ref()
            .is_err_and(|error| !matches!(error.kind(), ErrorKind::Data | ErrorKind::Retriable));

        self.progress = if result
            .as_ref()
            .is_err_and(|error| error.kind() != ErrorKind::Data)
        {
            self.task.take_progress()
        } else {
            None
        };

        self.is_healthy = !has_failed || self.progress.is_some() || self.task.keeps_earlier_puts();
        if let Some((topics, responses)) = self
            .response_topics
            .as_ref()
            .zip(self.task.take_responses())
        {
            topics.write(responses, self.run).await;
        }

        result
    }

    /// Returns the next records, or none after `limit` or when the command changes.
    pub(super) async fn poll(
        &mut self,
        consumer: &Consumer,
        limit: Duration,
        order: Command,
    ) -> Result<Vec<ConsumerRecord>> {
        let run = self.run;
        let is_in_task = self.is_in_task.clone();
        let result = if let Some(error) = self.keep_alive.error.take() {
            Err(error)
        } else {
            let mut poll = std::pin::pin!(consumer.poll_with_hook(limit, self));
            tokio::select! {
                biased;
                result = &mut poll => result,
                _ = run.control.wait_for_change(order) => {
                    // Do not cancel the poll while a rebalance callback is calling the task.
                    if is_in_task.load(Ordering::Relaxed) {
                        poll.await
                    } else {
                        Ok(Vec::new())
                    }
                }
            }
        };

        self.keep_alive.polled = Instant::now();
        self.keep_alive.shown = Instant::now();

        match result {
            Ok(records) => Ok(records),
            Err(PollError::Task(error)) => Err(error),
            Err(PollError::Consumer(error)) => {
                let Err(error) = self.resets.handle_out_of_range(consumer, error) else {
                    return Ok(Vec::new());
                };
                self.is_fenced = error.code() == Some(ErrorCode::FencedInstanceId);
                Err(ConnectError::failed(format!(
                    "cannot read the topics: {error}"
                )))
            }
        }
    }

    /// Resets out-of-range positions. The next commit stores them, so the next task does not report
    /// the same loss. All polled records must have been handled.
    pub(super) async fn reset_out_of_range(&mut self, consumer: &Consumer) {
        for (partition, next) in self.resets.apply(consumer, self.run).await {
            self.confirmed.entry(partition.clone()).or_insert(next);
            self.current.insert(partition, next);
        }
    }

    /// Stays in the group without consuming, for `limit` or until the command changes.
    pub(super) async fn hold(
        &mut self,
        consumer: &Consumer,
        limit: Duration,
        order: Command,
    ) -> Result<()> {
        self.is_holding = true;
        pause(consumer, &consumer.assignment());
        let records = self.poll(consumer, limit, order).await?;
        self.is_holding = false;
        resume(consumer);
        if records.is_empty() {
            Ok(())
        } else {
            Err(ConnectError::failed(PAUSE_IGNORED_ERROR))
        }
    }

    pub(super) fn time_since_poll(&self) -> Duration {
        self.keep_alive.polled.elapsed()
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        self.current != self.committed
    }

    /// Returns the known start offsets of new partitions. `raw` is the last poll's result.
    pub(super) fn find_start_offsets(
        &mut self,
        consumer: &Consumer,
        raw: &[ConsumerRecord],
    ) -> Result<SinkOffsets> {
        let mut found = SinkOffsets::new();
        for partition in std::mem::take(&mut self.unplaced) {
            let beginning = match raw.iter().find(|record| {
                record.partition == partition.partition && *record.topic == *partition.topic
            }) {
                Some(first) => Some(Ok(first.offset)),
                None => self.resets.position(consumer, &partition).transpose(),
            };

            match beginning {
                Some(Ok(offset)) => _ = found.insert(partition, offset),
                Some(Err(error)) if is_partition_gone(consumer, &error) => {}
                Some(Err(error)) => {
                    return Err(ConnectError::failed(format!(
                        "cannot read the topics: {error}"
                    )));
                }
                None => _ = self.unplaced.insert(partition),
            }
        }

        self.run.reporter.counts.progress.place(&found);
        self.resets.placed.extend(found.keys().cloned());
        Ok(found)
    }

    /// Moves past transaction markers and aborted records, so that a task that has caught up shows
    /// no lag. All records that the consumer has returned must have been handled.
    pub(super) fn catch_up(&mut self, consumer: &Consumer) {
        for (partition, offset) in &mut self.current {
            if let Ok(Some(position)) = self.resets.position(consumer, partition) {
                *offset = position;
            }
        }
        // Partitions without consumed records only update the reported progress.
        let mut quiet = SinkOffsets::new();
        for partition in self
            .beginnings
            .keys()
            .filter(|partition| !self.current.contains_key(*partition))
        {
            if let Ok(Some(position)) = self.resets.position(consumer, partition) {
                quiet.insert(partition.clone(), position);
            }
        }
        self.run.reporter.counts.progress.place(&quiet);
    }

    /// Calls `pre_commit` and commits its offsets. A `Retriable` error redelivers unconfirmed
    /// records.
    pub(super) async fn commit(&mut self, consumer: &Consumer) -> Result<()> {
        let is_awaited = self.task.awaits_commit();
        if !is_awaited && !self.has_uncommitted() {
            return Ok(());
        }

        self.is_healthy = false;
        let mut offsets = match self.task.pre_commit(self.current.clone()).await {
            Err(error) if error.kind() == ErrorKind::Retriable => {
                return self.rewind_to_confirmed(consumer).await.and(Err(error));
            }
            result => result?,
        };
        self.is_healthy = true;
        if let Some(dead_letters) = &mut self.dead_letters {
            dead_letters.confirm().await?;
        }

        for (partition, ceiling) in &self.ceilings {
            let Some(offset) = offsets
                .get_mut(partition)
                .filter(|offset| **offset > *ceiling)
            else {
                continue;
            };

            *offset = *ceiling;
            if self.committed.get(partition) != Some(ceiling) {
                self.run.reporter.warn(&format!(
                    "no value from {} has been written yet, so {partition} stays at the offset \
                     {ceiling} until one is; if the config is the cause, fix it and the records \
                     are redelivered",
                    partition.topic
                ));
            }
        }

        offsets.retain(|partition, offset| {
            let is_in_range = self
                .current
                .get(partition)
                .is_some_and(|current| (0..=*current).contains(offset));
            is_in_range && (is_awaited || self.committed.get(partition) != Some(offset))
        });
        if offsets.is_empty() {
            return Ok(());
        }

        self.confirmed.extend(offsets.clone());
        let mut all = self.earlier_offsets(consumer);
        all.extend(offsets.clone());

        if self.store(consumer, &all).await? {
            self.run.reporter.counts.progress.sink_committed(&offsets);
            self.resets.stored.extend(offsets.keys().cloned());
            self.committed.extend(offsets);
            self.task.committed();
        }

        Ok(())
    }

    /// Returns unchanged offsets to recommit. Otherwise an idle partition's offset could expire,
    /// and the next task would re-read the whole partition.
    fn earlier_offsets(&mut self, consumer: &Consumer) -> SinkOffsets {
        let mut offsets = self.beginnings.clone();
        if self.resets.policy == ResetPolicy::Earliest {
            // Offset 0 needs no commit, because the next task starts there anyway.
            offsets.retain(|_, offset| *offset > 0);
        }
        offsets.extend(self.committed.clone());
        // Drop offsets ahead of the consumer's position, which occur if the topic was re-created.
        offsets.retain(|partition, offset| {
            let position = self.resets.position(consumer, partition);
            matches!(position, Ok(Some(now)) if now >= *offset)
        });
        offsets
    }

    /// Rewinds to the confirmed offsets. After a failed `pre_commit` the task may have lost
    /// records, which its next one would wrongly confirm.
    async fn rewind_to_confirmed(&mut self, consumer: &Consumer) -> Result<()> {
        for (partition, offset) in &self.confirmed {
            match consumer.seek(partition, *offset) {
                Ok(()) => {}
                Err(error) if is_partition_gone(consumer, &error) => {}
                Err(error) => {
                    return Err(ConnectError::failed(format!(
                        "cannot seek back in {partition}: {error}"
                    )));
                }
            }
        }
        let partitions: Vec<_> = self.confirmed.keys().cloned().collect();
        self.forget(&partitions).await.map_err(ConnectError::failed)
    }

    /// Commits offsets and returns whether it succeeded. The next commit acts as the retry.
    pub(super) async fn store(
        &mut self,
        consumer: &Consumer,
        offsets: &SinkOffsets,
    ) -> Result<bool> {
        if offsets.is_empty() {
            return Ok(true);
        }

        self.run.ledger.settle().await;
        let request = offsets
            .iter()
            .map(|(partition, offset)| (partition.clone(), OffsetAndMetadata::from(*offset)))
            .collect();
        let limit = self
            .run
            .shared
            .config
            .values()
            .millis("offset.flush.timeout.ms");

        let reason = match timeout(limit, consumer.commit_sync_offsets(&request)).await {
            Ok(Ok(())) => return Ok(true),
            Ok(Err(error))
                if matches!(
                    error.code(),
                    Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::TopicAuthorizationFailed)
                ) =>
            {
                return Err(ConnectError::failed(format!(
                    "cannot commit offsets: {error}"
                )));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!(
                "the brokers have not answered within offset.flush.timeout.ms, {} ms",
                limit.as_millis()
            ),
        };

        self.run
            .reporter
            .warn(&format!("cannot commit offsets for now: {reason}"));
        Ok(false)
    }

    /// Commits before revocation. If the external system is down, the next owner repeats records.
    pub(super) async fn commit_before_revoke(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<()> {
        match self.commit(consumer).await {
            Err(error) if error.kind() == ErrorKind::Retriable => self
                .run
                .reporter
                .warn(&format!("cannot commit offsets: {error}")),
            result => result?,
        }
        self.forget(partitions).await
    }

    /// Commits the records written before a failure, if the task and dead letter queue confirm
    /// them.
    pub(super) async fn commit_after_failure(&mut self, consumer: &Consumer) {
        if !self.is_healthy
            || self.is_fenced
            || self
                .dead_letters
                .as_ref()
                .is_some_and(|dead_letters| dead_letters.has_failed)
        {
            return;
        }
        if let Err(error) = catch_panic(self.commit(consumer)).await {
            self.run.reporter.warn(&format!(
                "failed to commit offsets after the task failed: {error}"
            ));
        }
    }

    fn unassign(&mut self, partitions: &[TopicPartition]) {
        partitions
            .iter()
            .for_each(|partition| _ = self.resets.placed.remove(partition));
        let mut snapshot = self.run.reporter.counts.progress.lock();
        partitions
            .iter()
            .for_each(|partition| _ = snapshot.partitions.remove(partition));
    }

    /// Drops all offsets tracked for `partitions`, marks them as taken, and closes them in the
    /// task.
    async fn forget(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        for partition in partitions {
            self.current.remove(partition);
            self.confirmed.remove(partition);
            self.committed.remove(partition);
            self.beginnings.remove(partition);
            self.unplaced.remove(partition);
            self.ceilings.remove(partition);
        }
        self.taken.extend_from_slice(partitions);
        if !partitions.is_empty() {
            // Remains false if `close` fails or panics.
            self.is_healthy = false;
            self.task.close(partitions).await?;
        }
        self.is_healthy = true;
        Ok(())
    }
}

/// Returns whether a call failed because the task no longer has the partition. A fatal error is
/// left to the next poll, which tells the task of the loss and recognizes a fenced member.
pub(super) fn is_partition_gone(consumer: &Consumer, error: &ConsumerError) -> bool {
    matches!(error, ConsumerError::NotAssigned(_)) || consumer.is_fatal(error)
}

fn pause(consumer: &Consumer, partitions: &[TopicPartition]) {
    for partition in partitions {
        // This fails only for a lost partition, which returns no records anyway.
        let _ = consumer.pause(std::slice::from_ref(partition));
    }
}

fn resume(consumer: &Consumer) {
    for partition in consumer.paused() {
        // This fails only for a lost partition, which needs no resuming.
        let _ = consumer.resume(&[partition]);
    }
}

impl RebalanceHook for Member<'_> {
    type Error = PollError;

    async fn on_partitions_revoked(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), PollError> {
        self.is_in_task.store(true, Ordering::Relaxed);
        let result = self.commit_before_revoke(consumer, partitions).await;
        self.unassign(partitions);
        self.is_in_task.store(false, Ordering::Relaxed);
        result.map_err(PollError::Task)
    }

    async fn on_partitions_lost(
        &mut self,
        _: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), PollError> {
        self.run.reporter.warn(
            "the task dropped out of its group, so the records since its last commit are read \
             again",
        );
        self.is_in_task.store(true, Ordering::Relaxed);
        let result = self.forget(partitions).await;
        self.unassign(partitions);
        self.is_in_task.store(false, Ordering::Relaxed);
        result.map_err(PollError::Task)
    }

    async fn on_partitions_assigned(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), PollError> {
        self.unplaced.extend(partitions.iter().cloned());
        self.run.reporter.counts.progress.lock().partitions.extend(
            partitions
                .iter()
                .map(|partition| (partition.clone(), LagOffsets::default())),
        );
        if self.is_holding {
            pause(consumer, partitions);
        }
        Ok(())
    }
}
