//! Restarts the model's log after clean stops, kills, power cuts and disk failures.

use std::io::ErrorKind;
use std::path::PathBuf;

use super::invariants::{self, LogContent};
use super::{ExpectedBounds, Model};
use crate::storage::fs;
use crate::storage::fs::faults;
use crate::storage::log::Log;

impl Model {
    pub(super) fn stop_cleanly(&mut self) {
        self.flush().expect("flushed");
        let log = self.log.take().expect("open");
        log.close().expect("closed");
        self.expected.checkpointed_start = self.expected.log_start_offset;
        let recovery_point = log.recovery_point();
        let cleaned_to = log.cleaning().cleaned_to();
        drop(log);
        if self.random.one_in(4) {
            invariants::assert_closed_log_passes_check(self);
        }
        if self.random.one_in(2) {
            self.cut_power();
        }
        self.reopen(recovery_point, cleaned_to, true, true);
    }

    /// Simulates a process kill. Unsynced writes survive in the page cache.
    pub(super) fn kill(&mut self) {
        let (recovery_point, cleaned_to) = self.close_abruptly();
        match self.random.below(4) {
            0 => self.lose_a_file(),
            1 => self.append_torn_write(),
            _ => {}
        }
        self.reopen(recovery_point, cleaned_to, false, true);
    }

    pub(super) fn lose_power(&mut self) {
        let (recovery_point, cleaned_to) = self.close_abruptly();
        self.cut_power();
        self.reopen(recovery_point, cleaned_to, false, false);
    }

    /// Fails the disk during a step and restarts, sometimes after a power cut.
    pub(super) fn fail(&mut self) {
        let before = self.expected;
        let most = if self.random.one_in(3) { 80 } else { 12 };
        let operations = self.random.below(most);
        faults::fail_with(
            operations,
            if self.random.one_in(2) {
                ErrorKind::StorageFull
            } else {
                ErrorKind::Other
            },
        );
        let done = self.step();
        faults::clear();
        if done.is_err() {
            self.allow_partial_step(before);
        }
        self.restart_after_a_failure();
    }

    /// Runs some steps on a nearly full disk. A step that fails leaves the log unchanged and in
    /// use.
    pub(super) fn run_on_full_disk(&mut self) {
        faults::set_free_space(self.random.below(1200));
        for _ in 0..=self.random.below(4) {
            let before = self.expected;
            let end = self.log().log_end_offset();
            let Err(error) = self.step() else { continue };
            self.refused += 1;
            self.allow_partial_step(before);

            if !self.log().is_online() {
                // A truncation must finish, or the log goes offline.
                faults::clear();
                return self.restart_after_a_failure();
            }

            assert!(error.is_full(), "{error}");
            let log = self.log.take().expect("open");
            assert_eq!(
                log.log_end_offset(),
                end,
                "a step that hit a full disk changed the log"
            );

            self.expected.synced_end = log.recovery_point();
            let found = self.check(&log, self.expected);
            self.resume_from(log, &found);
        }

        faults::clear();
        if self.random.one_in(3) {
            self.restart_after_a_failure();
        }
    }

    fn allow_partial_step(&mut self, before: ExpectedBounds) {
        self.expected = ExpectedBounds {
            synced_end: before.synced_end.min(self.expected.synced_end),
            log_end_offset: before.log_end_offset.max(self.expected.log_end_offset),
            checkpointed_start: before.checkpointed_start,
            log_start_offset: self.expected.log_start_offset,
        };
        self.may_end_at = self.may_end_at.max(self.expected.log_end_offset);
    }

    fn restart_after_a_failure(&mut self) {
        let (recovery_point, cleaned_to) = self.close_abruptly();
        if self.random.one_in(2) {
            self.cut_power();
        }
        self.reopen(recovery_point, cleaned_to, false, false);
    }

    fn cut_power(&mut self) {
        self.disk.cut_power(&mut self.random);
        self.came_back_to = self.came_back_to.max(std::mem::take(&mut self.may_end_at));
    }

    /// Drops the log unclosed. Returns plausible recovery point and cleaner checkpoints.
    fn close_abruptly(&mut self) -> (i64, Option<i64>) {
        let log = self.log.take().expect("open");
        let reached = log.recovery_point();
        let safe = reached
            .min(self.expected.log_end_offset)
            .min(self.cutting_at.take().unwrap_or(i64::MAX));
        self.expected.synced_end = self.expected.synced_end.max(safe);
        let recovery_point = if self.random.one_in(3) { 0 } else { reached };
        (
            recovery_point,
            log.cleaning()
                .cleaned_to()
                .filter(|_| !self.random.one_in(3)),
        )
    }

    /// Removes an index or a snapshot, which recovery can rebuild.
    fn lose_a_file(&mut self) {
        let paths: Vec<PathBuf> = fs::list(&self.dir()).expect("listed");
        let is_derived = |path: &&PathBuf| {
            path.extension().is_some_and(|extension| {
                extension == "index" || extension == "timeindex" || extension == "snapshot"
            })
        };
        let derived: Vec<&PathBuf> = paths.iter().filter(is_derived).collect();
        if derived.is_empty() {
            return;
        }
        let path = derived[self.random.below(derived.len() as u64) as usize];
        match self.random.below(3) {
            0 => fs::remove_file(path).expect("removed"),
            1 => fs::write(path, &[]).expect("written"),
            _ => fs::write(path, &[0; 24]).expect("written"),
        }
    }

    fn append_torn_write(&mut self) {
        let paths = fs::list(&self.dir()).expect("listed");
        let Some(active) = paths
            .iter()
            .rfind(|path| path.extension().is_some_and(|extension| extension == "log"))
        else {
            return;
        };
        let mut content = fs::read(active).expect("read");
        let torn = 1 + self.random.below(100) as usize;
        content.extend((0..torn).map(|_| self.random.below(256) as u8));
        fs::write(active, &content).expect("written");
    }

    /// Reopens the log. `everything_is_there` means that no failure can have lost data.
    fn reopen(
        &mut self,
        recovery_point: i64,
        cleaned_to: Option<i64>,
        had_clean_shutdown: bool,
        mut everything_is_there: bool,
    ) {
        if self.random.one_in(4) {
            faults::read_at_most(1 + self.random.below(300) as usize);
        }

        if self.random.one_in(6) {
            // A first attempt that fails halfway.
            faults::fail_with(self.random.below(30), ErrorKind::Other);
            let failed = self.open(recovery_point, had_clean_shutdown).is_err();
            faults::fail_with(u64::MAX, ErrorKind::Other);
            if failed && self.random.one_in(2) {
                self.cut_power();
                everything_is_there = false;
            }
        }

        if everything_is_there {
            self.expected.synced_end = self.expected.log_end_offset;
        }

        self.expected.log_end_offset = self
            .expected
            .log_end_offset
            .max(std::mem::take(&mut self.came_back_to));
        let what = if had_clean_shutdown {
            "clean stop"
        } else {
            "stop"
        };
        self.event_log.push(format!(
            "{what}, all there: {everything_is_there}, from {recovery_point}, {:?}",
            self.expected
        ));

        // A full disk can still fail a start that must rebuild a lost file.
        let on_full_disk = (recovery_point % 3 == 1).then(|| {
            faults::set_free_space(0);
            let opened = self.open(recovery_point, had_clean_shutdown);
            faults::clear();
            opened
                .inspect_err(|error| {
                    assert_eq!(error.reason.kind(), ErrorKind::StorageFull, "{error}")
                })
                .ok()
        });

        let log = on_full_disk.flatten().unwrap_or_else(|| {
            self.open(recovery_point, had_clean_shutdown)
                .expect("opened")
        });
        self.high_watermark = self
            .high_watermark
            .clamp(log.log_start_offset(), log.log_end_offset());
        log.update_high_watermark(self.high_watermark);
        log.cleaning().set_cleaned_to(cleaned_to);
        self.reloaded_to = log.log_end_offset();
        invariants::assert_no_leftover_files(&log);

        let found = self.check(&log, self.expected);
        faults::clear();
        self.resume_from(log, &found);
    }

    /// Resynchronizes the model with the records that survived in the log.
    fn resume_from(&mut self, log: Log, found: &LogContent) {
        found
            .records
            .iter()
            .for_each(|record| self.written.settle(record));
        self.expected = ExpectedBounds {
            synced_end: log.recovery_point().min(log.log_end_offset()),
            log_end_offset: log.log_end_offset(),
            checkpointed_start: self.expected.checkpointed_start,
            log_start_offset: log.log_start_offset(),
        };
        self.leader_epoch = self.leader_epoch.max(log.latest_epoch().unwrap_or(0));
        self.log = Some(log);
        self.resume_producer_sequences();
    }

    /// Checks the invariants on the running log, without a restart.
    pub(super) fn look(&mut self) {
        let log = self.log.take().expect("open");
        let expected = ExpectedBounds {
            synced_end: self.expected.log_end_offset,
            checkpointed_start: self.expected.log_start_offset,
            ..self.expected
        };
        self.check(&log, expected);
        self.log = Some(log);
    }
}
