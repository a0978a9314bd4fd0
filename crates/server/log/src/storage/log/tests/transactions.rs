//! Tests of transactions in one log: verification, markers, the last stable offset, and the view of
//! read_committed readers, across restarts and truncations.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::random::Random;
use ottla_wire::protocol::batch::{BatchBuilder, Batches, ControlRecord};
use ottla_wire::protocol::compression::Compression;

use super::{Fixture, START_MS, bytes_of};
use crate::storage::config::LogConfig;
use crate::storage::errors::AppendError;
use crate::storage::log::orphans::ORPHAN_MARKER_VERSION;
use crate::storage::log::{
    AppendOrigin, AppendTransaction, FetchIsolation, LeaderAppend, Log, LogOptions,
    VerificationGuard,
};

fn txn_batch(producer_id: i64, epoch: i16, sequence: i32, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(producer_id, epoch, sequence)
        .transactional(true);
    builder
        .append(START_MS, None, Some(value.as_bytes()), &[])
        .expect("appended");
    builder.finish_vec().expect("finished")
}

fn marker(producer_id: i64, epoch: i16, coordinator_epoch: i32, commit: bool) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(producer_id, epoch, -1)
        .transactional(true)
        .control(true);
    builder
        .append_control(
            START_MS,
            &ControlRecord::end_transaction(commit, coordinator_epoch),
        )
        .expect("appended");
    builder.finish_vec().expect("finished")
}

/// Appends for a client whose transaction must be verified.
fn produce(
    log: &Log,
    records: &[u8],
    guard: Option<VerificationGuard>,
) -> Result<i64, AppendError> {
    let transaction = AppendTransaction {
        verify: true,
        guard,
        version: 0,
    };
    let appended = log
        .append_as_leader(
            records,
            0,
            LeaderAppend {
                transaction,
                ..LeaderAppend::from(AppendOrigin::Client)
            },
        )
        .map(|info| info.first_offset);
    log.maybe_increment_high_watermark(log.log_end_offset());
    appended
}

fn append_end_marker(log: &Log, records: &[u8], version: i16) -> Result<i64, AppendError> {
    let transaction = AppendTransaction {
        version,
        ..AppendTransaction::default()
    };
    let appended = log
        .append_as_leader(
            records,
            0,
            LeaderAppend {
                transaction,
                ..LeaderAppend::from(AppendOrigin::Coordinator)
            },
        )
        .map(|info| info.first_offset);
    log.maybe_increment_high_watermark(log.log_end_offset());
    appended
}

/// Returns the values that a read_committed consumer sees, read in small steps.
pub(super) fn read_committed(log: &Log) -> Vec<String> {
    let mut values = Vec::new();
    let mut offset = log.log_start_offset();
    loop {
        let read = log
            .read(offset, 150, true, FetchIsolation::TransactionCommitted)
            .expect("read");

        // Each response must list all overlapping aborted transactions, even if they began earlier.
        let found = read.aborted_transactions.expect("asked for");
        let mut aborted: BTreeSet<(i64, i64)> = found
            .iter()
            .map(|txn| (txn.first_offset, txn.producer_id))
            .collect();
        let mut skipping = BTreeSet::new();
        let before = offset;

        for batch in Batches::new(&bytes_of(&read.records)).map_while(Result::ok) {
            let header = batch.header();
            if header.base_offset < before {
                continue;
            }

            while let Some(&(first, producer_id)) = aborted
                .first()
                .filter(|(first, _)| *first <= header.last_offset())
            {
                aborted.remove(&(first, producer_id));
                skipping.insert(producer_id);
            }

            if header.is_control() {
                skipping.remove(&header.producer_id);
            } else if !skipping.contains(&header.producer_id) {
                let text = |value: &[u8]| String::from_utf8(value.to_vec()).expect("text");
                values.extend(
                    batch
                        .records()
                        .map(|record| text(&record.expect("readable").value.expect("a value"))),
                );
            }
            offset = header.next_offset();
        }

        if offset == before {
            return values;
        }
    }
}

#[test]
fn starting_a_transaction_requires_its_verification_guard() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    assert!(matches!(
        produce(&log, &txn_batch(1, 0, 0, "a"), None),
        Err(AppendError::InvalidTxnState(_))
    ));

    let guard = log.maybe_begin_verification(1, 0, 0, false).expect("begun");
    assert!(guard.is_some());
    assert!(matches!(
        produce(&log, &txn_batch(1, 0, 0, "a"), Some(VerificationGuard(77))),
        Err(AppendError::InvalidTxnState(_))
    ));
    assert_eq!(
        produce(&log, &txn_batch(1, 0, 0, "a"), guard).expect("appended"),
        0
    );

    // The transaction is open now, and its guard is used up.
    assert_eq!(
        log.maybe_begin_verification(1, 0, 1, false).expect("open"),
        None
    );
    assert_eq!(
        produce(&log, &txn_batch(1, 0, 1, "b"), None).expect("appended"),
        1
    );
    assert_eq!(
        produce(&log, &txn_batch(1, 0, 1, "b"), None).expect("a duplicate"),
        1
    );

    // A marker arrives during the verification.
    let guard = log.maybe_begin_verification(2, 0, 0, false).expect("begun");
    append_end_marker(&log, &marker(2, 0, 1, false), 0).expect("a marker without data");
    assert!(matches!(
        produce(&log, &txn_batch(2, 0, 0, "c"), guard),
        Err(AppendError::InvalidTxnState(_))
    ));

    // A marker with the transaction's own epoch ends it.
    append_end_marker(&log, &marker(1, 0, 1, true), 0).expect("marker");
    assert!(matches!(
        produce(&log, &txn_batch(1, 0, 2, "late"), None),
        Err(AppendError::InvalidTxnState(_))
    ));
    assert_eq!(read_committed(&log), ["a", "b"]);
}

#[test]
fn a_batch_waits_for_those_before_it_to_be_verified() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    log.maybe_begin_verification(1, 0, 3, false).expect("begun");
    let guard = log.maybe_begin_verification(1, 0, 0, false).expect("begun");
    assert!(matches!(
        produce(&log, &txn_batch(1, 0, 3, "second"), guard),
        Err(AppendError::OutOfOrderSequence(_))
    ));
    produce(&log, &txn_batch(1, 0, 0, "first"), guard).expect("appended");
    // If the epoch changes with each transaction, the first batch has sequence 0.
    let guard = log.maybe_begin_verification(2, 5, 4, true).expect("begun");
    assert!(matches!(
        produce(&log, &txn_batch(2, 5, 4, "x"), guard),
        Err(AppendError::OutOfOrderSequence(_))
    ));
}

#[test]
fn a_read_finds_an_abort_many_segments_later_without_visiting_those_between() {
    let fixture = Fixture::new(LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    });
    let mut log = fixture.open();
    let guard = log.maybe_begin_verification(1, 0, 0, false).expect("begun");
    produce(&log, &txn_batch(1, 0, 0, "aborted"), guard).expect("appended");
    for _ in 0..5 {
        produce(&log, &super::plain_batch(START_MS, &["kept"]), None).expect("appended");
    }
    append_end_marker(&log, &marker(1, 0, 1, false), 0).expect("marker");
    assert_eq!(log.segment_count(), 7);

    for _ in 0..2 {
        let next = log.next_segment_with_aborts(0);
        assert_eq!(next.map(|segment| segment.base_offset()), Some(6));
        assert_eq!(read_committed(&log), ["kept"; 5]);

        drop(log);
        log = fixture.open();
        log.maybe_increment_high_watermark(log.log_end_offset());
    }
}

#[test]
fn zombies_are_fenced_before_verification() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    append_end_marker(&log, &marker(1, 4, 1, false), 2).expect("marker");
    assert!(matches!(
        log.maybe_begin_verification(1, 3, 0, true),
        Err(AppendError::InvalidProducerEpoch(_))
    ));
    assert!(matches!(
        produce(&log, &txn_batch(1, 3, 0, "x"), None),
        Err(AppendError::InvalidProducerEpoch(_))
    ));
    assert!(matches!(
        append_end_marker(&log, &marker(1, 4, 0, true), 2),
        Err(AppendError::TransactionCoordinatorFenced(_))
    ));
}

#[test]
fn a_late_marker_is_distinguished_from_a_retried_one() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    let guard = log.maybe_begin_verification(1, 4, 0, true).expect("begun");
    produce(&log, &txn_batch(1, 4, 0, "a"), guard).expect("appended");
    assert!(
        matches!(
            append_end_marker(&log, &marker(1, 4, 1, true), 2),
            Err(AppendError::InvalidProducerEpoch(_))
        ),
        "of the transaction before"
    );

    append_end_marker(&log, &marker(1, 5, 1, true), 2).expect("marker");
    append_end_marker(&log, &marker(1, 5, 1, true), 2).expect("nobody heard of the first");
    let guard = log.maybe_begin_verification(1, 5, 0, true).expect("begun");
    append_end_marker(&log, &marker(1, 5, 1, true), 2).expect("once more");
    produce(&log, &txn_batch(1, 5, 0, "b"), guard)
        .expect("the next transaction has been verified all the same");
    assert_eq!(read_committed(&log), ["a"]);

    // Before transaction.version 2 the marker has the epoch of the data.
    append_end_marker(&log, &marker(1, 5, 1, true), 0).expect("marker");
    assert_eq!(read_committed(&log), ["a", "b"]);
}

/// A batch or a marker in the log.
#[derive(Clone, Debug)]
enum WrittenBatch {
    Data { producer_id: i64, value: String },
    Marker { producer_id: i64, commit: bool },
}

/// Returns the values that read_committed readers see, and the last stable offset.
fn expected_committed_view(written: &[WrittenBatch]) -> (Vec<String>, i64) {
    let mut outcomes: Vec<Option<bool>> = vec![None; written.len()];
    let mut open: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
    for (at, entry) in written.iter().enumerate() {
        match entry {
            WrittenBatch::Data { producer_id, .. } => {
                open.entry(*producer_id).or_default().push(at)
            }
            WrittenBatch::Marker {
                producer_id,
                commit,
            } => {
                for data in open.remove(producer_id).unwrap_or_default() {
                    outcomes[data] = Some(*commit);
                }
            }
        }
    }

    let last_stable = open
        .values()
        .flatten()
        .min()
        .copied()
        .unwrap_or(written.len());
    let visible = written[..last_stable]
        .iter()
        .zip(&outcomes)
        .filter_map(|(entry, outcome)| match entry {
            WrittenBatch::Data { value, .. } if *outcome == Some(true) => Some(value.clone()),
            _ => None,
        });
    (visible.collect(), last_stable as i64)
}

#[test]
fn readers_see_whole_transactions_in_histories_with_restarts_crashes_and_cuts() {
    ottla_wire::common::histories::play(
        "readers_see_whole_transactions_in_histories",
        15,
        |seed| {
            let mut random = Random::new(seed);
            let fixture = Fixture::new(LogConfig {
                segment_bytes: 400,
                index_interval_bytes: 0,
                ..LogConfig::default()
            });
            let mut log = fixture.open();
            let mut written: Vec<WrittenBatch> = Vec::new();

            // The sequence numbers of each producer continue where the log ends.
            let next_sequence = |log: &Log, producer_id: i64| {
                let active = log.active_producers();
                active
                    .iter()
                    .find(|producer| producer.producer_id == producer_id)
                    .map_or(0, |producer| producer.last_sequence + 1)
            };

            for step in 0..80 {
                let producer_id = random.below(4) as i64;
                match random.below(20) {
                    0 => {
                        log.flush().expect("flushed");
                        log.close().expect("closed");
                        let options = LogOptions {
                            had_clean_shutdown: true,
                            recovery_point: log.log_end_offset(),
                            ..fixture.options()
                        };
                        log = Log::open(options).expect("opened");
                    }
                    1 => log = fixture.open(),
                    2 if !written.is_empty() => {
                        let keep = random.below(written.len() as u64 + 1) as usize;
                        log.truncate_to(keep as i64).expect("cut");
                        written.truncate(keep);
                    }
                    3..=8 => {
                        let commit = random.one_in(2);
                        append_end_marker(&log, &marker(producer_id, 0, 1, commit), 0)
                            .expect("marker");
                        written.push(WrittenBatch::Marker {
                            producer_id,
                            commit,
                        });
                    }
                    _ => {
                        let sequence = next_sequence(&log, producer_id);
                        let value = format!("{seed}-{step}");
                        let guard = log
                            .maybe_begin_verification(producer_id, 0, sequence, false)
                            .expect("begun");
                        produce(&log, &txn_batch(producer_id, 0, sequence, &value), guard)
                            .expect("appended");
                        written.push(WrittenBatch::Data { producer_id, value });
                    }
                }

                log.maybe_increment_high_watermark(log.log_end_offset());
                let (values, last_stable_offset) = expected_committed_view(&written);
                assert_eq!(
                    log.last_stable_offset(),
                    last_stable_offset,
                    "seed {seed}, step {step}"
                );
                assert_eq!(read_committed(&log), values, "seed {seed}, step {step}");
            }
        },
    );
}

#[test]
fn the_last_five_batches_of_an_ended_transaction_are_known_after_a_crash() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    let batches: Vec<_> = (0..5).map(|n| txn_batch(1, 0, n, "value")).collect();
    for batch in &batches {
        log.append_as_leader(batch, 0, AppendOrigin::Client)
            .expect("appended");
    }
    let mut later_marker = BatchBuilder::new(Compression::None)
        .producer(1, 0, -1)
        .transactional(true)
        .control(true);
    later_marker
        .append_control(START_MS + 1, &ControlRecord::end_transaction(true, 0))
        .expect("appended");
    append_end_marker(&log, &later_marker.finish_vec().expect("finished"), 0).expect("appended");
    drop(log);

    let log = fixture.open();
    for (offset, batch) in (0..).zip(&batches) {
        assert_eq!(produce(&log, batch, None).expect("a duplicate"), offset);
    }
}

#[test]
fn an_orphan_is_aborted_only_if_its_producer_has_been_idle() {
    let fixture = Fixture::new(LogConfig::default());
    let log = fixture.open();
    let write = |epoch, sequence| {
        log.append_as_leader(&txn_batch(1, epoch, sequence, "a"), 0, AppendOrigin::Client)
            .expect("appended");
    };
    let abort = || append_end_marker(&log, &marker(1, 1, 0, false), ORPHAN_MARKER_VERSION);

    write(0, 0);
    assert_eq!(log.watch_open_transactions(), []);
    assert_eq!(log.watch_open_transactions(), log.active_producers());
    write(0, 1);
    assert!(matches!(abort(), Err(AppendError::InvalidTxnState(_))));

    assert_eq!(log.watch_earlier_transaction(1, 0), None);
    assert!(log.watch_earlier_transaction(1, 1).is_some());
    abort().expect("aborted");
    assert_eq!(log.last_stable_offset(), 3);

    // A second marker for the same orphan must not end the next transaction.
    write(1, 0);
    log.watch_open_transactions();
    assert!(matches!(abort(), Err(AppendError::InvalidProducerEpoch(_))));
}
