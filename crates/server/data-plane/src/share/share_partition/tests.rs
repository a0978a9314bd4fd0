use ottla_coordinator::share::batches::delivery_state;

use super::acknowledge_type::{ACCEPT, GAP, REJECT, RELEASE, RENEW};
use super::*;

mod model;

const SETTINGS: ShareSettings = ShareSettings {
    lock_duration_ms: 1000,
    max_delivery_count: 5,
    max_in_flight_records: 200,
    renew_enabled: true,
    has_dead_letter_queue: false,
};

fn member(name: &str) -> Arc<str> {
    Arc::from(name)
}

fn new_partition(start_offset: i64) -> SharePartition {
    loaded_partition(start_offset, vec![])
}

fn loaded_partition(start_offset: i64, state_batches: Vec<StateBatch>) -> SharePartition {
    let read = ReadState {
        state_epoch: 3,
        start_offset,
        state_batches,
    };
    SharePartition::new(7, start_offset, &read).expect("a valid state")
}

fn state(
    first_offset: i64,
    last_offset: i64,
    delivery_state: i8,
    delivery_count: i16,
) -> StateBatch {
    StateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count,
    }
}

fn log(batches: &[(i64, i64)]) -> Vec<LogBatch> {
    batches
        .iter()
        .map(|&(base_offset, last_offset)| LogBatch {
            base_offset,
            last_offset,
            gaps: Vec::new(),
        })
        .collect()
}

struct Fetch {
    mode: AcquireMode,
    batch_size: i64,
    max_records: i64,
}

const LARGE_FETCH: Fetch = Fetch {
    mode: AcquireMode::BatchOptimized,
    batch_size: 1000,
    max_records: 1000,
};

fn fetch(
    partition: &mut SharePartition,
    now_ms: u64,
    name: &str,
    fetch: &Fetch,
    batches: &[(i64, i64)],
) -> Vec<(i64, i64, i16)> {
    let member_id = member(name);
    let fetch_offset = partition.next_fetch_offset();
    let batches: Vec<LogBatch> = log(batches)
        .into_iter()
        .filter(|batch| batch.last_offset >= fetch_offset)
        .collect();
    let params = AcquireParams {
        member_id: &member_id,
        mode: fetch.mode,
        batch_size: fetch.batch_size,
        max_records: fetch.max_records,
        fetch_offset,
    };
    let acquired = partition.acquire(now_ms, &SETTINGS, &params, &batches);
    acquired
        .into_iter()
        .map(|range| (range.first_offset, range.last_offset, range.delivery_count))
        .collect()
}

fn acknowledge(
    partition: &mut SharePartition,
    now_ms: u64,
    name: &str,
    first: i64,
    last: i64,
    types: &[i8],
) -> Result<Option<StateChange>, ErrorCode> {
    let batch = AcknowledgementBatch {
        first_offset: first,
        last_offset: last,
        acknowledge_types: types.to_vec(),
    };
    partition
        .acknowledge(now_ms, &SETTINGS, name, &[batch])
        .map_err(|error| error.code)
}

fn accept(partition: &mut SharePartition, now_ms: u64, name: &str, first: i64, last: i64) {
    let change = acknowledge(partition, now_ms, name, first, last, &[ACCEPT])
        .expect("accepted")
        .expect("a change");
    partition.complete(now_ms, &SETTINGS, change.transition, true);
}

#[test]
fn batch_mode_acquires_whole_batches_and_record_limit_mode_is_exact() {
    let mut partition = new_partition(0);
    let five = Fetch {
        max_records: 5,
        ..LARGE_FETCH
    };
    assert_eq!(
        fetch(&mut partition, 0, "a", &five, &[(0, 2), (3, 9), (10, 12)]),
        [(0, 9, 1)]
    );
    assert_eq!(partition.next_fetch_offset(), 10);

    let mut partition = new_partition(0);
    let five = Fetch {
        mode: AcquireMode::RecordLimit,
        ..five
    };
    assert_eq!(
        fetch(&mut partition, 0, "a", &five, &[(0, 2), (3, 9), (10, 12)]),
        [(0, 4, 1)]
    );
    assert_eq!(partition.next_fetch_offset(), 5);
    assert_eq!(
        fetch(&mut partition, 0, "b", &five, &[(0, 2), (3, 9), (10, 12)]),
        [(5, 9, 1)]
    );
    assert_eq!(
        fetch(&mut partition, 0, "b", &five, &[(10, 12)]),
        [(10, 12, 1)]
    );
}

#[test]
fn large_acquisitions_split_at_log_batch_boundaries() {
    let mut partition = new_partition(0);
    let small = Fetch {
        batch_size: 4,
        ..LARGE_FETCH
    };
    assert_eq!(
        fetch(
            &mut partition,
            0,
            "a",
            &small,
            &[(0, 2), (3, 4), (5, 9), (10, 10)]
        ),
        [(0, 4, 1), (5, 9, 1), (10, 10, 1)]
    );
}

#[test]
fn acquired_records_are_not_delivered_to_other_members() {
    let mut partition = new_partition(0);
    assert_eq!(
        fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]),
        [(0, 9, 1)]
    );
    assert_eq!(fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(0, 9)]), []);
    assert_eq!(
        fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(10, 14)]),
        [(10, 14, 1)]
    );
}

#[test]
fn accepted_records_advance_the_start_offset_once_persisted() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9), (10, 14)]);
    let change = acknowledge(&mut partition, 0, "a", 0, 4, &[ACCEPT])
        .expect("accepted")
        .expect("a change");
    assert_eq!(
        change.state_batches,
        [state(0, 4, delivery_state::ACKNOWLEDGED, 1)]
    );
    assert_eq!(
        (
            partition.start_offset(),
            partition.delivery_complete_count()
        ),
        (0, 5)
    );

    partition.complete(0, &SETTINGS, change.transition, true);
    assert_eq!(
        (
            partition.start_offset(),
            partition.delivery_complete_count()
        ),
        (5, 0)
    );
    accept(&mut partition, 0, "a", 8, 14);
    assert_eq!(
        (
            partition.start_offset(),
            partition.end_offset(),
            partition.delivery_complete_count()
        ),
        (5, 14, 7)
    );

    accept(&mut partition, 0, "a", 5, 7);
    assert_eq!(
        (
            partition.start_offset(),
            partition.end_offset(),
            partition.next_fetch_offset()
        ),
        (15, 15, 15)
    );
}

#[test]
fn records_stay_acquired_if_the_state_write_fails() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    let change = acknowledge(&mut partition, 0, "a", 0, 9, &[ACCEPT])
        .expect("accepted")
        .expect("a change");
    assert_eq!(
        acknowledge(&mut partition, 0, "a", 0, 9, &[ACCEPT]),
        Err(ErrorCode::InvalidRecordState),
        "on its way already"
    );
    partition.complete(1, &SETTINGS, change.transition, false);
    assert_eq!(fetch(&mut partition, 1, "b", &LARGE_FETCH, &[(0, 9)]), []);
    accept(&mut partition, 1, "a", 0, 9);
    assert_eq!(partition.start_offset(), 10);
}

#[test]
fn a_lock_that_expired_during_a_failed_write_is_gone() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    let change = acknowledge(&mut partition, 0, "a", 0, 9, &[ACCEPT])
        .expect("accepted")
        .expect("a change");
    assert!(
        partition.expire_locks(2000, &SETTINGS).is_empty(),
        "not while it is being written"
    );
    partition.complete(2000, &SETTINGS, change.transition, false);
    assert_eq!(
        fetch(&mut partition, 2000, "b", &LARGE_FETCH, &[(0, 9)]),
        [(0, 9, 2)]
    );
}

#[test]
fn released_and_expired_records_are_redelivered() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    let change = acknowledge(&mut partition, 0, "a", 2, 3, &[RELEASE])
        .expect("released")
        .expect("a change");
    assert_eq!(
        partition.next_fetch_offset(),
        10,
        "not before it is persisted"
    );

    partition.complete(0, &SETTINGS, change.transition, true);
    assert_eq!(partition.next_fetch_offset(), 2);
    assert_eq!(
        fetch(&mut partition, 500, "b", &LARGE_FETCH, &[(0, 9)]),
        [(2, 3, 2)]
    );
    assert_eq!(partition.next_lock_expiry(), Some(1000));

    let expired = partition.expire_locks(1000, &SETTINGS);
    assert_eq!(
        expired,
        [
            state(0, 1, delivery_state::AVAILABLE, 1),
            state(4, 9, delivery_state::AVAILABLE, 1)
        ]
    );
    assert_eq!(partition.next_lock_expiry(), Some(1500));
    assert_eq!(
        acknowledge(&mut partition, 1000, "a", 0, 1, &[ACCEPT]),
        Err(ErrorCode::InvalidRecordState)
    );
}

#[test]
fn each_offset_may_have_its_own_acknowledge_type() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 4)]);

    let change = acknowledge(
        &mut partition,
        10,
        "a",
        0,
        4,
        &[ACCEPT, RELEASE, REJECT, GAP, RENEW],
    )
    .expect("taken")
    .expect("a change");
    assert_eq!(
        change.state_batches,
        [
            state(0, 0, delivery_state::ACKNOWLEDGED, 1),
            state(1, 1, delivery_state::AVAILABLE, 1),
            state(2, 2, delivery_state::ARCHIVED, 1),
            state(3, 3, delivery_state::ARCHIVED, 1)
        ]
    );

    partition.complete(10, &SETTINGS, change.transition, true);
    assert_eq!(
        (partition.start_offset(), partition.next_fetch_offset()),
        (1, 1)
    );
    assert_eq!(partition.next_lock_expiry(), Some(1010), "the renewed one");
}

#[test]
fn renewing_can_be_forbidden() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 4)]);
    let settings = ShareSettings {
        renew_enabled: false,
        ..SETTINGS
    };
    let batch = AcknowledgementBatch {
        first_offset: 0,
        last_offset: 4,
        acknowledge_types: vec![ACCEPT, ACCEPT, RENEW, ACCEPT, ACCEPT],
    };
    let refused = partition
        .acknowledge(5, &settings, "a", &[batch])
        .expect_err("refused");
    assert_eq!(refused.code, ErrorCode::InvalidRecordState);
    accept(&mut partition, 5, "a", 0, 4);
}

#[test]
fn acknowledging_unacquired_records_fails_atomically() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 4)]);
    fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(5, 9)]);
    assert_eq!(
        acknowledge(&mut partition, 0, "a", 0, 9, &[ACCEPT]),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(
        acknowledge(&mut partition, 0, "b", 5, 10, &[ACCEPT]),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(
        acknowledge(&mut partition, 0, "b", 20, 21, &[ACCEPT]),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(
        acknowledge(&mut partition, 0, "b", 5, 6, &[9]),
        Err(ErrorCode::InvalidRequest)
    );

    let good = AcknowledgementBatch {
        first_offset: 0,
        last_offset: 1,
        acknowledge_types: vec![ACCEPT],
    };
    let bad = AcknowledgementBatch {
        first_offset: 5,
        last_offset: 6,
        acknowledge_types: vec![ACCEPT],
    };
    assert!(
        partition
            .acknowledge(0, &SETTINGS, "a", &[good, bad])
            .is_err()
    );
    assert_eq!(partition.delivery_complete_count(), 0);

    accept(&mut partition, 0, "a", 0, 4);
    assert_eq!(
        acknowledge(&mut partition, 0, "a", 0, 3, &[ACCEPT]),
        Ok(None),
        "long over"
    );
}

#[test]
fn a_leaving_member_releases_its_records() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 4)]);
    fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(5, 9)]);
    let change = partition
        .release_acquired(&SETTINGS, "a")
        .expect("a change");
    assert_eq!(
        change.state_batches,
        [state(0, 4, delivery_state::AVAILABLE, 1)]
    );
    partition.complete(0, &SETTINGS, change.transition, true);
    assert_eq!(
        fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(0, 4), (5, 9)]),
        [(0, 4, 2)]
    );
    assert_eq!(partition.release_acquired(&SETTINGS, "a"), None);
}

#[test]
fn failing_records_are_throttled_then_delivered_singly_then_archived() {
    let mut partition = new_partition(0);
    let mut sizes = Vec::new();
    for round in 0.. {
        let now = round * 1000;
        let got = fetch(&mut partition, now, "a", &LARGE_FETCH, &[(0, 7)]);
        let Some(&(first, last, count)) = got.first() else {
            break;
        };
        assert!(count <= 5);
        sizes.push((last - first + 1, count));
        partition.expire_locks(now + 1000, &SETTINGS);
    }

    assert_eq!(&sizes[..3], [(8, 1), (8, 2), (8, 3)]);
    assert_eq!(sizes[3], (4, 4), "half of the batch");
    assert!(
        sizes
            .iter()
            .filter(|(_, count)| *count == 5)
            .all(|(size, _)| *size == 1)
    );
    assert_eq!(partition.start_offset(), 8);
}

#[test]
fn in_flight_records_are_limited() {
    let mut partition = new_partition(0);
    assert_eq!(
        fetch(
            &mut partition,
            0,
            "a",
            &LARGE_FETCH,
            &[(0, 99), (100, 249), (250, 260)]
        ),
        [(0, 249, 1)]
    );
    assert!(!partition.can_acquire(&SETTINGS));
    assert_eq!(
        fetch(&mut partition, 0, "b", &LARGE_FETCH, &[(250, 260)]),
        []
    );

    let change = acknowledge(&mut partition, 0, "a", 50, 59, &[RELEASE])
        .expect("released")
        .expect("a change");
    partition.complete(0, &SETTINGS, change.transition, true);
    assert!(partition.can_acquire(&SETTINGS));
    assert_eq!(
        fetch(
            &mut partition,
            0,
            "b",
            &LARGE_FETCH,
            &[(0, 99), (100, 249), (250, 260)]
        ),
        [(50, 59, 2)]
    );
}

#[test]
fn gaps_between_persisted_states_are_given_out_first() {
    let mut partition = loaded_partition(
        0,
        vec![
            state(3, 4, delivery_state::ACKNOWLEDGED, 1),
            state(7, 8, delivery_state::AVAILABLE, 2),
        ],
    );
    assert_eq!(
        (
            partition.start_offset(),
            partition.end_offset(),
            partition.next_fetch_offset()
        ),
        (0, 8, 0)
    );
    let got = fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    assert_eq!(got, [(0, 2, 1), (5, 6, 1), (7, 8, 3), (9, 9, 1)]);
    accept(&mut partition, 0, "a", 0, 2);
    assert_eq!(partition.start_offset(), 5);
}

#[test]
fn loading_advances_the_start_offset_past_completed_records() {
    let partition = loaded_partition(
        0,
        vec![
            state(0, 4, delivery_state::ACKNOWLEDGED, 1),
            state(5, 8, delivery_state::AVAILABLE, 2),
        ],
    );
    assert_eq!(
        (
            partition.start_offset(),
            partition.delivery_complete_count()
        ),
        (5, 0)
    );

    for broken in [
        state(5, 4, 0, 1),
        state(0, 9, 1, 1),
        state(0, 9, 7, 1),
        state(0, i64::MAX, 0, 1),
    ] {
        let read = ReadState {
            state_epoch: 0,
            start_offset: 2,
            state_batches: vec![broken],
        };
        assert!(SharePartition::new(0, 2, &read).is_err());
    }
}

#[test]
fn compacted_offsets_are_archived() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    partition.expire_locks(1000, &SETTINGS);
    assert_eq!(
        fetch(&mut partition, 1000, "a", &LARGE_FETCH, &[(6, 9)]),
        [(6, 9, 2)]
    );
    assert_eq!(partition.start_offset(), 6);
}

#[test]
fn a_gap_may_cover_all_released_records_of_a_full_window() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 199)]);
    partition.expire_locks(1000, &SETTINGS);
    assert_eq!(
        fetch(&mut partition, 1000, "a", &LARGE_FETCH, &[(5000, 5001)]),
        [(5000, 5001, 1)]
    );
    assert_eq!(partition.start_offset(), 5000);
}

#[test]
fn gaps_behind_an_acquired_record_form_one_run() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 0)]);

    let member_id = member("b");
    for offset in (1..=1000).map(|number| number * 1_000_000) {
        let params = AcquireParams {
            member_id: &member_id,
            mode: AcquireMode::RecordLimit,
            batch_size: 1,
            max_records: 1,
            fetch_offset: partition.next_fetch_offset(),
        };
        let marker = LogBatch {
            base_offset: offset,
            last_offset: offset,
            gaps: vec![(offset, offset)],
        };
        assert_eq!(partition.acquire(0, &SETTINGS, &params, &[marker]), []);
    }
    assert_eq!(partition.in_flight.runs().count(), 2);
    assert_eq!(partition.delivery_complete_count(), 1_000_000_000);

    accept(&mut partition, 0, "a", 0, 0);
    assert_eq!(partition.start_offset(), 1_000_000_001);
}

#[test]
fn records_deleted_by_retention_are_dropped_even_if_acquired() {
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 9)]);
    partition.advance_log_start_offset(&SETTINGS, 6);
    assert_eq!((partition.start_offset(), partition.end_offset()), (6, 9));
    partition.advance_log_start_offset(&SETTINGS, 3);
    assert_eq!(partition.start_offset(), 6);
    accept(&mut partition, 0, "a", 0, 9);
    assert_eq!((partition.start_offset(), partition.end_offset()), (10, 10));
    partition.advance_log_start_offset(&SETTINGS, 50);
    assert_eq!(
        (partition.start_offset(), partition.next_fetch_offset()),
        (50, 50)
    );
}

#[test]
fn records_of_aborted_transactions_are_taken_out() {
    let mut partition = new_partition(0);
    let member_id = member("a");
    let mut batches = log(&[(0, 4), (5, 9), (10, 10), (11, 14)]);
    batches[1].gaps = vec![(5, 9)];
    let params = AcquireParams {
        member_id: &member_id,
        mode: AcquireMode::BatchOptimized,
        batch_size: 1000,
        max_records: 1000,
        fetch_offset: 0,
    };
    let got: Vec<_> = partition
        .acquire(0, &SETTINGS, &params, &batches)
        .iter()
        .map(|range| (range.first_offset, range.last_offset))
        .collect();
    assert_eq!(got, [(0, 4), (10, 14)]);
    accept(&mut partition, 0, "a", 0, 4);
    assert_eq!(partition.start_offset(), 10);
}

#[test]
fn the_written_state_reflects_the_partitions_progress() {
    let mut partition = new_partition(4);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(4, 9)]);
    let change = acknowledge(&mut partition, 0, "a", 6, 6, &[REJECT])
        .expect("rejected")
        .expect("a change");
    let write = partition.write_state(change.state_batches);
    assert_eq!(
        (
            write.state_epoch,
            write.leader_epoch,
            write.start_offset,
            write.delivery_complete_count
        ),
        (3, 7, 4, 1)
    );
}

#[test]
fn a_pending_dead_letter_pins_the_start_offset_despite_retention() {
    let settings = ShareSettings {
        has_dead_letter_queue: true,
        max_delivery_count: 1,
        ..SETTINGS
    };
    let mut partition = new_partition(0);
    fetch(&mut partition, 0, "a", &LARGE_FETCH, &[(0, 3)]);

    let batch = AcknowledgementBatch {
        first_offset: 0,
        last_offset: 2,
        acknowledge_types: vec![GAP, REJECT, RELEASE],
    };
    let change = partition
        .acknowledge(0, &settings, "a", &[batch])
        .expect("taken")
        .expect("a change");
    assert_eq!(
        change.state_batches,
        [state(0, 0, 4, 1), state(1, 1, 3, 1), state(2, 2, 3, 1)]
    );
    assert_eq!(partition.dead_record_count(), 0, "the write may still fail");

    partition.complete(0, &settings, change.transition, true);
    assert_eq!(
        partition.expire_locks(1000, &settings),
        [state(3, 3, delivery_state::ARCHIVING, 1)]
    );

    partition.advance_log_start_offset(&settings, 10);
    assert_eq!(
        (partition.start_offset(), partition.next_fetch_offset()),
        (1, 10)
    );
    let dead = partition.dead_records(&settings, 10);
    let causes: Vec<_> = dead
        .iter()
        .map(|record| (record.offset, record.cause))
        .collect();
    assert_eq!(
        causes,
        [
            (1, DeadLetterCause::Rejected),
            (2, DeadLetterCause::DeliveryCountExceeded),
            (3, DeadLetterCause::DeliveryCountExceeded)
        ]
    );

    partition.archive_dead(&dead);
    assert_eq!(partition.start_offset(), 10);
}
