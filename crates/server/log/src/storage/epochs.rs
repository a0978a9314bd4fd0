//! Which leader epoch wrote which offsets (KIP-101, KIP-320). Source: `LeaderEpochFileCache`.
//!
//! Invariant: epochs and start offsets both increase strictly from entry to entry.
//! Invariant: an epoch is durable before the recovery point passes its first record. Until then,
//! recovery reads it from the batches, so an append need not wait for the file.
//! Invariant: no record is written while the file may give it a later epoch, because recovery only
//! adds epochs ([`LeaderEpochs::has_entry_after`]).
//!
//! Truncated entries may reappear after a crash, so loading removes them again. An entry that
//! starts at the log end is removed from the file only after the next append. Apache Kafka writes
//! such an entry for every idle partition it leads, so eager removal would rewrite many files at
//! startup.

use std::path::{Path, PathBuf};

use super::errors::StorageError;
use super::{checkpoint, fs};

/// The content of `leader-epoch-checkpoint`.
#[derive(Clone, Debug)]
pub(super) struct LeaderEpochs {
    path: PathBuf,
    /// `(epoch, start offset)`.
    entries: Vec<(i32, i64)>,
    /// Whether the checkpoint file must be rewritten. A new epoch without records does not count.
    pub(super) is_unwritten: bool,
    /// The last entry in the file.
    stored: Option<(i32, i64)>,
}

impl LeaderEpochs {
    /// Returns the epochs of a log that has no file yet.
    pub(super) fn new(dir: &Path) -> LeaderEpochs {
        LeaderEpochs {
            entries: Vec::new(),
            path: dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT),
            is_unwritten: false,
            stored: None,
        }
    }

    pub(super) fn load(dir: &Path) -> Result<LeaderEpochs, StorageError> {
        let mut epochs = LeaderEpochs::new(dir);
        for (epoch, start_offset) in checkpoint::read_epochs(&epochs.path)? {
            epochs.insert(epoch, start_offset);
        }
        epochs.stored = epochs.latest();
        Ok(epochs)
    }

    pub(super) fn without_entries(&self) -> LeaderEpochs {
        LeaderEpochs {
            path: self.path.clone(),
            entries: Vec::new(),
            is_unwritten: false,
            stored: None,
        }
    }

    /// Prepends the entries of `earlier` that start before this cache's first entry.
    pub(super) fn prepend(&mut self, mut earlier: LeaderEpochs) {
        earlier.remove_epochs_from(self.earliest().map_or(i64::MAX, |(_, start)| start));
        if !earlier.entries.is_empty() {
            let later = std::mem::replace(&mut self.entries, earlier.entries);
            for (epoch, start_offset) in later {
                self.insert(epoch, start_offset);
            }
            self.is_unwritten = true;
        }
    }

    pub(super) fn latest(&self) -> Option<(i32, i64)> {
        self.entries.last().copied()
    }

    pub(super) fn earliest(&self) -> Option<(i32, i64)> {
        self.entries.first().copied()
    }

    /// Returns the entries that begin before `offset`.
    pub(super) fn before(&self, offset: i64) -> Vec<(i32, i64)> {
        self.entries
            .iter()
            .copied()
            .take_while(|&(_, start)| start < offset)
            .collect()
    }

    /// Replaces the entries in memory. The file is rewritten only if `entries` is not empty.
    pub(super) fn replace(&mut self, entries: &[(i32, i64)]) {
        self.entries.clear();
        self.is_unwritten = !entries.is_empty();
        for &(epoch, start_offset) in entries {
            self.insert(epoch, start_offset);
        }
    }

    pub(super) fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    /// Adds an entry in memory, unless `epoch` is the current one. Returns whether it was new.
    pub(super) fn insert(&mut self, epoch: i32, start_offset: i64) -> bool {
        let is_current = |(latest, start)| epoch == latest && start_offset >= start;
        if epoch < 0 || start_offset < 0 || self.latest().is_some_and(is_current) {
            return false;
        }

        // Remove the entries that would break the order.
        while let Some((last, last_start)) = self.latest()
            && (last >= epoch || last_start >= start_offset)
        {
            self.entries.pop();
        }
        self.entries.push((epoch, start_offset));
        true
    }

    /// Records the epoch of a batch at `start_offset`. Returns whether the file lacks that epoch.
    pub(super) fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        let was_inserted = self.insert(epoch, start_offset);
        let stored_epoch = self.stored.map(|(epoch, _)| epoch);
        let is_new = was_inserted || stored_epoch != self.latest().map(|(epoch, _)| epoch);
        self.is_unwritten |= is_new;
        is_new
    }

    /// Returns whether the file has, or may be getting, an entry that recovery would wrongly apply
    /// to a batch of `epoch` at `offset`.
    pub(super) fn has_entry_after(&self, epoch: i32, offset: i64) -> bool {
        self.stored.max(self.latest()) > Some((epoch, offset))
    }

    /// Like [`LeaderEpochs::assign`], but ignores non-increasing epochs. Used when scanning
    /// batches.
    pub(super) fn assign_if_later(&mut self, epoch: i32, start_offset: i64) {
        if self.latest().is_none_or(|(latest, _)| epoch > latest) {
            self.assign(epoch, start_offset);
        }
    }

    /// Returns the checkpoint's path and content.
    pub(super) fn checkpoint(&self) -> (PathBuf, Vec<u8>) {
        let text = checkpoint::epochs_text(&self.entries);
        (self.path.clone(), text.into_bytes())
    }

    /// Notes that the file holds the entries of `copy`, which was taken before the write.
    pub(super) fn written(&mut self, copy: &LeaderEpochs) {
        self.stored = copy.latest();
        self.is_unwritten = self.entries != copy.entries;
    }

    /// Returns the epoch of an offset, or None if the offset lies before the first entry.
    pub(super) fn epoch_of(&self, offset: i64) -> Option<i32> {
        let after = self.entries.partition_point(|&(_, start)| start <= offset);
        self.entries[..after].last().map(|&(epoch, _)| epoch)
    }

    /// Returns the largest epoch not above `epoch` and its end offset, or None if `epoch` is
    /// negative or above all known ones.
    pub(super) fn end_offset_for(&self, epoch: i32, log_end_offset: i64) -> Option<(i32, i64)> {
        let (latest, _) = self.latest()?;
        if epoch < 0 || epoch > latest {
            return None;
        }
        if epoch == latest {
            return Some((epoch, log_end_offset));
        }

        let higher = self.entries.partition_point(|&(known, _)| known <= epoch);
        let (_, end) = self.entries[higher];
        // A request for an epoch before all known ones gets its own epoch back, so that the
        // follower truncates to the start of this log.
        let floor_epoch = self.entries[..higher]
            .last()
            .map_or(epoch, |&(known, _)| known);
        Some((floor_epoch, end))
    }

    /// Removes the epochs that begin at or after `end_offset`. Returns whether the file has any.
    pub(super) fn truncate_from_end(&mut self, end_offset: i64) -> bool {
        self.remove_epochs_from(end_offset);
        let is_stored = self.stored.is_some_and(|(_, start)| start >= end_offset);
        self.is_unwritten |= is_stored;
        is_stored
    }

    /// As [`LeaderEpochs::truncate_from_end`], for a log that is being loaded and ends at
    /// `log_end_offset`.
    pub(super) fn truncate_on_load(&mut self, log_end_offset: i64) {
        self.is_unwritten |= self
            .latest()
            .is_some_and(|(_, start)| start > log_end_offset);
        self.remove_epochs_from(log_end_offset);
    }

    fn remove_epochs_from(&mut self, end_offset: i64) {
        self.entries.retain(|&(_, start)| start < end_offset);
    }

    /// Removes the epochs that end before `start_offset`. The epoch that contains it then begins
    /// there.
    pub(super) fn truncate_from_start(&mut self, start_offset: i64) {
        let begun = self
            .entries
            .partition_point(|&(_, start)| start <= start_offset);
        if begun == 0 || (begun == 1 && self.entries[0].1 == start_offset) {
            return;
        }
        self.entries.drain(..begun - 1);
        self.entries[0].1 = start_offset;
        self.is_unwritten = true;
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.is_unwritten = true;
    }

    /// Writes the checkpoint if it is outdated. Only for a log that is being loaded.
    pub(super) fn write_if_dirty(&mut self) -> Result<(), StorageError> {
        if self.is_unwritten {
            let (path, content) = self.checkpoint();
            fs::write_atomically(&path, &content)?;
            self.written(&self.clone());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> (tempfile::TempDir, LeaderEpochs) {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut epochs = LeaderEpochs::load(dir.path()).expect("loaded");
        for &(epoch, start) in entries {
            epochs.assign(epoch, start);
        }
        (dir, epochs)
    }

    #[test]
    fn end_offsets_follow_kip_101() {
        let (_dir, epochs) = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert_eq!(epochs.end_offset_for(-1, 40), None);
        assert_eq!(epochs.end_offset_for(1, 40), Some((1, 10)));
        assert_eq!(epochs.end_offset_for(2, 40), Some((2, 20)));
        assert_eq!(epochs.end_offset_for(5, 40), Some((4, 30)));
        assert_eq!(epochs.end_offset_for(7, 40), Some((7, 40)));
        assert_eq!(epochs.end_offset_for(8, 40), None);
    }

    #[test]
    fn conflicting_entries_are_replaced() {
        let (dir, mut epochs) = epochs(&[(2, 10), (4, 20)]);
        epochs.assign(4, 25);
        assert_eq!(epochs.entries(), [(2, 10), (4, 20)]);
        epochs.assign(5, 20);
        assert_eq!(epochs.entries(), [(2, 10), (5, 20)]);
        epochs.assign(3, 15);
        assert_eq!(epochs.entries(), [(2, 10), (3, 15)]);
        epochs.write_if_dirty().expect("written");
        assert!(!epochs.is_unwritten);
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            epochs.entries()
        );
    }

    #[test]
    fn entries_dropped_on_load_leave_the_file_at_the_next_append() {
        let (dir, mut epochs) = epochs(&[(0, 0), (2, 2)]);
        epochs.write_if_dirty().expect("written");
        epochs.truncate_on_load(2);
        assert_eq!(epochs.entries(), [(0, 0)]);
        assert!(!epochs.is_unwritten);
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            [(0, 0), (2, 2)]
        );
        // The epoch is not new, but its record must not be attributed to epoch 2.
        assert!(epochs.has_entry_after(0, 2) && !epochs.has_entry_after(3, 2));
        epochs.assign(0, 2);
        epochs.write_if_dirty().expect("written");
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            [(0, 0)]
        );
        epochs.assign(0, 3);
        assert!(!epochs.is_unwritten);
    }

    #[test]
    fn truncation_at_both_ends() {
        let (_dir, mut epochs) = epochs(&[(0, 0), (2, 10), (4, 20)]);
        epochs.truncate_from_start(12);
        assert_eq!(epochs.entries(), [(2, 12), (4, 20)]);
        assert_eq!(epochs.epoch_of(11), None);
        assert_eq!(epochs.epoch_of(19), Some(2));
        epochs.truncate_from_end(20);
        assert_eq!(epochs.entries(), [(2, 12)]);
        epochs.truncate_from_end(12);
        assert_eq!(epochs.entries(), []);
    }
}
