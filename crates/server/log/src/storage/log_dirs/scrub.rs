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
use ottla_wire::internal::Collect;

use super::LogDirs;
use crate::storage::log::Log;
use crate::storage::meta_properties::META_PROPERTIES;
use crate::storage::segment::{Boundary, Segment};
use crate::storage::{checkpoint, damage, fs};

const SCRUB_CHECKPOINT: &str = "scrub-checkpoint";
const DAMAGE_CHECKPOINT: &str = "damage-checkpoint";

impl LogDirs {
    /// Stores where the logs in a partition's directory are corrupt.
    #[doc(hidden)]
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
    #[doc(hidden)]
    pub fn verify_checkpointed_damage(&self) {
        for dir in &self.dirs {
            for (name, offset) in
                checkpoint::read_offsets(&dir.path.join(DAMAGE_CHECKPOINT)).unwrap_or_default()
            {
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
        let (began_ms, place) = match content.split_whitespace().collect::<Vec<_>>()[..] {
            [began_ms] => (began_ms.parse().ok(), None),
            [began_ms, topic, partition, offset] => {
                let place = partition
                    .parse()
                    .ok()
                    .map(|partition| TopicPartition::new(topic, partition))
                    .zip(offset.parse().ok());
                (began_ms.parse().ok().filter(|_| place.is_some()), place)
            }
            _ => (None, None),
        };

        // Ignore a timestamp in the future, which would delay the next scrub.
        scrub.began_ms = began_ms
            .filter(|&began_ms| began_ms <= scrub.now_ms())
            .unwrap_or(0);

        if let Some((first, offset)) = place {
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
            .collect_set()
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
        (self.began_ms, self.left, self.offset, self.within) =
            (self.now_ms(), self.partitions(), 0, None);
    }

    /// Verifies about `bytes` more bytes, and returns the number verified.
    pub fn step(&mut self, bytes: u64) -> u64 {
        let Some(log) = self.left.first().map(|first| self.dirs.log(first)) else {
            return 0;
        };

        // Compaction may have merged the next segment into an earlier segment.
        let segments = log.iter().flat_map(|log| log.all_segments());
        let segment = segments
            .into_iter()
            .find(|segment| segment.end().offset > self.offset && segment.size_bytes() > 0);

        let Some(segment) = segment else {
            self.left.pop_first();
            self.offset = 0;
            self.within = None;
            return 0;
        };

        let within = self
            .within
            .take()
            .filter(|(known, _)| known.as_ptr() == Arc::as_ptr(&segment));
        let from = within.map_or(segment.start(), |(_, at)| at);
        let end = segment.end();
        let is_listed = |log: &Arc<Log>| {
            log.is_open()
                && log
                    .all_segments()
                    .iter()
                    .any(|it| Arc::ptr_eq(it, &segment))
        };

        // Missing files are expected if the log was moved or deleted concurrently. Waiting for the
        // writer lock lets a running segment swap update the segment list first.
        let in_use = || {
            log.as_ref()
                .filter(|log| log.is_open_after_pending_write() && is_listed(log))
        };

        if from.position == 0 {
            if !fs::exists(segment.path()) && in_use().is_some() && !fs::exists(segment.path()) {
                damage::report_damage(
                    segment.path(),
                    0,
                    format_args!(
                        "(the file was deleted): its records are readable only while it stays open"
                    ),
                );
            }
            log.iter().for_each(|log| log.retry_bad_blocks_of(&segment));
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
            // A scrub read error takes the directory offline only if a test write fails too.
            if let Some(log) = in_use().filter(|_| !error.is_damage()) {
                let position = if error.path == segment.path() {
                    from.position
                } else {
                    0
                };

                damage::report_damage(
                    &error.path,
                    position,
                    format_args!(
                        "or later ({}): the scrub skips the rest of this file",
                        error.reason
                    ),
                );
                log.test_write();
            }

            end
        });

        if (from.position + 1..end.position).contains(&next.position) {
            self.within = Some((Arc::downgrade(&segment), next));
        } else {
            self.offset = end.offset;
            if log.is_some_and(|log| {
                log.all_segments()
                    .last()
                    .is_some_and(|it| Arc::ptr_eq(it, &segment))
            }) {
                // Leave later appends to the next scrub.
                self.offset = i64::MAX;
            }
        }

        next.position.saturating_sub(from.position)
    }

    /// Saves the scrub progress. A failure only causes some rescanning after a restart.
    pub fn checkpoint(&self) {
        let place = self
            .left
            .first()
            .map(|first| format!("{} {} {}\n", first.topic, first.partition, self.offset));
        if self.dirs.dirs[self.dir].health.is_online() {
            let _ = fs::write(
                &self.path(),
                format!("{}\n{}", self.began_ms, place.unwrap_or_default()).as_bytes(),
            );
        }
    }
}
