//! Applies retention to all logs. Source: `LogManager.cleanupLogs`.
//!
//! Differs: Kafka deletes segments without a sync. Here each log needs several, so the records of
//! many logs first expire together, with one checkpoint, and their files follow one log at a time.
//! Deleting concurrently would delay the appends to other logs.

use std::sync::Arc;

use super::LogDirs;
use crate::storage::log::Log;

/// After deleting segments of this many logs, a pass expires the records of all the others.
const LOGS_BEFORE_EXPIRY: usize = 4;

impl LogDirs {
    /// Applies retention to the logs that the cleaner does not handle
    /// (`log.retention.check.interval.ms`). Returns the number of deleted segments.
    pub fn delete_old_segments(&self) -> usize {
        let logs = self.logs();
        let mut deleted = 0;
        let mut shortened_logs = 0;
        for (index, log) in logs.iter().enumerate() {
            if !self.is_due_for_retention(log) {
                continue;
            }
            if log.offset_awaiting_confirmation().is_some() {
                log.wake_tier();
            }

            // Ignore errors, which have already taken the directory offline.
            let Ok(count @ 1..) = log.delete_old_segments() else {
                continue;
            };
            deleted += count;
            shortened_logs += 1;

            if shortened_logs == LOGS_BEFORE_EXPIRY {
                self.expire_old_records(&logs[index + 1..]);
            }
        }
        deleted
    }

    fn is_due_for_retention(&self, log: &Log) -> bool {
        let is_left_to_cleaner =
            log.config().cleanup_policy.compact && !log.is_tiered() && self.cleaner_config().enable;
        !is_left_to_cleaner && log.dir_health().unresponsive_ms() == 0
    }

    /// Moves the start offsets of `logs` past their expired records, durably unless a disk is full.
    fn expire_old_records(&self, logs: &[Arc<Log>]) {
        // Ignore errors: either the directory is now offline, or it is full and the sweep retries.
        for log in logs.iter().filter(|log| self.is_due_for_retention(log)) {
            let _ = log.expire_old_records();
        }

        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.health.unresponsive_ms() == 0 {
                let _ = self.checkpoint_dir_starts(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Node, tp};
    use super::*;
    use crate::storage::config::LogConfig;
    use crate::storage::log::tests::{START_MS, plain_batch, produce};

    const LOGS: i32 = 12;

    /// Returns the offset of a log's first record that has not expired. Each log has two records.
    fn kept_from(partition: i32) -> i64 {
        i64::from(partition % 3)
    }

    /// Starts a node whose logs have a segment for each record.
    fn start_with_old_records(node: &Node) -> LogDirs {
        let retention_ms = LogConfig::default().retention_ms;
        let dirs = node.start();
        node.clock.advance(retention_ms + 1);

        for partition in 0..LOGS {
            let log = node.create(&dirs, partition);
            for offset in 0..2 {
                let is_kept = offset >= kept_from(partition);
                let timestamp = START_MS + if is_kept { retention_ms } else { 0 };
                log.roll().expect("rolled");
                produce(&log, &plain_batch(timestamp, &["a"]));
            }
        }
        dirs
    }

    fn assert_only_expired_records_are_gone(dirs: &LogDirs) {
        for partition in 0..LOGS {
            let log = dirs.log(&tp(partition)).expect("online");
            assert_eq!(log.log_start_offset(), kept_from(partition));
            assert_eq!(log.log_end_offset(), 2);
        }
    }

    #[test]
    fn one_pass_deletes_every_expired_segment_and_checkpoints_the_start_offsets() {
        let node = Node::new(1);
        let dirs = start_with_old_records(&node);

        let expired: i64 = (0..LOGS).map(kept_from).sum();
        assert_eq!(dirs.delete_old_segments(), expired as usize);
        assert_only_expired_records_are_gone(&dirs);
        assert_eq!(dirs.delete_old_segments(), 0);

        let checkpoint = node.dirs[0].path().join("log-start-offset-checkpoint");
        let checkpoint = crate::storage::fs::read(&checkpoint).expect("written");
        assert!(checkpoint.ends_with(b"t 9 0\nt 10 1\nt 11 2\n"));
    }

    #[test]
    fn expired_records_stay_gone_after_a_crash_before_their_files_are_deleted() {
        let node = Node::new(2);
        let dirs = start_with_old_records(&node);
        dirs.expire_old_records(&dirs.logs());
        assert!(dirs.logs().iter().all(|log| log.segment_count() == 2));
        dirs.checkpoint_high_watermarks();
        drop(dirs);

        let dirs = node.start();
        assert_only_expired_records_are_gone(&dirs);

        dirs.delete_old_segments();
        assert_only_expired_records_are_gone(&dirs);
        for log in dirs.logs() {
            assert_eq!(log.first_segment_base_offset(), log.log_start_offset());
        }
    }
}
