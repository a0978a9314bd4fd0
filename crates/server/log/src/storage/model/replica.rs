//! Random operations on a follower's replica, on a node with two disks and real checkpoints.
//!
//! The leader's log has gaps, some wider than a segment can span. The replica is truncated,
//! emptied, deleted and made again, and moved between the disks. The node is stopped, killed or
//! loses its power, also in the middle of a step, and an operator may remove the partition's
//! directory.
//!
//! Invariant: a restarted log is a prefix of its previous content, with all synced records.
//! Invariant: no checkpoint covers offsets that the log is about to write again.

use std::io::ErrorKind;
use std::sync::Arc;

use ottla_wire::common::clock::ManualClock;
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

use super::gaps::replicated_batch;
use crate::storage::checkpoint::{self, RECOVERY_POINT_CHECKPOINT};
use crate::storage::config::{CleanupPolicy, LogConfig};
use crate::storage::fs;
use crate::storage::fs::faults::{self, SimulatedDisk};
use crate::storage::log::tests::{START_MS, records_from};
use crate::storage::log::{FetchIsolation, Log};
use crate::storage::log_dirs::{LogDirs, LogDirsOptions, java_date};
use crate::storage::meta_properties::MetaProperties;

const SIMULATION_RUNS: u64 = 100;
const STEPS_PER_RUN: usize = 40;

type StepResult = Result<(), Box<dyn std::error::Error>>;

#[derive(Clone, Debug, Default)]
struct ExpectedLog {
    /// The offsets and values of the records.
    records: Vec<(i64, String)>,
    start: i64,
    /// The records below this offset are synced.
    synced_end: i64,
}

impl ExpectedLog {
    /// Returns whether the log is a prefix of the records, and begins between the two offsets.
    fn allows(&self, found: &ExpectedLog, end: i64, starts: (i64, i64)) -> bool {
        let from = |records: &[(i64, String)]| -> Vec<(i64, String)> {
            records
                .iter()
                .filter(|(offset, _)| *offset >= found.start.max(self.start))
                .cloned()
                .collect()
        };
        let live = from(&self.records);
        let kept = from(&found.records);
        let is_lost = |(offset, _): &(i64, String)| *offset < self.synced_end.max(end);
        let begins_right = (starts.0..=starts.1).contains(&found.start)
            || (found.records.is_empty() && found.start < starts.0);
        begins_right && live.starts_with(&kept) && !live[kept.len()..].iter().any(is_lost)
    }
}

struct Replica {
    random: Random,
    disks: [SimulatedDisk; 2],
    config: Arc<LogConfig>,
    dirs: Option<LogDirs>,
    topic_id: u128,
    leader_epoch: i32,
    expected: ExpectedLog,
    event_log: Vec<String>,
}

fn topic_partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

impl Replica {
    fn new(seed: u64) -> Replica {
        let disks = [SimulatedDisk::new(), SimulatedDisk::new()];
        for (id, disk) in (1000..).zip(&disks) {
            let properties = MetaProperties {
                cluster_id: "cluster".to_owned(),
                node_id: 1,
                directory_id: Some(Uuid::from_u128(id)),
            };
            properties
                .write(&disk.dir(), &java_date(0))
                .expect("written");
        }

        let cleanup_policy = CleanupPolicy {
            compact: seed.is_multiple_of(2),
            delete: true,
        };
        let config = Arc::new(LogConfig {
            segment_bytes: 250,
            cleanup_policy,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        });
        let random = Random::new(seed);
        let expected = ExpectedLog::default();

        let mut replica = Replica {
            random,
            disks,
            config,
            dirs: None,
            topic_id: 5,
            leader_epoch: 0,
            expected,
            event_log: Vec::new(),
        };
        replica.start();
        replica
    }

    fn dirs(&self) -> &LogDirs {
        self.dirs.as_ref().expect("the node runs between steps")
    }

    fn log(&self) -> Arc<Log> {
        self.dirs()
            .create(
                &topic_partition(),
                Uuid::from_u128(self.topic_id),
                None,
                self.config.clone(),
            )
            .expect("created")
    }

    fn start(&mut self) {
        let options = LogDirsOptions {
            dirs: self.disks.iter().map(SimulatedDisk::dir).collect(),
            metadata_only_dir: None,
            node_id: 1,
            clock: Arc::new(ManualClock::new(START_MS)),
            recovery_threads_per_data_dir: 1,
            producer_id_expiration_ms: i64::MAX,
            progress: Arc::default(),
        };
        let dirs = LogDirs::open(options).expect("opened");
        dirs.load(&|_| self.config.clone());
        for disk in &self.disks {
            let error = dirs.health(&disk.dir()).and_then(|health| health.error());
            assert!(error.is_none(), "{}\n{error:?}", self.event_log.join("\n"));
        }
        // Sync the startup's own changes, because this model tests only log durability.
        self.disks
            .iter()
            .for_each(|disk| fs::sync_dir(&disk.dir()).expect("synced"));
        self.dirs = Some(dirs);
    }

    fn run_steps(&mut self) {
        for _ in 0..STEPS_PER_RUN {
            let before = self.expected.clone();
            let (log, action) = (self.log(), self.random.below(24));
            let fails = action < 22 && self.random.one_in(10);
            self.event_log
                .push(format!("action {action}, fails: {fails}, {log:?}"));
            if fails {
                faults::fail_with(self.random.below(40), ErrorKind::Other);
            }

            let done = self.run_action(&log, action);
            faults::clear();
            drop(log);
            assert!(
                fails || done.is_ok(),
                "{done:?}\n{}",
                self.event_log.join("\n")
            );

            if fails {
                self.restart_after_a_failure(before);
            } else if self.random.one_in(8) {
                self.restart();
            }
            self.check_checkpoint_bounds();
        }
    }

    fn run_action(&mut self, log: &Log, action: u64) -> StepResult {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        match action {
            0..=9 => return (0..=self.random.below(4)).try_for_each(|_| self.append(log)),
            10 => {
                log.flush()?;
                self.expected.synced_end = end;
            }
            11..=13 => self.dirs().checkpoint_offsets(),
            14 | 15 => {
                let offset = (end - self.random.below(12) as i64).max(start);
                self.leader_epoch += 1;
                self.expected.records.retain(|(known, _)| *known < offset);
                self.expected.synced_end = self.expected.synced_end.min(offset);
                log.truncate_to(offset)?;
            }
            16 => {
                let offset = if self.random.one_in(2) {
                    end + 5
                } else {
                    start / 2
                };
                self.leader_epoch += 1;
                self.expected = ExpectedLog {
                    start: offset,
                    ..ExpectedLog::default()
                };
                log.truncate_fully_and_start_at(offset)?;
            }
            17 => {
                self.expected.start =
                    (start + self.random.below(8) as i64).min(log.high_watermark());
                log.delete_records_before(self.expected.start)?;
            }
            18 => {
                log.delete_old_segments()?;
                self.dirs().remove_deleted();
            }
            19..=21 => return self.continue_move(log),
            22 => {
                self.dirs().delete(&topic_partition())?;
                self.topic_id += 1;
                self.expected = ExpectedLog::default();
                // The node would find the old topic id and mark the log as stray again.
                self.dirs().remove_deleted();
            }
            _ => {
                self.dirs.take().expect("running").shutdown(1);
                fs::remove_dir_all(&log.dir())?;
                self.disks.iter().for_each(SimulatedDisk::sync);
                self.expected = ExpectedLog::default();
                self.start();
            }
        }

        Ok(())
    }

    fn append(&mut self, log: &Log) -> StepResult {
        let gap = match self.random.below(40) {
            // Leader epochs cannot reveal a divergence inside a gap.
            _ if log.latest_epoch() != Some(self.leader_epoch) => 0,
            0 => 1 << 32,
            1..=10 => self.random.below(5) as i64,
            _ => 0,
        };
        let offset = log.log_end_offset() + gap;
        let value = self.random.below(1 << 30).to_string();
        self.expected.records.push((offset, value.clone()));
        log.append_as_follower(&replicated_batch(offset, self.leader_epoch, &value))?;
        log.maybe_increment_high_watermark(offset + 1);
        Ok(())
    }

    fn continue_move(&mut self, log: &Log) -> StepResult {
        let other = self
            .disks
            .iter()
            .map(SimulatedDisk::dir)
            .find(|dir| !log.dir().starts_with(dir))
            .expect("two disks");
        self.dirs().begin_move(&topic_partition(), &other)?;
        if self.random.one_in(2) {
            self.dirs().copy_to_future(&topic_partition(), 200)?;
            return Ok(());
        }
        while self.dirs().copy_to_future(&topic_partition(), 200)? > 0 {}
        self.dirs().promote_future(&topic_partition())?;
        Ok(())
    }

    fn restart(&mut self) {
        let dirs = self.dirs.take().expect("running");
        let how = self.random.below(4);
        self.event_log.push(format!("stop {how}"));
        let synced_end = self.expected.synced_end;
        if how == 0 {
            dirs.shutdown(1);
        }
        drop(dirs);
        if how != 1 {
            self.disks
                .iter()
                .for_each(|disk| disk.cut_power(&mut self.random));
        }
        let expected = ExpectedLog {
            synced_end: if how <= 1 { i64::MAX } else { synced_end },
            ..self.expected.clone()
        };
        self.start_and_check(&[&expected], (expected.start, expected.start));
    }

    /// Restarts after a failed step, which may have been applied fully, partly or not at all.
    fn restart_after_a_failure(&mut self, before: ExpectedLog) {
        self.dirs = None;
        match self.random.one_in(3) {
            true => self.disks.iter().for_each(SimulatedDisk::sync),
            false => self
                .disks
                .iter()
                .for_each(|disk| disk.cut_power(&mut self.random)),
        }
        let after = self.expected.clone();
        let before = ExpectedLog {
            synced_end: before.synced_end.min(after.synced_end),
            ..before
        };
        self.start_and_check(
            &[&before, &after],
            (before.start.min(after.start), before.start.max(after.start)),
        );
    }

    fn start_and_check(&mut self, allowed: &[&ExpectedLog], starts: (i64, i64)) {
        self.start();
        let log = self.log();
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let records = records_from(&log, start, 1000, FetchIsolation::LogEnd).into_iter();
        let records = records.map(|record| {
            (
                record.offset,
                String::from_utf8_lossy(&record.value.expect("a value")).into_owned(),
            )
        });
        let found = ExpectedLog {
            records: records.collect(),
            start,
            synced_end: log.recovery_point(),
        };
        let is_allowed = allowed
            .iter()
            .any(|expected| expected.allows(&found, end, starts));
        assert!(
            is_allowed,
            "{}\nfound {found:?} up to {end}\nallowed {allowed:?}",
            self.event_log.join("\n")
        );

        // A new leader may reuse the lost offsets for different records.
        self.leader_epoch += 1;
        self.expected = found;
    }

    fn check_checkpoint_bounds(&self) {
        let log = self.log();
        let points = checkpoint::read_offsets(&log.dir().with_file_name(RECOVERY_POINT_CHECKPOINT))
            .expect("read");
        let point = points.get(&topic_partition()).copied().unwrap_or(0);
        // A roll at the recovery point moves it back into the old segment, whose records stay.
        let is_rolled = log
            .all_segments()
            .iter()
            .any(|segment| segment.base_offset() == point);
        // A point before the first segment declares no record to be synced.
        let covers_nothing = log
            .all_segments()
            .iter()
            .all(|segment| segment.base_offset() >= point);
        assert!(
            covers_nothing || point <= log.recovery_point() + i64::from(is_rolled),
            "{}\nthe checkpointed recovery point is {point}: {log:?}",
            self.event_log.join("\n")
        );
    }
}

#[test]
#[ignore = "slow"]
fn histories_of_a_replica_on_two_disks() {
    histories::play(
        "histories_of_a_replica_on_two_disks",
        SIMULATION_RUNS,
        |seed| Replica::new(seed).run_steps(),
    );
}

/// A full truncation fails and leaves only the marker of the unsynced tail. A later power cut must
/// not keep a rolled segment without the first one, which would move the log start offset.
#[test]
fn the_first_segment_after_a_failed_full_truncation_survives_a_power_cut() {
    Replica::new(4_538_791).run_steps();
}
