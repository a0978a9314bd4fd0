//! Interleaves chunk reads with streaming. A chunk is emitted once the stream catches up with it.
//!
//! The stream never waits for a query. An error fails one snapshot at most, and never the task.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_connect_api::{ConnectError, ErrorKind, Record, Result, Value};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::AbortHandle;

use super::names::CapturedTable;
use super::plan::{Definition, Plan};
use super::queue::Job;
use super::read::{Chunk, ChunkRead, ReadResult, Reader, read};
use super::snapshots::Snapshots;
use crate::events::{Change, ChangePosition, Events};
use crate::filter::TableId;
use crate::table::Table;
use crate::window::RereadReason;

const CHUNK_SIZE: &str = "incremental.snapshot.chunk.size";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// How long a snapshot may stall before the status shows the reason.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum reads of a chunk whose rows cannot be matched with concurrent changes.
const MAX_READ_ATTEMPTS: u32 = 30;

/// A connector's change stream, as seen between two transactions.
pub trait Log {
    type Reader: Reader;

    /// Returns a reader, which connects when it is first used.
    fn reader(&self) -> Self::Reader;

    fn floor(&self) -> <Self::Reader as Reader>::Floor;

    fn has_passed(&self, mark: &<Self::Reader as Reader>::Mark) -> bool;

    fn events(&mut self) -> &mut Events;

    /// Converts rows as the stream would. `columns` holds the column index of each cell.
    fn convert(
        &mut self,
        table: &TableId,
        described: <Self::Reader as Reader>::Described,
        columns: &[usize],
        rows: Vec<<Self::Reader as Reader>::Row>,
    ) -> Result<ConvertedRows>;
}

pub struct ConvertedRows {
    pub table: Table,
    pub rows: Vec<Vec<Value>>,
    /// The `source` field of the rows' events.
    pub source: Value,
}

pub struct Chunks<R: Reader> {
    snapshots: Snapshots,
    reader: Option<R>,
    stage: Stage<R>,
    active: Option<ActiveTable>,
    has_checked_signal_table: bool,
    next_poll: Instant,
    /// When the current stage began.
    since: Instant,
    /// The number of consecutive failures.
    failures: u32,
    not_before: Instant,
}

enum Stage<R: Reader> {
    Idle,
    /// Looking up the tables for the commands with these ids.
    Listing(Vec<String>, BackgroundQuery<(R, Vec<CapturedTable>)>),
    Reading(BackgroundQuery<(R, ChunkRead<R>)>),
    Waiting(ChunkRead<R>),
}

struct ActiveTable {
    job: Job,
    table: TableId,
    plan: Option<Arc<Plan>>,
    room: usize,
    last_progress: Instant,
    unmatched: u32,
}

/// A background query, cancelled on drop.
struct BackgroundQuery<T> {
    result: oneshot::Receiver<Result<T>>,
    task: AbortHandle,
}

impl<T: Send + 'static> BackgroundQuery<T> {
    fn spawn(work: impl Future<Output = Result<T>> + Send + 'static) -> BackgroundQuery<T> {
        let (sender, result) = oneshot::channel();
        BackgroundQuery {
            result,
            task: tokio::spawn(async move { drop(sender.send(work.await)) }).abort_handle(),
        }
    }

    fn take(&mut self) -> Option<Result<T>> {
        match self.result.try_recv() {
            Ok(result) => Some(result),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => Some(Err(ConnectError::failed(
                "the snapshot reader exited unexpectedly",
            ))),
        }
    }
}

impl<T> Drop for BackgroundQuery<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<R: Reader> Chunks<R> {
    pub fn new(snapshots: Snapshots) -> Chunks<R> {
        let now = Instant::now();
        let has_checked_signal_table = snapshots.signal_table().is_none();
        let reader = None;
        let stage = Stage::Idle;
        let active = None;
        Chunks {
            snapshots,
            reader,
            stage,
            active,
            has_checked_signal_table,
            next_poll: now,
            since: now,
            failures: 0,
            not_before: now,
        }
    }

    /// Returns whether [`Chunks::step`] has work. Cheap enough to call per transaction.
    pub fn is_due(&self, now: Instant, has_passed: impl FnOnce(&R::Mark) -> bool) -> bool {
        now >= self.next_poll
            || match &self.stage {
                Stage::Idle => false,
                Stage::Listing(_, work) => work.task.is_finished(),
                Stage::Reading(work) => work.task.is_finished(),
                Stage::Waiting(read) => has_passed(&read.mark),
            }
    }

    /// Returns the maximum time the stream may block while a chunk query runs. Query completion
    /// does not wake the stream, so it polls with a growing interval.
    pub fn longest_wait(&self, now: Instant) -> Option<Duration> {
        let wait = (now.saturating_duration_since(self.since) / 4).max(Duration::from_millis(1));
        (matches!(self.stage, Stage::Listing(..) | Stage::Reading(_)) && wait < POLL_INTERVAL)
            .then_some(wait)
    }

    /// Appends the records of a chunk, if one is ready. They must be in the next batch.
    pub fn step(&mut self, log: &mut impl Log<Reader = R>, now: Instant, out: &mut Vec<Record>) {
        // Time in which the worker does not poll, as when paused, is not a snapshot stall.
        if let Some(active) = self
            .active
            .as_mut()
            .filter(|_| now > self.next_poll + STALL_TIMEOUT / 4)
        {
            active.last_progress = now;
        }

        self.next_poll = now + POLL_INTERVAL;
        self.snapshots.take_requests();
        self.select_job(log, now);
        self.collect(log, now);

        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Waiting(read) if log.has_passed(&read.mark) => self.finish(read, log, now, out),
            // A new command should not wait for a lagging stream, and this read is cheap to repeat.
            Stage::Waiting(ChunkRead {
                found: ReadResult::Definition(_),
                ..
            }) if !self.snapshots.orders().is_empty() => {}
            stage @ Stage::Waiting(_) => {
                self.stage = stage;
                self.report_stall(
                    log,
                    now,
                    "waiting until the stream has caught up with the server",
                );
            }
            stage => self.stage = stage,
        }

        if matches!(self.stage, Stage::Idle) {
            log.events().window.close();
            self.select_job(log, now);
            self.begin(log, now);
        }
    }

    /// Switches to the queue's current job, which a signal may have changed.
    fn select_job(&mut self, log: &mut impl Log<Reader = R>, now: Instant) {
        let current = self
            .snapshots
            .current()
            .and_then(|job| Some((job.table()?, job)));
        match (&mut self.active, current) {
            (Some(active), Some((table, job)))
                if active.table == table && active.job.id == job.id =>
            {
                active.job = job
            }
            (None, None) => {}
            (_, current) => {
                if !matches!(self.stage, Stage::Listing(..)) {
                    self.stage = Stage::Idle;
                }

                self.active = current.map(|(table, job)| ActiveTable {
                    job,
                    table,
                    plan: None,
                    room: usize::MAX,
                    last_progress: now,
                    unmatched: 0,
                });

                if let Some(ActiveTable { table, job, .. }) = &self.active {
                    self.warn_of_query_override(table, job, log.events());
                }
            }
        }
    }

    fn warn_of_query_override(&self, table: &TableId, job: &Job, events: &mut Events) {
        let name = table.to_string();
        let listed = self
            .snapshots
            .config()
            .list("snapshot.select.statement.overrides");
        if job.condition.is_none()
            && listed
                .iter()
                .any(|listed| crate::filter::strip_quotes(listed) == name)
        {
            let suggested_fix = "a signal with additional-conditions limits them";
            events.warn_once(&format!(
                "all rows of {name} are read, as only a full snapshot has \
                 snapshot.select.statement.overrides: {suggested_fix}"
            ));
        }
    }

    /// Starts the next query: a table lookup or a chunk read. Closes the reader if neither is due.
    fn begin(&mut self, log: &mut impl Log<Reader = R>, now: Instant) {
        if now < self.not_before {
            return;
        }

        let orders = self.snapshots.orders();
        self.since = now;

        if !orders.is_empty() || !self.has_checked_signal_table {
            let mut reader = self.reader.take().unwrap_or_else(|| log.reader());
            self.stage = Stage::Listing(
                orders,
                BackgroundQuery::spawn(async move {
                    reader.tables().await.map(|tables| (reader, tables))
                }),
            );
        } else if let Some(ActiveTable {
            job,
            table,
            plan,
            room: row_limit,
            ..
        }) = &self.active
        {
            if let Some(plan) = plan {
                log.events()
                    .window
                    .open(plan.table.clone(), plan.identity.clone());
            }

            let mut reader = self.reader.take().unwrap_or_else(|| log.reader());
            let floor = log.floor();
            let limit = self.snapshots.config().count(CHUNK_SIZE).min(*row_limit);
            let job = job.clone();
            let table = table.clone();
            let plan = plan.clone();
            let work = async move {
                read(&mut reader, floor, &table, &job, plan, limit)
                    .await
                    .map(|read| (reader, read))
            };
            self.stage = Stage::Reading(BackgroundQuery::spawn(work));
        } else if let Some(reader) = self.reader.take() {
            tokio::spawn(reader.close());
        }
    }

    /// Collects the result of a finished query.
    fn collect(&mut self, log: &mut impl Log<Reader = R>, now: Instant) {
        let error = match &mut self.stage {
            Stage::Idle | Stage::Waiting(_) => return,
            Stage::Listing(orders, work) => match work.take() {
                None => return,
                Some(Ok((reader, tables))) => {
                    self.snapshots.resolve(orders, Ok(&tables));
                    self.reader = Some(reader);
                    self.stage = Stage::Idle;
                    self.failures = 0;
                    return self.check_signal_table(&tables);
                }
                Some(Err(error)) if error.kind() == ErrorKind::Retriable => error,
                Some(Err(error)) => {
                    self.snapshots.resolve(orders, Err(&error.to_string()));
                    self.stage = Stage::Idle;
                    self.has_checked_signal_table = true;
                    return;
                }
            },
            Stage::Reading(work) => match work.take() {
                None => {
                    return self.report_stall(
                        log,
                        now,
                        "the server has not answered the chunk query yet",
                    );
                }
                Some(Ok((reader, read))) => {
                    self.reader = Some(reader);
                    self.stage = Stage::Waiting(read);
                    return;
                }
                Some(Err(error)) if error.kind() == ErrorKind::Retriable => error,
                Some(Err(error)) => return self.fail(&error),
            },
        };

        self.stage = Stage::Idle;
        match &mut self.active {
            // A smaller chunk may avoid the lock or the timeout.
            Some(active) => {
                active.room = active
                    .room
                    .min(self.snapshots.config().count(CHUNK_SIZE))
                    .div_ceil(2)
            }
            None if self.failures == MAX_READ_ATTEMPTS / 3 => self.snapshots.warn(&format!(
                "cannot look up the tables for a snapshot yet: {error}"
            )),
            None => {}
        }
        self.retry(log, now, &error.to_string());
    }

    /// Warns if the signal table is missing or not streamed. Only the first call checks.
    fn check_signal_table(&mut self, tables: &[CapturedTable]) {
        let is_checked = std::mem::replace(&mut self.has_checked_signal_table, true);
        let Some(wanted) = self.snapshots.signal_table().filter(|_| !is_checked) else {
            return;
        };

        let problem = match tables.iter().find(|table| {
            table
                .id
                .to_string()
                .eq_ignore_ascii_case(&wanted.to_string())
        }) {
            Some(table) if table.is_streamed => return,
            Some(_) => "the publication lacks it: add it with ALTER PUBLICATION",
            None => {
                "there is no such table that the user may see: create it, or correct \
                 signal.data.collection"
            }
        };
        self.snapshots.warn(&format!(
            "no signal can come from {wanted}, because {problem}"
        ));
    }

    /// Handles a read that the stream has caught up with: plans the table, or emits the chunk.
    fn finish(
        &mut self,
        read: ChunkRead<R>,
        log: &mut impl Log<Reader = R>,
        now: Instant,
        out: &mut Vec<Record>,
    ) {
        let place = std::mem::replace(&mut log.events().place, ChangePosition::Snapshot);
        let result = match read.found {
            ReadResult::Definition(definition) => self.plan(definition, read.described, log),
            ReadResult::Chunk(chunk) => self.send(chunk, read.described, log, now, out),
        };
        log.events().place = place;
        result.unwrap_or_else(|error| self.fail(&error));
    }

    fn plan(
        &mut self,
        definition: Definition,
        described: R::Described,
        log: &mut impl Log<Reader = R>,
    ) -> Result<()> {
        let Some(active) = &mut self.active else {
            return Ok(());
        };
        let ConvertedRows { table, .. } = log.convert(&active.table, described, &[], Vec::new())?;
        active.plan = Some(Arc::new(Plan::new(
            definition,
            table,
            active.job.surrogate_key.as_deref(),
        )?));
        Ok(())
    }

    /// Emits a chunk's rows, reconciled with the changes that were streamed while it was read.
    fn send(
        &mut self,
        chunk: Chunk<R::Row>,
        described: R::Described,
        log: &mut impl Log<Reader = R>,
        now: Instant,
        out: &mut Vec<Record>,
    ) -> Result<()> {
        let (Some(active), Some(window)) = (&mut self.active, log.events().window.close()) else {
            return Ok(());
        };
        let Some(plan) = active.plan.clone() else {
            return Ok(());
        };

        active.room = chunk.room;
        if let Some(spoiled) = window.spoiled {
            return self.read_again(spoiled, log, now);
        }

        let ConvertedRows {
            table,
            rows,
            source,
        } = log.convert(&active.table, described, &plan.columns, chunk.rows)?;
        let rows = window.reconcile(rows);

        let is_job_current = self
            .snapshots
            .advance(&active.job.id, rows.len(), chunk.cursor);
        if is_job_current {
            // Reuse equal schemas, because converters cache by schema pointer.
            let is_same =
                table.envelope == plan.table.envelope && table.key_schema == plan.table.key_schema;
            let table = if is_same { &*plan.table } else { &table };
            let events = log.events();
            rows.into_iter()
                .for_each(|row| events.change(table, Change::Read(row), source.clone(), out));
            active.last_progress = now;
            active.unmatched = 0;
            self.failures = 0;
        }

        Ok(())
    }

    /// Prepares to repeat a read that cannot be used. Fails after too many reads whose rows could
    /// not be matched with change events.
    fn read_again(
        &mut self,
        cause: RereadReason,
        log: &mut impl Log<Reader = R>,
        now: Instant,
    ) -> Result<()> {
        let Some(active) = &mut self.active else {
            return Ok(());
        };

        let reason = match cause {
            RereadReason::Replaced => "the table is truncated or altered during each query",
            RereadReason::TooManyChanges => "too many rows change during each query",
            RereadReason::OtherColumns => {
                "change events and the table have different columns: restart the task, and retry"
            }
            RereadReason::Unidentified => {
                "the table changes during each query, and its events do not identify the row: give \
                 it a primary key, or retry when it is idle"
            }
        };

        if cause != RereadReason::TooManyChanges {
            active.plan = None;
        }

        active.unmatched += u32::from(matches!(
            cause,
            RereadReason::OtherColumns | RereadReason::Unidentified
        ));
        if active.unmatched >= MAX_READ_ATTEMPTS {
            return Err(ConnectError::failed(reason));
        }

        self.report_stall(log, now, reason);
        Ok(())
    }

    fn retry(&mut self, log: &mut impl Log<Reader = R>, now: Instant, reason: &str) {
        // Retry the first failure at once: usually the server has closed an idle session.
        self.not_before =
            now + (Duration::from_millis(10) * ((1 << self.failures.min(10)) - 1)).min(MAX_BACKOFF);
        (self.next_poll, self.failures) = (self.next_poll.min(self.not_before), self.failures + 1);
        self.report_stall(log, now, reason);
    }

    fn report_stall(&self, log: &mut impl Log<Reader = R>, now: Instant, reason: &str) {
        if let Some(active) = self
            .active
            .as_ref()
            .filter(|active| now.saturating_duration_since(active.last_progress) >= STALL_TIMEOUT)
        {
            log.events().warn_once(&format!(
                "the snapshot of {} stands still: {reason}",
                active.table
            ));
        }
    }

    fn fail(&mut self, error: &ConnectError) {
        self.stage = Stage::Idle;
        if let Some(active) = self.active.take() {
            self.snapshots.fail(&active.job.id, &error.to_string());
        }
    }
}
