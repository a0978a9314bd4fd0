//! Runs a source task. Offsets are stored once the preceding records are acknowledged, or in the
//! same transaction as those records (KIP-618).
//!
//! Source: `WorkerSourceTask`, `ExactlyOnceWorkerSourceTask`.

use std::time::Duration;

use futures_util::FutureExt;
use ottla_client_core::{ClientError, ErrorCode, Producer};
use ottla_connect_api::{
    Config, ConnectError, ErrorKind, Offsets, Record, Result, SourceBatch, SourceConnector,
    SourceTask, Value, is_envelope,
};
use ottla_connect_core::config::{ConnectorConfig, WorkerConfig};
use ottla_connect_core::plugins::catch_panic;
use ottla_connect_core::storage::partitioned_record;
use ottla_connect_rest::bodies::TargetState;
use tokio::time::{Instant, sleep, timeout};

use super::aborts;
use super::control::Command;
use super::counts::Count;
use super::errors::RetryState;
use super::in_flight::{AckedBatch, BatchOutcome, InFlight, OffsetRuns};
use super::initial_offsets::InitialOffsets;
use super::offsets::ConnectorOffsets;
use super::rejections::RejectionHandler;
use super::restarts::RestartPolicy;
use super::run::{JobContext, RunHistory};
use super::source_writer::{Writer, transaction_error};
use super::status::{RunState, TaskId};

/// The minimum interval between empty polls, for a task whose `poll` does not wait.
const MIN_IDLE_INTERVAL: Duration = Duration::from_millis(5);
const INITIAL_STORE_BACKOFF: Duration = Duration::from_secs(1);
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A transaction ends early after this many records, to bound the task's memory.
const MAX_TRANSACTION_RECORDS: usize = 500_000;

pub(super) fn transactional_id(worker: &WorkerConfig, id: &TaskId) -> String {
    format!("{}-{id}", worker.values().string("group.id"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TransactionBoundary {
    Poll,
    Interval,
    Connector,
}

struct Transaction {
    boundary: TransactionBoundary,
    is_open: bool,
    records: usize,
    /// Whether the connector has requested a commit, and has sent no record since.
    is_complete: bool,
    written: Vec<OffsetRuns>,
    /// See [`RunHistory::suspect_topics`].
    suspect_topics: Vec<String>,
    /// Whether the brokers have forgotten the producer, as they do when its id has been idle.
    has_expired: bool,
    /// Whether an expiry restarts the task without an error. Two need a commit in between.
    may_renew: bool,
}

fn is_expiry(error: &ClientError) -> bool {
    error.is(ErrorCode::InvalidProducerIdMapping)
}

/// Runs the task once, until it is stopped or fails. `own` is the plugin's own config.
pub(super) async fn run(
    run: &JobContext,
    id: &TaskId,
    config: &ConnectorConfig,
    connector: &dyn SourceConnector,
    own: &Config,
    history: &mut RunHistory,
) -> Result<()> {
    let exactly_once = config.worker.exactly_once();
    let start = async {
        let writer = Writer::connect(
            run,
            config,
            exactly_once.then(|| transactional_id(&config.worker, id)),
        )
        .await?;
        let mut store = run
            .shared
            .offsets
            .of(config, &run.client_id("offsets"))
            .await?;

        if exactly_once {
            fence_earlier_tasks(run, &writer.producer, history).await?;
            aborts::check_permissions(&writer.producer, &history.suspect_topics).await?;
        }

        // Read offsets only after fencing, which completes the previous task's last transaction.
        let offsets = store.read().await?;
        store.check_writable().await?;
        let task = connector
            .start_task(own, run.context(config, true)?, offsets)
            .await?;
        Result::<_>::Ok((writer, store, task))
    };
    let Some((writer, store, task)) = run.control.run_until_shutdown(start).await.transpose()?
    else {
        return Ok(());
    };

    let boundary = match config.values.string("transaction.boundary") {
        "interval" => TransactionBoundary::Interval,
        "connector" => TransactionBoundary::Connector,
        _ => TransactionBoundary::Poll,
    };
    let interval_key = "transaction.boundary.interval.ms";
    let interval = match exactly_once
        && boundary == TransactionBoundary::Interval
        && config.values.is_set(interval_key)
    {
        true => config.values.millis(interval_key),
        false => config.worker.values().millis("offset.flush.interval.ms"),
    };

    let mut source = Source {
        run,
        task,
        writer,
        store,
        in_flight: InFlight::default(),
        refusals: RejectionHandler::new(
            run,
            RestartPolicy::from_config(&config.worker, config.values.originals()),
        ),
        unstored: Offsets::default(),
        is_covered: true,
        transaction: exactly_once.then(|| Transaction {
            boundary,
            is_open: false,
            records: 0,
            is_complete: false,
            written: Vec::new(),
            suspect_topics: Vec::new(),
            has_expired: false,
            may_renew: !std::mem::take(&mut history.is_renewal),
        }),
        interval,
        last_commit: Instant::now(),
    };

    let result = catch_panic(source.work()).await;
    if result.is_err() {
        history.is_renewal = source
            .transaction
            .as_ref()
            .is_some_and(|transaction| transaction.has_expired && transaction.may_renew);
        history.repeats_records = !source.commit_after_failure().await;
        history.is_finished = !history.repeats_records && source.task.is_finished();
        history.suspect_topics = source
            .transaction
            .take()
            .map(|transaction| transaction.suspect_topics)
            .unwrap_or_default();
    }

    run.reporter.counts.progress.end_run();
    source.task.stop().await;

    // This aborts an open transaction, so that readers need not wait for its timeout. The
    // writer has already handled each failed record.
    drop(source.writer.producer.close(ABORT_TIMEOUT).await);

    if history.is_renewal {
        // The next run starts at the committed offsets. A replaced task can get the same error, so
        // that run must verify its ownership first, as after a failure.
        tracing::info!("task {id} starts again, because its transactional id has expired");
        history.has_failed = true;
        return Ok(());
    }

    result
}

/// Fences all earlier tasks, and makes sure that no later one has started.
async fn fence_earlier_tasks(
    run: &JobContext,
    producer: &Producer,
    history: &mut RunHistory,
) -> Result<()> {
    let Some(gate) = &run.gate else {
        return Err(ConnectError::failed(
            "an exactly-once task was started without its fencing checks",
        ));
    };
    let has_failed = history.has_failed;
    // The gate returns a config error if the task was replaced or revoked.
    let mut note_if_zombie = |result: Result<()>| {
        result.inspect_err(|error| history.is_zombie = error.kind() == ErrorKind::Config)
    };
    if has_failed {
        // Verify first, so that a zombie task does not fence its successor.
        note_if_zombie(gate.verify().await)?;
    }
    gate.fence_zombies().await?;
    producer
        .init_transactions()
        .await
        .map_err(|error| transaction_error("failed to initialize transactions", &error))?;
    note_if_zombie(gate.verify().await)
}

fn source_timestamp_ms(record: &Record) -> Option<i64> {
    match &record.value.value {
        Value::Struct(event) if is_envelope(event.schema()) => {
            event.get("source")?.get("ts_ms")?.as_i64()
        }
        _ => record.timestamp.filter(|timestamp| *timestamp >= 0),
    }
}

struct Source<'a> {
    run: &'a JobContext,
    task: Box<dyn SourceTask>,
    writer: Writer<'a>,
    store: ConnectorOffsets<'a>,
    in_flight: InFlight,
    refusals: RejectionHandler<'a>,
    /// Offsets waiting to be stored, from acknowledged batches or the open transaction.
    unstored: Offsets,
    /// Whether the offsets cover the last record sent.
    is_covered: bool,
    transaction: Option<Transaction>,
    interval: Duration,
    last_commit: Instant,
}

impl Source<'_> {
    /// Polls, sends and commits until the task is told to end.
    async fn work(&mut self) -> Result<()> {
        let run = self.run;
        let mut tries = RetryState::unlimited();
        let mut initial_offsets = InitialOffsets::new();
        let mut must_store = false;
        loop {
            let order = run.control.order();
            match order {
                Command::End(_) => return self.settle().await,
                // A transaction must not stay open while paused, so the task first completes it.
                Command::SetState(TargetState::Paused | TargetState::Stopped)
                    if self.may_commit() =>
                {
                    self.settle().await?;
                    run.rest().await;
                    continue;
                }
                Command::SetState(_) => run.reporter.enter(RunState::Running),
            }

            // A partition's initial offset must be stored before the task is polled again.
            if must_store {
                self.settle().await?;
                must_store = !self.unstored.is_empty() && self.may_commit();
                if must_store {
                    let _ =
                        timeout(INITIAL_STORE_BACKOFF, run.control.wait_for_change(order)).await;
                }
                continue;
            }

            let began = Instant::now();
            match self.task.poll().await {
                Ok(batch) => {
                    tries = RetryState::unlimited();
                    must_store = initial_offsets.has_new(&batch);
                    if batch.records.is_empty()
                        && batch.offsets.is_empty()
                        && began.elapsed() < MIN_IDLE_INTERVAL
                    {
                        sleep(MIN_IDLE_INTERVAL).await;
                    }
                    // False means that shutdown interrupted the send.
                    if !self.send(batch).await? {
                        return self.settle().await;
                    }
                }
                Err(error) => {
                    let delay = self.writer.errors.pause(&mut tries, error)?;
                    self.settle().await?;
                    let _ = timeout(delay, run.control.wait_for_change(order)).await;
                }
            }

            self.collect(InFlight::is_full).await?;
            if self.is_commit_due() {
                self.commit().await?;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns false if shutdown interrupted sending the batch.
    async fn send(&mut self, batch: SourceBatch) -> Result<bool> {
        let SourceBatch {
            records,
            mut offsets,
            ends_transaction,
            ..
        } = batch;
        let count = records.len();
        let has_offsets = !offsets.is_empty();
        let control = &self.run.control;
        self.run.reporter.counts.add(Count::Records, count);

        let record_ms = records.last().map(|last| {
            self.run
                .reporter
                .counts
                .progress
                .polled(count, source_timestamp_ms(last))
        });

        let Some(encoded) = control
            .run_until_deadline(self.writer.encode(records, &offsets))
            .await
            .transpose()?
        else {
            return Ok(false);
        };

        if control
            .run_until_deadline(self.writer.prepare(&encoded))
            .await
            .transpose()?
            .is_none()
        {
            return Ok(false);
        }

        if let Some(transaction) = &mut self.transaction {
            if let Some(record) = encoded.iter().flatten().find(|record| {
                self.store
                    .topic()
                    .is_some_and(|(topic, _)| *topic == *record.topic)
            }) {
                return Err(ConnectError::config(format!(
                    "an exactly-once source cannot write to {}, which has its offsets",
                    record.topic
                )));
            }

            transaction.is_complete = ends_transaction || (transaction.is_complete && count == 0);
            transaction.records += count;

            if count > 0 && !transaction.is_open {
                transaction.is_open = true;
                self.writer
                    .producer
                    .begin_transaction()
                    .map_err(|error| transaction_error("cannot begin a transaction", &error))?;
            }
        }

        if count > 0 {
            self.is_covered = false;
        }
        let Some(sent) = control
            .run_until_deadline(self.writer.send(encoded))
            .await
            .transpose()?
        else {
            return Ok(false);
        };

        let has_refusals = !sent.refusals.is_empty();
        self.is_covered |= has_offsets;

        if self.transaction.is_some() {
            self.is_covered &= !has_refusals;
            self.unstored.extend(std::mem::take(&mut offsets));
        }

        if count > 0 || !offsets.is_empty() {
            self.in_flight.push(sent, offsets, record_ms);
        }

        if has_refusals {
            // Drain first, so that later records cannot overtake the ones the producer rejected.
            self.collect(|in_flight| !in_flight.is_empty()).await?;
        }

        Ok(true)
    }

    /// Handles acknowledged batches. Waits while `must_wait` holds, until the shutdown deadline.
    async fn collect(&mut self, must_wait: fn(&InFlight) -> bool) -> Result<()> {
        let stall_timeout = self.writer.stall_timeout;
        loop {
            let next = match must_wait(&self.in_flight) {
                true => {
                    self.run
                        .control
                        .run_until_deadline(timeout(stall_timeout, self.in_flight.next()))
                        .await
                }
                false => self.in_flight.next().now_or_never().map(Ok),
            };

            let acknowledged = match next {
                Some(Ok(Some(acknowledged))) => acknowledged,
                // Nothing was acknowledged within `stall_timeout`.
                Some(Err(_)) => {
                    self.warn_of_delay();
                    continue;
                }
                // Nothing is in flight or ready, or the shutdown deadline has passed.
                Some(Ok(None)) | None => {
                    // A low-volume source never blocks on acks, so check for delays here.
                    if self.in_flight.is_late(stall_timeout) {
                        self.warn_of_delay();
                    }
                    return Ok(());
                }
            };

            if acknowledged.outcome.refusals.is_empty() {
                self.accept(acknowledged).await?;
            } else {
                Box::pin(self.recover(acknowledged)).await?;
            }
        }
    }

    fn warn_of_delay(&self) {
        self.run.reporter.warn(&format!(
            "the brokers have not acknowledged a record within {} ms; check that its topic exists \
             and is available",
            self.writer.stall_timeout.as_millis()
        ));
    }

    fn count_written(&self, batch: &AckedBatch) {
        let written = &batch.outcome.written;
        let counts = &self.run.reporter.counts;
        let arrived = written.iter().flatten().count();
        counts.add(Count::Written, arrived);
        counts
            .progress
            .acknowledged(written.len(), batch.record_ms.filter(|_| arrived > 0));
    }

    async fn accept(&mut self, batch: AckedBatch) -> Result<()> {
        self.count_written(&batch);
        let written = batch.outcome.written;
        self.refusals.release(&batch.offsets);
        self.unstored.extend(batch.offsets);
        match &mut self.transaction {
            _ if written.is_empty() => {}
            Some(transaction) => transaction.written.push(OffsetRuns::new(&written)),
            None => self.task.written(&written).await?,
        }
        Ok(())
    }

    /// Handles a batch with rejected records. On failure or shutdown, all later batches are
    /// dropped, because their offsets would skip the missing records.
    async fn recover(&mut self, mut first: AckedBatch) -> Result<()> {
        if self.transaction.is_some() {
            self.is_covered = false;
            return self
                .find_rejection(vec![first.outcome])
                .await
                .map_or(Ok(()), Err);
        }

        let mut later = std::mem::take(&mut self.in_flight);
        let was_covered = std::mem::replace(&mut self.is_covered, false);
        self.writer.retain_retriable(&mut first.outcome)?;

        let mut batches = vec![first];
        if !batches[0].outcome.refusals.is_empty() {
            while !later.is_empty() {
                let Some(mut next) = self
                    .run
                    .control
                    .run_until_deadline(later.next())
                    .await
                    .flatten()
                else {
                    return Ok(());
                };
                self.writer.retain_retriable(&mut next.outcome)?;
                batches.push(next);
            }

            if !self.refusals.hold_back(&mut *self.task, &mut batches) {
                if !self.unstored.is_empty() {
                    self.store_offsets().await?;
                }
                if !self.refusals.resend(&mut self.writer, &mut batches).await? {
                    return Ok(());
                }
            }
        }

        self.in_flight = later;
        self.is_covered = was_covered;
        for batch in batches {
            self.accept(batch).await?;
        }

        Ok(())
    }

    /// Finds the rejection that aborted a transaction, in these batches or a later one.
    async fn find_rejection(&mut self, mut outcomes: Vec<BatchOutcome>) -> Option<ConnectError> {
        let limit = self
            .run
            .shared
            .config
            .values()
            .millis("offset.flush.timeout.ms");
        let later = async {
            while let Some(batch) = self.in_flight.next().await {
                outcomes.push(batch.outcome);
            }
        };
        let _ = self
            .run
            .control
            .run_until_shutdown(timeout(limit, later))
            .await;

        let transaction = self.transaction.as_mut()?;
        transaction.suspect_topics = aborts::maybe_denied_topics(&outcomes);
        transaction.has_expired |= outcomes
            .iter()
            .flat_map(|outcome| &outcome.refusals)
            .any(|refusal| is_expiry(&refusal.error));
        aborts::root_cause(&outcomes)
    }

    /// Returns whether a commit now would include the offsets of all records in the transaction.
    fn may_commit(&self) -> bool {
        self.transaction.as_ref().is_none_or(|transaction| {
            !transaction.is_open
                || (self.is_covered
                    && (transaction.boundary != TransactionBoundary::Connector
                        || transaction.is_complete))
        })
    }

    fn is_commit_due(&self) -> bool {
        let is_time = self.last_commit.elapsed() >= self.interval;
        let is_wanted = self
            .transaction
            .as_ref()
            .map_or(is_time, |transaction| match transaction.boundary {
                TransactionBoundary::Poll => true,
                TransactionBoundary::Interval => {
                    is_time || transaction.records >= MAX_TRANSACTION_RECORDS
                }
                TransactionBoundary::Connector => is_time || transaction.is_complete,
            });
        is_wanted && !self.unstored.is_empty() && self.may_commit()
    }

    /// Commits as much as possible before the task pauses or stops.
    async fn settle(&mut self) -> Result<()> {
        self.collect(|in_flight| !in_flight.is_empty()).await?;
        if !self.unstored.is_empty() && self.may_commit() {
            self.commit().await
        } else {
            Ok(())
        }
    }

    async fn commit(&mut self) -> Result<()> {
        if self.transaction.is_none() {
            return self.store_offsets().await;
        }

        self.last_commit = Instant::now();
        self.run.ledger.settle().await;

        if let Err(error) = self.commit_transaction().await {
            if let Some(transaction) = &mut self.transaction {
                transaction.has_expired = is_expiry(&error);
            }
            let error = transaction_error("cannot commit a transaction", &error);
            return Err(self.find_rejection(Vec::new()).await.unwrap_or(error));
        }

        self.collect(|in_flight| !in_flight.is_empty()).await?;
        for runs in self
            .transaction
            .as_mut()
            .map(|transaction| std::mem::take(&mut transaction.written))
            .unwrap_or_default()
        {
            self.task.written(&runs.written()).await?;
        }

        self.confirm_stored().await
    }

    /// Commits offsets for a non-transactional task.
    async fn store_offsets(&mut self) -> Result<()> {
        self.last_commit = Instant::now();
        self.run.ledger.settle().await;
        match self.store.write(&self.unstored).await {
            Ok(()) => self.confirm_stored().await,
            Err(error) if error.kind() == ErrorKind::Retriable => {
                self.run
                    .reporter
                    .warn(&format!("cannot store offsets for now: {error}"));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    async fn confirm_stored(&mut self) -> Result<()> {
        self.run.reporter.counts.progress.committed();
        self.copy_to_worker().await;
        let stored = std::mem::take(&mut self.unstored);
        match self.task.commit(&stored).await {
            Err(error) if error.kind() == ErrorKind::Retriable => {
                self.run.reporter.warn(&error.to_string())
            }
            result => result?,
        }
        Ok(())
    }

    /// Mirrors stored offsets to the worker's topic, so that the connector can switch back to it.
    async fn copy_to_worker(&mut self) {
        if let Err(error) = self.store.copy_to_worker(&self.unstored).await {
            self.run.reporter.warn(&format!(
                "the offsets are stored, but their copy in the worker's topic is not: {error}"
            ));
        }
    }

    /// Writes the unstored offsets in the transaction, beginning one if needed, and commits it.
    async fn commit_transaction(&mut self) -> Result<(), ClientError> {
        let (Some(transaction), Some((topic, partitions))) =
            (&mut self.transaction, self.store.topic())
        else {
            return Ok(());
        };

        let producer = &self.writer.producer;
        if !std::mem::replace(&mut transaction.is_open, true) {
            producer.begin_transaction()?;
        }

        for record in self.store.records(&self.unstored) {
            // No need to await the ack: the commit fails if this record was not written.
            let record = partitioned_record(topic, partitions, &record);
            drop(producer.send(record).await?);
        }

        producer.commit_transaction().await?;
        transaction.is_open = false;
        transaction.is_complete = false;
        transaction.records = 0;
        transaction.may_renew = true;
        Ok(())
    }

    /// Stores acknowledged offsets after a failure. Returns whether they cover all records sent.
    async fn commit_after_failure(&mut self) -> bool {
        let limit = self
            .run
            .shared
            .config
            .values()
            .millis("offset.flush.timeout.ms");
        self.run.ledger.settle().await;

        if let Some(transaction) = &self.transaction {
            // Offsets without records open no transaction, but may record why the task failed.
            let has_records = transaction.is_open;
            let is_due = (has_records || !self.unstored.is_empty()) && self.may_commit();
            // The commit fails if any record was not written, or if the task was fenced.
            let is_committed =
                is_due && matches!(timeout(limit, self.commit_transaction()).await, Ok(Ok(())));
            if is_committed {
                self.run.reporter.counts.progress.committed();
                self.copy_to_worker().await;
            }
            return is_committed || !has_records;
        }

        let is_all_acknowledged = timeout(limit, Box::pin(self.drain()))
            .await
            .unwrap_or(false);
        self.run.ledger.settle().await;

        let is_stored = self.unstored.is_empty() || self.store.write(&self.unstored).await.is_ok();
        if is_stored && !self.unstored.is_empty() {
            self.run.reporter.counts.progress.committed();
            self.copy_to_worker().await;
        }

        is_all_acknowledged && is_stored && self.is_covered
    }

    /// Collects the offsets of in-flight batches without calling the failed task. Returns whether
    /// every record was acknowledged or skipped.
    async fn drain(&mut self) -> bool {
        let mut waiting = Vec::new();
        while let Some(mut batch) = self.in_flight.next().await {
            let is_tolerated = self.writer.retain_retriable(&mut batch.outcome).is_ok();

            // Only records rejected for sharing a batch with a bad one would succeed on retry.
            if !is_tolerated
                || batch
                    .outcome
                    .refusals
                    .iter()
                    .any(|refusal| !refusal.error.is(ErrorCode::InvalidRecord))
            {
                return false;
            }

            if waiting.is_empty() && batch.outcome.refusals.is_empty() {
                self.count_written(&batch);
                self.unstored.extend(batch.offsets);
            } else {
                waiting.push(batch);
            }
        }

        if !self
            .refusals
            .resend(&mut self.writer, &mut waiting)
            .await
            .unwrap_or(false)
        {
            return false;
        }

        for batch in waiting {
            self.count_written(&batch);
            self.unstored.extend(batch.offsets);
        }

        true
    }
}
