//! Finds, records and overwrites a segment's corrupt ranges; see [`crate::storage::damage`].
//!
//! Readers hold no lock, so a concurrent truncation can look like corruption. A *survey* confirms
//! it by rereading the bytes under a lock that excludes truncation.
//!
//! Lock order: the corrupt range list, then the segment's `inner`.

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::Segment;
use super::walk::{
    BatchWalker, Boundary, GAP_CHECK_BYTES, find_next_valid_boundary, find_trailing_batches,
};
use crate::storage::damage::{self, Damage, TaintedState};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::scan::ReadWindow;

const SURVEY_READ_BYTES: u64 = 16 << 10;

/// The known corrupt ranges of a segment, sorted by position.
#[derive(Default)]
pub(super) struct KnownDamage {
    /// Lets reads of an intact segment skip the lock.
    is_present: AtomicBool,
    list: Mutex<Vec<Damage>>,
}

impl KnownDamage {
    pub(super) fn is_present(&self) -> bool {
        self.is_present.load(Ordering::Acquire)
    }

    pub(super) fn list(&self) -> MutexGuard<'_, Vec<Damage>> {
        self.list.lock()
    }

    /// Removes the ranges that match `is_removed` from the locked `list`.
    pub(super) fn forget(&self, list: &mut Vec<Damage>, is_removed: impl Fn(&Damage) -> bool) {
        list.retain(|damage| !is_removed(damage));
        self.is_present.store(!list.is_empty(), Ordering::Release);
    }
}

pub(super) fn start_boundary(damage: &Damage) -> Boundary {
    Boundary {
        position: damage.bytes.start,
        offset: damage.offsets.start,
    }
}

pub(super) fn end_boundary(damage: &Damage) -> Boundary {
    Boundary {
        position: damage.bytes.end,
        offset: damage.offsets.end,
    }
}

impl Segment {
    pub(in crate::storage) fn start(&self) -> Boundary {
        Boundary {
            position: 0,
            offset: self.base_offset,
        }
    }

    pub(in crate::storage) fn end(&self) -> Boundary {
        let inner = self.inner();
        Boundary {
            position: self.size_bytes(),
            offset: inner.end_offset,
        }
    }

    /// Sets the exclusive end offset: the next segment's base offset or the log end offset.
    pub(in crate::storage) fn set_end_offset(&self, end_offset: i64) {
        self.inner().end_offset = end_offset;
    }

    pub(in crate::storage) fn damage(&self) -> Vec<Damage> {
        if self.damage.is_present() {
            self.damage.list().clone()
        } else {
            Vec::new()
        }
    }

    /// Returns the first known corrupt range that ends after `position`.
    pub(in crate::storage) fn damage_from(&self, position: u64) -> Option<Damage> {
        self.damage()
            .into_iter()
            .find(|damage| damage.bytes.end > position || damage.bytes.start == position)
    }

    /// Records that state was rebuilt without the corrupt batches from `position` on.
    pub(in crate::storage) fn mark_tainted(&self, position: u64, taints: TaintedState) {
        for damage in self
            .damage
            .list()
            .iter_mut()
            .filter(|damage| damage.bytes.start >= position)
        {
            damage.taints = damage.taints.max(taints);
        }
    }

    /// Verifies the batch at `from` and those that end at or before byte `until`. Returns the
    /// boundary after them, or where damage begins.
    pub(in crate::storage) fn verify(
        &self,
        from: Boundary,
        until: u64,
    ) -> Result<Boundary, StorageError> {
        let file = self.file()?;
        let end = self.end();
        let mut window = self.window(&file, end.position, until.saturating_sub(from.position));
        let stop = self
            .damage_from(from.position)
            .map_or(end, |damage| start_boundary(&damage));
        let mut walk = BatchWalker::new(&mut window, from, stop);
        let outcome = walk.verify(until)?;
        if walk.has_seen_empty_batch {
            self.has_empty_batches.store(true, Ordering::Relaxed);
        }

        let fault = match outcome {
            Ok(verified) if !walk.first_unverified || from.position == 0 => {
                return self.check_for_missing_tail(verified, end);
            }
            // A gap follows the first batch, whose offsets only the earlier batches can confirm.
            Ok(verified) => {
                if self.is_damaged() || !self.follows_earlier_batches(&file, from, end)? {
                    self.survey(from.offset, from.position + 1)?;
                }
                let damage = self
                    .damage_from(from.position)
                    .filter(|damage| damage.bytes.start < verified.position);
                return match damage {
                    Some(damage) => Ok(start_boundary(&damage)),
                    None => self.check_for_missing_tail(verified, end),
                };
            }
            Err(fault) => fault,
        };

        // Confirm the fault with a survey, which records it.
        let reached = walk.at.position;
        self.survey(from.offset, reached + 1)?;
        if self
            .damage_from(from.position)
            .is_none_or(|damage| damage.bytes.start > reached)
        {
            // The offset may come from a corrupt header, so rescan from the start.
            self.survey(self.base_offset, reached + 1)?;
        }

        // Finding no corruption means a concurrent truncation or a wrong `from` boundary.
        Ok(self
            .damage_from(from.position)
            .map_or(fault.at, |damage| start_boundary(&damage)))
    }

    /// Returns whether the headers from a confirmed boundary up to the one at `to` are in order.
    /// Most reads of a compacted segment ask this, so it does not take the lock of a survey.
    fn follows_earlier_batches(
        &self,
        file: &File,
        to: Boundary,
        end: Boundary,
    ) -> Result<bool, StorageError> {
        let mut window = self.window(file, end.position, SURVEY_READ_BYTES);
        let from = self.confirmed_boundary(&mut window, self.start(), to.offset, end)?;

        let mut walk = BatchWalker::new(&mut window, from, end);
        while walk.at.position < to.position && walk.step(0)?.is_ok() {}
        Ok(walk.at.position == to.position && walk.step(0)?.is_ok())
    }

    /// Like [`Segment::verify`], but uses direct I/O and skips corruption. Returns the resume
    /// point.
    pub(in crate::storage) fn scrub(
        &self,
        from: Boundary,
        until: u64,
    ) -> Result<Boundary, StorageError> {
        let path = self.file.current_path();
        let end = self.end();

        let next_damage = self.damage_from(from.position);
        if let Some(damage) = next_damage
            .as_ref()
            .filter(|damage| damage.bytes.start <= from.position)
        {
            return Ok(end_boundary(damage));
        }

        let verify_on_disk = |file: File| {
            let mut window = ReadWindow::uncached(&file, &path, end.position);
            let stop = next_damage.as_ref().map_or(end, start_boundary);
            BatchWalker::new(&mut window, from, stop).verify(until)
        };

        // Direct reads may be unsupported. The ordinary read below reports real errors.
        let on_disk =
            fs::uncached::open(&path).and_then(|file| file.map(verify_on_disk).transpose());
        let fault = match on_disk {
            Ok(Some(Ok(verified))) => return self.check_for_missing_tail(verified, end),
            Ok(Some(Err(fault))) => Some(fault),
            Ok(None) | Err(_) => None,
        };
        let verified = self.verify(from, until)?;

        // If only the direct read found a fault, the page cache still has the intact bytes.
        if let Some(fault) = fault.filter(|fault| fault.at.position < verified.position) {
            let path = path.display();
            let position = fault.at.position;
            let problem = fault.problem;
            if fault.is_unreadable {
                damage::report_damage(
                    self.path(),
                    position,
                    format_args!("({problem}); writing it again from memory"),
                );
            } else {
                tracing::warn!(
                    "{path} is corrupt on disk at byte {position} ({problem}); writing it again \
                     from memory"
                );
            }
            self.rewrite_from_page_cache(position..verified.position)?;
        }

        Ok(self
            .damage_from(verified.position)
            .filter(|damage| damage.bytes.start <= verified.position)
            .map_or(verified, |damage| end_boundary(&damage)))
    }

    fn rewrite_from_page_cache(&self, bytes: Range<u64>) -> Result<(), StorageError> {
        {
            // This lock keeps a truncation from running between the read and the write.
            let _known = self.damage.list();
            let file = self.file()?;
            let len = bytes.end.min(self.size_bytes()).saturating_sub(bytes.start);
            let mut content = vec![0; len as usize];
            let read = fs::read_at(&file, self.path(), &mut content, bytes.start)?;
            fs::write_at(&file, self.path(), &content[..read], bytes.start)?;
        }
        self.flush_records()
    }

    /// Verifies the batches from just before `offset` to byte `until`, and records any corruption.
    #[cold]
    pub(in crate::storage) fn survey(&self, offset: i64, until: u64) -> Result<(), StorageError> {
        let mut known = self.damage.list();
        let end = self.end();
        if end.position == 0 {
            return Ok(());
        }

        let file = self.file()?;
        let mut window = self.window(&file, end.position, SURVEY_READ_BYTES);
        let floor = known
            .iter()
            .rfind(|damage| damage.offsets.start <= offset)
            .map_or(self.start(), end_boundary);
        let mut at = self.confirmed_boundary(&mut window, floor, offset, end)?;

        while at.position < until.min(end.position) {
            // Verify up to the next known corrupt range, and then skip it.
            let next = known.partition_point(|damage| damage.bytes.start < at.position);
            let stop = known.get(next).map_or(end, start_boundary);
            if stop.position == at.position {
                at = known.get(next).map_or(end, end_boundary);
                continue;
            }

            let mut walk = BatchWalker::new(&mut window, at, stop);
            let fault = match walk.verify(until)? {
                Ok(verified) => {
                    at = verified;
                    continue;
                }
                Err(fault) => fault,
            };

            let is_indexed = |offset, position| {
                Ok(self.inner().offset_index.lookup(offset)? == (offset, position))
            };
            let gap = walk.gap.unwrap_or(fault.at);
            at = find_next_valid_boundary(
                &mut window,
                Boundary {
                    offset: gap.offset,
                    ..fault.at
                },
                stop,
                is_indexed,
            )?;

            // If no offsets remain for these bytes, the batches after the gap are misplaced.
            let damage_start = if at.offset <= fault.at.offset {
                gap
            } else {
                fault.at
            };
            self.add_damage(&mut known, damage_start..at, fault.problem);
        }

        let is_end_intact = at.position == end.position
            && known
                .last()
                .is_none_or(|damage| damage.bytes.end < end.position);
        if is_end_intact && self.lacks_latest_timestamp(at.offset)? {
            self.record_missing_tail(&mut known, at..end);
        }

        Ok(())
    }

    /// Narrows the corrupt range at the end of an unclosed log, and excludes its padding. A normal
    /// survey reports trailing batches as corrupt if they are unindexed and followed by more bytes.
    pub(in crate::storage) fn survey_unclosed_end(&self) -> Result<(), StorageError> {
        let mut known = self.damage.list();
        let end = self.end();
        let Some(last) = known
            .last()
            .filter(|damage| damage.bytes.end == end.position && !damage.bytes.is_empty())
            .cloned()
        else {
            return Ok(());
        };

        let file = self.file()?;
        let mut window = self.window(&file, end.position, u64::MAX);
        let mut ahead = self.window(&file, end.position, 0);
        let Some((intact, is_padded)) =
            find_trailing_batches(&mut window, &mut ahead, start_boundary(&last), end)?
        else {
            return Ok(());
        };

        self.damage.forget(&mut known, |damage| *damage == last);
        if last.bytes.start < intact.start.position {
            self.add_damage(
                &mut known,
                start_boundary(&last)..intact.start,
                last.problem,
            );
        }

        if is_padded {
            self.size.store(intact.end.position, Ordering::Release);
        } else {
            self.add_damage(
                &mut known,
                intact.end..end,
                "the last batch is incomplete".to_owned(),
            );
        }

        Ok(())
    }

    fn record_missing_tail(&self, known: &mut Vec<Damage>, between: Range<Boundary>) {
        self.add_damage(
            known,
            between,
            "the file is shorter than its index says".to_owned(),
        );
        // An empty byte range cannot be repaired in place.
        if let Some(damage) = known.last_mut() {
            damage.taints = TaintedState::State;
        }
    }

    /// Records that the offsets from `offset` up to the next segment are lost.
    pub(in crate::storage) fn record_hole(&self, offset: i64) {
        let mut known = self.damage.list();
        let end = self.end();
        self.add_damage(
            &mut known,
            Boundary { offset, ..end }..end,
            damage::MISSING_SEGMENT.to_owned(),
        );
        if let Some(damage) = known.last_mut() {
            damage.taints = TaintedState::State;
        }
    }

    pub(in crate::storage) fn forget_holes(&self) {
        self.damage.forget(&mut self.damage.list(), Damage::is_hole);
    }

    pub(super) fn add_damage(
        &self,
        known: &mut Vec<Damage>,
        between: Range<Boundary>,
        problem: String,
    ) {
        let damage = Damage {
            path: self.file.current_path(),
            bytes: between.start.position..between.end.position,
            offsets: between.start.offset..between.end.offset.max(between.start.offset),
            problem,
            segment_base_offset: self.base_offset,
            taints: TaintedState::Nothing,
        };
        let index = known.partition_point(|other| other.bytes.start < damage.bytes.start);
        known.insert(index, damage.clone());
        self.damage.is_present.store(true, Ordering::Release);
        damage.announce();
    }

    /// Returns the latest boundary at or below `offset` on which the index and the batches agree,
    /// or `floor`.
    fn confirmed_boundary(
        &self,
        window: &mut ReadWindow<'_>,
        floor: Boundary,
        offset: i64,
        end: Boundary,
    ) -> Result<Boundary, StorageError> {
        let mut below = offset;
        let mut nearest = None;
        loop {
            let (last_offset, position) =
                self.inner().offset_index.lookup(below.saturating_sub(1))?;
            if position <= floor.position || last_offset >= below {
                return Ok(floor);
            }

            // Before Kafka 4.0 an entry could have the position of the first of several batches.
            // Misplaced batches look the same, so such an entry counts only at a distance.
            let is_distant = position + GAP_CHECK_BYTES <= *nearest.get_or_insert(position);
            let mut walk = BatchWalker::new(
                window,
                Boundary {
                    position,
                    offset: floor.offset,
                },
                end,
            );

            // Walk to the batch that the entry names. It must end exactly at the entry's offset.
            while walk.at.position < end.position
                && walk.at.offset <= last_offset
                && (is_distant || walk.at.position == position)
            {
                if walk.step(u64::MAX)?.is_err() {
                    break;
                }
            }
            if walk.at.position > position && walk.at.offset == last_offset + 1 {
                return Ok(walk.at);
            }
            below = last_offset;
        }
    }

    /// Returns whether the file ends at a batch boundary but its indexes refer to later batches.
    pub(in crate::storage) fn lacks_last_batches(&self) -> Result<bool, StorageError> {
        let (next_offset, position) = self.read_end()?;
        Ok(position == self.size_bytes()
            && (self.is_shorter_than_index()? || self.lacks_latest_timestamp(next_offset)?))
    }

    /// Returns whether the last time index entry refers to a lost batch at or after `next_offset`.
    /// If an existing batch has that timestamp, the entry itself is considered corrupt instead.
    fn lacks_latest_timestamp(&self, next_offset: i64) -> Result<bool, StorageError> {
        let last = self.inner().time_index.last()?;
        let is_beyond =
            last.timestamp > 0 && (next_offset..self.end().offset).contains(&last.offset);
        Ok(is_beyond && self.scan_all_timestamps()?.timestamp < last.timestamp)
    }

    /// Checks for lost batches if the file ends before the expected end offset, although compaction
    /// usually explains that gap. Returns `verified`.
    fn check_for_missing_tail(
        &self,
        verified: Boundary,
        end: Boundary,
    ) -> Result<Boundary, StorageError> {
        let is_short = verified.position == end.position && verified.offset < end.offset;
        let is_indexed = is_short && self.inner().time_index.last()?.offset >= verified.offset;
        if is_indexed {
            self.survey(verified.offset, u64::MAX)?;
        }
        Ok(verified)
    }

    fn is_shorter_than_index(&self) -> Result<bool, StorageError> {
        match self.size_bytes() {
            0 => self.has_index_entry(),
            size => Ok(self.inner().offset_index.last()?.1 >= size),
        }
    }

    /// Scans a segment with mismatched indexes for lost records, which a rebuild would hide.
    pub(in crate::storage) fn has_lost_records(&self) -> Result<bool, StorageError> {
        let end = self.end();
        if end.position > 0 {
            let file = self.file()?;
            fs::empty_if_unreadable(|| self.reject_old_messages(&file, end.position))?;
        }

        self.survey(self.base_offset, u64::MAX)?;
        let (indexed_offset, _) = self.inner().offset_index.last()?;
        let is_short = self.is_shorter_than_index()?;

        let mut known = self.damage.list();
        let is_end_intact = known
            .last()
            .is_none_or(|damage| damage.bytes.end < end.position);
        if is_short && is_end_intact {
            let (offset, position) = self.read_end()?;
            if position == end.position && (offset..end.offset).contains(&indexed_offset) {
                self.record_missing_tail(&mut known, Boundary { position, offset }..end);
            }
        }

        Ok(known.iter().any(|damage| !damage.offsets.is_empty()))
    }

    /// Overwrites a corrupt range with `batches` of the same length, without syncing. Returns false
    /// if the range is no longer marked as corrupt.
    pub(in crate::storage) fn overwrite(
        &self,
        damage: &Damage,
        batches: &[u8],
    ) -> Result<bool, StorageError> {
        let mut known = self.damage.list();
        if !known.contains(damage) {
            return Ok(false);
        }
        fs::write_at(&*self.file()?, self.path(), batches, damage.bytes.start)?;
        self.damage.forget(&mut known, |other| other == damage);
        Ok(true)
    }
}
