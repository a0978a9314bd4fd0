//! Remembers which records may still be in the pipe, so that a group gets them again if the reader
//! closes it, as `head` does.

use std::collections::{BTreeMap, VecDeque};

use ottla_wire::common::topic_partition::TopicPartition;

/// How many written bytes a reader may not have used: a pipe holds 64 KiB, and its reader has a
/// buffer too.
const UNUSED: usize = 128 << 10;

/// The first offset of each partition in some records.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// The last writes, each with its size.
#[derive(Default)]
pub(super) struct InPipe {
    writes: VecDeque<(usize, Offsets)>,
    bytes: usize,
}

impl InPipe {
    pub(super) fn add(&mut self, bytes: usize, offsets: Offsets) {
        if bytes == 0 {
            return;
        }
        self.writes.push_back((bytes, offsets));
        self.bytes += bytes;
        while let Some(oldest) = self.writes.front().map(|(bytes, _)| *bytes).filter(|oldest| self.bytes - oldest >= UNUSED) {
            self.writes.pop_front();
            self.bytes -= oldest;
        }
    }

    /// Returns the offsets from which the reader may not have used the records.
    pub(super) fn offsets(self) -> Offsets {
        let mut first = Offsets::new();
        for (_, offsets) in self.writes.into_iter().rev() {
            first.extend(offsets);
        }
        first
    }
}
