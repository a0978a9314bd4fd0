//! Tests that recovery distinguishes lost data (a hole) from a compaction gap.

use ottla_wire::common::random::Random;

use crate::storage::cleaner::tests::compacted;
use crate::storage::config::LogConfig;
use crate::storage::fs;
use crate::storage::fs::faults::SimulatedDisk;
use crate::storage::log::tests::{Fixture, START_MS, plain_batch, records_from};
use crate::storage::log::{FetchIsolation, Log, LogOptions};
use crate::storage::segment::{LOG_SUFFIX, segment_path};

/// Returns a batch with one record, as a leader sends it.
pub(super) fn replicated_batch(offset: i64, leader_epoch: i32, value: &str) -> Vec<u8> {
    let mut batch = plain_batch(START_MS, &[value]);
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    batch
}

fn replicate_offsets(log: &Log, offsets: &[i64]) {
    for offset in offsets {
        log.append_as_follower(&replicated_batch(*offset, 0, "value"))
            .expect("appended");
    }
}

fn offsets(log: &Log) -> Vec<i64> {
    records_from(log, log.log_start_offset(), 1000, FetchIsolation::LogEnd)
        .iter()
        .map(|record| record.offset)
        .collect()
}

/// Returns a log that is not compacted, with two batches in each segment.
fn small_segment_fixture() -> Fixture {
    Fixture::new(LogConfig {
        segment_bytes: 200,
        ..LogConfig::default()
    })
}

#[test]
#[ignore = "slow"]
fn a_power_cut_after_rolls_leaves_a_prefix() {
    let dense: Vec<i64> = (0..9).collect();
    let sparse: Vec<i64> = (0..9).map(|n| n * 7 + 3).collect();
    for (fixture, written) in [
        (small_segment_fixture(), &dense),
        (small_segment_fixture(), &sparse),
        (compacted(200), &dense),
        (compacted(200), &sparse),
    ] {
        for seed in 0..100 {
            let disk = SimulatedDisk::new();
            let options = || LogOptions {
                dir: disk.dir().join("t-0"),
                ..fixture.options()
            };
            replicate_offsets(&Log::open(options()).expect("opened"), written);
            disk.cut_power(&mut Random::new(seed));

            let log = Log::open(options()).expect("opened");
            let found = offsets(&log);
            assert!(written.starts_with(&found), "seed {seed}: {found:?}");

            // The replica resumes fetching at the log end, which must not be past a lost record.
            assert!(
                written
                    .get(found.len())
                    .is_none_or(|next| log.log_end_offset() <= *next),
                "seed {seed}: {log:?}"
            );
        }
    }
}

#[test]
fn a_kill_loses_nothing_of_a_follower_that_rolled_at_gaps() {
    let written = [0, 5, 10, 11, 20, 30, 40];
    let fixture = small_segment_fixture();
    replicate_offsets(&fixture.open(), &written);
    assert_eq!(offsets(&fixture.open()), written);
}

#[test]
fn a_roll_after_truncating_into_a_gap_is_not_treated_as_data_loss() {
    let fixture = small_segment_fixture();
    let log = fixture.open();
    replicate_offsets(&log, &[0, 1, 2, 3, 10]);
    log.truncate_to(7).expect("cut");
    replicate_offsets(&log, &[7]);
    log.truncate_to(3).and_then(|_| log.roll()).expect("cut");
    replicate_offsets(&log, &[3, 9]);
    log.truncate_to(6).and_then(|_| log.roll()).expect("cut");
    replicate_offsets(&log, &[6, 7, 8]);
    drop(log);
    assert_eq!(offsets(&fixture.open()), [0, 1, 2, 3, 6, 7, 8]);
}

/// Apache Kafka and earlier releases begin a segment at its first batch.
#[test]
fn gaps_that_another_program_left_between_segments_stay() {
    let fixture = small_segment_fixture();
    let log = fixture.open();
    replicate_offsets(&log, &[0, 1, 2]);
    let dir = log.dir();
    drop(log);

    // Kafka and older releases both remove `.deleted` files at startup.
    for path in fs::list(&dir).expect("listed").iter().filter(|path| {
        path.extension()
            .is_some_and(|extension| extension == "deleted")
    }) {
        fs::remove_file(path).expect("removed");
    }

    for offset in [10, 20] {
        fs::write(
            &segment_path(&dir, offset, LOG_SUFFIX, ""),
            &replicated_batch(offset, 0, "value"),
        )
        .expect("written");
    }

    replicate_offsets(&fixture.open(), &[21, 22, 30]);
    assert_eq!(offsets(&fixture.open()), [0, 1, 2, 10, 20, 21, 22, 30]);
}

/// An operator removes a damaged segment with its indexes, and the recovery point is lost as well.
#[test]
fn removing_a_synced_segment_keeps_later_segments() {
    let fixture = small_segment_fixture();
    let log = fixture.open();
    replicate_offsets(&log, &[0, 1, 2, 3, 4, 5, 6]);
    log.flush_rolled().expect("flushed");
    for extension in ["log", "index", "timeindex"] {
        fs::remove_file(&log.segment_paths()[1].with_extension(extension)).expect("removed");
    }
    drop(log);
    assert_eq!(offsets(&fixture.open()), [0, 1, 4, 5, 6]);
}

/// The first append after a clean start often rolls.
#[test]
fn corruption_in_a_segment_synced_before_its_roll_keeps_later_segments() {
    let fixture = small_segment_fixture();
    let log = fixture.open();
    replicate_offsets(&log, &[0, 1]);
    log.flush().expect("flushed");
    replicate_offsets(&log, &[2, 3]);
    log.flush_rolled().expect("flushed");
    fs::write(&log.segment_paths()[0], &replicated_batch(0, 0, "value")).expect("written");
    drop(log);
    assert_eq!(offsets(&fixture.open()), [0, 2, 3]);
}

#[test]
fn a_follower_crosses_gaps_that_no_segment_can_span() {
    let written = [
        3 << 30,
        (3 << 30) + 1,
        (3 << 30) + 2,
        1 << 33,
        (1 << 33) + 1,
        (1 << 33) + 2,
        1 << 40,
    ];

    let fixture = small_segment_fixture();
    let log = fixture.open();
    replicate_offsets(&log, &written);
    assert_eq!(offsets(&log), written);

    drop(log);
    let log = fixture.open();
    assert_eq!(
        (log.log_start_offset(), offsets(&log)),
        (0, written.to_vec())
    );

    let too_wide = [
        replicated_batch(1 << 41, 0, "a"),
        replicated_batch(1 << 42, 0, "b"),
    ]
    .concat();
    assert!(log.append_as_follower(&too_wide).is_err() && log.is_online());
}
