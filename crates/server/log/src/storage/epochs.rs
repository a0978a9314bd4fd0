//! Which leader epoch wrote which offsets (KIP-101, KIP-320). Source: `LeaderEpochFileCache`.
//!
//! Invariant: epochs and start offsets both increase strictly from entry to entry.
//! Invariant: a new epoch is durable before one of its records is acknowledged; the log ensures
//! this ([`LeaderEpochs::pending_checkpoint`]).
//!
//! Truncated entries may reappear after a crash, so loading removes them again. An entry that
//! starts at the log end is removed from the file only on the next append. Apache Kafka writes such
//! an entry for every idle partition it leads, so eager removal would rewrite many files at
//! startup.

use std::path::{Path, PathBuf};

use super::errors::{StorageError, ignore_disk_full};
use super::{checkpoint, fs};

/// The content of `leader-epoch-checkpoint`.
#[derive(Debug)]
pub(super) struct LeaderEpochs {
    path: PathBuf,
    /// `(epoch, start offset)`.
    entries: Vec<(i32, i64)>,
    /// Whether there are entries that have not been written to the checkpoint file.
    is_unwritten: bool,
    /// The file has entries that begin where the log ended when it was loaded. They must be gone
    /// before records are appended there, or the records would be attributed to those epochs.
    has_stale_entries: bool,
}

impl LeaderEpochs {
    /// Returns the epochs of a log that has no file yet.
    pub(super) fn new(dir: &Path) -> LeaderEpochs {
        LeaderEpochs {
            entries: Vec::new(),
            path: dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT),
            is_unwritten: false,
            has_stale_entries: false,
        }
    }

    pub(super) fn load(dir: &Path) -> Result<LeaderEpochs, StorageError> {
        let mut epochs = LeaderEpochs::new(dir);
        for (epoch, start_offset) in checkpoint::read_epochs(&epochs.path)? {
            epochs.insert(epoch, start_offset);
        }
        Ok(epochs)
    }

    pub(super) fn without_entries(&self) -> LeaderEpochs {
        LeaderEpochs {
            path: self.path.clone(),
            entries: Vec::new(),
            is_unwritten: false,
            has_stale_entries: false,
        }
    }

    /// Prepends the entries of `earlier` that start before this cache's first entry.
    pub(super) fn prepend(&mut self, mut earlier: LeaderEpochs) {
        earlier.remove_epochs_from(self.earliest().map_or(i64::MAX, |(_, start)| start));
        if !earlier.entries.is_empty() {
            for (epoch, start_offset) in std::mem::replace(&mut self.entries, earlier.entries) {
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
        self.is_unwritten = false;
        entries
            .iter()
            .for_each(|&(epoch, start_offset)| self.assign(epoch, start_offset));
    }

    pub(super) fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    /// Returns whether the entry was new.
    fn insert(&mut self, epoch: i32, start_offset: i64) -> bool {
        if let Some((latest, latest_start)) = self.latest()
            && epoch == latest
            && start_offset >= latest_start
        {
            return false;
        }
        while let Some((last, last_start)) = self.latest()
            && (last >= epoch || last_start >= start_offset)
        {
            self.entries.pop();
        }
        self.entries.push((epoch, start_offset));
        true
    }

    /// Records that `epoch` starts at `start_offset`, unless it is already the current epoch.
    pub(super) fn assign(&mut self, epoch: i32, start_offset: i64) {
        self.is_unwritten |= epoch >= 0 && start_offset >= 0 && self.insert(epoch, start_offset)
            || self.has_stale_entries;
    }

    /// Like [`LeaderEpochs::assign`], but ignores non-increasing epochs. Used when scanning
    /// batches.
    pub(super) fn assign_if_later(&mut self, epoch: i32, start_offset: i64) {
        if self.latest().is_none_or(|(latest, _)| epoch > latest) {
            self.assign(epoch, start_offset);
        }
    }

    /// Returns the checkpoint's path and new content if there are unwritten entries.
    pub(super) fn pending_checkpoint(&self) -> Option<(PathBuf, Vec<u8>)> {
        self.is_unwritten.then(|| {
            (
                self.path.clone(),
                checkpoint::epochs_text(&self.entries).into_bytes(),
            )
        })
    }

    /// Marks the content from [`LeaderEpochs::pending_checkpoint`] as written.
    pub(super) fn written(&mut self) {
        (self.is_unwritten, self.has_stale_entries) = (false, false);
    }

    /// Returns the epoch of an offset, or None if the offset lies before the first entry.
    pub(super) fn epoch_of(&self, offset: i64) -> Option<i32> {
        let after = self.entries.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|n| self.entries[n].0)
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
        let end = self.entries[higher].1;
        // A request for an epoch before all known ones gets its own epoch back, so that the
        // follower truncates to the start of this log.
        Some((
            higher.checked_sub(1).map_or(epoch, |n| self.entries[n].0),
            end,
        ))
    }

    /// Removes the epochs that begin at or after `end_offset`.
    pub(super) fn truncate_from_end(&mut self, end_offset: i64) -> Result<(), StorageError> {
        let has_changed = self.remove_epochs_from(end_offset);
        self.is_unwritten |= has_changed;
        if has_changed { self.write() } else { Ok(()) }
    }

    /// As [`LeaderEpochs::truncate_from_end`], for a log that is being loaded and ends at
    /// `log_end_offset`.
    pub(super) fn truncate_on_load(&mut self, log_end_offset: i64) -> Result<(), StorageError> {
        let has_lost_records = self
            .latest()
            .is_some_and(|(_, start)| start > log_end_offset);
        self.has_stale_entries |= self.remove_epochs_from(log_end_offset);
        self.is_unwritten |= has_lost_records;
        if has_lost_records {
            self.write_if_dirty()
        } else {
            Ok(())
        }
    }

    /// Removes the epochs that start at or after `end_offset`. Returns true if any were removed.
    fn remove_epochs_from(&mut self, end_offset: i64) -> bool {
        let kept = self
            .entries
            .partition_point(|&(_, start)| start < end_offset);
        let drops = kept < self.entries.len();
        self.entries.truncate(kept);
        drops
    }

    /// Removes the epochs that end before `start_offset`. The epoch that contains it then begins
    /// there.
    pub(super) fn truncate_from_start(&mut self, start_offset: i64) -> Result<(), StorageError> {
        let begun = self
            .entries
            .partition_point(|&(_, start)| start <= start_offset);
        if begun == 0 || (begun == 1 && self.entries[0].1 == start_offset) {
            return Ok(());
        }
        self.entries.drain(..begun - 1);
        self.entries[0].1 = start_offset;
        self.is_unwritten = true;
        // Deleting records must work on a full disk, so tolerate that. Loading prunes again.
        self.write_if_dirty()
    }

    /// Writes the checkpoint if there are unwritten entries. Ignores disk-full errors.
    pub(super) fn write_if_dirty(&mut self) -> Result<(), StorageError> {
        if self.is_unwritten {
            ignore_disk_full(self.write())
        } else {
            Ok(())
        }
    }

    pub(super) fn clear(&mut self) -> Result<(), StorageError> {
        self.entries.clear();
        self.write()
    }

    fn write(&mut self) -> Result<(), StorageError> {
        fs::write_atomically(
            &self.path,
            checkpoint::epochs_text(&self.entries).as_bytes(),
        )?;
        self.written();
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
        let (path, content) = epochs.pending_checkpoint().expect("news");
        fs::write_all_atomically(&[(path, content)], &[]).expect("written");
        epochs.written();
        assert_eq!(epochs.pending_checkpoint(), None);
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            epochs.entries()
        );
    }

    #[test]
    fn entries_dropped_on_load_leave_the_file_at_the_next_append() {
        let (dir, mut epochs) = epochs(&[(0, 0), (2, 2)]);
        epochs.write_if_dirty().expect("written");
        epochs.truncate_on_load(2).expect("noted");
        assert_eq!(epochs.entries(), [(0, 0)]);
        assert_eq!(epochs.pending_checkpoint(), None);
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            [(0, 0), (2, 2)]
        );
        // The epoch is not new, but its record must not be attributed to epoch 2.
        epochs.assign(0, 2);
        let (path, content) = epochs.pending_checkpoint().expect("to be written");
        fs::write_all_atomically(&[(path, content)], &[]).expect("written");
        epochs.written();
        assert_eq!(
            LeaderEpochs::load(dir.path()).expect("loaded").entries(),
            [(0, 0)]
        );
        epochs.assign(0, 3);
        assert_eq!(epochs.pending_checkpoint(), None);
    }

    #[test]
    fn truncation_at_both_ends() {
        let (_dir, mut epochs) = epochs(&[(0, 0), (2, 10), (4, 20)]);
        epochs.truncate_from_start(12).expect("truncated");
        assert_eq!(epochs.entries(), [(2, 12), (4, 20)]);
        assert_eq!(epochs.epoch_of(11), None);
        assert_eq!(epochs.epoch_of(19), Some(2));
        epochs.truncate_from_end(20).expect("truncated");
        assert_eq!(epochs.entries(), [(2, 12)]);
        epochs.truncate_from_end(12).expect("truncated");
        assert_eq!(epochs.entries(), []);
    }
}
