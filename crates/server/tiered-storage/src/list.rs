//! The remote segments of a partition, as `__remote_log_metadata` lists them. A [`ReplicaView`]
//! interprets them for one replica. Nothing here has a clock or does I/O. Source:
//! `RemoteLogMetadataCache`.

#[cfg(test)]
mod tests;
mod view;

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;

pub use self::view::{DeletableSegment, ReplicaView, Retention, RetentionResult, SegmentSpan};
use crate::backup::ends::RestoredEnd;
use crate::records::{Event, SegmentState, is_valid_segment};
use crate::segment::SegmentMetadata;

/// Compact segment metadata (64 bytes), because a broker may track millions of segments.
#[derive(Clone, Debug)]
struct SegmentEntry {
    id: Uuid,
    start_offset: i64,
    end_offset: i64,
    max_timestamp_ms: i64,
    size_bytes: u32,
    last_epoch: i32,
    state: SegmentState,
    txn_index_empty: bool,
    rare: Option<Box<RareFields>>,
}

#[derive(Clone, Debug, Default)]
struct RareFields {
    /// The segment's (leader epoch, start offset) pairs. Empty if it has only one epoch.
    epochs: Box<[(i32, i64)]>,
    custom_metadata: Option<Box<[u8]>>,
}

impl SegmentEntry {
    /// Returns `None` if the segment is invalid, or its size does not fit 32 bits.
    fn new(segment: &SegmentMetadata, state: SegmentState) -> Option<SegmentEntry> {
        let &(last_epoch, _) = segment
            .leader_epochs
            .last()
            .filter(|_| is_valid_segment(segment))?;
        let has_one_epoch = segment.leader_epochs == [(last_epoch, segment.start_offset)];

        let mut entry = SegmentEntry {
            id: segment.id,
            start_offset: segment.start_offset,
            end_offset: segment.end_offset,
            max_timestamp_ms: segment.max_timestamp_ms,
            size_bytes: u32::try_from(segment.size_bytes).ok()?,
            last_epoch,
            state,
            txn_index_empty: segment.txn_index_empty,
            rare: (!has_one_epoch).then(|| {
                Box::new(RareFields {
                    epochs: segment.leader_epochs[..].into(),
                    custom_metadata: None,
                })
            }),
        };
        entry.take_custom_metadata(segment);
        Some(entry)
    }

    /// Updates the custom metadata only if present, because the old value may locate the objects.
    fn take_custom_metadata(&mut self, segment: &SegmentMetadata) {
        if let Some(bytes) = &segment.custom_metadata {
            self.rare.get_or_insert_default().custom_metadata = Some(bytes[..].into());
        }
    }

    fn with_epochs<T>(&self, look: impl FnOnce(&[(i32, i64)]) -> T) -> T {
        match self.rare.as_deref().filter(|rare| !rare.epochs.is_empty()) {
            Some(rare) => look(&rare.epochs),
            None => look(&[(self.last_epoch, self.start_offset)]),
        }
    }

    fn offsets_of(&self, epoch: i32) -> Option<Range<i64>> {
        let offsets =
            self.with_epochs(|epochs| epoch_offset_range(epochs, epoch, self.end_offset + 1))?;
        Some(offsets.start.max(self.start_offset)..offsets.end)
    }
}

/// Returns the offset range of `epoch`, capped at `end`.
fn epoch_offset_range(epochs: &[(i32, i64)], epoch: i32, end: i64) -> Option<Range<i64>> {
    let at = epochs
        .binary_search_by_key(&epoch, |&(epoch, _)| epoch)
        .ok()?;
    Some(epochs[at].1..epochs.get(at + 1).map_or(end, |next| next.1.min(end)))
}

/// A partition's remote segments that are not fully deleted, including diverged segments.
#[derive(Clone, Debug, Default)]
pub struct SegmentList {
    topic: String,
    topic_id: Uuid,
    partition: i32,
    /// Sorted by end offset. Ties put the newer segment first, as it may replace a corrupt copy.
    entries: VecDeque<SegmentEntry>,
    end_offsets: HashMap<Uuid, i64>,
    /// The merged offset ranges of uploaded segments whose deletion has started.
    deleted: Vec<Range<i64>>,
    abandoned_uploads: u64,
}

impl SegmentList {
    /// Applies a metadata event. As in Kafka, invalid state transitions are ignored.
    pub fn apply(&mut self, event: &Event) {
        let Event {
            segment,
            state,
            is_update,
        } = event;
        match self.position(segment.id) {
            Some(at) if self.entries[at].state.can_transition_to(*state) => {
                self.update(at, segment, *state)
            }
            None if !is_update && *state != SegmentState::DeleteFinished => {
                self.add(segment, *state)
            }
            _ => {}
        }
    }

    fn add(&mut self, segment: &SegmentMetadata, state: SegmentState) {
        let Some(entry) = SegmentEntry::new(segment, state) else {
            return;
        };
        if self.topic.is_empty() {
            self.topic = segment.topic.clone();
            self.topic_id = segment.topic_id;
            self.partition = segment.partition;
        }
        if self.entries.len() == self.entries.capacity() {
            // Grow by 25%, because doubling would waste up to 64 bytes per segment.
            self.entries.reserve_exact(self.entries.len() / 4 + 1);
        }
        self.end_offsets.insert(entry.id, entry.end_offset);
        self.entries
            .insert(self.first_index_reaching(entry.end_offset), entry);
    }

    /// Moves the entry at index `at` to `state`. The caller has checked the transition.
    fn update(&mut self, at: usize, segment: &SegmentMetadata, state: SegmentState) {
        let entry = &mut self.entries[at];
        entry.take_custom_metadata(segment);

        match (std::mem::replace(&mut entry.state, state), state) {
            (SegmentState::CopyFinished, SegmentState::DeleteStarted) => {
                // Merge its offsets with the deleted ranges that they overlap or adjoin.
                let offsets = entry.start_offset..entry.end_offset + 1;
                let touched = self
                    .deleted
                    .partition_point(|range| range.end < offsets.start)
                    ..self
                        .deleted
                        .partition_point(|range| range.start <= offsets.end);
                let joined = self.deleted[touched.clone()]
                    .iter()
                    .fold(offsets, |all, range| {
                        all.start.min(range.start)..all.end.max(range.end)
                    });
                self.deleted.splice(touched, [joined]);
            }
            (SegmentState::CopyStarted, SegmentState::DeleteStarted) => self.abandoned_uploads += 1,
            (_, SegmentState::DeleteFinished) => {
                self.entries.remove(at);
                self.end_offsets.remove(&segment.id);
                if self.entries.len() <= self.entries.capacity() / 2 {
                    self.entries.shrink_to_fit();
                    self.end_offsets.shrink_to_fit();
                }
            }
            _ => {}
        }
    }

    fn first_index_reaching(&self, offset: i64) -> usize {
        self.entries
            .partition_point(|entry| entry.end_offset < offset)
    }

    fn position(&self, id: Uuid) -> Option<usize> {
        let first = self.first_index_reaching(*self.end_offsets.get(&id)?);
        self.entries
            .range(first..)
            .position(|entry| entry.id == id)
            .map(|at| first + at)
    }

    /// Returns the finished segments that end at `offset` or later.
    fn finished_segments_from(
        &self,
        offset: i64,
    ) -> impl DoubleEndedIterator<Item = &SegmentEntry> {
        self.entries
            .range(self.first_index_reaching(offset)..)
            .filter(|entry| entry.state == SegmentState::CopyFinished)
    }

    /// Returns an entry's metadata, without the broker id and event time, which are not kept.
    fn metadata(&self, entry: &SegmentEntry) -> SegmentMetadata {
        SegmentMetadata {
            topic: self.topic.clone(),
            topic_id: self.topic_id,
            partition: self.partition,
            id: entry.id,
            start_offset: entry.start_offset,
            end_offset: entry.end_offset,
            max_timestamp_ms: entry.max_timestamp_ms,
            broker_id: -1,
            event_timestamp_ms: -1,
            leader_epochs: entry.with_epochs(<[_]>::to_vec),
            size_bytes: entry.size_bytes.into(),
            custom_metadata: entry
                .rare
                .as_ref()
                .and_then(|rare| rare.custom_metadata.as_deref())
                .map(Bytes::copy_from_slice),
            txn_index_empty: entry.txn_index_empty,
        }
    }

    /// Returns a copy of the list with the `stored` segments marked as finished, except expired
    /// ones.
    pub fn with_stored_segments(&self, stored: &[SegmentMetadata]) -> SegmentList {
        let mut list = self.clone();
        for segment in stored
            .iter()
            .filter(|segment| segment.end_offset >= self.deletion_end_offset())
        {
            list.apply(&Event::new(segment, SegmentState::CopyStarted));
            list.apply(&Event::new(segment, SegmentState::CopyFinished));
        }
        list
    }

    /// Returns the list without the segments that would continue the log from before a restore.
    pub fn trimmed_to(mut self, end: RestoredEnd) -> SegmentList {
        let end_of = |entry: &SegmentEntry| (entry.last_epoch, entry.end_offset);
        let newest = end.newest(self.finished_segments_from(0).map(end_of));
        self.entries.retain(|entry| Some(end_of(entry)) <= newest);
        self
    }

    /// Returns the offset after the last uploaded segment whose deletion has started, or 0.
    pub fn deletion_end_offset(&self) -> i64 {
        self.deleted.last().map_or(0, |deleted| deleted.end)
    }

    /// Returns whether a segment in any state begins before `offset`.
    pub fn begins_before(&self, offset: i64) -> bool {
        self.entries.iter().any(|entry| entry.start_offset < offset)
    }

    /// Returns the topic's name, which is empty if no segment was ever added.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of abandoned uploads, whose objects may still appear after being deleted.
    pub fn abandoned_uploads(&self) -> u64 {
        self.abandoned_uploads
    }

    pub fn state(&self, id: Uuid) -> Option<SegmentState> {
        self.position(id).map(|at| self.entries[at].state)
    }

    pub fn segment(&self, id: Uuid) -> Option<SegmentMetadata> {
        self.position(id).map(|at| self.metadata(&self.entries[at]))
    }

    /// Returns the segments in any state, oldest first.
    pub fn segments(&self) -> impl Iterator<Item = SegmentMetadata> {
        self.entries.iter().map(|entry| self.metadata(entry))
    }

    pub fn last_finished(&self) -> Option<SegmentMetadata> {
        self.finished_segments_from(0)
            .next_back()
            .map(|entry| self.metadata(entry))
    }

    /// Returns the number and the size of the finished segments.
    pub fn totals(&self) -> (u64, u64) {
        self.finished_segments_from(0)
            .fold((0, 0), |(count, bytes), entry| {
                (count + 1, bytes + u64::from(entry.size_bytes))
            })
    }

    /// Returns an uploaded segment that contains `offset` in `epoch`, for a replica with no epoch
    /// history. Prefers a segment that ends at `offset`. Otherwise `choice` selects a candidate,
    /// and the caller retries if that segment's later records have diverged.
    pub fn holding(&self, epoch: i32, offset: i64, choice: usize) -> Option<SegmentMetadata> {
        let holds = |entry: &&SegmentEntry| {
            entry
                .offsets_of(epoch)
                .is_some_and(|offsets| offsets.contains(&offset))
        };
        let holding: Vec<&SegmentEntry> =
            self.finished_segments_from(offset).filter(holds).collect();
        let at = if holding.first()?.end_offset == offset {
            0
        } else {
            choice % holding.len()
        };
        Some(self.metadata(holding[at]))
    }
}
