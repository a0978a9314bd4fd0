//! The scrub of one log directory, which reads every batch from the disk to find damage before a
//! reader does; see [`crate::storage::damage`]. Kafka has none.
//!
//! Invariant: a read that fails here never takes the directory offline.
//!
//! `scrub-checkpoint` lets a scrub resume after a restart. It is not synced, and Apache Kafka
//! ignores it. If it is unreadable, a new scrub is due.
//!
//! ```text
//!   1767225600000        when the last scrub began
//!   orders 3 1048576     the partition and the segment at which it goes on, unless it has ended
//! ```
//!
//! `damage-checkpoint` has the first corrupt offset of each log that could not be repaired, in the
//! format of the other checkpoints. It only says where to read after a restart, so it is not synced
//! either, and may have outdated entries.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use ottla_wire::common::topic_partition::TopicPartition;

use super::LogDirs;
use crate::storage::errors::StorageError;
use crate::storage::log::Log;
use crate::storage::meta_properties::META_PROPERTIES;
use crate::storage::segment::{Boundary, Segment};
use crate::storage::{checkpoint, damage, fs};

const SCRUB_CHECKPOINT: &str = "scrub-checkpoint";
const DAMAGE_CHECKPOINT: &str = "damage-checkpoint";

impl LogDirs {
    /// Stores where the logs in a partition's directory are corrupt.
    pub fn checkpoint_damage(&self, topic_partition: &TopicPartition) {
        let Some(dir) = self.hosted().get(topic_partition).map(|hosted| hosted.dir) else {
            return;
        };
        let logs = self.logs_in(dir);
        let offsets = logs
            .iter()
            .filter_map(|(name, log)| Some((name, log.damage().first()?.offsets.start)));
        let _ = fs::write(
            &self.dirs[dir].path.join(DAMAGE_CHECKPOINT),
            checkpoint::offsets_text(offsets).as_bytes(),
        );
    }

    /// Reads the offsets that were corrupt before a restart, which reports those that still are.
    pub fn verify_checkpointed_damage(&self) {
        for dir in &self.dirs {
            let offsets = checkpoint::read_offsets(&dir.path.join(DAMAGE_CHECKPOINT));
            for (name, offset) in offsets.unwrap_or_default() {
                if let Some(log) = self.log(&name) {
                    let _ = log.read_verified(offset.max(log.log_start_offset()), 1);
                }
            }
        }
    }
}

/// The state of a directory's scrub.
pub struct Scrub {
    dirs: Arc<LogDirs>,
    dir: usize,
    began_ms: i64,
    /// The partitions still to scrub, starting with the current partition.
    left: BTreeSet<TopicPartition>,
    /// The offset at which the scrub of the current partition resumes.
    offset: i64,
    /// The segment being scrubbed and the position reached in it.
    within: Option<(Weak<Segment>, Boundary)>,
}

impl Scrub {
    /// Loads the scrub progress for index `dir` of [`LogDirs::directories`]. If the directory was
    /// never scrubbed, its format time counts as the last scrub.
    pub fn resume(dirs: Arc<LogDirs>, dir: usize) -> Scrub {
        let mut scrub = Scrub {
            dirs,
            dir,
            began_ms: 0,
            left: BTreeSet::new(),
            offset: 0,
            within: None,
        };

        let Ok(Some(content)) = fs::read_if_exists(&scrub.path()) else {
            scrub.began_ms =
                fs::modified_ms(&scrub.path().with_file_name(META_PROPERTIES)).unwrap_or(0);
            return scrub;
        };

        let content = String::from_utf8_lossy(&content);
        // The file holds the scrub's start time and, if it is unfinished, where it resumes.
        let (began_ms, resume_at) = match content.split_whitespace().collect::<Vec<_>>()[..] {
            [began_ms] => (began_ms.parse().ok(), None),
            [began_ms, topic, partition, offset] => {
                let resume_at = partition
                    .parse()
                    .ok()
                    .map(|partition| TopicPartition::new(topic, partition))
                    .zip(offset.parse().ok());
                (
                    began_ms.parse().ok().filter(|_| resume_at.is_some()),
                    resume_at,
                )
            }
            _ => (None, None),
        };

        // Ignore a timestamp in the future, which would delay the next scrub.
        scrub.began_ms = began_ms
            .filter(|&began_ms| began_ms <= scrub.now_ms())
            .unwrap_or(0);

        if let Some((first, offset)) = resume_at {
            scrub.left = scrub.partitions().split_off(&first);
            scrub.offset = if scrub.left.contains(&first) {
                offset
            } else {
                0
            };
        }

        scrub
    }

    fn path(&self) -> PathBuf {
        self.dirs.dirs[self.dir].path.join(SCRUB_CHECKPOINT)
    }

    fn now_ms(&self) -> i64 {
        self.dirs.options.clock.now_ms()
    }

    fn partitions(&self) -> BTreeSet<TopicPartition> {
        self.dirs
            .logs_in(self.dir)
            .into_iter()
            .map(|(topic_partition, _)| topic_partition)
            .collect()
    }

    /// Returns how long ago the last scrub began.
    pub fn age_ms(&self) -> u64 {
        u64::try_from(self.now_ms().saturating_sub(self.began_ms)).unwrap_or(0)
    }

    pub fn is_running(&self) -> bool {
        !self.left.is_empty()
    }

    /// Starts a new scrub, abandoning any scrub in progress.
    pub fn begin(&mut self) {
        self.began_ms = self.now_ms();
        self.left = self.partitions();
        self.offset = 0;
        self.within = None;
    }

    /// Verifies about `bytes` more bytes, and returns the number verified.
    pub fn step(&mut self, bytes: u64) -> u64 {
        let Some(topic_partition) = self.left.first() else {
            return 0;
        };

        // Compaction may have merged the next segment into an earlier segment.
        let log = self.dirs.log(topic_partition);
        let segment = log
            .iter()
            .flat_map(|log| log.all_segments())
            .find(|segment| segment.end().offset > self.offset && segment.size_bytes() > 0);
        let (Some(log), Some(segment)) = (log, segment) else {
            // This partition is finished, or its log is gone.
            self.left.pop_first();
            self.offset = 0;
            self.within = None;
            return 0;
        };

        let from = match self.within.take() {
            Some((known, at)) if known.as_ptr() == Arc::as_ptr(&segment) => at,
            _ => segment.start(),
        };
        let end = segment.end();
        if from.position == 0 {
            report_if_deleted(&log, &segment);
            log.retry_bad_blocks_of(&segment);
        }

        let scrubbed = segment
            .scrub(from, end.position.min(from.position + bytes))
            .and_then(|next| {
                if next.position >= end.position {
                    segment.scrub_indexes()?;
                }
                Ok(next)
            });
        let next = scrubbed.unwrap_or_else(|error| {
            report_read_error(&log, &segment, from.position, &error);
            end
        });

        if from.position < next.position && next.position < end.position {
            self.within = Some((Arc::downgrade(&segment), next));
        } else {
            let segments = log.all_segments();
            let is_active = segments
                .last()
                .is_some_and(|last| Arc::ptr_eq(last, &segment));
            // Leave later appends to the next scrub.
            self.offset = if is_active { i64::MAX } else { end.offset };
        }

        next.position.saturating_sub(from.position)
    }

    /// Saves the scrub progress. A failure only causes some rescanning after a restart.
    pub fn checkpoint(&self) {
        let resume_at = self
            .left
            .first()
            .map(|first| format!("{} {} {}\n", first.topic, first.partition, self.offset));
        if self.dirs.dirs[self.dir].health.is_online() {
            let _ = fs::write(
                &self.path(),
                format!("{}\n{}", self.began_ms, resume_at.unwrap_or_default()).as_bytes(),
            );
        }
    }
}

/// Missing files are expected if the log was moved or deleted concurrently. The wait lets a running
/// segment swap update the segment list first.
fn is_in_use(log: &Log, segment: &Arc<Segment>) -> bool {
    log.is_open_after_pending_write() && log.is_open() && log.has_segment(segment)
}

/// Returns whether something other than the log has deleted the segment's file.
fn is_deleted(log: &Log, segment: &Arc<Segment>) -> bool {
    // Look again after the wait, because a swap removes the file only briefly.
    !fs::exists(segment.path()) && is_in_use(log, segment) && !fs::exists(segment.path())
}

fn report_if_deleted(log: &Log, segment: &Arc<Segment>) {
    if is_deleted(log, segment) {
        damage::report_damage(
            segment.path(),
            0,
            format_args!(
                "(the file was deleted): its records are readable only while it stays open"
            ),
        );
    }
}

/// Reports an error of a scrub that began at `position`. It takes the directory offline only if a
/// test write fails too.
fn report_read_error(log: &Log, segment: &Arc<Segment>, position: u64, error: &StorageError) {
    if !is_in_use(log, segment) || error.is_damage() {
        return;
    }

    let is_in_records = error.path == segment.path();
    damage::report_damage(
        &error.path,
        if is_in_records { position } else { 0 },
        format_args!(
            "or later ({}): the scrub skips the rest of this file",
            error.reason
        ),
    );
    log.test_write();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::cleaner::tests::{batch, clean, compacted};
    use crate::storage::log::tests::produce;

    #[test]
    fn a_segment_that_compaction_replaces_does_not_count_as_deleted() {
        let fixture = compacted(300);
        let log = fixture.open();
        // An empty segment may have no file yet, and the scrub skips it.
        let has_deleted_segment = || {
            log.all_segments()
                .iter()
                .any(|segment| segment.size_bytes() > 0 && is_deleted(&log, segment))
        };

        std::thread::scope(|scope| {
            let cleaner = scope.spawn(|| {
                for sequence in 0..100 {
                    produce(&log, &batch(1, sequence, false, &[("key", Some("value"))]));
                    if sequence % 10 == 9 {
                        log.roll().expect("rolled");
                        clean(&log, &fixture.clock);
                    }
                }
            });
            while !cleaner.is_finished() {
                assert!(!has_deleted_segment());
            }
        });

        produce(&log, &batch(1, 100, false, &[("key", Some("value"))]));
        let active = log.all_segments().pop().expect("a segment");
        std::fs::remove_file(active.path()).expect("removed");
        assert!(has_deleted_segment());
    }
}
