//! Decides which remote segments a replica can read, delete locally, expire and delete remotely.
//! See `docs/internals/steps/tiering.md` for differences from Kafka's `RemoteLogManager`.

use std::collections::BTreeSet;
use std::ops::Range;

use ottla_wire::common::uuid::Uuid;

use super::{SegmentEntry, SegmentList, epoch_offset_range};
use crate::records::Event;
use crate::records::SegmentState::{
    self, CopyFinished, CopyStarted, DeleteFinished, DeleteStarted,
};
use crate::segment::SegmentMetadata;

/// A partition's remote segments, interpreted against one replica's epochs and offsets.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaView<'a> {
    pub list: &'a SegmentList,
    /// Each epoch from the log start on, with its first offset.
    pub epochs: &'a [(i32, i64)],
    pub log_start_offset: i64,
    pub local_log_start_offset: i64,
    pub log_end_offset: i64,
    /// Finished segments to ignore, because they are missing from the store.
    pub without: &'a [Uuid],
}

/// The offsets of a finished segment that belong to a replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSpan {
    pub segment: SegmentMetadata,
    pub start_offset: i64,
    /// The inclusive end offset. It is below the segment's end if the rest has diverged.
    pub end_offset: i64,
}

/// `retention.ms` and `retention.bytes`. Negative means unlimited.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionResult {
    pub log_start_offset: i64,
    /// When the oldest retained segment will expire.
    pub next_ms: Option<i64>,
}

/// A remote segment that the log no longer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletableSegment {
    pub id: Uuid,
    pub end_offset: i64,
    pub size_bytes: u64,
    pub state: SegmentState,
}

/// A segment and its offset range that belongs to the replica's log.
type SegmentSlice<'a> = (&'a SegmentEntry, Range<i64>);

fn is_whole_segment((entry, offsets): &SegmentSlice<'_>) -> bool {
    offsets.end > entry.end_offset
}

fn overlap(a: &Range<i64>, b: &Range<i64>) -> bool {
    a.start.max(b.start) < a.end.min(b.end)
}

impl<'a> ReplicaView<'a> {
    /// Returns the segment's offsets that belong to this log. Two logs are identical up to the last
    /// offset that they have in the same leader epoch.
    fn shared_offsets(self, entry: &SegmentEntry) -> Option<Range<i64>> {
        let shared_end = |&(epoch, _): &(i32, i64)| {
            let theirs = entry.offsets_of(epoch)?;
            let ours = epoch_offset_range(self.epochs, epoch, self.log_end_offset)?;
            overlap(&theirs, &ours).then(|| theirs.end.min(ours.end))
        };
        let end = entry.with_epochs(|epochs| epochs.iter().rev().find_map(shared_end))?;
        Some(entry.start_offset.max(self.log_start_offset)..end)
            .filter(|offsets| !offsets.is_empty())
    }

    /// Returns the slice that contains `offset`, or else the next slice. Prefers whole segments.
    fn part(self, offset: i64) -> Option<SegmentSlice<'a>> {
        let offset = offset.max(self.log_start_offset);
        // Lower is better, and `(offset, false)` is the best: a whole segment that contains
        // `offset`.
        let rank = |part: &SegmentSlice<'_>| (part.1.start.max(offset), !is_whole_segment(part));
        let mut best: Option<SegmentSlice<'a>> = None;
        for entry in self
            .list
            .finished_segments_from(offset)
            .filter(|entry| !self.without.contains(&entry.id))
        {
            let Some(offsets) = self
                .shared_offsets(entry)
                .filter(|offsets| offsets.end > offset)
            else {
                continue;
            };
            let part = (entry, offsets);
            if rank(&part) == (offset, false) {
                return Some(part);
            }
            if best.as_ref().is_none_or(|best| rank(&part) < rank(best)) {
                best = Some(part);
            }
        }

        best
    }

    /// Returns the contiguous segment slices from `offset` up to the first gap.
    fn chain(self, offset: i64) -> impl Iterator<Item = SegmentSlice<'a>> {
        let mut next = offset.max(self.log_start_offset);
        std::iter::from_fn(move || {
            let part = self
                .part(next)
                .filter(|(_, offsets)| offsets.start <= next)?;
            next = part.1.end;
            Some(part)
        })
    }

    fn span_of(self, (entry, offsets): SegmentSlice<'_>) -> SegmentSpan {
        SegmentSpan {
            segment: self.list.metadata(entry),
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
        }
    }

    /// Returns the span that contains `offset`, or else the next span.
    pub fn span(self, offset: i64) -> Option<SegmentSpan> {
        self.part(offset).map(|part| self.span_of(part))
    }

    /// Returns the first span at or after `offset` for which `wanted(max_timestamp,
    /// txn_index_empty)` is true. If the search hits an offset that is missing from both tiers,
    /// fails with that offset.
    pub fn find_span(
        self,
        offset: i64,
        wanted: &mut dyn FnMut(i64, bool) -> bool,
    ) -> Result<Option<SegmentSpan>, i64> {
        let mut next = offset.max(self.log_start_offset);
        for part in self.chain(next) {
            if wanted(part.0.max_timestamp_ms, part.0.txn_index_empty) {
                return Ok(Some(self.span_of(part)));
            }
            next = part.1.end;
        }
        if next < self.local_log_start_offset {
            Err(next)
        } else {
            Ok(None)
        }
    }

    /// Returns the spans that cover `offsets`, or `None` if any offset is not uploaded.
    pub fn spans_covering(self, offsets: Range<i64>) -> Option<Vec<SegmentSpan>> {
        let mut next = offsets.start.max(self.log_start_offset);
        let mut spans = Vec::new();
        let mut chain = self.chain(next);
        while next < offsets.end {
            let part = chain.next()?;
            next = part.1.end;
            spans.push(self.span_of(part));
        }
        Some(spans)
    }

    /// Returns the offset up to which everything on the disk is uploaded, or -1. It is the end of a
    /// whole segment if possible, because a new replica can begin only there.
    pub fn highest_remote_offset(self) -> i64 {
        let first = self.local_log_start_offset.max(self.log_start_offset);
        let end_without_whole_segment = || {
            let listed_end = self
                .list
                .finished_segments_from(0)
                .next_back()
                .map(|entry| entry.end_offset + 1);
            listed_end
                .max(self.list.deleted.last().map(|range| range.end))
                .map_or(0, |end| end.min(first))
        };
        self.chain(first)
            .filter(is_whole_segment)
            .last()
            .map_or_else(end_without_whole_segment, |(_, offsets)| offsets.end)
            - 1
    }

    /// Returns the offset ranges that are missing from both local and remote storage.
    pub fn holes(self) -> Vec<Range<i64>> {
        let mut next = self.log_start_offset;
        let end = self.local_log_start_offset;
        let mut holes = Vec::new();
        while next < end {
            let offsets = self.part(next).map_or(end..end, |(_, offsets)| offsets);
            if offsets.start > next {
                holes.push(next..offsets.start.min(end));
            }
            next = offsets.end;
        }
        holes
    }

    fn fills_gap(self, entry: &SegmentEntry, holes: &[Range<i64>]) -> bool {
        self.shared_offsets(entry)
            .is_some_and(|offsets| holes.iter().any(|hole| overlap(hole, &offsets)))
    }

    /// Returns the events that register the stored segments which fill a hole.
    pub fn repair_events(self, stored: &[SegmentMetadata]) -> Vec<Event> {
        let holes = self.holes();
        let mut events = Vec::new();
        for segment in stored.iter().filter(|segment| {
            SegmentEntry::new(segment, CopyFinished)
                .is_some_and(|entry| self.fills_gap(&entry, &holes))
        }) {
            let states: &[SegmentState] = match self.list.state(segment.id) {
                Some(DeleteStarted) => &[DeleteFinished, CopyStarted, CopyFinished],
                Some(_) => &[CopyFinished],
                None => &[CopyStarted, CopyFinished],
            };
            events.extend(states.iter().map(|&state| Event::new(segment, state)));
        }

        let mut repaired = self.list.clone();
        events.iter().for_each(|event| repaired.apply(event));

        if !(ReplicaView {
            list: &repaired,
            ..self
        })
        .holes()
        .is_empty()
        {
            // A deletion has gone too far to undo, and its remains would hide the log start.
            events.retain(|event| self.list.state(event.segment.id) != Some(DeleteStarted));
        }

        events
    }

    /// Returns a higher log start offset set by an earlier leader, if the list records the deletion
    /// of the segments before it. Segments that are merely absent are not evidence.
    pub fn proven_log_start_offset(self) -> Option<i64> {
        let hole = self
            .holes()
            .into_iter()
            .next()
            .filter(|hole| hole.start == self.log_start_offset)?;
        self.list
            .deleted
            .iter()
            .find(|deleted| deleted.contains(&hole.start))
            .map(|deleted| deleted.end.min(hole.end))
    }

    /// Returns the log start offset and last remote segment from which an empty log resumes as
    /// leader in `leader_epoch`, or `None` if remote storage has nothing newer. `stored` lists
    /// complete segments in the bucket that the metadata may have lost.
    pub fn resume_point_for_empty_log(
        self,
        leader_epoch: i32,
        stored: &[SegmentMetadata],
    ) -> Option<(i64, SegmentMetadata)> {
        let list = self.list.with_stored_segments(stored);
        let earlier = || {
            list.finished_segments_from(0)
                .filter(|entry| entry.last_epoch < leader_epoch)
        };
        // Ties go to the newest upload.
        let last = earlier()
            .rev()
            .max_by_key(|entry| (entry.last_epoch, entry.end_offset))
            .filter(|last| !self.is_below_log_start(last))?;
        let start = earlier().map(|entry| entry.start_offset).min()?;
        Some((start.max(self.log_start_offset), list.metadata(last)))
    }

    /// Applies retention to both tiers. `local` has the base offset and size of each local segment.
    pub fn expiry(
        self,
        retention: Retention,
        local: &[(i64, u64)],
        now_ms: i64,
    ) -> RetentionResult {
        let parts: Vec<SegmentSlice<'_>> = self.chain(self.log_start_offset).collect();
        let mut expiry = RetentionResult {
            log_start_offset: self.log_start_offset,
            next_ms: None,
        };
        let over_size_count = u64::try_from(retention.bytes)
            .map_or(0, |limit| count_over_size_limit(&parts, local, limit));
        for (at, (entry, offsets)) in parts.iter().enumerate() {
            let kept_until_ms = entry
                .max_timestamp_ms
                .checked_add(retention.ms)
                .filter(|_| retention.ms >= 0);
            if at >= over_size_count && kept_until_ms.is_none_or(|last_ms| now_ms <= last_ms) {
                expiry.next_ms = kept_until_ms.and_then(|last_ms| last_ms.checked_add(1));
                break;
            }
            expiry.log_start_offset = offsets.end;
        }
        expiry
    }

    /// Returns the first offset that `retention` keeps. Unlike expiry, this passes a hole if the
    /// segment after it has expired.
    pub fn first_retained_offset(
        self,
        retention: Retention,
        local: &[(i64, u64)],
        now_ms: i64,
    ) -> i64 {
        let expire_from = |log_start_offset: i64| {
            ReplicaView {
                log_start_offset,
                ..self
            }
            .expiry(retention, local, now_ms)
            .log_start_offset
        };
        let past_hole = self
            .holes()
            .into_iter()
            .rev()
            .find_map(|hole| Some(expire_from(hole.end)).filter(|&offset| offset > hole.end));
        past_hole.unwrap_or_else(|| expire_from(self.log_start_offset))
    }

    /// Returns whether the log start has passed a segment. Diverged segments stay until then too,
    /// because another unclean election may revive their history.
    fn is_below_log_start(self, entry: &SegmentEntry) -> bool {
        let precedes = |&(epoch, offset): &(i32, i64)| {
            offset <= self.log_start_offset && entry.last_epoch < epoch
        };
        entry.end_offset < self.log_start_offset || self.epochs.first().is_some_and(precedes)
    }

    /// Returns the uploaded segments that make `segment` redundant (empty if it is below the log
    /// start offset), or `None` if it has records that no other segment has.
    pub fn replacements(self, segment: &SegmentMetadata) -> Option<Vec<SegmentSpan>> {
        let entry = SegmentEntry::new(segment, CopyFinished)?;
        // A log start offset of 0 is no evidence of deletion: the log may not know of remote data.
        if self.is_below_log_start(&entry) && self.log_start_offset > 0 {
            return Some(Vec::new());
        }
        self.spans_covering(
            self.shared_offsets(&entry)
                .filter(|offsets| offsets.end > entry.end_offset)?,
        )
    }

    /// Returns the finished segments that are not `in_store`, but that reads prefer to an
    /// overlapping segment which is.
    pub fn absent_duplicates(self, in_store: &BTreeSet<Uuid>) -> Vec<SegmentMetadata> {
        let mut first_stored_offset = i64::MAX;
        let mut absent = Vec::new();

        // Reads take the first segment in this order that contains their offset.
        let finished = self.list.finished_segments_from(self.log_start_offset);
        for entry in finished.rev() {
            if in_store.contains(&entry.id) {
                first_stored_offset = first_stored_offset.min(entry.start_offset);
            } else if first_stored_offset <= entry.end_offset && !self.without.contains(&entry.id) {
                absent.push(self.list.metadata(entry));
            }
        }

        absent
    }

    /// Returns the events that re-register a diverged segment, so that it expires normally. Its
    /// leader epochs have ended, so it can never become part of this log.
    pub fn re_register_events(self, leader_epoch: i32, segment: &SegmentMetadata) -> Vec<Event> {
        let is_foreign = |entry: SegmentEntry| {
            entry.last_epoch < leader_epoch
                && !self.is_below_log_start(&entry)
                && self.shared_offsets(&entry).is_none()
        };
        if !SegmentEntry::new(segment, CopyFinished).is_some_and(is_foreign) {
            return Vec::new();
        }
        vec![
            Event::new(segment, CopyStarted),
            Event::new(segment, CopyFinished),
        ]
    }

    /// Returns the segments that the leader of `leader_epoch` may delete, oldest first.
    pub fn garbage(self, leader_epoch: i32, is_tiered: bool) -> Vec<DeletableSegment> {
        let holes = self.holes();
        let is_needless = |entry: &SegmentEntry| match entry.state {
            CopyFinished => false,
            // A former leader may still finish this upload, and followers would then rely on it.
            CopyStarted => self
                .shared_offsets(entry)
                .is_none_or(|offsets| self.spans_covering(offsets).is_some()),
            DeleteStarted | DeleteFinished => !self.fills_gap(entry, &holes),
        };

        let is_switched_off = !is_tiered && self.log_start_offset >= self.local_log_start_offset;
        let known = self
            .list
            .entries
            .iter()
            .filter(|entry| entry.last_epoch <= leader_epoch);

        known
            .filter(|entry| is_switched_off || self.is_below_log_start(entry) || is_needless(entry))
            .map(|entry| DeletableSegment {
                id: entry.id,
                end_offset: entry.end_offset,
                size_bytes: entry.size_bytes.into(),
                state: entry.state,
            })
            .collect()
    }
}

/// Returns how many slices can be deleted while retaining at least `limit` bytes. Only
/// non-overlapping segments are counted, because the size of an overlap is unknown.
fn count_over_size_limit(parts: &[SegmentSlice<'_>], local: &[(i64, u64)], limit: u64) -> usize {
    let mut kept_bytes = 0;
    let mut counted_from = i64::MAX;
    let mut local = local.iter().rev().peekable();
    let mut remote = parts.iter().rev().peekable();
    // Go from newest to oldest, and add up the segments that would remain if the slice at `at` and
    // all older ones were deleted.
    for (at, (_, offsets)) in parts.iter().enumerate().rev() {
        while let Some(&(base_offset, size_bytes)) =
            local.next_if(|segment| segment.0 >= offsets.end)
        {
            kept_bytes += size_bytes;
            counted_from = base_offset;
        }
        while let Some(part) = remote.next_if(|part| part.0.start_offset >= offsets.end) {
            if local.peek().is_none() && is_whole_segment(part) && part.1.end <= counted_from {
                kept_bytes += u64::from(part.0.size_bytes);
                counted_from = part.0.start_offset;
            }
        }
        if kept_bytes >= limit {
            return at + 1;
        }
    }

    0
}
