//! Reconstructs a partition's log history from its segment manifests alone.
//!
//! After an unclean election, the store can hold divergent segments for the same offsets. The epoch
//! history of the segment with the highest leader epoch determines which segments are valid.

use std::cmp::Reverse;
use std::ops::Range;

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, ControlRecord, NO_SEQUENCE};
use ottla_wire::protocol::compression::Compression;

use crate::segment::SegmentMetadata;

/// The remote segments of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The epochs from the log start to the end, as of the last upload.
    pub leader_epochs: Vec<(i32, i64)>,
    /// The log's segments in offset order; never empty. They may overlap, and a segment from before
    /// an unclean election may be only partly valid: see [`History::offsets_of`].
    pub segments: Vec<SegmentMetadata>,
    /// The unused segments: redundant, below the log start offset, or diverged.
    pub others: Vec<SegmentMetadata>,
}

/// A transaction whose marker is not in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTxn {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub first_offset: i64,
    /// The outcome, if known. Only manifests that ottla wrote record it.
    pub is_aborted: Option<bool>,
}

impl OpenTxn {
    /// Builds a replacement for the lost marker: a commit if known, and otherwise an abort.
    pub fn marker(
        &self,
        offset: i64,
        leader_epoch: i32,
        time_ms: i64,
    ) -> Result<Bytes, BatchError> {
        let marker = BatchBuilder::new(Compression::None)
            .base_offset(offset)
            .partition_leader_epoch(leader_epoch);
        let mut marker = marker
            .producer(self.producer_id, self.producer_epoch, NO_SEQUENCE)
            .transactional(true)
            .control(true);
        marker.append_control(
            time_ms,
            &ControlRecord::end_transaction(
                self.is_aborted == Some(false),
                self.coordinator_epoch.max(0),
            ),
        )?;
        marker.finish()
    }
}

impl History {
    /// Returns the newest segment, whose leader epochs define the surviving history.
    pub(crate) fn newest_segment(segments: &[SegmentMetadata]) -> Option<&SegmentMetadata> {
        segments.iter().max_by_key(|segment| {
            (
                epoch_at(&segment.leader_epochs, segment.end_offset),
                segment.end_offset,
                segment.event_timestamp_ms,
            )
        })
    }

    /// Classifies `all` segments by `newest`'s leader epochs. Returns `None` if those contradict
    /// it.
    pub(crate) fn new(
        newest: &SegmentMetadata,
        mut leader_epochs: Vec<(i32, i64)>,
        mut all: Vec<SegmentMetadata>,
    ) -> Option<History> {
        leader_epochs.retain(|(_, start)| *start <= newest.end_offset);
        let mut history = History {
            topic: newest.topic.clone(),
            topic_id: newest.topic_id,
            partition: newest.partition,
            leader_epochs,
            segments: Vec::new(),
            others: Vec::new(),
        };

        // Sort newest first, so that newer segments take precedence over overlapping older ones.
        all.sort_by_cached_key(|segment| {
            let offsets = history.offsets_of(segment);
            (
                Reverse(offsets.end),
                offsets.start,
                Reverse(segment.event_timestamp_ms),
            )
        });

        let mut covered_from = i64::MAX;
        for segment in all {
            let offsets = history.offsets_of(&segment);
            // A partly valid segment has no matching producer snapshot, so another must follow it.
            let is_usable = offsets.end > segment.end_offset || offsets.end >= covered_from;
            if !offsets.is_empty() && offsets.start < covered_from && is_usable {
                covered_from = offsets.start;
                history.segments.push(segment);
            } else {
                history.others.push(segment);
            }
        }

        history.segments.reverse();
        history.others.reverse();
        (history.end_offset() == newest.end_offset + 1).then_some(history)
    }

    /// Drops the records before `offset`. Returns `None` if no records remain.
    pub(crate) fn starting_at(mut self, offset: i64) -> Option<History> {
        if offset <= self.start_offset() {
            return Some(self);
        }
        let newest = self
            .segments
            .last()
            .filter(|last| offset <= last.end_offset)?
            .clone();
        // Drop the epochs before the one that contains `offset`, and let that one start there.
        self.leader_epochs.drain(
            ..self
                .leader_epochs
                .partition_point(|(_, start)| *start <= offset)
                .saturating_sub(1),
        );
        self.leader_epochs.first_mut()?.1 = offset;
        self.segments.append(&mut self.others);
        History::new(&newest, self.leader_epochs, self.segments)
    }

    /// Returns the segment's offset range that belongs to this history.
    pub fn offsets_of(&self, segment: &SegmentMetadata) -> Range<i64> {
        let ours = &self.leader_epochs;
        let theirs = &segment.leader_epochs;
        let start = ours
            .first()
            .into_iter()
            .chain(theirs.first())
            .map(|(_, start)| *start)
            .fold(segment.start_offset, i64::max);
        // The range ends at the first offset where the two disagree on the epoch. Only `start` and
        // the epoch boundaries need to be compared.
        let later = ours[ours.partition_point(|(_, offset)| *offset <= start)..]
            .iter()
            .take_while(|(_, offset)| *offset <= segment.end_offset);
        let borders = later
            .chain(theirs)
            .map(|(_, offset)| *offset)
            .chain([start]);
        let differing = borders.filter(|offset| {
            *offset >= start && epoch_at(ours, *offset) != epoch_at(theirs, *offset)
        });
        start..differing.fold(segment.end_offset + 1, i64::min)
    }

    pub fn start_offset(&self) -> i64 {
        self.segments
            .first()
            .map_or(0, |first| self.offsets_of(first).start)
    }

    /// Returns the offset after the last segment.
    pub fn end_offset(&self) -> i64 {
        self.segments.last().map_or(0, |last| last.end_offset + 1)
    }

    /// Returns the offset gaps that no segment covers.
    pub fn holes(&self) -> Vec<Range<i64>> {
        self.segments
            .windows(2)
            .map(|pair| self.offsets_between(&pair[0], &pair[1]))
            .filter(|hole| !hole.is_empty())
            .collect()
    }

    /// Splits the history into contiguous runs at its offset gaps.
    pub fn runs(&self) -> Vec<History> {
        let run = |segments: &[SegmentMetadata]| History {
            topic: self.topic.clone(),
            leader_epochs: self.leader_epochs.clone(),
            segments: segments.to_vec(),
            others: Vec::new(),
            ..*self
        };
        self.segments
            .chunk_by(|earlier, later| self.offsets_between(earlier, later).is_empty())
            .map(run)
            .collect()
    }

    fn offsets_between(&self, earlier: &SegmentMetadata, later: &SegmentMetadata) -> Range<i64> {
        self.offsets_of(earlier).end..self.offsets_of(later).start
    }
}

fn epoch_at(epochs: &[(i32, i64)], offset: i64) -> Option<i32> {
    epochs[..epochs.partition_point(|(_, start)| *start <= offset)]
        .last()
        .map(|(epoch, _)| *epoch)
}
