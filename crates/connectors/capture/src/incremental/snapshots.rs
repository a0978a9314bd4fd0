//! A task's snapshot queue: accepts requests and signals, and reports progress to the worker.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_connect_api::{
    Config, ConnectError, Context, JsonMap, Offsets, Result, SnapshotProgress, SnapshotRequest,
    SourceBatch,
};
use ottla_wire::common::escape;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value as Json;

use super::config::{has_channel, signal_topic};
use super::names::{CapturedTable, TableNamePattern, resolve};
use super::queue::{Cursor, Job, Queue, SignalOffsets, SnapshotCommand};
use super::signals::{Action, Signal};
use crate::filter::{TableId, signal_table};

/// A shared handle to a task's incremental snapshots.
#[derive(Clone)]
pub struct Snapshots(Arc<Shared>);

struct Shared {
    config: Config,
    context: Context,
    partition: JsonMap,
    /// The source partition that stores the signal topic's read position.
    signals_partition: JsonMap,
    signal_table: Option<TableId>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queue: Queue,
    /// The queue entry that was added to the last batch's offset.
    entry: Option<(String, Json)>,
    /// Whether the queue has changed since the last batch.
    is_dirty: bool,
    /// The snapshots already reported as finished.
    ended: HashSet<String>,
    /// The signal positions covered by a stored queue. Only these may be stored as consumed,
    /// because a crash can occur between the two offset writes.
    signals_taken: SignalOffsets,
    signals_stored: SignalOffsets,
}

impl Snapshots {
    /// Resumes the snapshots in the stored offsets.
    pub fn open(config: &Config, context: &Context, offsets: &Offsets) -> Result<Snapshots> {
        let partition =
            JsonMap::from_iter([("server".to_owned(), config.string("topic.prefix").into())]);
        let mut queue = offsets
            .get(&partition)
            .map(Queue::from_offset)
            .transpose()?
            .unwrap_or_default();
        if !has_channel(config, "kafka") {
            queue.signals.clear();
        }

        for job in queue.jobs.iter().filter(|job| !job.is_done()) {
            context.report_snapshot(&job.request(), SnapshotProgress::Running(job.rows));
        }

        let snapshots = Snapshots(Arc::new(Shared {
            config: config.clone(),
            context: context.clone(),
            partition,
            signals_partition: signals_partition(config),
            signal_table: signal_table(config),
            state: Mutex::new(State {
                entry: queue.to_entry(),
                queue,
                ..State::default()
            }),
        }));
        snapshots.stored(offsets);
        snapshots.stop_cancelled_jobs();
        Ok(snapshots)
    }

    /// Validates a user-supplied offset's snapshot state. Returns true if it is the signal offset.
    pub fn check_offset(config: &Config, partition: &JsonMap, offset: &JsonMap) -> Result<bool> {
        match *partition == signals_partition(config) {
            true => parse_signal_offsets(offset).map(|_| true),
            false => Queue::from_offset(offset).map(|_| false),
        }
    }

    /// Applies the signals in a batch, and adds the queue to its offset. Duplicates that a new task
    /// drops never get here, so no signal is applied twice.
    pub fn attach(&self, batch: &mut SourceBatch) {
        if let Some(table) = &self.0.signal_table {
            for signal in batch
                .records
                .iter()
                .filter_map(|record| Signal::from_table_record(record, table))
            {
                self.apply_signal(&mut self.lock(), signal);
            }
        }

        let mut state = self.lock();
        if state.entry.is_none() && !state.is_dirty {
            return;
        }
        let Some(mut offset) = batch.offsets.get(&self.0.partition).cloned() else {
            return;
        };

        if std::mem::take(&mut state.is_dirty) {
            state.entry = state.queue.to_entry();
        }

        offset.extend(state.entry.clone());
        batch.offsets.insert(self.0.partition.clone(), offset);

        if !state.signals_taken.is_empty() && state.signals_taken != state.signals_stored {
            batch.offsets.insert(
                self.0.signals_partition.clone(),
                signals_offset(&state.signals_taken),
            );
        }
    }

    /// Returns whether an offset must be emitted even if the stream has not advanced.
    pub fn is_dirty(&self) -> bool {
        self.lock().is_dirty
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    pub(super) fn config(&self) -> &Config {
        &self.0.config
    }

    pub(super) fn context(&self) -> &Context {
        &self.0.context
    }

    pub(super) fn signal_table(&self) -> Option<&TableId> {
        self.0.signal_table.as_ref()
    }

    pub(super) fn warn(&self, message: &str) {
        self.0.context.warn(&escape::line(message));
    }

    /// Called with the offsets that the worker has stored.
    pub(super) fn stored(&self, offsets: &Offsets) {
        let mut state = self.lock();
        if let Some(queue) = offsets
            .get(&self.0.partition)
            .and_then(|offset| Queue::from_offset(offset).ok())
        {
            for job in queue.jobs.iter().filter(|job| job.is_done()) {
                if state.queue.has(&job.id) && state.ended.insert(job.id.clone()) {
                    self.0
                        .context
                        .report_snapshot(&job.request(), SnapshotProgress::Done(job.rows));
                }
            }

            if !queue.signals.is_empty()
                && queue.signals != state.signals_taken
                && !state.queue.signals.is_empty()
            {
                state.signals_taken = queue.signals;
                state.is_dirty = true;
            }
        }

        if let Some(positions) = offsets
            .get(&self.0.signals_partition)
            .and_then(|offset| parse_signal_offsets(offset).ok())
        {
            if state.queue.signals == positions {
                state.queue.signals = SignalOffsets::new();
                state.is_dirty = true;
            }
            state.signals_stored = positions;
        }
    }

    fn stop_cancelled_jobs(&self) {
        let (mut state, cancelled) = (self.lock(), self.0.context.cancelled_snapshots());
        let mut ended: Vec<_> = state
            .queue
            .jobs
            .extract_if(.., |job| cancelled.contains(&job.id))
            .map(|job| job.request())
            .collect();
        ended.extend(
            state
                .queue
                .orders
                .extract_if(.., |order| cancelled.contains(&order.id))
                .map(|order| order.request()),
        );
        for request in &ended {
            self.report_failure(&mut state, request, "it was cancelled");
        }
    }

    /// Accepts new requests, and drops snapshots that the worker has recorded as finished.
    pub(super) fn take_requests(&self) {
        self.stop_cancelled_jobs();
        let mut guard = self.lock();
        let State {
            queue,
            ended,
            is_dirty,
            ..
        } = &mut *guard;
        let requests = self.0.context.snapshot_requests();
        let is_requested = |id: &String| requests.iter().any(|request| request.id == *id);
        let before = (queue.jobs.len(), queue.orders.len());
        queue
            .jobs
            .retain(|job| !ended.contains(&job.id) || is_requested(&job.id));
        ended.retain(is_requested);

        for request in &requests {
            if !ended.contains(&request.id) && !queue.has(&request.id) {
                queue.orders.push(SnapshotCommand {
                    id: request.id.clone(),
                    names: vec![request.table.clone()],
                    ..SnapshotCommand::default()
                });
            }
        }
        *is_dirty |= before != (queue.jobs.len(), queue.orders.len());
    }

    /// Returns the ids of the commands whose tables are not resolved yet.
    pub(super) fn orders(&self) -> Vec<String> {
        self.lock()
            .queue
            .orders
            .iter()
            .map(|order| order.id.clone())
            .collect()
    }

    /// Turns these commands into jobs, or fails them if the table lookup failed.
    pub(super) fn resolve(&self, ids: &[String], captured: Result<&[CapturedTable], &str>) {
        let mut state = self.lock();
        while let Some(place) = state
            .queue
            .orders
            .iter()
            .position(|order| ids.contains(&order.id))
        {
            let order = state.queue.orders.remove(place);
            let resolved = match captured {
                Ok(captured) => resolve(&order, captured),
                Err(reason) => {
                    self.report_failure(&mut state, &order.request(), reason);
                    continue;
                }
            };

            let first_new = state.queue.jobs.len();
            state.queue.jobs.extend(resolved.jobs);

            if let Err(reason) = state.queue.check_size() {
                state.queue.jobs.truncate(first_new);
                self.report_failure(&mut state, &order.request(), &reason);
            }

            for job in &state.queue.jobs[first_new..] {
                self.0
                    .context
                    .report_snapshot(&job.request(), SnapshotProgress::Running(0));
            }

            for (request, reason) in resolved.failures {
                self.report_failure(&mut state, &request, &reason);
            }
            state.is_dirty = true;
        }
    }

    pub(super) fn current(&self) -> Option<Job> {
        self.lock().queue.current().cloned()
    }

    /// Records an emitted chunk (the last has no cursor). False if a signal interrupted the job.
    pub(super) fn advance(&self, id: &str, rows: usize, cursor: Option<Cursor>) -> bool {
        let mut state = self.lock();
        let Some(job) = state.queue.current().filter(|job| job.id == id) else {
            return false;
        };
        if cursor.is_none() {
            job.parts.remove(0);
        }
        job.rows += rows as u64;
        job.cursor = cursor;
        self.0
            .context
            .report_snapshot(&job.request(), SnapshotProgress::Running(job.rows));
        state.is_dirty = true;
        true
    }

    pub(super) fn fail(&self, id: &str, reason: &str) {
        let mut state = self.lock();
        if let Some(place) = state.queue.jobs.iter().position(|job| job.id == id) {
            let job = state.queue.jobs.remove(place);
            self.report_failure(&mut state, &job.request(), reason);
        }
    }

    fn report_failure(&self, state: &mut State, request: &SnapshotRequest, reason: &str) {
        self.0.context.report_snapshot(
            request,
            SnapshotProgress::Failed(escape::line(reason).into_owned()),
        );
        state.ended.insert(request.id.clone());
        state.queue.is_paused &= state.queue.has_work();
        state.is_dirty = true;
    }

    pub(super) fn signal_positions(&self) -> SignalOffsets {
        let state = self.lock();
        if state.queue.signals.is_empty() {
            state.signals_stored.clone()
        } else {
            state.queue.signals.clone()
        }
    }

    /// Applies a signal from the topic, atomically with the positions after its record.
    pub(super) fn apply_topic_signal(&self, signal: Option<Signal>, positions: &SignalOffsets) {
        let mut state = self.lock();
        if let Some(signal) = signal {
            self.apply_signal(&mut state, signal);
        }
        state.queue.signals = positions.clone();
        state.is_dirty = true;
    }

    fn apply_signal(&self, state: &mut State, Signal { id, millis, action }: Signal) {
        let id = &id[..id.floor_char_boundary(200)];
        let refuse = |reason: &str| self.warn(&format!("the signal {id} has no effect: {reason}"));
        match action {
            Err(reason) => refuse(&reason),
            Ok(Action::Nothing) => {}
            Ok(Action::Log(message)) => {
                tracing::info!("signal {}", escape::line(&format!("{id}: {message}")))
            }
            Ok(Action::Execute(order, unknown)) => {
                if !unknown.is_empty() {
                    self.warn(&format!(
                        "the signal {id} has unknown fields: {}",
                        unknown.join(", ")
                    ));
                }

                let mut order = SnapshotCommand {
                    id: format!("{millis:013}-signal-{id}"),
                    ..order
                };

                // The ids of signals need not be unique.
                while state.queue.has(&order.id)
                    || state
                        .queue
                        .jobs
                        .iter()
                        .any(|job| job.id.starts_with(&format!("{}-", order.id)))
                {
                    order.id.push('+');
                }

                state.queue.orders.push(order);
                if let Err(reason) = state.queue.check_size() {
                    state.queue.orders.pop();
                    refuse(&reason);
                }
            }
            Ok(_) if !state.queue.has_work() => refuse("no snapshot is running"),
            Ok(Action::Pause) => state.queue.is_paused = true,
            Ok(Action::Resume) => state.queue.is_paused = false,
            Ok(Action::Stop(names)) => {
                let has_stopped_any = self.stop(state, id, &names);
                if !has_stopped_any {
                    refuse("none of its tables is being read");
                }
            }
        }

        state.is_dirty = true;
    }

    /// Returns whether the signal stopped a snapshot, or may stop an unresolved one.
    fn stop(&self, state: &mut State, signal: &str, names: &[String]) -> bool {
        let patterns: Vec<TableNamePattern> = names
            .iter()
            .map(|name| TableNamePattern::new(name))
            .collect();
        let is_named = |table: &str| {
            patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(table))
        };
        let is_selected = |job: &mut Job| {
            job.table()
                .is_some_and(|part| is_named(&job.name) || is_named(&part.to_string()))
        };
        let mut stopped: Vec<SnapshotRequest> = state
            .queue
            .jobs
            .extract_if(.., is_selected)
            .map(|job| job.request())
            .collect();
        stopped.extend(
            state
                .queue
                .orders
                .extract_if(.., |_| names.is_empty())
                .map(|order| order.request()),
        );

        // Commands are not resolved to tables yet, so they keep the names for later.
        state
            .queue
            .orders
            .iter_mut()
            .for_each(|order| order.stopped.extend_from_slice(names));

        for request in &stopped {
            self.report_failure(
                state,
                request,
                &format!("the signal {signal} has stopped it"),
            );
        }

        !stopped.is_empty() || !state.queue.orders.is_empty()
    }
}

fn signals_partition(config: &Config) -> JsonMap {
    JsonMap::from_iter([
        ("server".to_owned(), config.string("topic.prefix").into()),
        ("signals".to_owned(), signal_topic(config).into()),
    ])
}

fn signals_offset(positions: &SignalOffsets) -> JsonMap {
    positions
        .iter()
        .map(|(partition, offset)| (partition.to_string(), (*offset).into()))
        .collect()
}

fn parse_signal_offsets(offset: &JsonMap) -> Result<SignalOffsets> {
    let positions = offset.iter().map(|(partition, offset)| {
        Some((
            partition.parse().ok()?,
            offset.as_i64().filter(|offset| *offset >= 0)?,
        ))
    });
    positions.collect::<Option<_>>().ok_or_else(|| {
        ConnectError::config(r#"an offset in the topic of signals has the form {"0": 42}"#)
    })
}
