//! Holds back stream time behind a repartition, so that the repartition makes no record late.
//!
//! Upstream tasks write a repartition topic at their own pace, so it is out of order even if every
//! input partition is in order. A task that reads it processes each record at once, but records do
//! not advance its operators' stream times. They only raise [`StreamClock::seen`], and stream time
//! follows when the task passes a barrier.
//!
//! While a stream time is behind, the task's owner polls the application's [`Progress`]: first the
//! committed offsets with their partition times, then the end offsets of the repartition topics,
//! and last those of the input topics. Each poll gives a barrier:
//!
//! - Its time is the lowest partition time among the upstream input partitions that have lag.
//!   Those will write nothing older, and what they have written is below the end offsets.
//! - Partitions without lag set no limit. But they may get records after the poll, so the barrier
//!   also keeps what each operator had seen by then, and no stream time rises above that.
//! - It moves downstream one repartition at a time. When all readers of one have committed up to
//!   its end offsets, it takes the current end offsets of the next. A reader that holds back its
//!   own stream time commits that time, which limits the barrier.
//! - When the task itself reaches the end offsets, its stream times rise.
//!
//! Nothing is added to the topics, and upstream tasks take no part, so they may run an older
//! release or Java. Open windows wait in the stores, and a bounded number of barriers in memory.
//! Without a successful poll nothing closes: results are late rather than wrong.
//!
//! A repartition that a single task writes keeps its order, so its readers need no barriers.
//!
//! Differs: in Java, the fastest upstream task closes the windows of all others.
//!
//! [`StreamClock::seen`]: crate::description::StreamClock::seen

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_client_core::TopicPartition;
use ottla_client_core::consumer::OffsetAndMetadata;

use crate::description::Description;
use crate::offset_metadata;

/// Further polls give no barrier, which only makes stream time rise in larger steps.
const MAX_BARRIERS: usize = 128;
/// For how many polls a snapshot waits for partitions to catch up.
const MAX_SNAPSHOTS: usize = 8;

/// Names the entry of the offset metadata that has a task's lowest stream time, while that is held
/// back. It includes the offset, because Java would keep an entry in all its later commits.
pub(crate) fn held_time_entry(offset: i64) -> String {
    format!("@held {offset}")
}

struct PartitionProgress {
    subtopology: usize,
    is_internal: bool,
    committed: i64,
    end: i64,
    /// The largest committed timestamp, or -1.
    time: i64,
    held_time: Option<i64>,
    /// The number of consecutive polls, up to this one, at which the partition had lag.
    lagging_polls: usize,
}

/// How far the application had read each of its input and repartition topics at one poll.
#[derive(Default)]
pub(crate) struct Progress(BTreeMap<TopicPartition, PartitionProgress>);

impl Progress {
    /// Returns the progress of the next poll. `readers` has each topic's sub-topology, and whether
    /// it is a repartition topic.
    pub(crate) fn next(
        &self,
        readers: &BTreeMap<String, (usize, bool)>,
        committed: &BTreeMap<TopicPartition, OffsetAndMetadata>,
        ends: BTreeMap<TopicPartition, i64>,
    ) -> Progress {
        let nothing = OffsetAndMetadata::from(0);
        let mut partitions = BTreeMap::new();
        for (partition, end) in ends {
            let Some(&(subtopology, is_internal)) = readers.get(&partition.topic) else {
                continue;
            };
            let OffsetAndMetadata {
                offset, metadata, ..
            } = committed.get(&partition).unwrap_or(&nothing);
            let time = offset_metadata::decode(metadata).map_or(-1, |(time, _)| time);
            let before = self.0.get(&partition);

            // A steady flow of unreadable records, or of one timestamp, must not stop the time.
            let keeps_up_at_one_time = before.is_some_and(|before| {
                before.time == time && before.committed < *offset && before.end <= *offset
            });
            let lagging_polls = if *offset >= end || keeps_up_at_one_time {
                0
            } else {
                before.map_or(0, |before| before.lagging_polls) + 1
            };

            let progress = PartitionProgress {
                subtopology,
                is_internal,
                committed: *offset,
                end,
                time,
                held_time: offset_metadata::get_entry(metadata, &held_time_entry(*offset)),
                lagging_polls,
            };
            partitions.insert(partition, progress);
        }

        Progress(partitions)
    }

    pub(crate) fn end(&self, partition: &TopicPartition) -> i64 {
        self.0.get(partition).map_or(0, |progress| progress.end)
    }

    /// If `subtopologies` have committed all that their repartition topics had at the poll
    /// `earlier`, returns the lowest stream time that they hold back.
    fn passed(&self, earlier: &Progress, subtopologies: &BTreeSet<usize>) -> Option<i64> {
        let mut held_time = i64::MAX;
        for (partition, progress) in &self.0 {
            if progress.is_internal && subtopologies.contains(&progress.subtopology) {
                // The current end is lower if the log was truncated.
                if progress.committed < earlier.end(partition).min(progress.end) {
                    return None;
                }
                held_time = held_time.min(progress.held_time.unwrap_or(i64::MAX));
            }
        }
        Some(held_time)
    }
}

/// What a task's operators had seen no later than one poll.
#[derive(Clone)]
struct Snapshot {
    seen: Vec<i64>,
    /// The end offset of each of the task's inputs at that poll.
    ends: Vec<i64>,
}

struct Barrier {
    time: i64,
    snapshot: Snapshot,
    /// False if the snapshot is from an earlier poll than the time.
    is_current: bool,
    /// How many of [`Barriers::levels`] it has yet to pass.
    levels_left: usize,
    /// The poll whose end offsets the next level must commit.
    progress: Arc<Progress>,
    /// The end offsets of the task's inputs at that poll.
    ends: Vec<i64>,
}

/// The barriers on their way to one task.
pub(crate) struct Barriers {
    /// The sub-topologies that write the task's repartition topics, then those that write theirs,
    /// and so on.
    levels: Vec<BTreeSet<usize>>,
    /// Whether the task is upstream of itself, as in a foreign-key join.
    is_in_cycle: bool,
    /// Which of the task's inputs are repartition topics.
    is_internal: Vec<bool>,
    delay_ms: i64,
    /// What the operators had seen when the running poll began.
    pub seen_before_poll: Vec<i64>,
    /// The snapshots of the latest polls, newest first.
    snapshots: VecDeque<Snapshot>,
    pending: Vec<Barrier>,
    /// The time up to which `close_after_idle` may advance, until the next poll.
    pub idle_limit: i64,
}

impl Barriers {
    /// Returns `None` if no repartition can reorder the records of the sub-topology `id`.
    pub(crate) fn if_needed(
        description: &Description,
        id: usize,
        partitions: &BTreeMap<String, usize>,
    ) -> Option<Barriers> {
        let subtopologies = &description.subtopologies;
        let mut levels = Vec::new();
        let mut level = description.writers_of(&BTreeSet::from([id]));
        // A longer path only repeats a cycle.
        while !level.is_empty() && levels.len() < subtopologies.len() {
            let next = description.writers_of(&level);
            levels.push(level);
            level = next;
        }

        let has_one_partition = |id: &usize| match &subtopologies[*id].inputs[..] {
            [input] => input.is_fixed() && partitions.get(&input.name) == Some(&1),
            _ => false,
        };
        let own = &subtopologies[id];
        let keeps_order = own.inputs.len() == 1 && levels.iter().flatten().all(has_one_partition);
        if levels.is_empty() || keeps_order {
            return None;
        }

        Some(Barriers {
            is_in_cycle: levels.iter().any(|level| level.contains(&id)),
            levels,
            is_internal: own.inputs.iter().map(|input| input.internal).collect(),
            delay_ms: own.delay_ms,
            seen_before_poll: Vec::new(),
            snapshots: VecDeque::new(),
            pending: Vec::new(),
            idle_limit: -1,
        })
    }

    /// Adds the barriers of a poll, and moves all barriers downstream as far as they can go. `ends`
    /// are the poll's end offsets of the task's inputs.
    pub(crate) fn observe(&mut self, progress: &Arc<Progress>, ends: &[i64]) {
        self.snapshots.truncate(MAX_SNAPSHOTS - 1);
        self.snapshots.push_front(Snapshot {
            seen: std::mem::take(&mut self.seen_before_poll),
            ends: ends.to_vec(),
        });

        let is_upstream = |id| self.levels.iter().any(|level| level.contains(id));
        let lagging = Vec::from_iter(progress.0.values().filter(|partition| {
            partition.lagging_polls > 0
                && !partition.is_internal
                && is_upstream(&partition.subtopology)
        }));

        // With sparse input, each poll may find some partition with a new record and an old time.
        // It does not limit the snapshots from before that record, so those get a barrier too.
        let mut highest_time = -1;
        for (age, snapshot) in self.snapshots.iter().enumerate() {
            let time = lagging
                .iter()
                .filter(|partition| partition.lagging_polls > age)
                .fold(i64::MAX, |time, partition| time.min(partition.time));
            if time > highest_time && self.pending.len() < MAX_BARRIERS {
                highest_time = time;
                self.pending.push(Barrier {
                    time,
                    snapshot: snapshot.clone(),
                    is_current: age == 0,
                    levels_left: self.levels.len(),
                    progress: Arc::clone(progress),
                    ends: Vec::new(),
                });
            }
        }

        for barrier in &mut self.pending {
            while let Some(level) = self.levels[..barrier.levels_left].last()
                && let Some(held_time) = progress.passed(&barrier.progress, level)
            {
                // The tasks of a cycle would wait for each other forever.
                if !self.is_in_cycle {
                    barrier.time = barrier.time.min(held_time);
                }
                barrier.levels_left -= 1;
                barrier.progress = Arc::clone(progress);
                barrier.ends = ends.to_vec();
            }
        }
    }

    /// Removes the barriers that the task has passed, and returns the stream time that they allow
    /// for each operator. `positions` are the inputs' next offsets.
    pub(crate) fn pass(&mut self, positions: &[i64], seen: &[i64]) -> Vec<i64> {
        let mut times = vec![-1; seen.len()];
        self.pending.retain_mut(|barrier| {
            // A task with lag sees records for long after a poll that they are older than.
            let snapshot = &mut barrier.snapshot;
            let is_within_snapshot = positions.len() == snapshot.ends.len()
                && positions
                    .iter()
                    .zip(&snapshot.ends)
                    .all(|(at, end)| at <= end);
            if is_within_snapshot {
                seen.clone_into(&mut snapshot.seen);
            }

            let mut inputs = positions.iter().zip(&barrier.ends).zip(&self.is_internal);
            let is_ahead = barrier.levels_left > 0
                || inputs.any(|((at, end), is_internal)| *is_internal && at < end);
            if is_ahead {
                return true;
            }

            let limit = barrier.time.saturating_sub(self.delay_ms);
            for (time, seen) in times.iter_mut().zip(&snapshot.seen) {
                *time = limit.min(*seen).max(*time);
            }
            if barrier.is_current {
                self.idle_limit = self.idle_limit.max(limit);
            }
            false
        });

        times
    }
}
