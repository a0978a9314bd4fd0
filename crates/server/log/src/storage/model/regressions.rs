//! Regression tests for the bugs that the model has found.

use ottla_wire::common::random::Random;

use crate::storage::cleaner::tests::{batch, committed, compacted, end_transaction};
use crate::storage::config::LogConfig;
use crate::storage::fs;
use crate::storage::fs::faults::{self, SimulatedDisk};
use crate::storage::log::tests::{Fixture, produce};
use crate::storage::log::{Log, LogOptions};
use crate::storage::segment::{INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, segment_path};

fn numbered_batch(producer_id: i64, sequence: i32, count: usize) -> Vec<u8> {
    let records: Vec<(&str, Option<&str>)> = vec![("key", Some("value")); count];
    batch(producer_id, sequence, false, &records)
}

/// A stale snapshot would be applied to the records that replaced the truncated ones.
#[test]
fn a_truncated_producer_snapshot_does_not_reappear() {
    for seed in 0..20 {
        let disk = SimulatedDisk::new();
        let fixture = Fixture::new(LogConfig::default());
        let options = || LogOptions {
            dir: disk.dir().join("t-0"),
            ..fixture.options()
        };
        let log = Log::open(options()).expect("opened");
        produce(&log, &numbered_batch(1, 0, 2));
        produce(&log, &numbered_batch(1, 2, 1));
        log.flush()
            .and_then(|()| log.close())
            .expect("closed, with a snapshot at 3");

        let log = Log::open(LogOptions {
            recovery_point: 3,
            had_clean_shutdown: true,
            ..options()
        })
        .expect("opened");
        log.truncate_to(2).expect("cut");
        produce(&log, &numbered_batch(2, 0, 1));
        log.roll()
            .and_then(|()| log.flush())
            .expect("flushed, with another snapshot at 3");

        let recovery_point = log.recovery_point();
        drop(log);
        disk.cut_power(&mut Random::new(seed));
        let log = Log::open(LogOptions {
            recovery_point,
            ..options()
        })
        .expect("opened");
        let last: Vec<(i64, i32)> = log
            .active_producers()
            .iter()
            .map(|producer| (producer.producer_id, producer.last_sequence))
            .collect();
        assert_eq!(last, [(1, 1), (2, 0)], "seed {seed}");
    }
}

/// A segment's transaction index is created lazily, so it needs its own directory sync.
#[test]
fn a_transaction_that_was_aborted_before_a_power_cut_stays_aborted() {
    for seed in 0..20 {
        let disk = SimulatedDisk::new();
        let fixture = Fixture::new(LogConfig::default());
        let options = || LogOptions {
            dir: disk.dir().join("t-0"),
            ..fixture.options()
        };
        let log = Log::open(options()).expect("opened");
        produce(&log, &batch(1, 0, true, &[("key", Some("aborted"))]));
        log.flush().expect("flushed");
        end_transaction(&log, 1, false);
        log.roll()
            .and_then(|()| log.flush_rolled())
            .expect("flushed");

        let recovery_point = log.recovery_point();
        drop(log);
        disk.cut_power(&mut Random::new(seed));
        let log = Log::open(LogOptions {
            recovery_point,
            ..options()
        })
        .expect("opened");
        log.update_high_watermark(log.log_end_offset());
        assert_eq!(committed(&log, 1000), [], "seed {seed}");
    }
}

/// Rebuilding an index keeps all producers, even those whose records were deleted.
#[test]
fn producer_state_survives_an_index_rebuild() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    produce(&log, &numbered_batch(1, 0, 2));
    log.roll().expect("rolled");
    produce(&log, &numbered_batch(2, 0, 3));
    log.delete_records_before(3).expect("deleted");
    log.flush().and_then(|()| log.close()).expect("closed");
    fs::remove_file(&segment_path(&log.dir(), 0, TIME_INDEX_SUFFIX, "")).expect("removed");

    let options = LogOptions {
        recovery_point: 5,
        had_clean_shutdown: true,
        log_start_offset: 3,
        ..fixture.options()
    };
    let log = Log::open(options).expect("opened");
    let last: Vec<(i64, i32)> = log
        .active_producers()
        .iter()
        .map(|producer| (producer.producer_id, producer.last_sequence))
        .collect();
    assert_eq!(last, [(1, 1), (2, 2)]);
}

/// Recovery must delete the later segments even if an index rebuild has already truncated the
/// corrupt segment, because a gap in a compacted log is no evidence of loss.
#[test]
fn recovery_truncates_at_corruption_after_an_index_rebuild() {
    let fixture = compacted(1 << 20);
    let log = fixture.open();
    produce(&log, &numbered_batch(1, 0, 2));
    log.roll().expect("rolled");
    produce(&log, &numbered_batch(1, 2, 2));
    log.flush().and_then(|()| log.close()).expect("closed");
    let path = segment_path(&log.dir(), 0, LOG_SUFFIX, "");
    faults::flip_bit(&path, 70, 3);
    fs::remove_file(&segment_path(&log.dir(), 0, INDEX_SUFFIX, "")).expect("removed");
    assert_eq!(fixture.open().log_end_offset(), 0);
}

/// Nothing is verified after a clean stop, but the log must still end with a whole batch. Otherwise
/// the next batch would follow bytes that stop every reader.
#[test]
fn trailing_garbage_is_truncated_after_a_clean_stop() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    produce(&log, &numbered_batch(1, 0, 2));
    log.flush().and_then(|()| log.close()).expect("closed");
    let path = segment_path(&log.dir(), 0, LOG_SUFFIX, "");
    let mut content = fs::read(&path).expect("read");
    content.extend([7; 80]);
    fs::write(&path, &content).expect("written");
    let log = Log::open(LogOptions {
        recovery_point: 2,
        had_clean_shutdown: true,
        ..fixture.options()
    })
    .expect("opened");
    produce(&log, &numbered_batch(1, 2, 1));
    assert_eq!(committed(&log, 1000).len(), 3);
}

#[test]
fn a_corrupt_index_entry_does_not_affect_reads() {
    let fixture = Fixture::new(LogConfig {
        index_interval_bytes: 0,
        ..LogConfig::default()
    });
    let log = fixture.open();
    for sequence in 0..5 {
        produce(&log, &numbered_batch(1, sequence, 1));
    }

    log.flush().and_then(|()| log.close()).expect("closed");
    let path = segment_path(&log.dir(), 0, INDEX_SUFFIX, "");
    let index = fs::read(&path).expect("read");
    for byte in 0..index.len() {
        for bit in 0..8 {
            fs::write(&path, &index).expect("written");
            faults::flip_bit(&path, byte, bit);
            let log = Log::open(LogOptions {
                recovery_point: 5,
                had_clean_shutdown: true,
                ..fixture.options()
            })
            .expect("opened");
            log.update_high_watermark(5);

            let offsets: Vec<i64> = committed(&log, 1)
                .iter()
                .map(|(offset, ..)| *offset)
                .collect();
            assert_eq!(
                offsets,
                [0, 1, 2, 3, 4],
                "after flipping bit {bit} of byte {byte}"
            );
        }
    }
}
