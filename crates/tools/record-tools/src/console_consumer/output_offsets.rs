//! Maps positions in the output to the offsets that a group may commit once they are read.

use std::collections::{BTreeMap, VecDeque};

use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_wire::common::topic_partition::TopicPartition;

/// The offset at which a partition resumes if the output was read up to `output_end`.
#[derive(Clone, Copy)]
struct Resume {
    output_end: u64,
    offset: i64,
    leader_epoch: Option<i32>,
}

impl From<Resume> for OffsetAndMetadata {
    fn from(resume: Resume) -> OffsetAndMetadata {
        OffsetAndMetadata {
            leader_epoch: resume.leader_epoch,
            ..resume.offset.into()
        }
    }
}

/// The last offset of a partition that may be committed, and one for each unread record after it.
#[derive(Default)]
pub(super) struct PartitionOffsets(VecDeque<Resume>);

impl PartitionOffsets {
    /// Notes that there is nothing to print between the last printed record and `offset`.
    pub(super) fn skip_to(&mut self, offset: i64, leader_epoch: Option<i32>) {
        if self.0.back().is_none_or(|last| last.offset != offset) {
            let output_end = self.0.pop_back().map_or(0, |last| last.output_end);
            self.add_printed(output_end, offset, leader_epoch);
        }
    }

    /// Notes a record whose text ends at `output_end`. `offset` is the one after the record.
    pub(super) fn add_printed(&mut self, output_end: u64, offset: i64, leader_epoch: Option<i32>) {
        self.0.push_back(Resume {
            output_end,
            offset,
            leader_epoch,
        });
    }

    /// Makes the last offset one without a leader epoch.
    pub(super) fn forget_leader_epoch(&mut self) {
        if let Some(last) = self.0.back_mut() {
            last.leader_epoch = None;
        }
    }

    /// Returns the offset to commit after `taken_bytes` of the output, and forgets earlier ones.
    pub(super) fn advance(&mut self, taken_bytes: u64) -> Option<OffsetAndMetadata> {
        let taken = self
            .0
            .partition_point(|resume| resume.output_end <= taken_bytes);
        self.0.drain(..taken.checked_sub(1)?);
        self.0.front().map(|&resume| resume.into())
    }

    /// Returns the offset after the last printed record, if [`Self::advance`] has not reached it.
    pub(super) fn after_unread(&self) -> Option<OffsetAndMetadata> {
        let last = self.0.back().filter(|_| self.0.len() > 1);
        last.map(|&last| last.into())
    }
}

pub(super) type OutputOffsets = BTreeMap<TopicPartition, PartitionOffsets>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partly_read_record_is_unread() {
        let mut offsets = PartitionOffsets::default();
        offsets.skip_to(7, None);
        offsets.add_printed(10, 8, None);
        offsets.skip_to(12, None);
        offsets.add_printed(20, 13, None);

        for (taken_bytes, offset) in [(0, 7), (9, 7), (10, 12), (19, 12), (20, 13), (99, 13)] {
            assert_eq!(offsets.advance(taken_bytes), Some(offset.into()));
            assert_eq!(offsets.after_unread().is_some(), taken_bytes < 20);
        }
    }
}
