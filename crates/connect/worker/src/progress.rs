//! How far a task has come: the numbers that show work which has stopped. A task changes them once for
//! each batch, never for each record.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use ottla_connect_api::{SinkOffsets, TopicPartition};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::internal::sync::Mutex;

/// Where a sink stands in a partition. An offset that is not known is `None`.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    /// The offset of the first record that a new task would get.
    pub(super) committed: Option<i64>,
    pub(super) end: Option<i64>,
}

impl Extent {
    fn lag(self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed?).max(0))
    }
}

/// The numbers at one moment. Times are milliseconds since the epoch.
#[derive(Clone, Default)]
pub struct Standing {
    /// The time of the last record that the task has delivered.
    pub last_record_ms: Option<i64>,
    pub last_commit_ms: Option<i64>,
    /// How old the last record that told its time was when the source read it.
    pub behind_source_ms: Option<i64>,
    /// The records of a source that the brokers have yet to acknowledge.
    pub active_records: usize,
    /// The partitions of a source whose records the brokers refuse while the others go on.
    pub held_partitions: usize,
    pub(super) partitions: BTreeMap<TopicPartition, Extent>,
}

impl Standing {
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the records that a sink has not committed, for each partition in which that is known.
    pub fn lags(&self) -> impl Iterator<Item = (&TopicPartition, i64)> {
        self.partitions.iter().filter_map(|(partition, extent)| Some((partition, extent.lag()?)))
    }

    /// Returns the sum over a sink's partitions, if it has some and the lag of each is known.
    pub fn lag(&self) -> Option<i64> {
        let sum = self.partitions.values().try_fold(0_i64, |sum, extent| Some(sum.saturating_add(extent.lag()?)));
        sum.filter(|_| !self.partitions.is_empty())
    }
}

#[derive(Default)]
pub struct Progress(Mutex<Standing>);

impl Progress {
    pub(super) fn lock(&self) -> MutexGuard<'_, Standing> {
        self.0.lock()
    }

    pub fn standing(&self) -> Standing {
        self.lock().clone()
    }

    /// Notes a batch of a source. Returns the time of its last record, which is now if it tells none.
    pub(super) fn polled(&self, count: usize, origin_ms: Option<i64>) -> i64 {
        let (now, mut standing) = (SystemClock::new().now_ms(), self.lock());
        standing.active_records += count;
        if let Some(origin_ms) = origin_ms {
            standing.behind_source_ms = Some(now.saturating_sub(origin_ms).max(0));
        }
        origin_ms.unwrap_or(now)
    }

    pub(super) fn acknowledged(&self, count: usize, record_ms: Option<i64>) {
        let mut standing = self.lock();
        standing.active_records = standing.active_records.saturating_sub(count);
        standing.last_record_ms = record_ms.or(standing.last_record_ms);
    }

    pub(super) fn committed(&self) {
        self.lock().last_commit_ms = Some(SystemClock::new().now_ms());
    }

    /// Notes from where a sink's lag counts, in those of the partitions that it still has.
    pub(super) fn place<'a>(&self, offsets: impl IntoIterator<Item = (&'a TopicPartition, &'a i64)>) {
        let mut standing = self.lock();
        for (partition, offset) in offsets {
            if let Some(extent) = standing.partitions.get_mut(partition) {
                extent.committed = Some(*offset);
            }
        }
    }

    /// Notes a sink's commit. One that repeats the offsets, as after each restart of a task, does
    /// not count.
    pub(super) fn sink_committed(&self, offsets: &SinkOffsets) {
        let mut standing = self.lock();
        for (partition, offset) in offsets {
            let before = standing.partitions.get_mut(partition).and_then(|extent| extent.committed.replace(*offset));
            if before != Some(*offset) {
                standing.last_commit_ms = Some(SystemClock::new().now_ms());
            }
        }
    }

    /// Forgets what is true only while the task runs.
    pub(super) fn end_run(&self) {
        let mut standing = self.lock();
        (standing.active_records, standing.held_partitions) = (0, 0);
        standing.partitions.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_commit_that_moves_an_offset_has_a_time() {
        let (progress, partition) = (Progress::default(), TopicPartition::new("t", 0));
        progress.lock().partitions.insert(partition.clone(), Extent { committed: Some(1), end: Some(4) });
        for (offset, has_time, lag) in [(1, false, 3), (2, true, 2)] {
            progress.sink_committed(&SinkOffsets::from([(partition.clone(), offset)]));
            assert_eq!((progress.standing().last_commit_ms.is_some(), progress.standing().lag()), (has_time, Some(lag)));
        }
    }

    #[test]
    fn a_partition_whose_end_is_unknown_has_no_lag_and_leaves_the_sum_unknown() {
        let mut standing = Standing::default();
        assert_eq!(standing.lag(), None);
        for (index, committed, end, sum) in [(0, 2, Some(5), Some(3)), (1, 9, Some(8), Some(3)), (2, 0, None, None)] {
            standing.partitions.insert(TopicPartition::new("t", index), Extent { committed: Some(committed), end });
            assert_eq!(standing.lag(), sum);
        }
        assert_eq!(standing.lags().map(|(_, lag)| lag).collect::<Vec<_>>(), [3, 0]);
    }
}
