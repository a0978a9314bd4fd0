//! Runs a sink task: converts consumed records, calls `put`, and isolates bad records.
//!
//! Source: `WorkerSinkTask`.
//!
//! Differs: Java fails the task when `put` rejects a record, regardless of `errors.tolerance`, so a
//! misconfiguration loses no data. Here a task without a dead letter queue commits past a rejected
//! record only after accepting another record from the same topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use ottla_client_core::{ClientKind, Consumer, ConsumerError, ConsumerRecord};
use ottla_connect_api::{
    Config, ConnectError, ErrorKind, Origin, PutProgress, Rejection, Result, SinkConnector,
    SinkOffsets, SinkRecord, TopicPartition,
};
use ottla_connect_core::config::ConnectorConfig;
use ottla_connect_core::plugins::catch_panic;
use ottla_connect_rest::bodies::TargetState;
use ottla_wire::common::escape;
use tokio::time::Instant;

use super::control::Command;
use super::counts::Count;
use super::dead_letters::DeadLetters;
use super::errors::{ErrorHandler, RetryState, StageError};
use super::log_ends::LogEndPoller;
use super::poll_limit::PollLimit;
use super::resets::ResetPolicy;
use super::response_topics::ResponseTopics;
use super::run::{JobContext, RunHistory};
use super::sink_member::{Member, is_partition_gone};
use super::stages::Stages;
use super::status::{RunState, TaskId};

/// How often a task without records gets an empty `put`.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const MIN_POLL_TIMEOUT: Duration = Duration::from_millis(10);
/// Long enough for one poll, in which the consumer joins a pending rebalance.
const MIN_RESUME_DELAY: Duration = Duration::from_millis(1);
const OFFSET_RESET_KEY: &str = "auto.offset.reset";
const TASK_PUT: &str = "TASK_PUT";
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the task once, until it is stopped or fails. `own` is the plugin's own config.
pub(super) async fn run(
    run: &JobContext,
    id: &TaskId,
    config: &ConnectorConfig,
    connector: &dyn SinkConnector,
    own: &Config,
    history: &mut RunHistory,
) -> Result<()> {
    let stages = Stages::new(config)?;
    let mut properties = config
        .clients()
        .properties(ClientKind::Consumer, &run.client_id("consumer"))?;
    let policy = ResetPolicy::parse(
        config
            .clients()
            .config_with(ClientKind::Consumer, &properties)?
            .string(OFFSET_RESET_KEY)
            .unwrap_or_default(),
    );

    // The worker applies the policy itself, so that it can record the skipped offsets.
    properties.insert(OFFSET_RESET_KEY.to_owned(), "none".to_owned());
    let client = config
        .clients()
        .config_with(ClientKind::Consumer, &properties)?;
    let poll_interval = client.millis("max.poll.interval.ms");

    let start = async {
        let unreadable =
            |error: ConsumerError| ConnectError::failed(format!("cannot read the topics: {error}"));
        let dead_letters = DeadLetters::open(run, id, config).await?;

        let consumer = Consumer::new(&client).await.map_err(unreadable)?;
        match config.subscription(own.originals()) {
            (_, Some(regex)) => consumer.subscribe_pattern(regex).map_err(unreadable)?,
            (topics, None) => consumer.subscribe(topics).map_err(unreadable)?,
        }

        let mut task = connector
            .start_task(own, run.context(config, false)?)
            .await?;
        let response_topics = if task.take_responses().is_some() {
            Some(ResponseTopics::open(run, config, own).await?)
        } else {
            None
        };

        Result::<_>::Ok((
            Arc::new(consumer),
            Member::new(
                run,
                task,
                dead_letters,
                response_topics,
                poll_interval,
                policy,
            ),
        ))
    };
    let Some((consumer, member)) = run.control.run_until_shutdown(start).await.transpose()? else {
        return Ok(());
    };

    let log_ends = LogEndPoller::watch(consumer.clone(), run.reporter.counts.clone());
    let mut sink = Sink {
        run,
        consumer: &consumer,
        member,
        pace: PollLimit::new(poll_interval),
        stages,
        errors: ErrorHandler::new(&config.values, run.reporter.clone()),
        class: config.plugin.class,
        first_records: None,
        is_stepping: false,
        proven_topics: BTreeSet::new(),
        redelivery_tries: RetryState::unlimited(),
        history,
    };

    let result = match catch_panic(sink.work().map(Ok))
        .await
        .unwrap_or_else(StopReason::Failed)
    {
        StopReason::Failed(error) => {
            sink.member.commit_after_failure(&consumer).await;
            Err(error)
        }
        // Commit first, so that restarts do not rewrite the records before the bad one.
        StopReason::BadRecord(error) => sink
            .member
            .commit_before_revoke(&consumer, &consumer.assignment())
            .await
            .and(Err(error)),
        StopReason::Ending | StopReason::Interrupted => {
            sink.member
                .commit_before_revoke(&consumer, &consumer.assignment())
                .await
        }
    };

    drop(log_ends);
    run.reporter.counts.progress.end_run();
    sink.history.is_zombie = sink.member.is_fenced;
    sink.history.lacks_dead_letter = sink
        .member
        .dead_letters
        .as_ref()
        .is_some_and(|dead_letters| dead_letters.has_failed);
    sink.member.task.stop().await;

    // Closing commits nothing, so its result can be ignored.
    let _ = consumer.close(LEAVE_TIMEOUT).await;
    result
}

/// Why batch processing stopped early.
enum StopReason {
    Failed(ConnectError),
    /// The task is healthy, but `errors.tolerance` does not allow skipping a bad record.
    BadRecord(ConnectError),
    /// The rest of the batch must be polled again, as after a pause or a rebalance during a
    /// backoff.
    Interrupted,
    Ending,
}

impl From<ConnectError> for StopReason {
    fn from(error: ConnectError) -> StopReason {
        StopReason::Failed(error)
    }
}

struct Batch {
    raw: Vec<ConsumerRecord>,
    /// The number of raw records that have been put, filtered or rejected.
    done: usize,
    /// The bad records not yet handled, by index into `raw`.
    bad: BTreeMap<usize, StageError>,
    /// Each partition's first offset that a fatal error has left unwritten.
    unwritten: SinkOffsets,
}

struct Sink<'a> {
    run: &'a JobContext,
    consumer: &'a Consumer,
    member: Member<'a>,
    pace: PollLimit,
    stages: Stages,
    errors: ErrorHandler,
    class: &'static str,
    /// When this run got its first records. Joining the group may take longer than a commit
    /// interval.
    first_records: Option<Instant>,
    /// Whether to put records one at a time, waiting for each dead letter's acknowledgement.
    is_stepping: bool,
    /// The topics from which the task has accepted a value. Tracked only if it drops bad records.
    proven_topics: BTreeSet<String>,
    redelivery_tries: RetryState,
    history: &'a mut RunHistory,
}

fn is_same_partition(one: &ConsumerRecord, other: &ConsumerRecord) -> bool {
    one.partition == other.partition && one.topic == other.topic
}

fn partition_of(raw: &ConsumerRecord) -> TopicPartition {
    TopicPartition::new(&*raw.topic, raw.partition)
}

impl Sink<'_> {
    /// Follows the worker's commands, consuming or pausing, until the task must stop.
    async fn work(&mut self) -> StopReason {
        let interval = self
            .run
            .shared
            .config
            .values()
            .millis("offset.flush.interval.ms");
        let mut last_commit = Instant::now();

        loop {
            self.member.taken.clear();

            // After a failure, commit every batch, so a repeat failure duplicates at most one.
            let commits_every_batch = self.history.has_failed
                && self
                    .first_records
                    .is_none_or(|moment| moment.elapsed() < interval);
            self.is_stepping = commits_every_batch && self.history.lacks_dead_letter;

            let until_commit = if commits_every_batch {
                Duration::ZERO
            } else {
                interval.saturating_sub(last_commit.elapsed())
            };

            let step = match self.run.control.order() {
                Command::End(_) => {
                    // Skip transaction markers, whose deletion would look like data loss.
                    self.member.catch_up(self.consumer);
                    return StopReason::Ending;
                }
                order @ Command::SetState(TargetState::Started) => {
                    self.iteration(order, until_commit, &mut last_commit).await
                }
                order => self.pause(order).await,
            };

            match step {
                Ok(()) | Err(StopReason::Interrupted) => tokio::task::yield_now().await,
                Err(halt) => return halt,
            }
        }
    }

    /// Polls once, writes the records, and commits if that is due.
    async fn iteration(
        &mut self,
        order: Command,
        until_commit: Duration,
        last_commit: &mut Instant,
    ) -> Result<(), StopReason> {
        self.run.reporter.enter(RunState::Running);
        self.member.reset_out_of_range(self.consumer).await;
        let began = Instant::now();

        let limit = if self.member.has_uncommitted() && !until_commit.is_zero() {
            until_commit
        } else {
            IDLE_INTERVAL
        };
        let mut raw = self
            .member
            .poll(
                self.consumer,
                limit.clamp(MIN_POLL_TIMEOUT, IDLE_INTERVAL),
                order,
            )
            .await?;

        self.member.taken.clear();
        self.record_start_offsets(&raw).await?;
        if raw.len() > self.pace.max_records {
            self.rewind(&raw.split_off(self.pace.max_records))?;
        }

        let mut batch = Batch {
            raw,
            done: 0,
            bad: BTreeMap::new(),
            unwritten: SinkOffsets::new(),
        };
        let written = self.write(&mut batch).await;
        if matches!(written, Err(StopReason::Interrupted)) {
            self.rewind(&batch.raw[batch.done..])?;
        }

        written?;
        self.pace
            .note(batch.raw.len(), self.member.time_since_poll());

        if began.elapsed() >= until_commit || self.member.task.awaits_commit() {
            self.member.catch_up(self.consumer);
            self.commit().await?;
            *last_commit = Instant::now();
        }

        Ok(())
    }

    async fn pause(&mut self, order: Command) -> Result<(), StopReason> {
        self.record_start_offsets(&[]).await?;
        self.member.catch_up(self.consumer);
        self.commit().await?;
        self.run.reporter.enter(RunState::Paused);
        Ok(self
            .member
            .hold(self.consumer, IDLE_INTERVAL, order)
            .await?)
    }

    async fn commit(&mut self) -> Result<(), StopReason> {
        let has_work = self.member.has_uncommitted();
        match self.member.commit(self.consumer).await {
            Ok(()) if has_work => self.redelivery_tries = RetryState::unlimited(),
            Ok(()) => {}
            Err(error) => {
                let delay = self.errors.pause(&mut self.redelivery_tries, error)?;
                self.wait(delay).await?;
            }
        }
        Ok(())
    }

    async fn wait_to_retry(
        &mut self,
        tries: &mut RetryState,
        error: ConnectError,
    ) -> Result<(), StopReason> {
        let delay = self.errors.pause(tries, error)?;
        self.wait(delay).await
    }

    /// Sleeps while staying in the consumer group, so that the task keeps its partitions.
    async fn wait(&mut self, delay: Duration) -> Result<(), StopReason> {
        let began = Instant::now();
        loop {
            let order = self.run.control.order();
            match order {
                Command::End(_) => return Err(StopReason::Ending),
                Command::SetState(TargetState::Paused | TargetState::Stopped) => {
                    return Err(StopReason::Interrupted);
                }
                Command::SetState(TargetState::Started) if began.elapsed() >= delay => break,
                Command::SetState(TargetState::Started) => {}
            }

            self.member
                .hold(
                    self.consumer,
                    delay.saturating_sub(began.elapsed()).min(IDLE_INTERVAL),
                    order,
                )
                .await?;
        }

        // The caller's records may belong to a partition that was taken away meanwhile.
        if self.member.taken.is_empty() {
            Ok(())
        } else {
            Err(StopReason::Interrupted)
        }
    }

    /// Seeks back to the unwritten records, in the partitions that the task still owns.
    fn rewind(&self, unwritten: &[ConsumerRecord]) -> Result<()> {
        // Go backwards, so that the last seek in each partition is to its earliest record.
        for first in unwritten
            .chunk_by(is_same_partition)
            .rev()
            .map(|records| &records[0])
        {
            let partition = partition_of(first);
            if !self.member.taken.contains(&partition) {
                match self.consumer.seek(&partition, first.offset) {
                    Ok(()) => {}
                    Err(error) if is_partition_gone(self.consumer, &error) => {}
                    Err(error) => {
                        return Err(ConnectError::failed(format!(
                            "cannot seek back in {partition}: {error}"
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    /// Converts and puts a batch. The task gets a `put` even if the batch is empty.
    async fn write(&mut self, batch: &mut Batch) -> Result<(), StopReason> {
        if batch.raw.is_empty() {
            let mut tries = RetryState::unlimited();
            while let Err(error) = self.member.put(self.consumer, &[]).await {
                self.wait_to_retry(&mut tries, error).await?;
            }
            return Ok(());
        }

        self.run
            .reporter
            .counts
            .add(Count::Records, batch.raw.len());
        self.first_records.get_or_insert_with(Instant::now);
        self.run
            .report_active_topics(&mut batch.raw.iter().map(|raw| &raw.topic));

        for records in batch.raw.chunk_by(is_same_partition) {
            self.member
                .confirmed
                .entry(partition_of(&records[0]))
                .or_insert(records[0].offset);
        }

        let mut records = Vec::with_capacity(batch.raw.len());
        // Each converted record's index in `batch.raw`. Filtered and bad records leave gaps.
        let mut indexes = Vec::with_capacity(batch.raw.len());
        let mut partition = Arc::new(partition_of(&batch.raw[0]));
        let mut end = batch.raw.len();
        'records: for (place, raw) in batch.raw.iter().enumerate() {
            if partition.partition != raw.partition || *partition.topic != *raw.topic {
                partition = Arc::new(partition_of(raw));
            }

            let mut tries = RetryState::default();
            loop {
                let decoded = self.stages.decode(raw, &partition).await;
                if decoded.is_ok() {
                    self.history.has_converted[0] |= raw.key.is_some();
                    self.history.has_converted[1] |= raw.value.is_some();
                }

                match decoded {
                    Ok(Some(record)) => {
                        records.push(record);
                        indexes.push(place);
                    }
                    Ok(None) => {}
                    Err(failure) if failure.error.kind() == ErrorKind::Data => {
                        batch.bad.insert(place, failure);
                        if !self.errors.tolerates {
                            end = place + 1;
                            break 'records;
                        }
                    }
                    Err(failure) => {
                        self.wait_to_retry(&mut tries, failure.error).await?;
                        continue;
                    }
                }

                break;
            }

            for discrepancy in self.stages.take_discrepancies() {
                self.run.ledger.record(
                    &discrepancy,
                    Some(&Origin::new(partition.clone(), raw.offset)),
                );
            }
        }

        self.stages
            .take_warnings()
            .for_each(|warning| self.run.reporter.warn(&warning));
        self.put(batch, &records, &indexes).await?;
        self.advance(batch, end).await
    }

    /// Records the task's start offsets. With `auto.offset.reset=latest` they are committed
    /// immediately, because a restarted task would otherwise skip records.
    async fn record_start_offsets(&mut self, raw: &[ConsumerRecord]) -> Result<()> {
        let beginnings = self.member.find_start_offsets(self.consumer, raw)?;
        if self.member.resets.policy != ResetPolicy::Earliest {
            self.member.store(self.consumer, &beginnings).await?;
        }
        self.member.beginnings.extend(beginnings);
        Ok(())
    }

    /// Puts records in order. A rejected range is bisected to find the bad record. `indexes` has
    /// each record's index in `batch.raw`.
    async fn put(
        &mut self,
        batch: &mut Batch,
        records: &[SinkRecord],
        indexes: &[usize],
    ) -> Result<(), StopReason> {
        let mut ranges = self.initial_put_ranges(records);
        let mut tries = RetryState::unlimited();
        while let Some(range) = ranges.pop() {
            if self.is_stepping {
                self.advance(batch, indexes[range.start]).await?;
            }

            let class = self.class;
            let all_done = |rejections| PutProgress::new(vec![true; range.len()], rejections);
            let (progress, error) = match self
                .member
                .put(self.consumer, &records[range.clone()])
                .await
            {
                Ok(rejections) => (all_done(rejections), None),
                Err(error) if error.kind() == ErrorKind::Data && range.len() == 1 => {
                    (all_done(vec![Rejection { index: 0, error }]), None)
                }
                Err(error) if error.kind() == ErrorKind::Data => {
                    let middle = range.start + range.len() / 2;
                    ranges.extend([middle..range.end, range.start..middle]);
                    continue;
                }
                Err(error) => {
                    let Some(progress) = self.member.progress.take() else {
                        self.wait_to_retry(&mut tries, error).await?;
                        ranges.push(range);
                        continue;
                    };
                    (progress, Some(error))
                }
            };

            tries = RetryState::unlimited();
            let is_pending = |at: &usize| progress.done.get(at - range.start) != Some(&true);
            let first_pending = range.clone().find(is_pending).unwrap_or(range.end);

            // The records before `end` are finished. After a fatal error that is the whole range,
            // and `unwritten` stops each partition at its first pending record.
            let mut end = first_pending;
            let is_fatal = error
                .as_ref()
                .is_some_and(|error| error.kind() != ErrorKind::Retriable);
            if is_fatal {
                end = range.end;
                for raw in range
                    .clone()
                    .filter(is_pending)
                    .map(|at| &batch.raw[indexes[at]])
                {
                    batch
                        .unwritten
                        .entry(partition_of(raw))
                        .or_insert(raw.offset);
                }
            }

            for Rejection { index, error } in progress.rejections {
                let place = indexes[range.clone()].get(index).ok_or_else(|| {
                    ConnectError::failed("the task rejected a record outside its batch")
                })?;
                batch.bad.extend((range.start + index < end).then_some((
                    *place,
                    StageError {
                        stage: TASK_PUT,
                        class,
                        error,
                    },
                )));
            }

            self.record_accepted(
                batch,
                &records[range.start..first_pending],
                &indexes[range.start..first_pending],
            );
            if end > range.start {
                self.advance(batch, indexes[end - 1] + 1).await?;
            }

            if let Some(error) = error {
                self.wait_to_resume(error, progress.resume_after).await?;
                ranges.extend((end < range.end).then_some(end..range.end));
            }
        }

        Ok(())
    }

    /// Commits the progress of a failed `put`, and backs off. Unless the task has scheduled its own
    /// retry, the rest is polled again, so that the next `put` also has the newer records.
    async fn wait_to_resume(
        &mut self,
        error: ConnectError,
        resume_after: Option<Duration>,
    ) -> Result<(), StopReason> {
        if error.kind() != ErrorKind::Retriable {
            return Err(error.into());
        }
        self.commit().await?;
        let delay = resume_after
            .map_or_else(|| self.errors.pause(&mut self.redelivery_tries, error), Ok)?;
        self.wait(delay.max(MIN_RESUME_DELAY)).await?;
        resume_after.map(drop).ok_or(StopReason::Interrupted)
    }

    /// Returns whether bad records are skipped without a dead letter queue.
    fn drops_records(&self) -> bool {
        self.errors.tolerates && self.member.dead_letters.is_none()
    }

    /// An accepted record proves that the config suits its topic. A tombstone does not, because a
    /// sink ignores it or deletes by key, whatever the values look like.
    fn record_accepted(&mut self, batch: &Batch, records: &[SinkRecord], indexes: &[usize]) {
        if !self.drops_records() {
            return;
        }
        for (record, index) in records.iter().zip(indexes) {
            let topic = &*batch.raw[*index].topic;
            if record.record.value.value.is_null() || batch.bad.contains_key(index) {
                continue;
            }
            if !self.proven_topics.contains(topic) {
                self.proven_topics.insert(topic.to_owned());
                self.member
                    .ceilings
                    .retain(|partition, _| partition.topic != topic);
            }
        }
    }

    /// Returns a stack of ranges to put. Known bad records get their own range, so that adjacent
    /// records are not duplicated on every restart.
    fn initial_put_ranges(&self, records: &[SinkRecord]) -> Vec<Range<usize>> {
        let mut ranges = Vec::new();
        let mut end = records.len();
        for place in (0..records.len()).rev().filter(|place| {
            self.is_stepping || self.history.bad_records.contains(&records[*place].origin)
        }) {
            ranges.extend([place + 1..end, place..place + 1]);
            end = place;
        }
        ranges.push(0..end);
        ranges.retain(|range| !range.is_empty());
        ranges
    }

    /// Moves past the raw records before `end`, and rejects the bad ones among them. Without
    /// tolerance, each partition stops at its first bad record.
    async fn advance(&mut self, batch: &mut Batch, end: usize) -> Result<(), StopReason> {
        let mut stops = batch.unwritten.clone();
        let mut refusal = None;
        let last_ms = batch.raw[batch.done..end]
            .last()
            .map(|last| last.timestamp)
            .filter(|timestamp| *timestamp >= 0);

        for records in batch.raw[batch.done..end].chunk_by(is_same_partition) {
            let partition = partition_of(&records[0]);
            batch.done += records.len();

            while let Some(entry) = batch
                .bad
                .first_entry()
                .filter(|entry| *entry.key() < batch.done)
            {
                let (place, failure) = entry.remove_entry();
                let offset = batch.raw[place].offset;
                if batch
                    .unwritten
                    .get(&partition)
                    .is_some_and(|first| offset >= *first)
                {
                    continue;
                }

                if let Some(error) = self.reject(&batch.raw[place], &failure).await? {
                    stops
                        .entry(partition.clone())
                        .and_modify(|stop| *stop = offset.min(*stop))
                        .or_insert(offset);
                    refusal.get_or_insert(error);
                }
            }

            let next = stops
                .get(&partition)
                .copied()
                .unwrap_or(records[records.len() - 1].offset + 1);
            self.member.current.insert(partition, next);
        }

        if last_ms.is_some() && stops.is_empty() {
            self.run.reporter.counts.progress.lock().last_record_ms = last_ms;
        }

        refusal.map_or(Ok(()), |error| Err(StopReason::BadRecord(error)))
    }

    fn skipped_record_hint(&self) -> String {
        match self.member.dead_letters {
            Some(_) => format!(
                "ottla connect dead-letters {} has the causes",
                escape::shell_word(self.run.reporter.subject.connector())
            ),
            None => "the worker's log has the cause; errors.deadletterqueue.topic.name keeps such \
                     records"
                .to_owned(),
        }
    }

    /// Reports a bad record. Returns the fatal error if `errors.tolerance` does not allow skipping.
    async fn reject(
        &mut self,
        raw: &ConsumerRecord,
        failure: &StageError,
    ) -> Result<Option<ConnectError>> {
        let mut origin = Origin::new(partition_of(raw), raw.offset);
        origin.timestamp_type = raw.timestamp_type;
        let is_new = !self.history.bad_records.contains(&origin);

        if failure.stage == TASK_PUT
            && self.drops_records()
            && !self.proven_topics.contains(&*raw.topic)
        {
            self.member
                .ceilings
                .entry(partition_of(raw))
                .or_insert(raw.offset);
        }

        if self.is_stepping {
            self.member.current.insert(partition_of(raw), raw.offset);
            self.member.commit(self.consumer).await?;
        }

        if let Some(dead_letters) = self.member.dead_letters.as_mut().filter(|_| is_new) {
            dead_letters.send(raw, failure).await?;
            // Wait for the ack now: a fatal record is dead-lettered only once, and no commit may
            // follow.
            if self.is_stepping || !self.errors.tolerates {
                dead_letters.confirm().await?;
            }
        }

        let ConsumerRecord {
            topic,
            partition,
            offset,
            timestamp,
            timestamp_type,
            ..
        } = raw;

        let details = || {
            let times = format!("timestamp={timestamp}, timestampType={timestamp_type:?}");
            format!(
                ", where consumed record is {{topic='{topic}', partition={partition}, \
                 offset={offset}, {times}}}"
            )
        };

        let advice = if self.errors.tolerates || failure.stage == TASK_PUT {
            String::new()
        } else {
            let has_converted = self.history.has_converted;
            self.stages.converter_advice(raw, has_converted).await
        };

        let refusal = self
            .errors
            .reject(
                &format!("the record at offset {offset} of {topic}-{partition}"),
                &details,
                failure,
                &advice,
            )
            .err();

        if refusal.is_none() {
            self.run
                .ledger
                .record_skipped(topic, self.skipped_record_hint(), Some(&origin));
        } else if is_new {
            self.history.bad_records.push(origin);
        }

        // A converter or transform rarely accepts the record later, unlike the destination.
        Ok(refusal.map(|error| {
            if failure.error.is_permanent() {
                error.permanent()
            } else if failure.stage != TASK_PUT || failure.error.restarts_slowly() {
                error.with_slow_restart()
            } else {
                error
            }
        }))
    }
}
