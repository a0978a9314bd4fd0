//! Tests that a power cut is harmless before the syncs that an append or a roll leaves for later.

use ottla_wire::common::random::Random;

use super::{Fixture, START_MS, plain_batch};
use crate::storage::checkpoint::{LEADER_EPOCH_CHECKPOINT, read_epochs};
use crate::storage::config::LogConfig;
use crate::storage::fs;
use crate::storage::fs::faults::{self, SimulatedDisk};
use crate::storage::log::{Log, LogOptions};

struct Replica {
    disk: SimulatedDisk,
    fixture: Fixture,
}

impl Replica {
    fn new() -> Replica {
        Replica {
            disk: SimulatedDisk::new(),
            fixture: Fixture::new(LogConfig::default()),
        }
    }

    fn open(&self, recovery_point: i64) -> Log {
        let options = LogOptions {
            dir: self.disk.dir().join("t-0"),
            recovery_point,
            ..self.fixture.options()
        };
        Log::open(options).expect("opened")
    }

    /// Cuts the power just after a checkpoint of the recovery point.
    fn cut_power(&self, log: Log, seed: u64) -> Log {
        let recovery_point = log.recovery_point();
        drop(log);
        self.disk.cut_power(&mut Random::new(seed));
        self.open(recovery_point)
    }
}

fn replicated_batch(offset: i64, leader_epoch: i32, value: &str) -> Vec<u8> {
    let mut batch = plain_batch(START_MS, &[value]);
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    batch
}

fn append(log: &Log, epochs: &[i32]) {
    for &epoch in epochs {
        log.append_as_follower(&replicated_batch(log.log_end_offset(), epoch, "value"))
            .expect("appended");
    }
}

fn stored_epochs(log: &Log) -> Vec<(i32, i64)> {
    read_epochs(&log.dir().join(LEADER_EPOCH_CHECKPOINT)).expect("read")
}

fn epoch_of_each_offset(log: &Log) -> Vec<i32> {
    (0..log.log_end_offset())
        .filter_map(|offset| log.epoch_of(offset))
        .collect()
}

#[test]
fn recovery_finds_the_epochs_that_appends_have_not_stored() {
    for seed in 0..20 {
        let replica = Replica::new();
        let log = replica.open(0);
        append(&log, &[1]);
        log.flush().expect("flushed");
        append(&log, &[1, 2, 2, 4]);
        assert_eq!(stored_epochs(&log), [(1, 0)]);

        fs::sync_path(&log.segment_paths()[0]).expect("synced");
        let log = replica.cut_power(log, seed);
        assert_eq!(epoch_of_each_offset(&log), [1, 1, 2, 2, 4], "seed {seed}");
    }
}

#[test]
fn the_recovery_point_waits_for_the_epochs() {
    let replica = Replica::new();
    let log = replica.open(0);
    append(&log, &[1]);
    log.flush().expect("flushed");
    append(&log, &[2]);

    faults::set_free_space(0);
    let flushed = log.flush();
    faults::clear();
    assert_eq!((flushed.is_ok(), log.recovery_point()), (true, 1));

    log.flush().expect("flushed");
    assert_eq!(log.recovery_point(), 2);
    assert_eq!(stored_epochs(&log), [(1, 0), (2, 1)]);
}

/// Apache Kafka stores the epoch of a leader that has no record in it.
#[test]
fn a_stored_epoch_without_records_never_claims_those_of_an_older_one() {
    for seed in 0..20 {
        let replica = Replica::new();
        let log = replica.open(0);
        append(&log, &[1]);
        log.assign_epoch_start_offset(5, 1).expect("assigned");
        log.flush().expect("flushed");
        let log = replica.cut_power(log, seed);
        assert_eq!(stored_epochs(&log), [(1, 0), (5, 1)]);

        append(&log, &[1, 3]);
        fs::sync_path(&log.segment_paths()[0]).expect("synced");
        let log = replica.cut_power(log, seed);
        assert_eq!(epoch_of_each_offset(&log), [1, 1, 3], "seed {seed}");
    }
}

#[test]
fn a_former_leader_drops_its_empty_epoch_without_touching_the_disk() {
    let replica = Replica::new();
    let log = replica.open(0);
    append(&log, &[1]);
    log.flush().expect("flushed");
    log.assign_epoch_start_offset(2, 1).expect("assigned");

    faults::fail_with(0, std::io::ErrorKind::Other);
    let truncated = log.truncate_to(1);
    faults::clear();
    assert_eq!((truncated.ok(), log.latest_epoch()), (Some(false), Some(1)));
}

#[test]
fn a_segment_that_is_rolled_after_a_flush_keeps_no_padding() {
    let mut was_padded = false;
    for seed in 0..20 {
        let replica = Replica::new();
        let log = replica.open(0);
        let file_size = |log: &Log| fs::size(&log.segment_paths()[0]).expect("read");
        let value = "x".repeat(3000);
        for offset in 0..200 {
            log.append_as_follower(&replicated_batch(offset, 1, &value))
                .expect("appended");
        }
        log.flush().expect("flushed");
        let size_bytes = log.size_bytes();
        was_padded |= file_size(&log) > Some(size_bytes);

        log.roll().expect("rolled");
        drop(log);
        replica.disk.cut_power(&mut Random::new(seed));
        let log = replica.open(200);
        assert_eq!(log.log_end_offset(), 200, "seed {seed}");
        assert_eq!(file_size(&log), Some(size_bytes), "seed {seed}");
    }
    assert!(was_padded);
}
