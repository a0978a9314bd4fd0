use std::sync::atomic::AtomicU64;

use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::*;
use crate::storage::fs::faults::{self, SimulatedDisk};
use crate::storage::log::tests::{Fixture, START_MS, plain_batch, records_from};
use crate::storage::log::{AppendOrigin, FetchIsolation, LogOptions};

const TOPIC_ID: Uuid = Uuid::from_u128(23);

/// Counts a log's sync requests without executing them.
#[derive(Default)]
struct CountingSyncer {
    syncs: AtomicU64,
    delays_ms: Mutex<Vec<u64>>,
}

impl Syncer for CountingSyncer {
    fn sync_soon(&self) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
    }

    fn flush_within(&self, delay_ms: u64) {
        self.delays_ms.lock().push(delay_ms);
    }
}

fn flush_every(flush_messages: i64) -> LogConfig {
    LogConfig {
        flush_messages,
        segment_bytes: 400,
        ..LogConfig::default()
    }
}

fn open_log_on(disk: &SimulatedDisk, config: LogConfig) -> Log {
    Log::open(LogOptions {
        dir: disk.dir().join("t-0"),
        topic_id: Some(TOPIC_ID),
        ..Fixture::new(config).options()
    })
    .expect("opened")
}

fn with_syncer(log: Log) -> (Log, Arc<CountingSyncer>) {
    let asked = Arc::<CountingSyncer>::default();
    log.set_syncer(Arc::clone(&asked) as _);
    (log, asked)
}

/// Appends a record, and returns the high watermark of a leader without followers.
fn append(log: &Log) -> i64 {
    log.append_as_leader(&plain_batch(START_MS, &["value"]), 0, AppendOrigin::Client)
        .expect("appended");
    commit(log)
}

fn commit(log: &Log) -> i64 {
    log.maybe_commit(log.log_end_offset());
    log.high_watermark()
}

fn count_after_power_cut(disk: &SimulatedDisk, log: Log, random: &mut Random) -> i64 {
    drop(log);
    disk.cut_power(random);
    records_from(
        &open_log_on(disk, LogConfig::default()),
        0,
        1000,
        FetchIsolation::LogEnd,
    )
    .len() as i64
}

#[test]
fn appends_share_a_sync_and_commit_only_after_it() {
    let fixture = Fixture::new(flush_every(1));
    let (log, asked) = with_syncer(fixture.open());
    assert_eq!(
        [
            append(&log),
            append(&log),
            append(&log),
            log.settled_end_offset()
        ],
        [0; 4]
    );
    assert!(asked.syncs.load(Ordering::Relaxed) >= 3);
    log.sync_if_due().expect("synced");
    assert_eq!((log.settled_end_offset(), commit(&log)), (3, 3));
    faults::fail_after(0);
    let again = log.sync_if_due();
    faults::clear();
    again.expect("the disk is not needed");
}

#[test]
fn fewer_records_than_flush_messages_commit_without_a_sync() {
    let fixture = Fixture::new(flush_every(3));
    let (log, _) = with_syncer(fixture.open());
    assert_eq!(
        [append(&log), append(&log), append(&log), append(&log)],
        [1, 2, 2, 2]
    );
    log.sync_if_due().expect("synced");
    assert_eq!([commit(&log), append(&log)], [4, 5]);
}

#[test]
fn a_power_cut_loses_no_committed_record() {
    let mut lost_others = 0;
    for seed in 0..100 {
        let disk = SimulatedDisk::new();
        let mut random = Random::new(seed);
        let (log, _) = with_syncer(open_log_on(&disk, flush_every(1)));
        append(&log);

        for _ in 0..random.below(40) {
            match random.below(10) {
                0..3 => log.sync_if_due().expect("synced"),
                3 => drop(
                    log.truncate_to((log.log_end_offset() - 2).max(0))
                        .expect("cut"),
                ),
                _ => drop(append(&log)),
            }
        }

        let committed = commit(&log);
        let written = log.log_end_offset();
        let left = count_after_power_cut(&disk, log, &mut random);
        assert!(left >= committed, "seed {seed}: {left} of {committed}");
        lost_others += u32::from(left < written);
    }

    assert!(lost_others > 10, "{lost_others}");
}

#[test]
fn records_that_a_killed_process_left_unsynced_are_synced_by_the_next_start() {
    for seed in 0..20 {
        let disk = SimulatedDisk::new();
        let (log, _) = with_syncer(open_log_on(&disk, flush_every(1)));
        (0..8).for_each(|_| assert_eq!(append(&log), 0));
        drop(log);
        let log = open_log_on(&disk, flush_every(1));
        assert_eq!(commit(&log), 8);
        assert_eq!(
            count_after_power_cut(&disk, log, &mut Random::new(seed)),
            8,
            "seed {seed}"
        );
    }
}

#[test]
fn a_sync_that_fails_at_any_step_commits_nothing() {
    let mut failures = 0;
    loop {
        let fixture = Fixture::new(flush_every(1));
        let (log, _) = with_syncer(fixture.open());
        append(&log);
        faults::fail_after(failures);
        let synced = log.sync_if_due();
        faults::clear();
        if synced.is_ok() {
            break;
        }

        assert!(
            log.sync_if_due().is_err(),
            "a second sync would succeed without the lost data"
        );
        assert_eq!(
            (log.is_online(), log.settled_end_offset(), commit(&log)),
            (false, 0, 0)
        );
        failures += 1;
    }

    assert_eq!(
        failures, 4,
        "the records, the topic's id, the partition's directory and the one that holds it"
    );
}

#[test]
fn a_sync_fails_after_another_threads_sync_failed() {
    let fixture = Fixture::new(flush_every(1));
    let (log, _) = with_syncer(fixture.open());
    append(&log);
    // This thread has not taken the directory offline yet.
    faults::fail_after(0);
    let other = log.active().flush_records();
    faults::clear();
    assert!(other.is_err() && log.is_online());
    assert!(log.sync_if_due().is_err());
    assert_eq!(commit(&log), 0);
}

#[test]
fn new_flush_settings_apply_to_existing_records() {
    let fixture = Fixture::new(LogConfig::default());
    let (log, asked) = with_syncer(fixture.open());
    let so_far = || {
        (
            asked.syncs.load(Ordering::Relaxed),
            asked.delays_ms.lock().clone(),
        )
    };
    assert_eq!((append(&log), so_far()), (1, (0, vec![])));
    log.update_config(Arc::new(LogConfig {
        flush_ms: 50,
        ..LogConfig::default()
    }));
    assert_eq!((append(&log), so_far()), (2, (0, vec![50, 50])));
    log.update_config(Arc::new(flush_every(1)));
    assert_eq!(so_far().0, 1);
    assert_eq!(append(&log), 2);
    log.update_config(Arc::default());
    assert_eq!(commit(&log), 3);
}
