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

        // Forget a write once the later ones are too large for it to be still unread.
        while let Some(&(oldest_bytes, _)) = self.writes.front()
            && self.bytes - oldest_bytes >= MAX_UNREAD_BYTES
        {
            self.writes.pop_front();
            self.bytes -= oldest_bytes;
        }
    }

    /// Returns each partition's first offset that the pipe's reader may not have consumed.
    pub(super) fn take_offsets(&mut self) -> Offsets {
        // Older writes come last, so that their offsets replace those of newer ones.
        let mut first = Offsets::new();
        for (_, offsets) in self.writes.drain(..).rev() {
            first.extend(offsets);
        }
        first
    }
}
