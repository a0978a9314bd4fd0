//! Crashes after each single file operation of a compaction, and of the recovery after it.
//!
//! Invariant: after a crash at any moment, the log has every record that the round retains.

use super::{DAY_MS, batch, clean, clean_within, committed, compacted, contents, end_transaction};
use crate::storage::fs;
use crate::storage::log::tests::{Fixture, produce};
use crate::storage::log::{Log, LogOptions};

/// Returns a log with replaced values, a tombstone past its horizon, an aborted transaction, and a
/// segment whose last batches all disappear.
fn build_dirty_log() -> (Fixture, Log) {
    let fixture = compacted(420);
    let log = fixture.open();
    produce(
        &log,
        &batch(
            1,
            0,
            false,
            &[("a", Some("1")), ("b", Some("1")), ("gone", Some("1"))],
        ),
    );

    produce(&log, &batch(1, 3, false, &[("gone", None)]));
    log.roll().expect("rolled");
    produce(&log, &batch(2, 0, false, &[("x", Some("y"))]));
    clean(&log, &fixture.clock);
    fixture.clock.advance(DAY_MS);

    for n in 1..4 {
        produce(
            &log,
            &batch(2, n, false, &[("a", Some(format!("{n}").as_str()))]),
        );
    }

    produce(
        &log,
        &batch(
            7,
            0,
            true,
            &[("a", Some("aborted")), ("c", Some("aborted"))],
        ),
    );

    end_transaction(&log, 7, false);
    produce(&log, &batch(7, 2, true, &[("d", Some("committed"))]));
    end_transaction(&log, 7, true);
    log.roll().expect("rolled");
    for n in 0..3 {
        produce(&log, &batch(3, n, false, &[("tail", Some("replaced"))]));
    }

    log.roll().expect("rolled");
    produce(&log, &batch(3, 3, false, &[("tail", Some("last"))]));
    (fixture, log)
}

fn reopen(fixture: &Fixture) -> Log {
    let log = Log::open(LogOptions {
        had_clean_shutdown: false,
        ..fixture.options()
    })
    .expect("opened");
    log.update_high_watermark(log.log_end_offset());
    log
}

/// Returns whether `found` is `before` with some segments replaced by their records in `after`.
fn is_partially_compacted(found: &[i64], before: &[i64], after: &[i64]) -> bool {
    found.iter().all(|offset| before.contains(offset))
        && after.iter().all(|offset| found.contains(offset))
}

fn offsets(log: &Log) -> Vec<i64> {
    contents(log).iter().map(|(offset, ..)| *offset).collect()
}

#[test]
#[ignore = "slow"]
fn a_crash_after_any_file_operation_loses_nothing_and_brings_nothing_back() {
    let (before, after, values) = {
        let (fixture, log) = build_dirty_log();
        let before = offsets(&log);
        let values = super::last_values(committed(&log, 1000));
        clean(&log, &fixture.clock);
        (before, offsets(&log), values)
    };
    assert!(after.len() < before.len());

    let expected: Vec<(String, String)> = values
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect();
    for operations in 0.. {
        let (fixture, log) = build_dirty_log();
        let end = log.log_end_offset();
        fs::faults::fail_after(operations);
        let done = clean_within(&log, &fixture.clock, 1 << 20).is_ok();
        fs::faults::clear();
        drop(log);

        // The recovery may be interrupted at any point too.
        if !done {
            fs::faults::fail_after(operations % 37);
            drop(Log::open(LogOptions {
                had_clean_shutdown: false,
                ..fixture.options()
            }));
            fs::faults::clear();
        }

        let log = reopen(&fixture);
        let found = offsets(&log);
        assert!(
            is_partially_compacted(&found, &before, &after),
            "{operations} operations: {found:?}"
        );
        assert_eq!(log.log_end_offset(), end, "{operations} operations");
        assert_eq!(log.last_stable_offset(), end, "{operations} operations");

        let now: Vec<(String, String)> = super::last_values(committed(&log, 300))
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect();
        assert_eq!(now, expected, "{operations} operations");

        let names: Vec<String> = fs::list(&log.dir())
            .expect("listed")
            .iter()
            .map(|path| path.to_string_lossy().into_owned())
            .collect();
        assert!(
            names
                .iter()
                .all(|name| !name.ends_with(".swap") && !name.ends_with(".cleaned")),
            "{names:?}"
        );

        // Cleaning it again leads to the same result as without the crash.
        clean(&log, &fixture.clock);
        assert_eq!(offsets(&log), after, "{operations} operations");
        if done {
            assert!(operations > 40, "{operations}");
            break;
        }
    }
}

/// The record that replaces a synced value must be synced before that value is removed.
#[test]
fn a_power_cut_after_compaction_loses_no_value_that_was_synced() {
    for seed in 0..40 {
        let disk = fs::faults::SimulatedDisk::new();

        // Use small segments, so that compaction does not merge them.
        let fixture = compacted(200);
        let options = || LogOptions {
            dir: disk.dir().join("t-0"),
            ..fixture.options()
        };
        let log = Log::open(options()).expect("opened");
        let value = "x".repeat(60);
        produce(
            &log,
            &batch(1, 0, false, &[("k", Some(&format!("synced {value}")))]),
        );
        log.roll().expect("rolled");
        log.flush().expect("flushed");

        let recovery_point = log.recovery_point();
        produce(
            &log,
            &batch(1, 1, false, &[("k", Some(&format!("unsynced {value}")))]),
        );
        log.roll().expect("rolled");
        produce(&log, &batch(1, 2, false, &[("other", Some("value"))]));
        fs::faults::fail_after(seed * 2);

        let _ = clean_within(&log, &fixture.clock, 1 << 20);
        fs::faults::clear();
        drop(log);
        disk.cut_power(&mut ottla_wire::common::random::Random::new(seed));
        let log = Log::open(LogOptions {
            recovery_point,
            ..options()
        })
        .expect("opened");
        log.update_high_watermark(log.log_end_offset());
        let values = super::last_values(committed(&log, 1000));
        assert!(values.contains_key("k"), "seed {seed}: {values:?}");
    }
}

/// Writes two groups of three segments. Nothing stays of the first, and of the second only its
/// first segment, so neither swap file covers its group.
fn write_groups_that_end_early(log: &Log) {
    let keys = ["k", "k", "k", "kept", "k", "k", "k"];
    for (sequence, key) in (0..).zip(keys) {
        produce(
            log,
            &batch(1, sequence, false, &[(key, Some(&sequence.to_string()))]),
        );
        log.roll().expect("rolled");
    }
    produce(log, &batch(1, 7, false, &[("active", Some("7"))]));
}

#[test]
#[ignore = "slow"]
fn a_power_cut_during_a_swap_that_ends_early_loses_nothing() {
    for operations in 0.. {
        let disk = fs::faults::SimulatedDisk::new();
        let fixture = compacted(230);
        let options = || LogOptions {
            dir: disk.dir().join("t-0"),
            had_clean_shutdown: false,
            ..fixture.options()
        };
        let log = Log::open(options()).expect("opened");
        write_groups_that_end_early(&log);
        log.flush().expect("flushed");

        fs::faults::fail_after(operations);
        let is_done = clean_within(&log, &fixture.clock, 1 << 20).is_ok();
        fs::faults::clear();
        drop(log);
        disk.cut_power(&mut ottla_wire::common::random::Random::new(operations));

        // The checkpoint of the recovery point may or may not have been written.
        let recovery_point = if operations % 2 == 0 { 0 } else { 8 };
        let log = Log::open(LogOptions {
            recovery_point,
            ..options()
        })
        .expect("opened");
        log.update_high_watermark(log.log_end_offset());
        let found = offsets(&log);
        assert!(
            [3, 6, 7].iter().all(|offset| found.contains(offset)),
            "{operations} operations: {found:?}"
        );
        assert!(
            log.damage().is_empty() && log.log_start_offset() == 0,
            "{operations} operations"
        );

        clean(&log, &fixture.clock);
        assert_eq!(offsets(&log), [3, 6, 7], "{operations} operations");
        if is_done {
            break;
        }
    }
}

/// A shutdown that syncs the whole file system leaves the sync marker where it was.
#[test]
fn recovery_does_not_take_a_compaction_gap_for_a_hole() {
    let fixture = compacted(230);
    let log = fixture.open();
    write_groups_that_end_early(&log);
    log.close_unsynced().expect("closed");
    drop(log);

    let log = Log::open(LogOptions {
        had_clean_shutdown: true,
        recovery_point: 8,
        ..fixture.options()
    })
    .expect("opened");
    log.update_high_watermark(8);
    clean(&log, &fixture.clock);
    drop(log);

    assert_eq!(offsets(&reopen(&fixture)), [3, 6, 7]);
}

fn copy_fixture(of: &Fixture) -> Fixture {
    let mut copy = compacted(0);
    copy.config = of.config.clone();
    let from = of.options().dir;
    let to = copy.options().dir;
    fs::create_dir_all(&to).expect("created");
    for path in fs::list(&from).expect("listed") {
        fs::write(
            &to.join(path.file_name().expect("a name")),
            &fs::read(&path).expect("read"),
        )
        .expect("written");
    }
    copy
}

#[test]
#[ignore = "slow"]
fn an_interrupted_recovery_is_finished_by_the_next() {
    let mut seen = 0;
    for operations in 0.. {
        let (fixture, log) = build_dirty_log();
        fs::faults::fail_after(operations);
        let done = clean_within(&log, &fixture.clock, 1 << 20).is_ok();
        fs::faults::clear();
        drop(log);
        if done {
            break;
        }

        // Find crash points at which the new segment coexists with some old segments.
        let names = fs::list(&fixture.options().dir).expect("listed");
        if !names
            .iter()
            .any(|path| path.to_string_lossy().ends_with(".swap"))
        {
            continue;
        }

        seen += 1;
        for recovery_operations in (operations % 7..).step_by(7) {
            let fixture = copy_fixture(&fixture);
            fs::faults::fail_after(recovery_operations);
            let opened = Log::open(LogOptions {
                had_clean_shutdown: false,
                ..fixture.options()
            })
            .is_ok();
            fs::faults::clear();

            let log = reopen(&fixture);
            let values = super::last_values(committed(&log, 300));
            assert_eq!(
                values.get("tail").cloned().flatten().as_deref(),
                Some("last")
            );
            assert_eq!(
                values.get("d").cloned().flatten().as_deref(),
                Some("committed"),
                "{operations}, {recovery_operations}"
            );
            assert!(
                !values.contains_key("c"),
                "{operations}, {recovery_operations}"
            );
            assert_eq!(log.last_stable_offset(), log.log_end_offset());

            if opened {
                break;
            }
        }
    }

    assert!(seen > 3, "{seen}");
}
