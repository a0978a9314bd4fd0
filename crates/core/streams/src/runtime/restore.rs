//! Restores a task's state from its changelogs.
//!
//! A changelog is read from its checkpoint up to the high watermark, not the last stable offset, in
//! order to wait for the previous owner's open transaction. A source topic used as a changelog is
//! read only up to the offset where processing resumes.
//!
//! Source: `StoreChangelogReader`, `ProcessorStateManager`.

use std::time::Duration;

use ottla_client_core::{Batches, ConsumerRecord, PartitionPoll, PartitionReader, TopicPartition};
use ottla_wire::common::uuid::Uuid;

use super::config::Config;
use super::fault::unreadable_batch_error;
use super::sorter::Sorter;
use super::state::TaskState;
use super::state_file::Checkpoint;
use super::status::TaskId;
use crate::description::{Changelog, Description, StoreKind};
use crate::error::StreamsError;
use crate::task::Task;

/// The maximum sorted runs per merge. An interrupted restore resumes from its last merge.
const MAX_RUNS: usize = 128;

pub(super) struct ChangelogPartition {
    /// The key under which this changelog's checkpoint is stored.
    pub(super) name: String,
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
    pub(super) stores: Vec<usize>,
    /// Whether it is a source topic that serves as the changelog.
    pub(super) is_source: bool,
    /// The next offset to read.
    pub(super) position: i64,
    /// The leader epoch of the last restored batch, if known.
    pub(super) leader_epoch: Option<i32>,
    pub(super) end: i64,
    /// `Some` if the records can be bulk-loaded without reading the store.
    sorter: Option<Sorter>,
    /// Records fetched past the restore limit of a source topic.
    ahead: Option<(ConsumerRecord, Box<Batches>)>,
}

/// Lists a task's changelog partitions, with offsets not yet set.
pub(super) fn task_changelogs(
    description: &Description,
    id: TaskId,
    is_standby: bool,
) -> Vec<ChangelogPartition> {
    let subtopology = &description.subtopologies[id.subtopology];
    let mut logs: Vec<ChangelogPartition> = Vec::new();
    for &store in &subtopology.stores {
        let described = &description.stores[store];
        let (topic, is_source) = match (&described.changelog, subtopology.inputs.first()) {
            (_, Some(input)) if subtopology.global => (&input.name, true),
            (Changelog::Own(topic), _) => (topic, false),
            (Changelog::Source(topic), _) => (topic, true),
            (Changelog::None, _) => continue,
        };

        let at = logs
            .iter()
            .position(|log| log.partition.topic == *topic)
            .unwrap_or_else(|| {
                let partition = TopicPartition::new(topic, id.partition);

                // Standbys must expire rows while restoring. Active tasks do so on their next
                // record.
                let can_bulk_load = described.kind == StoreKind::KeyValue
                    || (described.kind.expires() && !is_standby);
                let sorter = (!is_source && can_bulk_load).then(Sorter::default);
                let name = partition.to_string();

                logs.push(ChangelogPartition {
                    name,
                    partition,
                    topic_id: Uuid::ZERO,
                    stores: Vec::new(),
                    is_source,
                    position: 0,
                    leader_epoch: None,
                    end: 0,
                    sorter,
                    ahead: None,
                });

                logs.len() - 1
            });
        logs[at].stores.push(store);

        // Include the retention: raising it requires restoring rows that expired locally.
        logs[at].name += &format!(
            " {} {:?} {}",
            described.name, described.kind, described.retention_ms
        );
    }

    logs
}

impl ChangelogPartition {
    pub(super) fn checkpoint(
        &self,
        offset: i64,
        leader_epoch: Option<i32>,
        now_ms: i64,
    ) -> (String, Checkpoint) {
        (
            self.name.clone(),
            Checkpoint {
                topic_id: self.topic_id,
                offset,
                at_ms: now_ms,
                leader_epoch,
            },
        )
    }

    /// Returns why restoration cannot resume from this checkpoint. `position` must be the log start
    /// offset, and `epoch_end` is the end offset of the checkpoint's leader epoch, if known.
    pub(super) fn checkpoint_problem(
        &self,
        checkpoint: &Checkpoint,
        epoch_end: Option<i64>,
        now_ms: i64,
        config: &Config,
    ) -> Option<&'static str> {
        // A transaction's checkpoint points at its commit marker, which need not be restored.
        let needed = checkpoint.offset + i64::from(config.exactly_once && !self.is_source);
        let age = Duration::from_millis(
            now_ms
                .saturating_sub(checkpoint.at_ms)
                .max(0)
                .unsigned_abs(),
        );

        if checkpoint.topic_id != self.topic_id {
            Some("belongs to an earlier topic of that name, or to another cluster")
        } else if checkpoint.offset > self.end {
            Some("is ahead of the changelog")
        } else if checkpoint.leader_epoch.is_some()
            && epoch_end.is_none_or(|end| checkpoint.offset > end)
        {
            Some("has records that the changelog has lost")
        } else if needed < self.position {
            Some("needs records that the changelog no longer has")
        } else {
            (needed < self.end && age > config.delete_retention)
                .then_some("is so old that compaction may have removed deletions")
        }
    }

    /// Applies one fetch response, or returns false if none is ready. With `follows`, keeps tailing
    /// the changelog. `memory_bytes` limits the buffering outside the store.
    pub(super) fn read(
        &mut self,
        reader: &PartitionReader,
        (task, state): (&mut Task, &TaskState),
        follows: bool,
        memory_bytes: usize,
        now_ms: i64,
    ) -> Result<bool, StreamsError> {
        if self.position >= self.end && (self.is_source || !follows) {
            return Ok(false);
        }

        let (mut first, mut batches) = match self.ahead.take() {
            Some((record, batches)) => (Some(record), batches),
            None => match reader.take(&self.partition) {
                PartitionPoll::Batches(batches) => (None, batches),
                PartitionPoll::Nothing { .. } => return Ok(false),
            },
        };

        if follows && !self.is_source {
            self.end = batches.end_offset.unwrap_or(self.end);
        }

        // Bulk load: sort the records by key, and write them to the store together.
        if let Some(mut sorter) = self.sorter.take() {
            let store = self.stores[0];
            let mut stored = Vec::new();
            let mut restored = Ok(());
            loop {
                let visited = batches.visit_batch(&mut |lent| {
                    let record = &lent.record;
                    // This is `layout::prepend_timestamp` without an allocation.
                    stored.clear();
                    stored.extend_from_slice(&record.timestamp.to_be_bytes());
                    stored.extend_from_slice(record.value.unwrap_or_default());
                    if let (Some(key), Ok(())) = (record.key, &restored) {
                        restored = task.restore_into(
                            store,
                            key,
                            record.value.map(|_| &stored[..]),
                            |key, value| sorter.push(key, value),
                        );
                    }
                });

                restored.clone()?;
                let has_batch = visited.map_err(|error| {
                    unreadable_batch_error(&self.partition, batches.position().0, &error)
                })?;
                if !has_batch {
                    break;
                }

                if sorter.memory_bytes() > memory_bytes {
                    state.spill(&mut sorter)?;
                }
            }

            let (next_offset, leader_epoch) = batches.position();
            self.position = next_offset;
            self.leader_epoch = leader_epoch.or(self.leader_epoch);

            if self.position >= self.end || sorter.runs() >= MAX_RUNS {
                state.load(
                    store,
                    std::mem::take(&mut sorter),
                    self.checkpoint(self.position, self.leader_epoch, now_ms),
                )?;
            }

            self.sorter = Some(sorter);
            return Ok(true);
        }

        loop {
            let next = first
                .take()
                .map_or_else(|| batches.next_record(), |record| Ok(Some(record)));
            let next = next.map_err(|error| {
                unreadable_batch_error(&self.partition, batches.position().0, &error)
            })?;
            self.leader_epoch = batches.position().1.or(self.leader_epoch);

            let Some(record) = next else {
                let (next_offset, _) = batches.position();
                self.position = if self.is_source {
                    next_offset.min(self.end)
                } else {
                    next_offset
                };

                // Only transaction markers remain in the response, possibly beyond the current end.
                if self.position < next_offset {
                    reader.add(
                        &self.partition,
                        self.topic_id,
                        self.position,
                        self.leader_epoch,
                    );
                }
                break;
            };

            if self.is_source && record.offset >= self.end {
                self.position = self.end;
                self.ahead = Some((record, batches));
                break;
            }

            for store in &self.stores {
                task.restore(
                    *store,
                    record.key.as_deref(),
                    record.value.as_deref(),
                    record.timestamp,
                )?;
            }

            if task.written_bytes() > memory_bytes / 2 {
                state.apply(
                    task.take_writes(),
                    [self.checkpoint(record.offset + 1, self.leader_epoch, now_ms)],
                )?;
            }
        }

        state.apply(
            task.take_writes(),
            [self.checkpoint(self.position, self.leader_epoch, now_ms)],
        )?;
        Ok(true)
    }

    /// Stops fetching, and frees the buffered records.
    pub(super) fn stop_reading(&mut self, reader: &PartitionReader) {
        reader.remove(&self.partition);
        self.ahead = None;
    }
}
