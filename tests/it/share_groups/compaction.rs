//! Tests share groups on compacted topics, where many offsets hold no record.

use bytes::Bytes;
use ottla_wire::protocol::batch::{BatchBuilder, BatchHeader, ControlRecord, empty_batch};
use ottla_wire::protocol::compression::Compression;
use test_support::records::values;
use test_support::wait::wait_until;

use super::*;

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
const MILLION: i64 = 1_000_000;
const TIMESTAMP: i64 = 1_700_000_000_000;

/// Returns a batch with the offsets `first..=last`, of which only `offsets` are left.
fn compacted_batch(compression: Compression, first: i64, last: i64, offsets: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new(compression)
        .base_offset(first)
        .partition_leader_epoch(0);
    for &offset in offsets {
        let key = offset.to_be_bytes();
        builder
            .append_with_offset(offset, TIMESTAMP, Some(&key), Some(b"value"), &[])
            .expect("a small record");
    }
    builder.override_last_offset(last);
    builder.finish().expect("a batch")
}

fn record_at(offset: i64) -> Bytes {
    compacted_batch(Compression::None, offset, offset, &[offset])
}

fn empty_batch_at(first: i64, last: i64) -> Bytes {
    let batch = compacted_batch(Compression::None, first, last, &[first]);
    empty_batch(&BatchHeader::parse(&batch).expect("a header"))
}

fn marker_at(offset: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(offset)
        .partition_leader_epoch(0)
        .producer(7, 0, -1)
        .transactional(true)
        .control(true);
    builder
        .append_control(TIMESTAMP, &ControlRecord::end_transaction(true, 0))
        .expect("a marker");
    builder.finish().expect("a batch")
}

pub(super) fn produce_keys(connection: &mut Connection, keys: &[&str], value: &[u8]) {
    let mut builder = BatchBuilder::new(Compression::None);
    for key in keys {
        builder
            .append(TIMESTAMP, Some(key.as_bytes()), Some(value), &[])
            .expect("a small record");
    }
    let batch = builder.finish().expect("a batch");
    assert_eq!(connection.produce("t", 0, batch, -1).error_code, 0);
}

/// Starts a broker with an empty compacted topic, whose cleaner is off.
fn start_with_topic(dir: &Path) -> Broker {
    let broker = start(dir);
    let mut connection = broker.connect();
    connection.await_coordinator(0, GROUP);

    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "1"),
    ];
    connection.create_topic_with("t", 1, &configs);
    set_group_config(&mut connection, "share.auto.offset.reset", "earliest");
    broker
}

/// Restarts the broker with these batches as the topic's log.
fn restart_with_log(broker: Broker, dir: &Path, batches: &[Bytes]) -> Broker {
    broker.kill();

    let log_dir = dir.join("t-0");
    std::fs::write(log_dir.join(format!("{:020}.log", 0)), batches.concat()).expect("written");
    for extension in ["index", "timeindex"] {
        let _ = std::fs::remove_file(log_dir.join(format!("{:020}.{extension}", 0)));
    }
    start(dir)
}

/// Fetches until `count` offsets are acquired. Every response must have some, because consumers
/// stall on a response without records. Also returns the number of requests.
fn acquire(member: &mut Member, mode: i8, count: usize) -> (Vec<(i64, i64, i16)>, usize) {
    let mut ranges = Vec::new();
    let mut acquired_count = 0;
    let mut requests = 0;
    while acquired_count < count as i64 {
        let request = ShareFetchRequest {
            share_acquire_mode: mode,
            ..member.fetch_request(500)
        };
        let acquired = acquired_ranges(&member.fetched(&request));
        assert_ne!(acquired, [], "after {ranges:?}");

        let sizes = acquired.iter().map(|(first, last, _)| last - first + 1);
        acquired_count += sizes.sum::<i64>();
        ranges.extend(acquired);
        requests += 1;
    }
    assert_eq!(acquired_count, count as i64, "{ranges:?}");
    (ranges, requests)
}

fn await_no_lag(member: &mut Member) {
    wait_until("the group has no lag", || {
        assert_eq!(member.poll(), []);
        describe(&mut member.connection).is_some_and(|described| described.lag == 0)
    });
}

#[test]
fn only_records_are_acquired_whatever_lies_between_them() {
    let mut log = vec![record_at(5 * MILLION)];
    let mut records = vec![5 * MILLION];
    for (first, compression) in [
        (10 * MILLION, Compression::None),
        (20 * MILLION, Compression::Gzip),
    ] {
        let left = [first + 700, first + 701, first + 90_000];
        log.push(compacted_batch(compression, first, first + 99_999, &left));
        records.extend(left);
    }
    for first in [30 * MILLION, 50 * MILLION] {
        log.push(record_at(first - 1));
        records.push(first - 1);
        let starts = (first..first + 3 * MILLION).step_by(100);
        log.extend(starts.map(|start| empty_batch_at(start, start + 9)));
        log.extend((0..3000).map(|number| marker_at(first + 4 * MILLION + number)));
    }

    for (mode, isolation) in [
        (BATCH_OPTIMIZED, "read_uncommitted"),
        (RECORD_LIMIT, "read_committed"),
    ] {
        let (_keep, dir) = data_dir();
        let broker = restart_with_log(start_with_topic(&dir), &dir, &log);
        set_group_config(&mut broker.connect(), "share.isolation.level", isolation);
        let mut member = Member::join(&broker, "a");

        let (acquired, _) = acquire(&mut member, mode, records.len());
        assert_eq!(offsets_in(&acquired), records);

        // The gaps are not stored, so the next leader must find them again.
        let (released, accepted) = acquired.split_at(2);
        member.accept(accepted);
        for &(first, last, _) in released {
            assert_eq!(member.acknowledge(first, last, RELEASE), ErrorCode::None);
        }
        broker.kill();
        let broker = start(&dir);
        let mut member = Member::join(&broker, "b");

        let (acquired, _) = acquire(&mut member, mode, offsets_in(released).len());
        assert_eq!(offsets_in(&acquired), offsets_in(released));
        member.accept(&acquired);
        await_no_lag(&mut member);
    }
}

#[test]
fn gaps_count_neither_as_fetched_records_nor_as_locks() {
    let records: Vec<i64> = (1..=2100).map(|number| number * 100_000).collect();
    let log: Vec<Bytes> = records.iter().copied().map(record_at).collect();
    let (_keep, dir) = data_dir();
    let broker = restart_with_log(start_with_topic(&dir), &dir, &log);
    let mut member = Member::join(&broker, "a");

    let (acquired, requests) = acquire(&mut member, BATCH_OPTIMIZED, 2000);
    assert_eq!(offsets_in(&acquired), records[..2000]);
    assert!(requests < 20, "{requests} requests");
    assert_eq!(member.poll(), [], "all locks are taken");

    member.accept(&acquired);
    let (acquired, _) = acquire(&mut member, BATCH_OPTIMIZED, 100);
    assert_eq!(offsets_in(&acquired), records[2000..]);
    member.accept(&acquired);
    await_no_lag(&mut member);
}

#[test]
fn compaction_may_remove_records_that_are_acquired_or_released() {
    let (_keep, dir) = data_dir();
    let broker = Broker::start_with(&[
        "--data",
        &dir.display().to_string(),
        "--override",
        "group.share.assignment.interval.ms=0",
        "--override",
        "log.cleaner.backoff.ms=50",
    ]);
    let mut connection = broker.connect();
    connection.await_coordinator(0, GROUP);
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "1024"),
    ];
    connection.create_topic_with("t", 1, &configs);
    set_group_config(&mut connection, "share.auto.offset.reset", "earliest");

    produce_keys(&mut connection, &["a", "b"], b"old");
    produce_keys(&mut connection, &["c", "kept", "d"], b"old");
    let mut member = Member::join(&broker, "a");
    assert_eq!(member.fetch(10), [(0, 4, 1)]);
    assert_eq!(member.acknowledge(1, 4, RELEASE), ErrorCode::None);

    produce_keys(&mut connection, &["a", "b", "c", "d"], b"new");
    produce_keys(&mut connection, &["rolls"], &[b'x'; 900]);
    wait_until("the topic is compacted", || {
        values(&member.connection.fetch("t", 0, 0))[0].0 == 3
    });

    let (acquired, _) = acquire(&mut member, RECORD_LIMIT, 6);
    assert_eq!(offsets_in(&acquired), [3, 5, 6, 7, 8, 9]);
    member.accept(&acquired);
    let described = describe(&mut member.connection).expect("a partition");
    assert_eq!((described.start_offset, described.lag), (0, 1));

    member.accept(&[(0, 0, 1)]);
    await_no_lag(&mut member);
}
