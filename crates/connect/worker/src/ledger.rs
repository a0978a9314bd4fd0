//! Collects a job's ledger entries and snapshot progress, and writes them to the status store.
//!
//! It buffers only deltas, so counts do not reappear after a user clears the ledger elsewhere.
//!
//! Invariant: a new entry is stored before any later offset is committed, unless the store is
//! unavailable. A crash may lose a few seconds of counts, and replayed records are counted again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_connect_api::{
    Discrepancy, ErrorKind, Ledger, SnapshotProgress, SnapshotRequest, Snapshots,
};
use ottla_connect_core::storage::{
    Entry, EntryKey, Occurrence, Snapshot, SnapshotState, StatusRecord, StatusStore,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::escape;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::reporter::{JobId, Reporter};

/// The maximum number of per-table entries of a task. Further ones are grouped by kind.
const MAX_ENTRIES: usize = 1000;
const MAX_NAME_LEN: usize = 1000;
const OTHER_TABLES: &str = "(other tables)";
const MAX_FINISHED_SNAPSHOTS: usize = 100;
/// The interval between writes that only update counts.
const WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a commit waits for the store. Records must go on flowing while it is unreachable.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
struct PendingUpdates {
    entries: BTreeMap<EntryKey, Entry>,
    snapshots: BTreeMap<String, Snapshot>,
}

#[derive(Default)]
struct State {
    unstored: PendingUpdates,
    /// The entries this task has created or loaded, and whether each was logged as a warning.
    known: BTreeMap<EntryKey, bool>,
    /// Finished snapshots, whose final state may not be stored yet.
    ended: BTreeSet<String>,
    is_writing: bool,
    writes: u64,
    /// The sequence number of the write that the next commit waits for.
    awaited: u64,
}

pub(super) struct TaskLedger {
    this: Weak<TaskLedger>,
    reporter: Arc<Reporter>,
    /// `None` with `KAFKA_CLI_COMPAT=4.3`, which leaves only the warnings in the log.
    statuses: Option<Arc<StatusStore>>,
    /// Stored because a plugin may call from a thread outside the runtime.
    runtime: Handle,
    state: Mutex<State>,
    urgent: Notify,
    /// The sequence number of the last completed write.
    written: watch::Sender<u64>,
}

impl TaskLedger {
    pub(super) fn new(
        reporter: Arc<Reporter>,
        statuses: Option<Arc<StatusStore>>,
    ) -> Arc<TaskLedger> {
        let mut state = State::default();
        if let Some(stored) = statuses.as_ref().map(|statuses| statuses.read()) {
            let keys = stored
                .ledgers
                .get(reporter.subject.connector())
                .into_iter()
                .flat_map(BTreeMap::keys);
            state.known = keys
                .filter(|key| key.task == task_of(&reporter.subject))
                .map(|key| (key.clone(), false))
                .collect();
        }

        let runtime = Handle::current();
        let state = Mutex::new(state);
        let (urgent, written) = Default::default();
        Arc::new_cyclic(|this| TaskLedger {
            this: this.clone(),
            reporter,
            statuses,
            runtime,
            state,
            urgent,
            written,
        })
    }

    fn connector(&self) -> &str {
        self.reporter.subject.connector()
    }

    pub(super) fn record(&self, discrepancy: &Discrepancy, offset: Option<&dyn Display>) {
        self.add_and_warn(discrepancy, 1, offset);
    }

    /// Warns if the entry is new to this task.
    fn add_and_warn(&self, discrepancy: &Discrepancy, count: u64, offset: Option<&dyn Display>) {
        if self.add(discrepancy, count, offset) {
            self.reporter.warn(&discrepancy.to_string());
        }
    }

    /// Counts a record skipped under `errors.tolerance`. The caller logs the warning.
    pub(super) fn record_skipped(
        &self,
        topic: &str,
        suggested_fix: String,
        offset: Option<&dyn Display>,
    ) {
        let problem = "errors.tolerance=all has skipped a record";
        self.add(
            &Discrepancy::new("skipped-record", topic, problem, suggested_fix),
            1,
            offset,
        );
    }

    /// Adds to an entry. Returns true if no warning has been logged for it yet.
    fn add(&self, discrepancy: &Discrepancy, count: u64, offset: Option<&dyn Display>) -> bool {
        let Discrepancy {
            kind,
            table,
            column,
            problem,
            suggested_fix,
        } = discrepancy;

        let mut key = EntryKey {
            table: truncate(table),
            column: column.as_deref().map(truncate),
            kind: (*kind).to_owned(),
            task: task_of(&self.reporter.subject),
        };
        let sighting = Occurrence {
            offset: offset.map(ToString::to_string),
            timestamp: SystemClock::new().now_ms(),
        };

        let mut state = self.state.lock();
        if state.known.len() >= MAX_ENTRIES && !state.known.contains_key(&key) {
            key.table = OTHER_TABLES.to_owned();
            key.column = None;
        }

        if let Some(entry) = state
            .unstored
            .entries
            .get_mut(&key)
            .filter(|entry| entry.count > 0 || count == 0)
        {
            if count > 0 {
                entry.count += count;
                entry.last = sighting;
            }
            return false;
        }

        let was_logged = state.known.insert(key.clone(), true) == Some(true);
        if let Some(statuses) = &self.statuses {
            let is_stored = statuses
                .read()
                .ledgers
                .get(self.connector())
                .is_some_and(|ledger| ledger.contains_key(&key));

            let (problem, suggested_fix) = (
                self.reporter.shown(problem),
                self.reporter.shown(suggested_fix),
            );
            state.unstored.entries.insert(
                key,
                Entry {
                    problem,
                    suggested_fix,
                    count,
                    first: sighting.clone(),
                    last: sighting,
                },
            );
            self.schedule_write(&mut state, !is_stored);
        }

        !was_logged
    }

    fn schedule_write(&self, state: &mut State, is_urgent: bool) {
        if is_urgent {
            state.awaited = state.writes + 1;
            self.urgent.notify_one();
        }
        if let Some(this) = self
            .this
            .upgrade()
            .filter(|_| !std::mem::replace(&mut state.is_writing, true))
        {
            self.runtime.spawn(this.run_write_loop());
        }
    }

    /// Waits until new entries are stored. Called before each offset commit.
    pub(super) async fn settle(&self) {
        let awaited = std::mem::take(&mut self.state.lock().awaited);
        if awaited > *self.written.borrow() {
            let _ = timeout(
                STORE_TIMEOUT,
                self.written
                    .subscribe()
                    .wait_for(|written| *written >= awaited),
            )
            .await;
        }
    }

    pub(super) async fn flush(&self) {
        {
            let mut state = self.state.lock();
            if state.is_writing {
                self.schedule_write(&mut state, true);
            }
        }
        self.settle().await;
    }

    /// Writes pending updates periodically, or at once when urgent. Ends when none are pending.
    async fn run_write_loop(self: Arc<TaskLedger>) {
        let Some(statuses) = &self.statuses else {
            return;
        };
        loop {
            let _ = timeout(WRITE_INTERVAL, self.urgent.notified()).await;
            let (unstored, write_number) = {
                let mut state = self.state.lock();
                state.writes += 1;
                state.is_writing =
                    !(state.unstored.entries.is_empty() && state.unstored.snapshots.is_empty());
                (
                    state
                        .is_writing
                        .then(|| std::mem::take(&mut state.unstored)),
                    state.writes,
                )
            };

            if let Some(unstored) = unstored.as_ref() {
                self.write(statuses, self.records(statuses, unstored)).await;
            }

            self.written
                .send_modify(|written| *written = write_number.max(*written));
            if unstored.is_none() {
                return;
            }
        }
    }

    /// The records hold totals, so retrying after a lost response is idempotent.
    async fn write(&self, statuses: &StatusStore, records: Vec<StatusRecord>) {
        let mut has_warned = false;
        while let Err(error) = statuses.store(&records).await {
            if !std::mem::replace(&mut has_warned, true) {
                self.reporter
                    .warn(&format!("failed to store the task's ledger: {error}"));
            }
            if error.kind() != ErrorKind::Retriable {
                return;
            }
            sleep(WRITE_INTERVAL).await;
        }
    }

    /// Returns the records that merge the pending deltas into the stored values.
    fn records(&self, statuses: &StatusStore, unstored: &PendingUpdates) -> Vec<StatusRecord> {
        let stored = statuses.read();
        let connector = self.connector();
        let mut records = Vec::new();
        for (key, entry) in &unstored.entries {
            let old = stored
                .ledgers
                .get(connector)
                .and_then(|ledger| ledger.get(key));
            let mut sum = old.unwrap_or(entry).clone();
            if old.is_some() {
                sum.add(entry.clone());
            }

            if old != Some(&sum) {
                records.push(StatusRecord::Entry(
                    connector.to_owned(),
                    key.clone(),
                    Some(sum),
                ));
            }
        }

        let of_snapshot = |id: &String, snapshot| {
            StatusRecord::Snapshot(connector.to_owned(), id.clone(), snapshot)
        };
        let snapshots = stored.snapshots.get(connector);
        for (id, snapshot) in &unstored.snapshots {
            let old = snapshots.and_then(|all| all.get(id));
            let next = match old {
                // Rewrite the cancellation, or compaction might keep a progress record.
                Some(old) if old.state == SnapshotState::Cancelled => Snapshot {
                    rows: old.rows.max(snapshot.rows),
                    ..old.clone()
                },
                // A snapshot without a stored request was started by a signal.
                _ => Snapshot {
                    is_signal: old.is_none_or(|old| old.is_signal),
                    ..snapshot.clone()
                },
            };
            records.push(of_snapshot(id, Some(next)));
        }

        // Delete all but the newest finished snapshots.
        let is_over = |(id, snapshot): &(&String, &Snapshot)| {
            snapshot.state.has_ended() && !unstored.snapshots.contains_key(*id)
        };
        let mut ended: Vec<_> = snapshots.into_iter().flatten().filter(is_over).collect();
        ended.sort_by_key(|(_, snapshot)| std::cmp::Reverse(snapshot.timestamp));
        records.extend(
            ended
                .iter()
                .skip(MAX_FINISHED_SNAPSHOTS)
                .map(|(id, _)| of_snapshot(id, None)),
        );
        records
    }
}

/// Truncates a name to fit in a record key. Field names can be arbitrarily long.
fn truncate(name: &str) -> String {
    name[..name.floor_char_boundary(MAX_NAME_LEN)].to_owned()
}

fn task_of(subject: &JobId) -> Option<u32> {
    if let JobId::Task(id) = subject {
        Some(id.task)
    } else {
        None
    }
}

impl Ledger for TaskLedger {
    fn enter(&self, discrepancy: &Discrepancy, offset: Option<&dyn Display>) {
        self.add_and_warn(discrepancy, u64::from(offset.is_some()), offset);
    }
}

impl Snapshots for TaskLedger {
    fn requests(&self) -> Vec<SnapshotRequest> {
        let Some(statuses) = &self.statuses else {
            return Vec::new();
        };
        let (state, stored) = (self.state.lock(), statuses.read());
        let all = stored.snapshots.get(self.connector()).into_iter().flatten();
        let open = all.filter(|(id, snapshot)| {
            !snapshot.is_signal && !snapshot.state.has_ended() && !state.ended.contains(*id)
        });
        open.map(|(id, snapshot)| SnapshotRequest {
            id: id.clone(),
            table: snapshot.table.clone(),
        })
        .collect()
    }

    fn cancelled(&self) -> Vec<String> {
        let Some(stored) = self.statuses.as_ref().map(|statuses| statuses.read()) else {
            return Vec::new();
        };
        let all = stored.snapshots.get(self.connector()).into_iter().flatten();
        all.filter(|(_, snapshot)| snapshot.state == SnapshotState::Cancelled)
            .map(|(id, _)| id.clone())
            .collect()
    }

    fn report(&self, request: &SnapshotRequest, progress: SnapshotProgress) {
        let table = request.table.clone();
        let timestamp = SystemClock::new().now_ms();

        let is_cancelled = self
            .statuses
            .as_ref()
            .is_some_and(|statuses| statuses.read().is_cancelled(self.connector(), &request.id));
        let (next, rows, error) = match progress {
            SnapshotProgress::Failed(_) if is_cancelled => (SnapshotState::Cancelled, 0, None),
            SnapshotProgress::Running(rows) => (SnapshotState::Running, rows, None),
            SnapshotProgress::Done(rows) => (SnapshotState::Done, rows, None),
            SnapshotProgress::Failed(error) => {
                self.reporter.warn(&format!(
                    "cannot read {} again: {error}",
                    escape::line(&table)
                ));
                (SnapshotState::Failed, 0, Some(self.reporter.shown(&error)))
            }
        };

        let Some(statuses) = &self.statuses else {
            return;
        };

        let mut state = self.state.lock();
        let stored = statuses
            .read()
            .snapshots
            .get(self.connector())
            .and_then(|all| Some(all.get(&request.id)?.state));
        if next.has_ended() {
            state.ended.insert(request.id.clone());
        }

        state.unstored.snapshots.insert(
            request.id.clone(),
            Snapshot {
                table,
                state: next,
                rows,
                error,
                timestamp,
                is_signal: false,
            },
        );
        let is_urgent = stored != Some(next);
        self.schedule_write(&mut state, is_urgent);
    }
}
