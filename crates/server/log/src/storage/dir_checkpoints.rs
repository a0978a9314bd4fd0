//! Writes the four offset checkpoints of a log directory, for the periodic tasks and for single
//! logs. Sources: `LogManager.checkpointRecoveryOffsetsInDir`,
//! `LogCleanerManager.maybeTruncateCheckpoint`.
//!
//! Invariant: an entry never covers offsets that its log will rewrite. A log lowers its entries
//! before truncation, after recovery truncated it, and on creation.
//! Invariant: a log updates its offsets in memory before its entries, and a concurrent periodic
//! write rereads them, so it cannot restore a stale entry.
//!
//! No other lock is acquired while this module's lock is held.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Release};

use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::{Mutex, MutexGuard};

use super::checkpoint::{
    self, CLEANER_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
};
use super::errors::StorageError;
use super::fs;

pub(super) const CHECKPOINT_FILES: [&str; 4] = [
    RECOVERY_POINT_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    CLEANER_OFFSET_CHECKPOINT,
];

type PartitionOffsets = BTreeMap<TopicPartition, i64>;

/// The checkpoints of one log directory. Without [`DirCheckpoints::attach`] there are none, as for
/// the metadata log.
#[derive(Debug, Default)]
pub(super) struct DirCheckpoints {
    dir: OnceLock<PathBuf>,
    files: Mutex<CheckpointFiles>,
    /// A log start offset has changed since the last write.
    pub(super) starts_are_due: AtomicBool,
    /// No log has small files that need a sync soon. False at first, to cover the loaded logs.
    pub(super) are_small_files_synced: AtomicBool,
}

#[derive(Debug, Default)]
struct CheckpointFiles {
    /// The cached text of each file, sorted by partition. A map would take five times the memory.
    texts: BTreeMap<&'static str, String>,
    /// Counts updates, so that a periodic write can detect concurrent changes.
    changes: u64,
}

impl CheckpointFiles {
    fn entry(
        &mut self,
        dir: &Path,
        name: &'static str,
        topic_partition: &TopicPartition,
    ) -> Result<Option<i64>, StorageError> {
        if !self.texts.contains_key(name) {
            let entries = checkpoint::read_offsets_or_none(&dir.join(name))?;
            // The file may be missing or corrupt if it has no entries, so force the next write.
            let text = if entries.is_empty() {
                String::new()
            } else {
                format_entries(&entries)
            };
            self.texts.insert(name, text);
        }
        Ok(find_offset(&self.texts[name], topic_partition))
    }

    fn change(
        &mut self,
        dir: &Path,
        name: &'static str,
        change: impl FnOnce(&mut PartitionOffsets),
    ) -> Result<(), StorageError> {
        let mut entries = checkpoint::read_offsets_or_none(&dir.join(name))?;
        change(&mut entries);
        self.write(dir, name, format_entries(&entries))
    }

    /// Like [`CheckpointFiles::change`], but deletes the file if the disk is full. The log start
    /// offset checkpoint is never deleted, because deleted records would reappear.
    fn change_or_remove(
        &mut self,
        dir: &Path,
        name: &'static str,
        change: impl FnOnce(&mut PartitionOffsets),
    ) -> Result<(), StorageError> {
        match self.change(dir, name, change) {
            Err(error) if error.is_full() && name != LOG_START_OFFSET_CHECKPOINT => {
                self.texts.remove(name);
                fs::remove_file(&dir.join(name)).and_then(|()| fs::sync_dir(dir))
            }
            written => written,
        }
    }

    fn write(&mut self, dir: &Path, name: &'static str, text: String) -> Result<(), StorageError> {
        if self.texts.get(name) != Some(&text) {
            fs::write_atomically(&dir.join(name), text.as_bytes())?;
            self.texts.insert(name, text);
        }
        Ok(())
    }
}

pub(super) fn format_entries(entries: &PartitionOffsets) -> String {
    checkpoint::offsets_text(
        entries
            .iter()
            .map(|(topic_partition, offset)| (topic_partition, *offset)),
    )
}

/// Binary-searches a sorted checkpoint for a partition's offset.
fn find_offset(text: &str, wanted: &TopicPartition) -> Option<i64> {
    // Skip the lines with the version and the number of entries.
    let mut lines = text.splitn(3, '\n').nth(2)?;
    while !lines.is_empty() {
        // Find the start of the line in the middle.
        let begin = lines.as_bytes()[..lines.len() / 2]
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        let (line, after) = lines[begin..].split_once('\n')?;

        let mut fields = line.split(' ');
        let topic = fields.next()?;
        let partition: i32 = fields.next()?.parse().ok()?;
        match (topic, partition).cmp(&(wanted.topic.as_str(), wanted.partition)) {
            Ordering::Less => lines = after,
            Ordering::Equal => return fields.next()?.parse().ok(),
            Ordering::Greater => lines = &lines[..begin],
        }
    }
    None
}

impl DirCheckpoints {
    pub(super) fn attach(&self, dir: &Path) {
        self.dir.get_or_init(|| dir.to_owned());
    }

    pub(super) fn mark_starts_due(&self) {
        self.starts_are_due.store(true, Release);
    }

    pub(super) fn mark_small_files_due(&self) {
        self.are_small_files_synced.store(false, Release);
    }

    fn lock_files_for_update(&self) -> Option<(&Path, MutexGuard<'_, CheckpointFiles>)> {
        let dir = self.dir.get()?;
        let mut files = self.files.lock();
        files.changes += 1;
        Some((dir, files))
    }

    /// Replaces a file by what `text` returns, which must be sorted by partition. Writes only if
    /// the content has changed, so an idle node writes nothing.
    pub(super) fn write(
        &self,
        dir: &Path,
        name: &'static str,
        text: impl Fn() -> String,
    ) -> Result<(), StorageError> {
        // `text` may take other locks, so it runs without this one, and again after a change.
        loop {
            let changes = self.files.lock().changes;
            let text = text();
            let mut files = self.files.lock();
            if files.changes == changes {
                files.changes += 1;
                return files.write(dir, name, text);
            }
        }
    }

    /// Caps the partition's entry in each file at `offset`. Unchanged files are not rewritten.
    pub(super) fn lower_offsets(
        &self,
        names: &[&'static str],
        topic_partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), StorageError> {
        let Some((dir, mut files)) = self.lock_files_for_update() else {
            return Ok(());
        };
        for name in names {
            if files
                .entry(dir, name, topic_partition)?
                .is_some_and(|entry| entry > offset)
            {
                files.change_or_remove(dir, name, |entries| {
                    entries.insert(topic_partition.clone(), offset);
                })?;
            }
        }
        Ok(())
    }

    /// Removes stale entries of a deleted partition with this name. Also prunes all other missing
    /// partitions, to avoid one rewrite each when thousands are created.
    pub(super) fn forget(&self, topic_partition: &TopicPartition) -> Result<(), StorageError> {
        let Some((dir, mut files)) = self.lock_files_for_update() else {
            return Ok(());
        };
        let stays = |other: &TopicPartition| {
            other != topic_partition && fs::exists(&dir.join(other.to_string()))
        };
        for name in CHECKPOINT_FILES {
            if files.entry(dir, name, topic_partition)?.is_some() {
                files.change_or_remove(dir, name, |entries| {
                    entries.retain(|other, _| stays(other))
                })?;
            }
        }
        Ok(())
    }

    /// Adds an entry for the partition to checkpoint `name` if it is missing, even for offset 0.
    pub(super) fn ensure(
        &self,
        name: &'static str,
        topic_partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), StorageError> {
        self.set_unless(name, topic_partition, offset, |entry| entry.is_some())
    }

    /// Sets the partition's entry in one file.
    pub(super) fn set(
        &self,
        name: &'static str,
        topic_partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), StorageError> {
        self.set_unless(name, topic_partition, offset, |entry| {
            entry.unwrap_or(0) == offset
        })
    }

    /// Sets the partition's entry in one file, unless `is_kept` accepts the present one.
    pub(super) fn set_unless(
        &self,
        name: &'static str,
        topic_partition: &TopicPartition,
        offset: i64,
        is_kept: impl FnOnce(Option<i64>) -> bool,
    ) -> Result<(), StorageError> {
        let Some((dir, mut files)) = self.lock_files_for_update() else {
            return Ok(());
        };
        if is_kept(files.entry(dir, name, topic_partition)?) {
            return Ok(());
        }
        files.change(dir, name, |entries| {
            entries.insert(topic_partition.clone(), offset);
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn checkpoints_in_temp_dir(entries: &PartitionOffsets) -> (tempfile::TempDir, DirCheckpoints) {
        let dir = fs::faults::dir_in_memory();
        let checkpoints = DirCheckpoints::default();
        checkpoints.attach(dir.path());
        checkpoints
            .write(dir.path(), RECOVERY_POINT_CHECKPOINT, || {
                format_entries(entries)
            })
            .expect("written");
        (dir, checkpoints)
    }

    #[test]
    fn every_entry_is_found_and_no_other() {
        let all = || {
            ["a", "a-1", "b"].into_iter().flat_map(|topic| {
                (0..12).map(move |partition| TopicPartition::new(topic, partition))
            })
        };
        let entries: PartitionOffsets = all().zip(0..).step_by(2).collect();
        for topic_partition in all() {
            assert_eq!(
                find_offset(&format_entries(&entries), &topic_partition),
                entries.get(&topic_partition).copied()
            );
            assert_eq!(find_offset("", &topic_partition), None);
        }
    }

    #[test]
    fn a_periodic_write_does_not_undo_a_truncation() {
        let topic_partition = TopicPartition::new("t", 0);
        let (dir, checkpoints) = checkpoints_in_temp_dir(&PartitionOffsets::new());
        let offset = Cell::new(10);
        let text = || {
            let text = checkpoint::offsets_text([(&topic_partition, offset.get())]);
            if offset.replace(4) == 10 {
                checkpoints
                    .lower_offsets(&CHECKPOINT_FILES, &topic_partition, 4)
                    .expect("lowered");
            }
            text
        };
        checkpoints
            .write(dir.path(), RECOVERY_POINT_CHECKPOINT, text)
            .expect("written");
        assert_eq!(
            fs::read(&dir.path().join(RECOVERY_POINT_CHECKPOINT)).expect("read"),
            b"0\n1\nt 0 4\n"
        );
    }

    #[test]
    fn a_full_disk_leaves_no_stale_checkpoint_offset() {
        let topic_partition = TopicPartition::new("t", 0);
        let (dir, checkpoints) = checkpoints_in_temp_dir(&[(topic_partition.clone(), 10)].into());
        fs::faults::set_free_space(0);
        let lowered = checkpoints.lower_offsets(&CHECKPOINT_FILES, &topic_partition, 4);
        fs::faults::clear();
        assert!(lowered.is_ok() && !fs::exists(&dir.path().join(RECOVERY_POINT_CHECKPOINT)));
    }
}
