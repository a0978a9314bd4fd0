//! An open task with its state and partitions, from restoration through processing.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_client_core::producer::Delivery;
use ottla_client_core::{Batches, PartitionPoll, PartitionReader, TopicPartition};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{RecordHeader, RecordRef};

use super::fault::unreadable_batch_error;
use super::offset_file::OffsetFile;
use super::restore::ChangelogPartition;
use super::state::TaskState;
use super::status::{InputStatus, TaskId, TaskRole, TaskStatus};
use crate::error::StreamsError;
use crate::record::{Headers, Outputs};
use crate::task::Task;

/// The maximum records that a task processes before yielding to timers and other tasks.
pub(super) const MAX_SLICE_RECORDS: usize = 512;
/// The queue size at which an input stops taking batches.
const QUEUE_BYTES: usize = 1 << 20;
/// The target duration of a slice. Slower slices are made smaller.
const SLICE_TIME: Duration = Duration::from_millis(10);

/// A partition that a task reads from the cluster.
pub(super) struct Input {
    /// The index into the sub-topology's inputs.
    pub(super) index: usize,
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
    /// The last committed offset, or initially the starting offset.
    pub(super) committed: OffsetAndMetadata,
    /// Whether `committed` is stored in the group.
    pub(super) is_committed: bool,
    /// With `latest`, how many partitions the topic had at the application's first start.
    pub(super) first_partitions: Option<usize>,
    /// The end offsets when the task was opened, and as of the last fetch.
    pub(super) first_end: i64,
    end: i64,
    /// For a repartition topic, the offset up to which records have been purged.
    pub(super) purged: i64,
    batches: Option<Box<Batches>>,
    /// The offset after the last record passed to the task.
    position: i64,
    /// The leader epoch of the last consumed batch, committed along with the offset.
    pub(super) leader_epoch: Option<i32>,
}

impl Input {
    pub(super) fn new(
        index: usize,
        partition: TopicPartition,
        topic_id: Uuid,
        start: OffsetAndMetadata,
        end: i64,
    ) -> Input {
        let position = start.offset;
        let leader_epoch = start.leader_epoch;
        Input {
            index,
            partition,
            topic_id,
            position,
            leader_epoch,
            committed: start,
            is_committed: false,
            first_partitions: None,
            first_end: end,
            end,
            purged: 0,
            batches: None,
        }
    }

    /// Queues fetched records below offset `stop`. Returns whether it consumed a fetch response.
    fn feed(
        &mut self,
        task: &mut Task,
        reader: &PartitionReader,
        stop: i64,
    ) -> Result<bool, StreamsError> {
        let mut has_taken = false;
        while self.position < stop
            && task.queued(self.index) < MAX_SLICE_RECORDS
            && task.queued_bytes(self.index) < QUEUE_BYTES
        {
            let batches = match &mut self.batches {
                Some(batches) => batches,
                none => match reader.take(&self.partition) {
                    PartitionPoll::Batches(batches) => {
                        self.end = batches.end_offset.unwrap_or(self.end);
                        has_taken = true;
                        none.insert(batches)
                    }
                    PartitionPoll::Nothing { lag } => {
                        task.set_lag(self.index, lag);
                        return Ok(has_taken);
                    }
                },
            };

            let mut position = self.position;
            let mut is_past_stop = false;
            let visited = batches.visit_batch(&mut |lent| {
                let record = &lent.record;
                is_past_stop = record.offset >= stop;
                if !is_past_stop {
                    position = record.offset + 1;
                    task.push_copy(
                        self.index,
                        record.offset,
                        record.timestamp,
                        (record.key, record.value),
                        headers_of(record),
                    );
                }
            });

            let has_batch = visited
                .map_err(|error| unreadable_batch_error(&self.partition, self.position, &error))?;
            let (next_offset, leader_epoch) = batches.position();
            self.position = position;
            self.leader_epoch = leader_epoch.or(self.leader_epoch);

            if is_past_stop || !has_batch {
                self.position = next_offset.min(stop);
                task.advance(self.index, self.position);
                self.batches = None;
            }
        }

        task.set_lag(
            self.index,
            Some(if self.position < stop {
                (self.end - self.position).max(1)
            } else {
                0
            }),
        );

        Ok(has_taken)
    }
}

#[inline]
fn headers_of(record: &RecordRef<'_>) -> Headers {
    let copy = |(key, value): (&[u8], Option<&[u8]>)| RecordHeader {
        key: Bytes::copy_from_slice(key),
        value: value.map(Bytes::copy_from_slice),
    };
    (record.header_count() > 0).then(|| record.headers().map(copy).collect())
}

pub(super) struct OpenTask {
    pub(super) id: TaskId,
    pub(super) role: TaskRole,
    pub(super) task: Task,
    pub(super) state: std::sync::Arc<TaskState>,
    pub(super) inputs: Vec<Input>,
    pub(super) logs: Vec<ChangelogPartition>,
    /// Forces a commit, to pin a reset starting offset or to keep offsets from expiring.
    pub(super) must_commit: bool,
    /// The last record for each store's changelog since the last commit.
    pub(super) logged: Vec<(usize, Delivery)>,
    /// Changelog records deferred until the commit, per store. Used only without transactions.
    pub(super) unlogged: BTreeMap<usize, Outputs>,
    /// The number of records processed per slice. Starts small, in case a closure is slow.
    pub(super) slice: usize,
}

impl OpenTask {
    pub(super) fn is_running(&self) -> bool {
        matches!(self.role, TaskRole::Active | TaskRole::Global)
    }

    pub(super) fn needs_commit(&self) -> bool {
        self.is_running() && (self.must_commit || self.task.needs_commit())
    }

    /// Estimates the memory that a commit would free.
    pub(super) fn held_bytes(&self) -> usize {
        self.task.written_bytes()
            + self
                .unlogged
                .values()
                .map(Outputs::size_bytes)
                .sum::<usize>()
    }

    /// Returns whether the task has committed up to the end offsets captured when it opened.
    pub(super) fn has_reached_initial_ends(&self) -> bool {
        self.inputs
            .iter()
            .all(|input| input.committed.offset >= input.first_end)
    }

    pub(super) fn back_up_offsets(&self, file: &OffsetFile) {
        for input in self.inputs.iter().filter(|input| input.is_committed) {
            file.note(&input.partition, input.topic_id, &input.committed);
        }
    }

    /// Applies one fetch response per changelog. Returns whether any was available.
    pub(super) fn restore(
        &mut self,
        reader: &PartitionReader,
        now_ms: i64,
    ) -> Result<bool, StreamsError> {
        let memory_bytes = self.state.memory_bytes() / 2 / self.logs.len().max(1);
        let mut has_read = false;
        for log in &mut self.logs {
            has_read |= log.read(
                reader,
                (&mut self.task, &self.state),
                self.role == TaskRole::Standby,
                memory_bytes,
                now_ms,
            )?;
        }
        Ok(has_read)
    }

    pub(super) fn is_restored(&self) -> bool {
        self.logs.iter().all(|log| log.position >= log.end)
    }

    pub(super) fn read(&mut self, input: Input, reader: &PartitionReader) {
        let OffsetAndMetadata {
            offset,
            leader_epoch,
            metadata,
        } = &input.committed;
        self.task.resume(input.index, *offset, metadata);
        self.task.set_lag(input.index, None);
        reader.add(&input.partition, input.topic_id, *offset, *leader_epoch);
        self.inputs.push(input);
    }

    /// Queues fetched records for the task. With `until_end`, stops at the initial end offsets.
    pub(super) fn feed(
        &mut self,
        reader: &PartitionReader,
        until_end: bool,
    ) -> Result<(), StreamsError> {
        loop {
            let mut has_taken = false;
            for input in &mut self.inputs {
                let stop = if until_end { input.first_end } else { i64::MAX };
                has_taken |= input.feed(&mut self.task, reader, stop)?;
            }
            // Loop again: the same fetch may have delivered records for an input already checked.
            if !has_taken || self.inputs.len() == 1 {
                return Ok(());
            }
        }
    }

    /// Processes one slice of records. Returns whether any work was done.
    pub(super) fn process(&mut self, now_ms: i64) -> Result<bool, StreamsError> {
        let began = Instant::now();
        let steps = self.task.process(now_ms, self.slice)?;
        let took = began.elapsed();
        if took > SLICE_TIME {
            self.slice = (steps as f64 * SLICE_TIME.div_duration_f64(took)).max(1.0) as usize;
        } else if steps >= self.slice {
            self.slice = MAX_SLICE_RECORDS.min(self.slice * 2);
        }
        Ok(steps > 0)
    }

    pub(super) fn status(&self) -> TaskStatus {
        let status = |partition: &TopicPartition, offset, end_offset| InputStatus {
            topic: partition.topic.clone(),
            offset,
            end_offset,
        };

        let inputs = match self.is_running() {
            true => self
                .inputs
                .iter()
                .map(|input| status(&input.partition, input.committed.offset, input.end))
                .collect(),
            false => self
                .logs
                .iter()
                .map(|log| status(&log.partition, log.position, log.end))
                .collect(),
        };

        let warnings = self.task.warnings().map(str::to_owned).collect();
        TaskStatus {
            id: self.id,
            role: self.role,
            inputs,
            stream_time: self.task.stream_time(),
            warnings,
        }
    }
}
