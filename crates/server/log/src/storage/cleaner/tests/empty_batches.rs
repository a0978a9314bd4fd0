//! Tests of the empty batches that compaction leaves, and of those that a consumer gets.

use ottla_wire::protocol::batch::{BatchView, BatchViewMut, Batches, empty_batch};

use super::{DAY_MS, append_keyed, batch, batches, clean, compacted};
use crate::storage::log::tests::{Fixture, bytes_of, produce};
use crate::storage::log::{FetchIsolation, Log};

/// The attributes of a transaction marker.
const TRANSACTIONAL_CONTROL: i16 = 0x30;

/// Returns the base offset and the record count of each whole batch.
fn record_counts(records: &[u8]) -> Vec<(i64, i32)> {
    Batches::new(records)
        .map_while(Result::ok)
        .map(|batch| (batch.header().base_offset, batch.header().record_count))
        .collect()
}

/// Replicates a log in which `r` is a batch with a record, `e` an empty batch, `c` an empty control
/// batch, and `|` a roll.
fn replicated_log(fixture: &Fixture, layout: &str) -> Log {
    let log = fixture.open();
    for kind in layout.chars() {
        if kind == '|' {
            log.roll().expect("rolled");
            continue;
        }

        let offset = log.log_end_offset();
        let mut bytes = batch(1, offset as i32, false, &[("k", Some("v"))]);
        BatchViewMut::parse(&mut bytes)
            .expect("a batch")
            .set_base_offset(offset);
        if kind != 'r' {
            let mut header = *BatchView::parse(&bytes).expect("a batch").header();
            header.attributes |= if kind == 'c' {
                TRANSACTIONAL_CONTROL
            } else {
                0
            };
            bytes = empty_batch(&header).to_vec();
        }
        log.append_as_follower(&bytes).expect("appended");
    }
    log.update_high_watermark(log.log_end_offset());
    log
}

fn consume(log: &Log, offset: i64, max_bytes: usize) -> Vec<(i64, i32)> {
    let read = log
        .read_for_consumer(offset, max_bytes, true, FetchIsolation::HighWatermark)
        .expect("read");
    record_counts(&bytes_of(&read.records))
}

#[test]
fn only_the_last_batches_of_a_producer_and_of_the_round_stay_empty() {
    let fixture = compacted(150);
    let log = fixture.open();
    for sequence in 0..8 {
        produce(&log, &batch(9, sequence, false, &[("k", Some("old"))]));
    }
    append_keyed(&log, 0, &[("k", None)]);
    log.roll().expect("rolled");
    append_keyed(&log, 1, &[("active", Some("value"))]);

    clean(&log, &fixture.clock);
    assert_eq!(
        record_counts(&batches(&log).concat()),
        [(7, 0), (8, 1), (9, 1)]
    );

    fixture.clock.advance(DAY_MS);
    log.cleaning().set_cleaned_to(None);
    clean(&log, &fixture.clock);
    assert_eq!(
        record_counts(&batches(&log).concat()),
        [(7, 0), (8, 0), (9, 1)]
    );
}

#[test]
fn a_consumer_skips_empty_batches_if_records_follow() {
    let fixture = compacted(4000);
    let check = |log: Log| {
        assert_eq!(consume(&log, 0, 1000), [(3, 0), (4, 1), (5, 0)]);
        assert_eq!(consume(&log, 5, 1000), [(6, 1)]);
        // These limits end within the empty batch at 3, and within the batch after it.
        assert_eq!(consume(&log, 0, 1), [(4, 1)]);
        assert_eq!(consume(&log, 3, 100), [(4, 1)]);
        assert_eq!(batches(&log).len(), 7, "a follower gets every batch");
    };

    check(replicated_log(&fixture, "e|ee|ere|r"));

    let reopened = fixture.open();
    reopened.update_high_watermark(7);
    check(reopened);
}

#[test]
fn a_consumer_never_gets_two_empty_batches_in_a_row() {
    let fixture = compacted(4000);
    let log = replicated_log(&fixture, "eereeerree");
    assert_eq!(
        consume(&log, 0, 1000),
        [(1, 0), (2, 1), (5, 0), (6, 1), (7, 1), (9, 0)]
    );
}

#[test]
fn a_consumer_gets_an_empty_control_batch_only_at_the_end() {
    let fixture = compacted(4000);
    let log = replicated_log(&fixture, "rcrc|rc");
    assert_eq!(consume(&log, 0, 1000), [(0, 1), (2, 1)]);
    assert_eq!(consume(&log, 3, 1000), [(4, 1), (5, 0)]);
}

#[test]
fn the_last_empty_batch_takes_a_consumer_to_the_high_watermark() {
    let fixture = compacted(4000);
    let log = replicated_log(&fixture, "re|ee|r");
    log.update_high_watermark(4);
    assert_eq!(consume(&log, 1, 1000), [(3, 0)]);
}
