//! Task progress figures that reveal a stall. Updated once per batch, never per record.

use std::collections::BTreeMap;

use ottla_connect_api::{SinkOffsets, TopicPartition};
use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::{Mutex, MutexGuard};

/// A sink's committed offset and the log end offset of a partition, if known.
#[derive(Clone, Copy, Default)]
pub(super) struct LagOffsets {
    /// The offset of the first record that a new task would get.
    pub(super) committed: Option<i64>,
    pub(super) end: Option<i64>,
}

impl LagOffsets {
    fn lag(self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed?).max(0))
    }
}

/// A snapshot of a task's progress. Times are milliseconds since the epoch.
#[derive(Clone, Default)]
pub struct ProgressSnapshot {
    /// The time of the last record that the task has delivered.
    pub last_record_ms: Option<i64>,
    pub last_commit_ms: Option<i64>,
    /// The age of the last timestamped record when the source read it.
    pub behind_source_ms: Option<i64>,
    /// The number of unacknowledged source records.
    pub active_records: usize,
    /// The number of source partitions held back because the brokers reject their records.
    pub held_partitions: usize,
    pub(super) partitions: BTreeMap<TopicPartition, LagOffsets>,
}

impl ProgressSnapshot {
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns a sink's lag for each partition in which it is known.
    pub fn lags(&self) -> impl Iterator<Item = (&TopicPartition, i64)> {
        self.partitions
            .iter()
            .filter_map(|(partition, extent)| Some((partition, extent.lag()?)))
    }

    /// Returns a sink's total lag, or `None` if it has no partitions or any lag is unknown.
    pub fn lag(&self) -> Option<i64> {
        let sum = self
            .partitions
            .values()
            .try_fold(0_i64, |sum, extent| Some(sum.saturating_add(extent.lag()?)));
        sum.filter(|_| !self.partitions.is_empty())
    }
}

#[derive(Default)]
pub struct Progress(Mutex<ProgressSnapshot>);

impl Progress {
    pub(super) fn lock(&self) -> MutexGuard<'_, ProgressSnapshot> {
        self.0.lock()
    }

    pub fn snapshot(&self) -> ProgressSnapshot {
        self.lock().clone()
    }

    /// Records a source batch. Returns its last record's timestamp, or now if it has none.
    pub(super) fn polled(&self, count: usize, origin_ms: Option<i64>) -> i64 {
        let now = SystemClock::new().now_ms();
        let mut snapshot = self.lock();
        snapshot.active_records += count;
        if let Some(origin_ms) = origin_ms {
            snapshot.behind_source_ms = Some(now.saturating_sub(origin_ms).max(0));
        }
        origin_ms.unwrap_or(now)
    }

    pub(super) fn acknowledged(&self, count: usize, record_ms: Option<i64>) {
        let mut snapshot = self.lock();
        snapshot.active_records = snapshot.active_records.saturating_sub(count);
        snapshot.last_record_ms = record_ms.or(snapshot.last_record_ms);
    }

    pub(super) fn committed(&self) {
        self.lock().last_commit_ms = Some(SystemClock::new().now_ms());
    }

    /// Sets the offsets that lag is measured from, for partitions that the sink still owns.
    pub(super) fn place<'a>(
        &self,
        offsets: impl IntoIterator<Item = (&'a TopicPartition, &'a i64)>,
    ) {
        let mut snapshot = self.lock();
        for (partition, offset) in offsets {
            if let Some(extent) = snapshot.partitions.get_mut(partition) {
                extent.committed = Some(*offset);
            }
        }
    }

    /// Records a sink's commit, unless the offsets are unchanged, as after a restart.
    pub(super) fn sink_committed(&self, offsets: &SinkOffsets) {
        let mut snapshot = self.lock();
        for (partition, offset) in offsets {
            let before = snapshot
                .partitions
                .get_mut(partition)
                .and_then(|extent| extent.committed.replace(*offset));
            if before != Some(*offset) {
                snapshot.last_commit_ms = Some(SystemClock::new().now_ms());
            }
        }
    }

    /// Clears the figures that are valid only while the task runs.
    pub(super) fn end_run(&self) {
        let mut snapshot = self.lock();
        snapshot.active_records = 0;
        snapshot.held_partitions = 0;
        snapshot.partitions.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_time_changes_only_when_an_offset_moves() {
        let progress = Progress::default();
        let partition = TopicPartition::new("t", 0);
        progress.lock().partitions.insert(
            partition.clone(),
            LagOffsets {
                committed: Some(1),
                end: Some(4),
            },
        );
        for (offset, has_time, lag) in [(1, false, 3), (2, true, 2)] {
            progress.sink_committed(&SinkOffsets::from([(partition.clone(), offset)]));
            assert_eq!(
                (
                    progress.snapshot().last_commit_ms.is_some(),
                    progress.snapshot().lag()
                ),
                (has_time, Some(lag))
            );
        }
    }

    #[test]
    fn a_partition_whose_end_is_unknown_has_no_lag_and_leaves_the_sum_unknown() {
        let mut snapshot = ProgressSnapshot::default();
        assert_eq!(snapshot.lag(), None);

        for (index, committed, end, sum) in [
            (0, 2, Some(5), Some(3)),
            (1, 9, Some(8), Some(3)),
            (2, 0, None, None),
        ] {
            snapshot.partitions.insert(
                TopicPartition::new("t", index),
                LagOffsets {
                    committed: Some(committed),
                    end,
                },
            );
            assert_eq!(snapshot.lag(), sum);
        }

        assert_eq!(
            snapshot.lags().map(|(_, lag)| lag).collect::<Vec<_>>(),
            [3, 0]
        );
    }
}
