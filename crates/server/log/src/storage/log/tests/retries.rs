//! Tests that a log recognizes the retry of each batch that a producer can have in flight.

use super::*;

fn numbered(sequence: i32) -> Vec<u8> {
    idempotent_batch(7, sequence, false, &[&format!("value {sequence}")])
}

fn append_in_epoch(log: &Log, sequences: std::ops::Range<i32>, leader_epoch: i32) {
    for sequence in sequences {
        let appended =
            log.append_as_leader(&numbered(sequence), leader_epoch, AppendOrigin::Client);
        assert!(!appended.expect("appended").duplicate, "{sequence}");
    }
}

#[track_caller]
fn assert_retries_are_recognized(log: &Log, sequences: std::ops::Range<i32>) {
    let end_offset = log.log_end_offset();
    for sequence in sequences {
        let again = log.append_as_leader(&numbered(sequence), 9, AppendOrigin::Client);
        let again = again.map(|info| (info.duplicate, info.first_offset));
        assert_eq!(again.ok(), Some((true, i64::from(sequence))), "{sequence}");
    }
    assert_eq!(log.log_end_offset(), end_offset);
}

fn restart_cleanly(fixture: &Fixture, log: Log) -> Log {
    log.flush().expect("flushed");
    log.close().expect("closed");
    let options = LogOptions {
        had_clean_shutdown: true,
        recovery_point: log.recovery_point(),
        ..fixture.options()
    };
    Log::open(options).expect("opened")
}

#[test]
fn after_clean_stops() {
    let fixture = Fixture::new(LogConfig::default());
    let mut log = fixture.open();
    append_in_epoch(&log, 0..8, 0);
    for _ in 0..2 {
        log = restart_cleanly(&fixture, log);
        assert_retries_are_recognized(&log, 3..8);
    }
    append_in_epoch(&log, 8..9, 1);
}

#[test]
fn after_a_crash_or_a_truncation_that_follows_a_roll() {
    for is_truncated in [false, true] {
        let fixture = Fixture::new(LogConfig::default());
        let mut log = fixture.open();
        append_in_epoch(&log, 0..7, 0);
        log.roll().expect("rolled");
        log.flush().expect("flushed");
        append_in_epoch(&log, 7..8, 0);

        if is_truncated {
            append_in_epoch(&log, 8..12, 0);
            log.truncate_to(8).expect("truncated");
        } else {
            let options = LogOptions {
                recovery_point: log.recovery_point(),
                ..fixture.options()
            };
            drop(log);
            log = Log::open(options).expect("opened");
        }
        assert_retries_are_recognized(&log, 3..8);
    }
}

#[test]
fn after_later_leaders_have_taken_many_more_batches() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    append_in_epoch(&log, 0..8, 0);
    append_in_epoch(&log, 8..30, 1);
    append_in_epoch(&log, 30..50, 2);

    // A follower gets them all in one append.
    let other = Fixture::new(LogConfig::default());
    let follower = other.open();
    let batches = log.read_verified(0, 1 << 20).expect("read");
    follower.append_as_follower(&batches).expect("appended");

    for log in [follower, restart_cleanly(&fixture, log)] {
        for sequences in [3..8, 25..30, 45..50] {
            assert_retries_are_recognized(&log, sequences);
        }

        let different = idempotent_batch(7, 5, false, &["another value"]);
        let appended = log.append_as_leader(&different, 9, AppendOrigin::Client);
        assert!(
            matches!(appended, Err(AppendError::OutOfOrderSequence(_))),
            "{appended:?}"
        );
    }
}

#[test]
fn although_the_records_are_older_than_the_expiry_of_producers() {
    let fixture = Fixture::new(LogConfig::default());
    fixture.clock.advance(2 * 86_400_000);
    let log = fixture.open();
    append_in_epoch(&log, 0..5, 0);
    log.remove_expired_producers();
    assert_retries_are_recognized(&log, 0..5);

    let log = restart_cleanly(&fixture, log);
    assert_retries_are_recognized(&log, 0..5);
    log.remove_expired_producers();
    assert_eq!(log.producer_id_count(), 0);
}
