//! Sends and commits the outputs of all tasks on one thread.
//!
//! A commit flushes the caches, sends the outputs, commits them with the offsets, and then applies
//! the state writes. Every task that wrote anything commits offsets, so that the coordinator can
//! reject the transaction of a member that has lost the task.
//!
//! Without transactions, a partial commit causes reprocessing, and state that already saw the
//! records could suppress their results. So changelogs are written after all downstream output is
//! delivered.
//!
//! Source: `TaskExecutor`, `StreamTask.prepareCommit`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_wire::protocol::batch::Record;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::application::{Application, Mode};
use super::fault::client_error;
use super::first_start::with_partitions;
use super::membership::MemberLink;
use super::status::TaskId;
use super::topology_change::Offsets;
use super::work::{MAX_SLICE_RECORDS, OpenTask};
use super::writer::Writer;
use crate::error::StreamsError;
use crate::offset_metadata;
use crate::record::Destination;

/// Transactional outputs up to this size wait for the commit. No consumer could read them sooner,
/// and the transaction stays closed during slow closures.
const MAX_DEFERRED_BYTES: usize = 256 << 10;
/// The length at which an in-memory repartition queue applies backpressure.
const BACKPRESSURE_QUEUE_LEN: usize = 16 * MAX_SLICE_RECORDS;
/// How long a task ownership check stays valid, counted from its request.
const OWNERSHIP_CHECK_TTL: Duration = Duration::from_secs(1);
/// The maximum ownership checks per changelog, in case the coordinator is always slow.
const MAX_OWNERSHIP_CHECKS: usize = 3;

pub(super) struct ThreadTasks {
    pub(super) app: Arc<Application>,
    pub(super) link: Option<Arc<MemberLink>>,
    /// The 1-based thread number.
    pub(super) thread: usize,
    pub(super) wake: Arc<Notify>,
    pub(super) all: BTreeMap<TaskId, OpenTask>,
    pub(super) writer: Option<Writer>,
    /// The next offset for the in-memory queues that replace repartition topics when groupless.
    pub(super) local_offset: i64,
    /// The committed offsets of those queues.
    pub(super) local_commits: Offsets,
}

impl ThreadTasks {
    pub(super) fn need_commit(&self) -> bool {
        self.all.values().any(OpenTask::needs_commit)
    }

    /// Returns the task and input that read a sink, if the sink is an in-memory queue.
    #[inline]
    fn local_reader(app: &Application, destination: Destination) -> Option<(usize, usize, &str)> {
        let (Destination::Sink(sink), false) = (destination, app.mode == Mode::Grouped) else {
            return None;
        };
        let sink = Some(&app.description().sinks[sink]).filter(|sink| sink.internal)?;
        let mut subtopologies = app.description().subtopologies.iter().enumerate();
        subtopologies.find_map(|(id, subtopology)| {
            Some((
                id,
                subtopology
                    .inputs
                    .iter()
                    .position(|input| input.name == sink.name)?,
                sink.name.as_str(),
            ))
        })
    }

    /// Whether the task is under backpressure from an in-memory queue.
    pub(super) fn is_backpressured(&self, id: TaskId) -> bool {
        let sinks = self.app.description().subtopologies[id.subtopology]
            .sinks
            .iter();
        sinks
            .filter_map(|sink| ThreadTasks::local_reader(&self.app, Destination::Sink(*sink)))
            .any(|(subtopology, input, _)| {
                self.all.values().any(|work| {
                    work.id.subtopology == subtopology
                        && work.task.queued(input) > BACKPRESSURE_QUEUE_LEN
                })
            })
    }

    /// Propagates upstream lag to in-memory queues, so that their readers' other inputs do not
    /// overtake them. Returns whether any lag changed.
    pub(super) fn update_local_lags(&mut self) -> bool {
        let app = Arc::clone(&self.app);
        let subtopologies = &app.description().subtopologies;
        // Each is `(writing subtopology, reading subtopology, input of the reader)`.
        let mut queues: Vec<(usize, usize, usize)> = Vec::new();
        for (writer, subtopology) in subtopologies.iter().enumerate() {
            let readers = subtopology
                .sinks
                .iter()
                .filter_map(|sink| ThreadTasks::local_reader(&app, Destination::Sink(*sink)));
            queues.extend(readers.map(|(reader, input, _)| (writer, reader, input)));
        }

        let mut has_changed = false;
        for &(_, reader, input) in &queues {
            // The subtopologies that feed this input, directly or through others.
            let mut upstream: BTreeSet<usize> = queues
                .iter()
                .filter(|&&(_, to, at)| (to, at) == (reader, input))
                .map(|&(from, ..)| from)
                .collect();

            while let Some(&(from, ..)) = queues
                .iter()
                .find(|(from, to, _)| upstream.contains(to) && !upstream.contains(from))
            {
                upstream.insert(from);
            }

            // Skip cycles, such as foreign-key joins, where the tasks would deadlock.
            if upstream.contains(&reader) {
                continue;
            }

            let is_backpressured = upstream
                .iter()
                .any(|subtopology| self.is_backpressured(TaskId::new(*subtopology, 0)));
            let is_behind = self
                .all
                .values()
                .any(|work| upstream.contains(&work.id.subtopology) && work.task.is_behind());

            for work in self
                .all
                .values_mut()
                .filter(|work| work.id.subtopology == reader)
            {
                // A task with a full queue must not wait for the tasks that it blocks.
                let is_full = (0..subtopologies[reader].inputs.len())
                    .any(|at| work.task.queued(at) > BACKPRESSURE_QUEUE_LEN);
                let lag = Some(i64::from(if is_backpressured {
                    !is_full
                } else {
                    is_behind
                }));
                has_changed |= work.task.lag(input) != lag;
                work.task.set_lag(input, lag);
            }
        }

        has_changed
    }

    /// Sends a task's outputs, unless they can wait for the commit.
    pub(super) async fn send_if_due(&mut self, id: TaskId) -> Result<(), StreamsError> {
        let can_wait = self.link.is_some() && self.app.config.exactly_once;
        let is_due = self.all.get_mut(&id).is_some_and(|work| {
            !can_wait || work.task.outputs().size_bytes() >= MAX_DEFERRED_BYTES
        });
        if is_due { self.send(id).await } else { Ok(()) }
    }

    /// Sends a task's outputs: to the in-memory queues of local readers, and the rest to the
    /// brokers.
    async fn send(&mut self, id: TaskId) -> Result<(), StreamsError> {
        let app = &*self.app;
        let Some(work) = self.all.get_mut(&id) else {
            return Ok(());
        };

        let mut local = Vec::new();
        if app.mode != Mode::Grouped {
            let partitions = &app.status().partitions;
            for output in work.task.outputs().iter() {
                let Some((subtopology, input, topic)) =
                    ThreadTasks::local_reader(app, output.destination)
                else {
                    continue;
                };

                let key = output.key.map(Bytes::copy_from_slice);
                let value = output.value.map(Bytes::copy_from_slice);
                let record = Record {
                    offset: self.local_offset,
                    timestamp: output.timestamp,
                    key,
                    value,
                    headers: output.headers.to_vec(),
                };

                self.local_offset += 1;
                local.push((
                    TaskId::new(
                        subtopology,
                        output.partition(partitions.get(topic).copied().unwrap_or(1)),
                    ),
                    input,
                    record,
                ));
            }
        }

        if local.len() < work.task.outputs().len() {
            let writer = match &mut self.writer {
                Some(writer) => writer,
                none => {
                    none.insert(Writer::start(&self.app, self.thread, self.link.as_deref()).await?)
                }
            };
            writer
                .send(&mut self.all, id, &|destination| {
                    ThreadTasks::local_reader(app, destination).is_some()
                })
                .await?;
        } else {
            work.task.outputs().clear();
        }

        for (reader, input, record) in local {
            self.all
                .get_mut(&reader)
                .into_iter()
                .for_each(|work| work.task.push(input, record.clone()));
        }

        Ok(())
    }

    /// Completes a task's in-flight records, and flushes its cache.
    async fn flush(&mut self, id: TaskId) -> Result<(), StreamsError> {
        while let Some(work) = self.all.get_mut(&id)
            && !work.task.flush(self.app.clock.now_ms())?
        {
            let is_waiting = work.task.is_waiting();
            self.send_if_due(id).await?;
            if is_waiting
                && timeout(self.app.config.max_poll_interval, self.wake.notified())
                    .await
                    .is_err()
            {
                return Err(StreamsError::Unavailable(
                    "a call of map_async took longer than max.poll.interval.ms".to_owned(),
                ));
            }
        }
        self.send_if_due(id).await
    }

    /// Sends the deferred changelog records, starting with the most downstream store.
    async fn send_changelogs_after_outputs(&mut self) -> Result<(), StreamsError> {
        let mut stores = BTreeSet::new();
        let mut committed = Offsets::new();
        for work in self.all.values().filter(|work| !work.unlogged.is_empty()) {
            stores.extend(work.unlogged.keys().copied());
            committed.extend(
                work.inputs
                    .iter()
                    .map(|input| (input.partition.clone(), input.committed.clone())),
            );
        }

        if stores.is_empty() {
            return Ok(());
        }
        let (Some(writer), Some(link)) = (&mut self.writer, &self.link) else {
            return Ok(());
        };

        // Store stream times, or a restart would derive them from a changelog that is ahead.
        for offset in committed
            .values_mut()
            .filter(|offset| offset_metadata::decode(&offset.metadata).is_none())
        {
            offset.metadata = offset_metadata::init_stream_times(&offset.metadata);
        }

        let mut asked_at: Option<Instant> = None;
        for store in stores.into_iter().rev() {
            // Recommit the old offsets as a fencing check, so that a zombie cannot overwrite the
            // new owner's rows. Repeat it if the response is stale: the process may have been
            // paused.
            for _ in 0..MAX_OWNERSHIP_CHECKS {
                if asked_at.is_some_and(|at| at.elapsed() < OWNERSHIP_CHECK_TTL) {
                    break;
                }
                asked_at = Some(Instant::now());
                writer
                    .commit(&mut self.all, Some((link, &committed)))
                    .await?;
            }

            for id in Vec::from_iter(self.all.keys().copied()) {
                writer.log(&mut self.all, id, store).await?;
            }
            writer.commit(&mut self.all, None).await?;
        }

        Ok(())
    }

    /// Commits all tasks with uncommitted work.
    pub(super) async fn commit(&mut self) -> Result<(), StreamsError> {
        let ids: Vec<TaskId> = self
            .all
            .values()
            .filter(|work| work.needs_commit())
            .map(|work| work.id)
            .collect();
        if ids.is_empty() {
            return Ok(());
        }

        for id in &ids {
            self.flush(*id).await?;
        }

        for id in &ids {
            self.send(*id).await?;
        }

        let mut offsets = Offsets::new();
        let metadata = self.app.cluster.metadata();
        for work in ids.iter().filter_map(|id| self.all.get(id)) {
            // Offsets and checkpoints refer to topics by name, so check that none was recreated.
            let used = work
                .inputs
                .iter()
                .map(|input| (&input.partition, input.topic_id))
                .chain(work.logs.iter().map(|log| (&log.partition, log.topic_id)));

            for (partition, topic_id) in used {
                if metadata
                    .topic(&partition.topic)
                    .is_some_and(|topic| topic.id != topic_id)
                {
                    return Err(StreamsError::Unavailable(format!(
                        "the topic {} was deleted and created again",
                        partition.topic
                    )));
                }
            }

            for offset in work.task.offsets() {
                let Some(input) = work.inputs.iter().find(|input| input.index == offset.input)
                else {
                    let next = OffsetAndMetadata {
                        metadata: offset.metadata,
                        ..offset.offset.into()
                    };
                    self.local_commits
                        .insert(work.task.partition_of(offset.input), next);
                    continue;
                };

                let metadata = match input.first_partitions {
                    Some(count) => with_partitions(&offset.metadata, input.topic_id, count),
                    None => offset.metadata,
                };
                let next = OffsetAndMetadata {
                    offset: offset.offset,
                    leader_epoch: input.leader_epoch,
                    metadata,
                };
                offsets.insert(input.partition.clone(), next);
            }
        }

        self.send_changelogs_after_outputs().await?;
        if let Some(writer) = &mut self.writer {
            writer
                .commit(
                    &mut self.all,
                    self.link.as_deref().map(|link| (link, &offsets)),
                )
                .await?;
            writer.mark_results_committed();
        }

        let now_ms = self.app.clock.now_ms();
        for work in self.all.values_mut().filter(|work| ids.contains(&work.id)) {
            let sources = work
                .logs
                .iter()
                .filter(|log| log.is_source)
                .filter_map(|log| Some((log, offsets.get(&log.partition)?)));
            let mut checkpoints: Vec<_> = sources
                .map(|(log, next)| log.checkpoint(next.offset, next.leader_epoch, now_ms))
                .collect();

            for (store, delivery) in std::mem::take(&mut work.logged) {
                // If no offset is returned, keep the old checkpoint; a restore just replays more.
                let offset = delivery
                    .wait()
                    .await
                    .map_err(|error| client_error("cannot write to a changelog", &error))?
                    .offset;
                let log = work.logs.iter().find(|log| log.stores.contains(&store));
                checkpoints.extend(
                    log.zip(offset)
                        .map(|(log, offset)| log.checkpoint(offset + 1, None, now_ms)),
                );
            }

            work.state.apply(work.task.take_writes(), checkpoints)?;
            work.must_commit = false;

            for input in &mut work.inputs {
                if let Some(next) = offsets.remove(&input.partition) {
                    input.committed = next;
                    input.is_committed = true;
                }
            }
        }

        Ok(())
    }
}
