//! Interrupts an operation of a log at each of its file operations, by a kill or a power cut.

use std::io::ErrorKind;

use ottla_wire::common::random::Random;

use crate::storage::check::{Checker, Finding};
use crate::storage::cleaner::tests::{batch, clean_within, committed, compacted, end_transaction};
use crate::storage::config::LogConfig;
use crate::storage::fs::faults::{self, SimulatedDisk};
use crate::storage::log::continuation::RemoteEndState;
use crate::storage::log::tests::{Fixture, produce};
use crate::storage::log::tier::TierConfig;
use crate::storage::log::{Log, LogOptions};

/// The number of segments that [`fill_log`] writes. Each has three offsets.
const SEGMENT_COUNT: i32 = 4;

/// Returns the first seed, and the number of interruptions at each point, of which the first two
/// are kills. A run with `OTTLA_SEED` tries other power cuts, and more of them.
fn seeds() -> (u64, u64) {
    std::env::var("OTTLA_SEED").map_or((0, 5), |seed| (seed.parse().expect("a number"), 16))
}

/// Writes segments that each hold an aborted record, its marker and a valid record.
fn fill_log(log: &Log) {
    for n in 0..SEGMENT_COUNT {
        log.roll().expect("rolled");
        produce(log, &batch(1, n, true, &[("aborted", Some("value"))]));
        end_transaction(log, 1, false);
        produce(
            log,
            &batch(2, n, false, &[(&format!("key {n}"), Some("value"))]),
        );
    }
}

/// Interrupts `operation` at each point, and the first recovery too, and passes each recovered log
/// to `check`. Fails unless the log has exactly the valid records between its ends.
fn crash_at_each_step(
    fixture: &Fixture,
    is_flushed: bool,
    operation: impl Fn(&Log) -> bool,
    check: impl Fn(&Log),
) {
    let (first_seed, seeds) = seeds();
    for operations in 0.. {
        let mut is_done = false;
        for seed in 0..seeds {
            let disk = SimulatedDisk::new();
            let mut random = Random::new(first_seed + operations * seeds + seed);
            let options = || LogOptions {
                dir: disk.dir().join("t-0"),
                ..fixture.options()
            };
            let log = Log::open(options()).expect("opened");
            fill_log(&log);
            if is_flushed {
                log.flush().expect("flushed");
            }

            let recovery_point = log.recovery_point();
            faults::fail_with(operations, ErrorKind::Other);
            is_done = operation(&log);
            drop(log);

            for allowed_operations in [random.below(40), u64::MAX] {
                if seed > 1 {
                    disk.cut_power(&mut random);
                }
                faults::fail_with(allowed_operations, ErrorKind::Other);
                drop(Log::open(LogOptions {
                    recovery_point,
                    ..options()
                }));
            }

            faults::clear();
            let log = Log::open(LogOptions {
                recovery_point,
                ..options()
            })
            .expect("opened");
            log.update_high_watermark(log.log_end_offset());

            let found: Vec<i64> = committed(&log, 1000)
                .iter()
                .map(|(offset, ..)| *offset)
                .collect();
            // `fill_log` writes an aborted record, its marker and a valid record, in turn.
            let valid =
                (log.log_start_offset()..log.log_end_offset()).filter(|offset| offset % 3 == 2);
            assert_eq!(
                found,
                valid.collect::<Vec<_>>(),
                "{operations} operations, seed {seed}"
            );
            check(&log);
        }

        if is_done {
            return assert!(operations > 5, "{operations}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_interrupted_truncation_leaves_a_prefix() {
    for offset in [1, 3, 9, 10] {
        let check = |log: &Log| {
            assert!(
                log.log_start_offset() == 0 && log.log_end_offset() >= offset,
                "{log:?}"
            )
        };
        crash_at_each_step(
            &Fixture::new(LogConfig::default()),
            true,
            |log| log.truncate_to(offset).is_ok(),
            check,
        );
    }
}

#[test]
fn an_interrupted_full_truncation_leaves_a_prefix_or_nothing() {
    let check = |log: &Log| {
        assert!(
            log.log_start_offset() == 0 || log.size_bytes() == 0,
            "{log:?}"
        )
    };
    crash_at_each_step(
        &Fixture::new(LogConfig::default()),
        true,
        |log| log.truncate_fully_and_start_at(100).is_ok(),
        check,
    );
}

#[test]
#[ignore = "slow"]
fn an_interrupted_rebuild_leaves_a_prefix_or_the_whole_new_history() {
    let rebuild = |log: &Log| {
        let Ok(Some(upload)) = log.prepare_upload(0) else {
            return false;
        };
        let end = RemoteEndState {
            next_offset: 100,
            leader_epoch_checkpoint: "0\n2\n70 0\n80 50\n".into(),
            producer_snapshot: upload.producer_snapshot,
        };
        log.continue_after(0, &end).is_ok()
    };

    let check = |log: &Log| {
        log.set_tier_config(Some(TierConfig::default()))
            .expect("set");
        let is_rebuilt = log.log_end_offset() == 100;
        assert_eq!(
            (log.log_start_offset(), log.epoch_of(0) == Some(70)),
            (0, is_rebuilt),
            "{log:?}"
        );
        assert!(!is_rebuilt || log.dir().join("00000000000000000100.snapshot").exists());
    };
    crash_at_each_step(&Fixture::new(LogConfig::default()), true, rebuild, check);
}

#[test]
fn interrupted_local_retention_keeps_log_start_and_end() {
    let config = Some(TierConfig {
        local_retention_bytes: 1,
        ..TierConfig::default()
    });
    let delete = |log: &Log| {
        log.set_tier_config(config).is_ok()
            && log.set_highest_remote_offset(&log.history(), Some(8))
            && log.confirm_remote(&log.history(), 8)
            && log.delete_old_segments().is_ok()
    };

    let check = |log: &Log| {
        log.set_tier_config(config).expect("set");
        assert_eq!(
            (
                log.log_start_offset(),
                log.log_end_offset(),
                log.history().is_complete()
            ),
            (0, 3 * i64::from(SEGMENT_COUNT), true)
        );
    };
    crash_at_each_step(&Fixture::new(LogConfig::default()), true, delete, check);
}

#[test]
#[ignore = "slow"]
fn interrupted_retention_leaves_a_suffix_and_keeps_the_log_end() {
    let fixture = Fixture::new(LogConfig {
        retention_bytes: 0,
        ..LogConfig::default()
    });
    let check = |log: &Log| assert_eq!(log.log_end_offset(), 3 * i64::from(SEGMENT_COUNT));
    // The last segment is deleted separately, right after a roll.
    crash_at_each_step(
        &fixture,
        true,
        |log| log.delete_records_before(9).is_ok() && log.delete_old_segments().is_ok(),
        check,
    );
}

#[test]
fn interrupted_retention_of_unsynced_segments_keeps_later_ones() {
    let fixture = Fixture::new(LogConfig::default());
    let delete =
        |log: &Log| log.delete_records_before(3).is_ok() && log.delete_old_segments().is_ok();
    crash_at_each_step(&fixture, false, delete, |log| {
        assert!(log.log_start_offset() <= 3, "{log:?}")
    });
}

#[test]
#[ignore = "slow"]
fn an_interrupted_swap_leaves_each_segment_with_its_own_transaction_index() {
    let fixture = compacted(1 << 20);
    let check = |log: &Log| {
        let mut wrong = Vec::new();
        let mut report = |finding: Finding| {
            wrong.extend(
                finding
                    .path
                    .extension()
                    .is_some_and(|extension| extension == "txnindex")
                    .then_some(finding),
            )
        };

        Checker::new(&mut report, &|_| {})
            .check_log(&log.dir(), log.topic_partition().clone(), 0)
            .expect("read");
        assert!(wrong.is_empty(), "{wrong:?}");
        assert_eq!(
            (log.log_start_offset(), log.log_end_offset()),
            (0, 3 * i64::from(SEGMENT_COUNT))
        );
    };

    crash_at_each_step(
        &fixture,
        true,
        |log| clean_within(log, &fixture.clock, 1 << 20).is_ok(),
        check,
    );
}

#[test]
fn retention_frees_a_disk_that_has_no_space_for_a_new_segment() {
    let fixture = Fixture::new(LogConfig {
        retention_bytes: 0,
        ..LogConfig::default()
    });
    let log = fixture.open();
    fill_log(&log);
    faults::set_free_space(0);
    let deleted = log.delete_old_segments();
    faults::clear();
    assert_eq!(
        (deleted.ok(), log.segment_count()),
        (Some(SEGMENT_COUNT as usize - 1), 1)
    );
}
