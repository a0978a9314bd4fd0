//! Tests of remote reads. Most compare the results before and after the records are offloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ottla_object_storage::{ErrorKind, Fault, Operation};
use ottla_wire::common::random::Random;
use ottla_wire::protocol::batch::{BatchBuilder, BatchViewMut, Batches};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::{FetchRequest, ListTransactionsRequest};
use ottla_wire::protocol::records::Records;
use test_support::connection::{Connection, fetch_request, only_partition};
use test_support::records::{batch, values};
use test_support::wait::{eventually, wait_until};

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster, value};
use super::in_memory::Node;
use crate::broker::transactions::Producer;

/// A fetch wait long enough that remote reads always complete, even on a loaded machine.
const LONG_FETCH_WAIT: (&str, &str) = ("remote.fetch.max.wait.ms", "600000");
const SHORT_FETCH_WAIT: (&str, &str) = ("remote.fetch.max.wait.ms", "20");
/// A chunk size that is smaller than a batch.
const SMALL_CHUNKS: (&str, &str) = ("rsm.config.chunk.size", "1024");
const HANG: Fault = Fault::Delay(Duration::from_secs(3600));
const MAX_TIMESTAMP: i64 = -3;

fn bytes_of(data: &PartitionData) -> Bytes {
    data.records
        .as_ref()
        .and_then(Records::as_bytes)
        .cloned()
        .unwrap_or_default()
}

fn one_record(timestamp: i64, key: &str) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder
        .append(
            timestamp,
            Some(key.as_bytes()),
            Some(value(0).as_bytes()),
            &[],
        )
        .expect("a small record");
    builder.finish().expect("a batch")
}

/// Returns the offset and checksum of each whole batch, and whether a consumer drops it as aborted.
fn batches(data: &PartitionData) -> Vec<(i64, u32, bool)> {
    assert_eq!(ErrorCode::from_code(data.error_code), ErrorCode::None);
    let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let mut found = Vec::new();
    for batch in Batches::new(&bytes_of(data)).map_while(Result::ok) {
        let header = batch.header();
        aborting.extend(
            aborted
                .extract_if(.., |txn| txn.first_offset <= header.last_offset())
                .map(|txn| txn.producer_id),
        );
        found.push((
            header.base_offset,
            crc32c::crc32c(batch.bytes()),
            aborting.contains(&header.producer_id),
        ));
        if header.is_control() {
            aborting.remove(&header.producer_id);
        }
    }

    found
}

/// Asserts that all fetches return the same after `offload`. Returns the aborted batch count.
fn assert_reads_unchanged(node: &Node, offload: impl FnOnce()) -> usize {
    let mut connection = node.connect();
    let end = node.list(0, -1, 0).expect("an end").0;
    let mut read_all = || {
        let mut all = Vec::new();
        for (max_bytes, isolation_level) in [
            (1 << 20, 0),
            (1 << 20, 1),
            (3500, 0),
            (3500, 1),
            (1, 0),
            (1, 1),
        ] {
            for offset in 0..end {
                let data = only_partition(connection.call(
                    &FetchRequest {
                        isolation_level,
                        max_bytes,
                        ..fetch_request("t", 0, offset)
                    },
                    12,
                ));

                let ends = (
                    data.log_start_offset,
                    data.last_stable_offset,
                    data.high_watermark,
                );
                all.push(((offset, max_bytes, isolation_level), ends, batches(&data)));
            }
        }

        all
    };

    let local = read_all();
    offload();
    read_all()
        .iter()
        .zip(&local)
        .for_each(|(remote, local)| assert_eq!(remote, local));
    local
        .iter()
        .flat_map(|read| &read.2)
        .filter(|batch| batch.2)
        .count()
}

#[test]
#[ignore = "slow"]
fn kafka_17801_transactions_over_many_segments_and_both_tiers_read_as_on_disk() {
    let node = Node::start(&[LONG_FETCH_WAIT, SMALL_CHUNKS]);
    node.create(1);
    let [mut a, mut b, mut c] = [(); 3].map(|()| node.connect());
    let mut long = Producer::new(&mut a, "long", true);
    let mut short = [
        Producer::new(&mut b, "b", true),
        Producer::new(&mut c, "c", true),
    ];
    let mut random = Random::new(17801);

    for number in 0..80 {
        if number >= 40 && number % 10 == 0 {
            assert_eq!(long.send("t", 0, &value(number)), ErrorCode::None);
        }
        let producer = &mut short[if number < 78 {
            random.next_u64() % 2
        } else {
            number as u64 % 2
        } as usize];
        assert_eq!(producer.send("t", 0, &value(number)), ErrorCode::None);
        if number >= 78 || random.next_u64().is_multiple_of(5) {
            producer.finish(random.next_u64().is_multiple_of(2));
        }
    }

    long.finish(false);
    wait_until("all markers are written", || {
        let data = node.connect().fetch("t", 0, 0);
        data.last_stable_offset == data.high_watermark
    });
    assert!(assert_reads_unchanged(&node, || node.offload(0..1, 80)) > 100);
}

#[test]
fn an_abort_stays_known_when_the_disk_has_lost_its_snapshots_and_indexes() {
    assert_outcome_survives(false, |_| ());
}

#[test]
fn with_aiven_manifests_the_marker_decides_a_transactions_outcome() {
    for ends_in_commit in [false, true] {
        assert_outcome_survives(ends_in_commit, |tiered| {
            for path in tiered.objects("t").iter().filter(|path| {
                path.extension()
                    .is_some_and(|extension| extension == "rsm-manifest")
            }) {
                let text = std::fs::read_to_string(path).expect("read");
                std::fs::write(
                    path,
                    [text.split_once(",\"ottla\":").expect("our fields").0, "}}"].concat(),
                )
                .expect("written");
            }
        });
    }
}

/// Waits until transactions are complete, which happens after the EndTxn response. A coordinator
/// that is stopped earlier writes the markers again when it restarts.
fn await_complete_transactions(tiered: &TieredCluster, count: usize) {
    wait_until("the transactions are complete", || {
        let listed = tiered
            .node(1)
            .connect()
            .call(&ListTransactionsRequest::default(), 1)
            .transaction_states;
        listed
            .iter()
            .filter(|state| state.transaction_state.starts_with("Complete"))
            .count()
            == count
    });
}

fn assert_outcome_survives(ends_in_commit: bool, change_store: impl FnOnce(&TieredCluster)) {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[]);

    let mut connection = tiered.leader("t");
    let mut producer = Producer::new(&mut connection, "p", true);
    for (count, commits) in [(2, true), (22, ends_in_commit)] {
        (0..count)
            .for_each(|number| assert_eq!(producer.send("t", 0, &value(number)), ErrorCode::None));
        producer.finish(commits);
    }

    tiered.await_offset("t", EARLIEST_LOCAL, 21);
    await_complete_transactions(&tiered, 1);
    assert_eq!(tiered.take(1).terminate(), Some(0));
    change_store(&tiered);

    for lost in super::fixture::files(&tiered.data(1).join("t-0")) {
        if lost.extension().is_some_and(|extension| {
            extension == "snapshot" || extension == "txnindex" || extension == "index"
        }) {
            std::fs::remove_file(lost).expect("removed");
        }
    }

    tiered.start_node(1);
    for offset in [0, 11, 21] {
        let request = FetchRequest {
            isolation_level: 1,
            ..fetch_request("t", 0, offset)
        };
        let data = eventually("records", || {
            Some(only_partition(tiered.leader("t").call(&request, 12)))
                .filter(|data| !bytes_of(data).is_empty())
        });
        batches(&data)
            .into_iter()
            .for_each(|(offset, _, is_dropped)| {
                assert_eq!(is_dropped, offset > 2 && !ends_in_commit, "offset {offset}")
            });
    }
}

#[test]
fn an_empty_leader_restores_the_outcomes_of_open_transactions() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[]);
    let [mut a, mut b] = [(); 2].map(|()| tiered.leader("t"));
    let mut producers = [
        Producer::new(&mut a, "a", true),
        Producer::new(&mut b, "b", true),
    ];
    (0..14_i64).for_each(|number| {
        assert_eq!(
            producers[number as usize % 2].send("t", 0, &value(number)),
            ErrorCode::None
        )
    });
    producers[0].finish(true);
    producers[1].finish(false);

    tiered.await_offset("t", EARLIEST_LOCAL, 10);
    await_complete_transactions(&tiered, 2);
    assert_eq!(tiered.take(1).terminate(), Some(0));
    std::fs::remove_dir_all(tiered.data(1).join("t-0")).expect("removed");
    tiered.start_node(1);

    let request = FetchRequest {
        isolation_level: 1,
        ..fetch_request("t", 0, 0)
    };
    let data = eventually("records", || {
        Some(only_partition(tiered.leader("t").call(&request, 12)))
            .filter(|data| !bytes_of(data).is_empty())
    });
    assert_eq!((data.last_stable_offset, data.high_watermark), (12, 12));
    assert_eq!(
        batches(&data)
            .iter()
            .map(|batch| batch.2)
            .collect::<Vec<_>>(),
        [false, true].repeat(5)
    );
}

#[test]
fn kafka_15388_gaps_from_former_compaction_read_as_on_disk() {
    let node = Node::start(&[
        LONG_FETCH_WAIT,
        SMALL_CHUNKS,
        ("log.cleaner.backoff.ms", "50"),
    ]);
    node.create(1);

    let mut connection = node.connect();

    // Compaction removes the middle and end of each segment, and one segment entirely.
    for number in 0..55 {
        let key = if [0, 4].contains(&(number % 10)) && number / 10 != 2 {
            number.to_string()
        } else {
            "same".to_owned()
        };
        assert_eq!(
            connection
                .produce("t", 0, one_record(1000, &key), -1)
                .error_code,
            0
        );
    }

    node.alter("cleanup.policy=compact");
    wait_until("the log is compacted", || {
        values(&connection.fetch("t", 0, 45))[0].0 == 49
    });
    node.alter("cleanup.policy=delete");
    assert_reads_unchanged(&node, || node.offload(0..1, 50));
}

#[test]
fn a_remote_read_skips_the_empty_batches_of_former_compaction() {
    let node = Node::start(&[LONG_FETCH_WAIT, ("log.cleaner.backoff.ms", "50")]);
    node.create(1);
    let mut connection = node.connect();
    // Each batch is its producer's last, so compaction keeps it as an empty batch.
    for producer_id in 0..35 {
        let mut bytes = one_record(1000, "same").to_vec();
        BatchViewMut::parse(&mut bytes)
            .expect("a batch")
            .set_producer_state(producer_id, 0, 0, false);
        assert_eq!(connection.produce("t", 0, bytes.into(), -1).error_code, 0);
    }
    node.alter("cleanup.policy=compact");
    wait_until("the log is compacted", || {
        values(&connection.fetch("t", 0, 0))[0].0 == 29
    });
    node.alter("cleanup.policy=delete");
    node.offload(0..1, 30);

    let data = connection.fetch("t", 0, 0);
    assert_eq!(
        batches(&data)
            .iter()
            .map(|batch| batch.0)
            .collect::<Vec<_>>(),
        [28, 29]
    );
}

#[test]
fn kafka_17995_a_huge_retention_keeps_every_record_readable() {
    let node = Node::start(&[LONG_FETCH_WAIT]);
    node.create(1);
    node.produce(0, 0..35);
    node.alter(&format!("retention.ms={}", i64::MAX));
    assert_reads_unchanged(&node, || node.offload(0..1, 30));
}

#[test]
fn times_out_of_order_and_in_the_future_are_found_as_on_disk() {
    const FUTURE_MS: i64 = 4_000_000_000_000;

    let node = Node::start(&[LONG_FETCH_WAIT, SMALL_CHUNKS]);
    node.create(1);
    node.alter(&format!(
        "message.timestamp.after.max.ms={0},segment.ms={0}",
        i64::MAX
    ));

    let mut connection = node.connect();
    let mut random = Random::new(3);
    let mut times: Vec<i64> = (0..45)
        .map(|number| 1000 + number * 10 + (random.next_u64() % 200) as i64)
        .collect();
    times[32] = FUTURE_MS;
    times[33] = FUTURE_MS;
    times[37] = 5000;

    times.iter().for_each(|time| {
        assert_eq!(
            connection
                .produce("t", 0, one_record(*time, "k"), -1)
                .error_code,
            0
        )
    });

    let asked = || {
        times
            .iter()
            .flat_map(|time| [*time, time + 1])
            .chain([0, EARLIEST, MAX_TIMESTAMP])
    };
    let search = || {
        asked()
            .map(|time| node.list(0, time, 0))
            .collect::<Vec<_>>()
    };
    let local = search();
    node.offload(0..1, 40);
    assert_eq!(search(), local);
    assert_eq!(node.list(0, MAX_TIMESTAMP, 0), Ok((32, FUTURE_MS, 0)));
    assert_eq!(
        [EARLIEST_LOCAL, LATEST_TIERED, -6].map(|place| node.list(0, place, 0)),
        [Ok((40, -1, 0)), Ok((39, -1, 0)), Ok((40, -1, 0))]
    );

    node.tool("kafka-delete-records --topic t --before-offset 35 --yes");
    assert_eq!(
        [EARLIEST, 0, MAX_TIMESTAMP].map(|time| node.list(0, time, 0).map(|found| found.0)),
        [Ok(35), Ok(35), Ok(37)]
    );
    assert_eq!(
        connection.fetch("t", 0, 34).error_code,
        ErrorCode::OffsetOutOfRange.code()
    );
    assert_eq!(values(&connection.fetch("t", 0, 35))[0].0, 35);
    assert_eq!(
        connection
            .produce("t", 0, one_record(6000, "k"), -1)
            .error_code,
        0
    );
    assert_eq!(
        [5001, MAX_TIMESTAMP].map(|time| node.list(0, time, 0)),
        [Ok((45, 6000, 0)); 2]
    );
}

#[test]
fn a_search_that_the_store_does_not_answer_fails_and_does_not_skip_to_the_disk() {
    let node = Node::start_with_records(1, &[("remote.list.offsets.request.timeout.ms", "50")]);
    node.inject_fault(Operation::Get, ".log", Fault::Fail(ErrorKind::Unavailable));
    assert_eq!(
        [0, MAX_TIMESTAMP].map(|time| node.list(0, time, 60_000)),
        [Err(ErrorCode::KafkaStorageError); 2]
    );
    node.inject_fault(Operation::Get, ".log", HANG);
    assert_eq!(
        [0, 50].map(|timeout_ms| node.list(0, 0, timeout_ms)),
        [Err(ErrorCode::RequestTimedOut); 2]
    );
}

fn wait_for_fetch_result(
    connection: &mut Connection,
    offset: i64,
) -> Result<Vec<(i64, String)>, ErrorCode> {
    let data = eventually("an outcome", || {
        Some(connection.fetch("t", 0, offset))
            .filter(|data| data.error_code != 0 || !values(data).is_empty())
    });
    ErrorCode::from_code(data.error_code)
        .into_result()
        .map(|()| values(&data))
}

#[test]
fn a_missing_short_or_damaged_object_stops_its_readers_until_it_is_back() {
    let tiered = TieredCluster::start(1, &["remote.fetch.max.wait.ms=20"]);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..65);
    tiered.await_offset("t", EARLIEST_LOCAL, 60);

    let object = |offset: i64, suffix: &str| {
        let is_it =
            |name: &str| name.contains(&format!("/{offset:020}-")) && name.ends_with(suffix);
        let path = tiered
            .objects("t")
            .into_iter()
            .find(|path| is_it(&path.to_string_lossy()))
            .expect("an object");
        (std::fs::read(&path).expect("read"), path)
    };

    let objects = [
        object(0, ".log"),
        object(10, ".log"),
        object(20, ".log"),
        object(30, ".log"),
        object(40, ".rsm-manifest"),
    ];
    std::fs::remove_file(&objects[0].1).expect("removed");
    std::fs::write(&objects[1].1, &objects[1].0[..500]).expect("written");

    // A batch's own checksum covers its records, but not its offset.
    for ((bytes, path), at) in [(&objects[2], 500), (&objects[3], 7)] {
        std::fs::write(
            path,
            [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat(),
        )
        .expect("written");
    }

    std::fs::write(&objects[4].1, "{").expect("written");
    let mut leader = tiered.leader("t");
    for offset in [0, 10, 20, 30].repeat(5) {
        assert_eq!(
            wait_for_fetch_result(&mut leader, offset),
            Err(ErrorCode::KafkaStorageError),
            "offset {offset}"
        );
    }

    let (log, name) = (
        tiered.log(1),
        objects[0].1.file_name().expect("a name").to_string_lossy(),
    );
    assert!(
        log.contains(&*name) && log.matches("cannot be read").count() < 4,
        "{log}"
    );
    assert_eq!(
        wait_for_fetch_result(&mut leader, 40),
        Err(ErrorCode::KafkaStorageError)
    );

    tiered.assert_has("t", 50..65);
    objects
        .iter()
        .for_each(|(bytes, path)| std::fs::write(path, bytes).expect("written"));
    tiered.assert_has("t", 0..65);
}

#[test]
fn a_gap_in_the_segment_metadata_is_an_error_and_is_not_skipped() {
    let mut tiered = TieredCluster::start(1, &["remote.fetch.max.wait.ms=20"]);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", EARLIEST_LOCAL, 30);
    tiered.take(1).terminate();

    // The leader rebuilds its segment metadata from the store, where the middle segments are
    // missing.
    for partition in 0..3 {
        for file in std::fs::read_dir(
            tiered
                .data(1)
                .join(format!("__remote_log_metadata-{partition}")),
        )
        .expect("listed")
        .flatten()
        {
            if file.file_name() != "partition.metadata" {
                std::fs::remove_file(file.path()).expect("removed");
            }
        }
    }

    for path in tiered
        .objects("t")
        .iter()
        .filter(|path| path.to_string_lossy().contains(&format!("/{:020}-", 10)))
    {
        std::fs::remove_file(path).expect("removed");
    }

    tiered.start_node(1);
    tiered.assert_has("t", 20..35);
    tiered.assert_has("t", 0..10);
    assert_eq!(
        wait_for_fetch_result(&mut tiered.leader("t"), 10),
        Err(ErrorCode::KafkaStorageError)
    );

    let health =
        String::from_utf8(tiered.try_tool("ottla health --output json").stdout).expect("text");
    assert!(
        health.contains("no segment for the offsets 10 to 19"),
        "{health}"
    );
}

#[test]
fn a_store_that_is_slower_than_the_wait_serves_each_object_once_to_all_readers() {
    let node = Node::start_with_records(1, &[SHORT_FETCH_WAIT]);
    let gets = Arc::new(Mutex::new(BTreeMap::<String, u32>::new()));
    let counted = Arc::clone(&gets);
    node.store.set_faults(move |operation, key| {
        (operation == Operation::Get && key.starts_with("t-")).then(|| {
            *counted
                .lock()
                .expect("not poisoned")
                .entry(key.to_owned())
                .or_default() += 1;
            Fault::Delay(Duration::from_millis(200))
        })
    });

    std::thread::scope(|scope| {
        for (first, mut connection) in (0..20).map(|reader| (reader % 10, node.connect())) {
            scope.spawn(move || {
                let read = [first, 10, 20].into_iter().flat_map(|offset| {
                    wait_for_fetch_result(&mut connection, offset).expect("records")
                });
                assert!(read.eq((first..30).map(|offset| (offset, value(offset)))));
            });
        }
    });

    let gets = gets.lock().expect("not poisoned");
    assert!(
        (3..=9).contains(&gets.len()) && gets.values().all(|count| *count == 1),
        "{gets:?}"
    );
}

#[test]
fn small_segments_are_prefetched_past_one_that_hangs_but_not_past_the_limit() {
    let node = Node::start(&[
        LONG_FETCH_WAIT,
        ("rsm.config.fetch.chunk.cache.prefetch.max.size", "45000"),
    ]);
    node.create(1);
    node.produce(0, 0..125);
    node.offload(0..1, 120);

    let (requested, offsets) = std::sync::mpsc::channel();
    node.store.set_faults(move |operation, key| {
        let offset = (60..120).find(|offset| {
            operation == Operation::Get && key.contains(&format!("/{offset:020}-"))
        })?;
        requested.send(offset).ok().map(|()| HANG)
    });
    (0..60)
        .for_each(|offset| assert_eq!(values(&node.connect().fetch("t", 0, offset))[0].0, offset));
    assert_eq!(
        BTreeSet::from_iter(offsets.iter().take(4).chain(offsets.try_iter())),
        [60, 70, 80, 90].into()
    );
}

fn fetch_all(offsets: &[i64], max_bytes: i32) -> FetchRequest {
    let mut request = FetchRequest {
        max_bytes,
        ..fetch_request("t", 0, 0)
    };
    let wanted = |(partition, offset): (i32, &i64)| FetchPartition {
        partition,
        fetch_offset: *offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    request.topics[0].partitions = (0..).zip(offsets).map(wanted).collect();
    request
}

#[test]
fn kafka_14915_one_request_reads_many_remote_partitions() {
    let node = Node::start_with_records(12, &[LONG_FETCH_WAIT]);
    let response = node
        .connect()
        .call(&fetch_all(&[0, 5, 10, 29].repeat(3), 50 << 20), 12);
    assert_eq!(
        response.responses[0]
            .partitions
            .iter()
            .map(|data| values(data).len())
            .collect::<Vec<_>>(),
        [10, 5, 10, 1].repeat(3)
    );
}

#[test]
fn records_from_the_disk_overtake_a_remote_read_only_twice() {
    let node = Node::start_with_records(2, &[LONG_FETCH_WAIT]);
    node.inject_fault(Operation::Get, ".log", Fault::Delay(Duration::from_secs(1)));
    let mut connection = node.connect();
    // A remote read that completes during the third response is returned in the fourth.
    let mut responses = (0..4).map(|_| connection.call(&fetch_all(&[0, 30], 1 << 20), 12));
    assert!(responses.any(|response| !values(&response.responses[0].partitions[0]).is_empty()));
}

#[test]
fn kafka_19462_both_tiers_share_fetch_max_bytes_and_a_broken_partition_starves_none() {
    let node = Node::start_with_records(4, &[SHORT_FETCH_WAIT]);
    node.inject_fault(Operation::Get, "/0/", HANG);

    // Partition 1 keeps fetching the same local offset, so it can always fill the response.
    let mut connection = node.connect();
    let mut offsets = [0, 30, 0, 0];
    let mut session = (0, 0);
    wait_until("the remote partitions are read", || {
        let response = connection.call(
            &FetchRequest {
                session_id: session.0,
                session_epoch: session.1,
                ..fetch_all(&offsets, 5000)
            },
            12,
        );
        session = (response.session_id, session.1 + 1);

        let partitions = || {
            response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
        };
        assert!(partitions().map(|data| bytes_of(data).len()).sum::<usize>() <= 5000);

        for data in partitions().filter(|data| data.partition_index > 1) {
            let next = &mut offsets[data.partition_index as usize];
            for record in values(data) {
                assert_eq!(record, (*next, value(*next)));
                *next += 1;
            }
        }

        offsets[2..] == [35, 35]
    });
}

#[test]
fn kafka_19763_consumers_that_do_not_read_their_sockets_stay_within_the_budget() {
    const MEMORY: &str = "ottla_remote_fetch_memory_bytes";

    let node = Node::start(&[LONG_FETCH_WAIT]);
    let mut connection = node.connect();
    let large = batch(&[&"x".repeat(100_000)]);
    connection.create_topic_with(
        "t",
        1,
        &[("segment.bytes", "12000000"), ("retention.ms", "-1")],
    );
    (0..125).for_each(|_| assert_eq!(connection.produce("t", 0, large.clone(), -1).error_code, 0));
    node.offload(0..1, 100);

    let mut stuck = Vec::new();
    for offset in 0..20 {
        let mut consumer = node.connect();
        let mut request = fetch_all(&[offset], 50 << 20);
        request.topics[0].partitions[0].partition_max_bytes = 50 << 20;
        consumer.send(&request, 12);
        stuck.push(consumer);
        let reads = || {
            node.metric("kafka_server_brokertopicmetrics_remotefetchrequests_total{topic=\"t\"}")
        };
        wait_until("the read has ended", || reads() > offset as f64);
    }

    assert!(
        node.metric(MEMORY) > 0.0,
        "a response counts until it is sent"
    );
    assert_eq!(
        wait_for_fetch_result(&mut connection, 50).expect("records")[0].0,
        50
    );

    drop(stuck);
    wait_until("the memory is free again", || node.metric(MEMORY) == 0.0);
}

#[test]
fn records_on_the_disk_do_not_wait_for_a_store_that_hangs() {
    let node = Node::start_with_records(2, &[LONG_FETCH_WAIT]);
    node.inject_fault(Operation::Get, ".log", HANG);
    let mut connection = node.connect();
    connection.send(&fetch_all(&[0, 35], 1 << 20), 12);
    wait_until("the read hangs", || {
        node.metric("kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize") == 1.0
    });
    node.produce(1, 35..36);
    for response in [
        connection.receive::<FetchRequest>(12).expect("a response"),
        connection.call(&fetch_all(&[0, 35], 1 << 20), 12),
    ] {
        let found: Vec<_> = response.responses[0]
            .partitions
            .iter()
            .map(|data| (data.error_code, data.high_watermark, values(data).len()))
            .collect();
        assert_eq!(found, [(0, 35, 0), (0, 36, 1)]);
    }
}

#[test]
fn the_quota_holds_only_remote_reads_back() {
    let quota = [
        SHORT_FETCH_WAIT,
        ("remote.log.manager.fetch.max.bytes.per.second", "1"),
        ("remote.log.manager.fetch.quota.window.size.seconds", "100"),
    ];
    let node = Node::start_with_records(1, &quota);
    let mut connection = node.connect();
    assert_eq!(
        wait_for_fetch_result(&mut connection, 0)
            .expect("records")
            .len(),
        10
    );
    assert!(
        (0..10).all(|_| batches(&connection.fetch("t", 0, 10)).is_empty())
            && node.metric("ottla_remote_fetch_throttle_ms") > 0.0
    );
    assert_eq!(values(&connection.fetch("t", 0, 30)).len(), 5);

    node.tool(
        "kafka-configs --alter --broker 1 --add-config \
         remote.log.manager.fetch.max.bytes.per.second=1000000",
    );
    assert_eq!(
        wait_for_fetch_result(&mut connection, 10)
            .expect("records")
            .len(),
        10
    );
}

#[test]
fn kafka_16073_a_reader_at_the_moving_local_start_is_never_out_of_range() {
    let node = Node::start_with_records(1, &[LONG_FETCH_WAIT]);
    let mut connection = node.connect();
    for first in (30..130).step_by(10) {
        node.produce(0, first + 5..first + 15);
        wait_until("the segment leaves the disk", || {
            (0..50).for_each(|_| {
                assert_eq!(
                    batches(&connection.fetch("t", 0, first + 9))[0].0,
                    first + 9
                )
            });
            node.list(0, EARLIEST_LOCAL, 0)
                .is_ok_and(|found| found.0 > first)
        });
    }
}

#[test]
fn a_consumer_reads_the_bucket_through_a_follower_and_a_follower_is_sent_there() {
    let tiered = TieredCluster::start(2, &[]);
    tiered.create("t", "1:2", &[]);
    tiered.produce("t", 0..25);
    wait_until("both disks have one segment", || {
        [1, 2]
            .iter()
            .all(|id| tiered.local_segments(*id, "t") == [20])
    });
    assert_eq!(
        wait_for_fetch_result(&mut tiered.node(2).connect(), 9),
        Ok(vec![(9, value(9))])
    );

    let moved = only_partition(tiered.leader("t").call(
        &FetchRequest {
            replica_id: 2,
            ..fetch_request("t", 0, 9)
        },
        12,
    ));
    assert_eq!(
        (
            moved.error_code,
            moved.log_start_offset,
            moved.high_watermark
        ),
        (ErrorCode::OffsetMovedToTieredStorage.code(), 0, 25)
    );
}
