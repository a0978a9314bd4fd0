//! Tracks records that may still be unread in the stdout pipe, so that their offsets are not
//! committed if the reader (such as `head`) closes it.

use std::collections::{BTreeMap, VecDeque};

use ottla_wire::common::topic_partition::TopicPartition;

/// An upper bound on unread output: a 64 KiB pipe plus the reader's own buffer.
const MAX_UNREAD_BYTES: usize = 128 << 10;

/// The first offset per partition in a set of records.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets and sizes of the most recent writes to the pipe.
#[derive(Default)]
pub(super) struct UnreadOutput {
    writes: VecDeque<(usize, Offsets)>,
    bytes: usize,
}

impl UnreadOutput {
    pub(super) fn add(&mut self, bytes: usize, offsets: Offsets) {
        if bytes == 0 {
            return;
        }
        self.writes.push_back((bytes, offsets));
        self.bytes += bytes;
        while let Some(oldest) = self
            .writes
            .front()
            .map(|(bytes, _)| *bytes)
            .filter(|oldest| self.bytes - oldest >= MAX_UNREAD_BYTES)
        {
            self.writes.pop_front();
            self.bytes -= oldest;
        }
    }

    /// Returns each partition's first offset that the pipe's reader may not have consumed.
    pub(super) fn offsets(self) -> Offsets {
        let mut first = Offsets::new();
        for (_, offsets) in self.writes.into_iter().rev() {
            first.extend(offsets);
        }
        first
    }
}
