//! Distinguishes data lost between segments in a power cut (a hole) from a compaction gap.
//!
//! A power cut can lose the end of a segment, or all of it, and keep the next one. Apache Kafka
//! cannot see that, because it begins a segment at its first batch, which may follow a gap. Here a
//! segment begins where the one before it ends, so its name proves that end. An empty file,
//! `<offset>.unsynced.deleted`, says from which segment on this rule holds.
//!
//! The suffix makes Kafka and older releases delete the marker, so it never covers their segments.
//!
//! Invariant: each segment after the marked one begins where its predecessor ends.
//! Invariant: the mark is durable before a segment that needs it is created. It is placed and
//! synced in the background once the log has records, so a roll rarely waits for it.
//! Invariant: the mark follows the recovery point, so damage to synced segments never costs the
//! segments after them.

use std::path::{Path, PathBuf};

use super::errors::StorageError;
use super::fs;

const MARKER_SUFFIX: &str = ".unsynced.deleted";

/// The marker file that says where a log's possibly unsynced segments begin.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnsyncedTail {
    /// The offset in the marker's file name, or `None` if there is no marker.
    from: Option<i64>,
    /// Whether a marker at or below `from` would survive a power cut.
    pub(super) is_durable: bool,
}

fn marker_path(dir: &Path, offset: i64) -> PathBuf {
    dir.join(format!("{offset:020}{MARKER_SUFFIX}"))
}

fn parse_marker_offset(path: &Path) -> Option<i64> {
    path.file_name()?
        .to_str()?
        .strip_suffix(MARKER_SUFFIX)?
        .parse()
        .ok()
}

impl UnsyncedTail {
    /// Finds the marker among a log's files. Of several, the highest offset wins.
    pub(super) fn from_files(files: &[PathBuf]) -> UnsyncedTail {
        UnsyncedTail {
            from: files
                .iter()
                .filter_map(|path| parse_marker_offset(path))
                .max(),
            is_durable: false,
        }
    }

    /// Returns the base offset of the first possibly unsynced segment.
    pub(super) fn start(&self) -> Option<i64> {
        self.from
    }

    /// Returns whether `path` is the current marker.
    pub(super) fn is_file(&self, path: &Path) -> bool {
        self.from.is_some() && parse_marker_offset(path) == self.from
    }

    /// Returns whether the segment at `base_offset` began where its predecessor ended.
    pub(super) fn covers(&self, base_offset: i64) -> bool {
        self.from.is_some_and(|from| from < base_offset)
    }

    /// Marks all segments after the one at `base_offset`, without a sync.
    pub(super) fn mark_segments_after(
        &mut self,
        dir: &Path,
        base_offset: i64,
    ) -> Result<(), StorageError> {
        if self.from.is_none_or(|from| from > base_offset) {
            self.is_durable = false;
            self.move_to(dir, base_offset)?;
        }
        Ok(())
    }

    /// Returns the marker's offset if the directory must still be synced for it.
    pub(super) fn unsynced(&self) -> Option<i64> {
        self.from.filter(|_| !self.is_durable)
    }

    /// Moves the mark to `offset`, durably.
    pub(super) fn set(&mut self, dir: &Path, offset: i64) -> Result<(), StorageError> {
        self.is_durable = false;
        if self.from != Some(offset) {
            self.move_to(dir, offset)?;
        }
        fs::sync_dir(dir)?;
        self.is_durable = true;
        Ok(())
    }

    /// Marks the segments before `base_offset` as synced. Losing this in a power cut is safe.
    pub(super) fn advance(&mut self, dir: &Path, base_offset: i64) -> Result<(), StorageError> {
        if self.covers(base_offset) {
            self.move_to(dir, base_offset)
        } else {
            Ok(())
        }
    }

    fn move_to(&mut self, dir: &Path, offset: i64) -> Result<(), StorageError> {
        // An operator may have removed the file because it ends in `.deleted`.
        match self.from.map(|from| marker_path(dir, from)) {
            Some(old) if fs::exists(&old) => fs::rename_unsynced(&old, &marker_path(dir, offset))?,
            _ => fs::write(&marker_path(dir, offset), &[])?,
        }
        self.from = Some(offset);
        Ok(())
    }
}
