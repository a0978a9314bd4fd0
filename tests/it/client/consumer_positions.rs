//! Tests of seeks, fetching from followers, recreated topics and old message formats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::consumer::LentRecord;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::{FetchRequest, ListOffsetsRequest, MetadataRequest};

use super::consumer::{
    LONG_TIMEOUT, batch, broker_with_log, consumer, fetch_response, from_log,
    list_offsets_response, partition, read,
};
use super::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};

/// Maps a timestamp to an offset in a fake log (0 to 4), whose maximum timestamp 100 is at 2.
fn offset(timestamp: i64) -> i64 {
    match timestamp {
        -1 => 5,
        -2 => 0,
        ..=100 => 2,
        _ => -1,
    }
}

#[tokio::test]
async fn a_partition_without_a_leader_holds_up_no_other() {
    let bound = broker_with_log().await;
    let port = bound.port();
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&[(1, port)], &[("t", &[1, -1])], 0))
    });
    let broker = bound
        .on::<ListOffsetsRequest>(|request, _| list_offsets_response(&request, offset))
        .start();
    let consumer = consumer(&broker, &[]).await;
    let leaderless = TopicPartition::new("t", 1);
    let specs = BTreeMap::from([
        (partition(), OffsetSpec::Latest),
        (leaderless.clone(), OffsetSpec::Latest),
    ]);
    let found = consumer.available_offsets(&specs, LONG_TIMEOUT).await;
    assert_eq!(
        found[&partition()].as_ref().map(|listed| listed.offset),
        Ok(5)
    );
    assert_eq!(
        found[&leaderless].as_ref().map_err(|error| error.code()),
        Err(Some(ErrorCode::LeaderNotAvailable))
    );

    consumer.assign([partition(), leaderless]);
    consumer.seek_to_beginning(&[]).expect("assigned");
    assert_eq!(read(&consumer, 5).await[0].0, 0);
}

#[tokio::test]
async fn a_seek_finds_the_offset_of_a_time_and_of_the_last_records() {
    let broker = broker_with_log()
        .await
        .on::<ListOffsetsRequest>(|request, _| list_offsets_response(&request, offset))
        .start();
    let consumer = consumer(&broker, &[]).await;
    consumer.assign([partition()]);

    for (time, offset) in [(7, 2), (101, 5)] {
        consumer
            .seek_to_time(&[partition()], time)
            .expect("assigned");
        assert_eq!(
            consumer.position(&partition()).await,
            Ok(offset),
            "the first record since {time}"
        );
    }

    for (count, offset) in [(2, 3), (0, 5), (99, 0)] {
        consumer
            .seek_to_tail(&[partition()], count)
            .expect("assigned");
        assert_eq!(
            consumer.position(&partition()).await,
            Ok(offset),
            "the last {count}"
        );
    }
}

#[tokio::test]
async fn records_come_from_the_replica_that_the_leader_names_until_that_one_fails() {
    let leader = FakeBrokerBuilder::new().await;
    let follower = FakeBrokerBuilder::new().await;
    let brokers = [(1, leader.port()), (2, follower.port())];
    let about_t = move |request: MetadataRequest, _| {
        metadata_for(&request, metadata(&brokers, &[("t", &[1])], 0))
    };
    let log = [
        (0, 3, batch(0, &["a", "b", "c"])),
        (3, 5, batch(3, &["d", "e"])),
    ];
    let whole = log.clone();

    let leader = leader
        .on::<MetadataRequest>(about_t)
        .on::<FetchRequest>(move |request, _| {
            match request
                .topics
                .first()
                .map(|topic| topic.partitions[0].fetch_offset)
            {
                Some(0) => fetch_response(&request, |_| PartitionData {
                    high_watermark: 5,
                    preferred_read_replica: 2,
                    ..Default::default()
                }),
                Some(3) => fetch_response(&request, |offset| from_log(&whole, offset)),
                _ => Action::Silence,
            }
        });

    let follower = follower
        .on::<MetadataRequest>(about_t)
        .on::<FetchRequest>(move |request, _| {
            fetch_response(&request, |offset| match offset {
                0 => from_log(&log[..1], offset),
                _ => PartitionData {
                    error_code: ErrorCode::OffsetOutOfRange.code(),
                    ..Default::default()
                },
            })
        });

    let leader = leader.start();
    let follower = follower.start();
    let consumer = consumer(
        &leader,
        &[("client.rack", "b"), ("auto.offset.reset", "none")],
    )
    .await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 0).expect("assigned");

    let values: String = read(&consumer, 5)
        .await
        .into_iter()
        .map(|(_, value)| value)
        .collect();
    assert_eq!(values, "abcde");
    assert!(!follower.requests::<FetchRequest>().is_empty());
    assert!(
        leader
            .requests::<FetchRequest>()
            .iter()
            .all(|(_, request)| request.rack_id == "b")
    );
}

#[tokio::test]
async fn a_topic_that_was_created_again_is_read_from_where_the_reset_policy_says() {
    let old = Uuid::from_u128(7);
    let new = Uuid::from_u128(8);
    let replaced = Arc::new(AtomicBool::new(false));
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let is_replaced = Arc::clone(&replaced);

    let bound = bound.on::<MetadataRequest>(move |request, _| {
        let mut all = metadata(&[(1, port)], &[("t", &[1])], 0);
        all.topics[0].topic_id = if is_replaced.load(Ordering::SeqCst) {
            new
        } else {
            old
        };
        metadata_for(&request, all)
    });

    let first = [(0, 3, batch(0, &["a", "b", "c"]))];
    let second = [(0, 2, batch(0, &["d", "e"]))];
    let bound = bound.on::<FetchRequest>(move |request, _| {
        let Some(topic) = request.topics.first() else {
            return Action::Silence;
        };
        match (topic.topic_id == old, topic.partitions[0].fetch_offset) {
            (true, 3) => {
                replaced.store(true, Ordering::SeqCst);
                fetch_response(&request, |_| PartitionData {
                    error_code: ErrorCode::UnknownTopicId.code(),
                    ..Default::default()
                })
            }
            (true, _) => fetch_response(&request, |offset| from_log(&first, offset)),
            (false, 2) => Action::Silence,
            (false, _) => fetch_response(&request, |offset| from_log(&second, offset)),
        }
    });

    let broker = bound
        .on::<ListOffsetsRequest>(|request, _| list_offsets_response(&request, offset))
        .start();
    let consumer = consumer(&broker, &[("auto.offset.reset", "earliest")]).await;
    consumer.assign([partition()]);

    let values: Vec<(i64, String)> = read(&consumer, 5).await;
    let expected = [(0, "a"), (1, "b"), (2, "c"), (0, "d"), (1, "e")];
    assert_eq!(
        values,
        expected.map(|(offset, value)| (offset, value.to_owned()))
    );
}

/// Builds a keyless message in the pre-0.11 format.
fn old_message(offset: i64, attributes: u8, value: &[u8]) -> Vec<u8> {
    let mut body = vec![1, attributes];
    body.extend(7i64.to_be_bytes());
    body.extend((-1i32).to_be_bytes());
    body.extend((value.len() as i32).to_be_bytes());
    body.extend(value);
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [
        &offset.to_be_bytes()[..],
        &(body.len() as i32 + 4).to_be_bytes(),
        &crc.sum().to_be_bytes(),
        &body,
    ]
    .concat()
}

#[tokio::test]
async fn messages_of_old_formats_are_read_among_batches() {
    let mut wrapped = Vec::new();
    let inner = [old_message(0, 0, b"b"), old_message(1, 0, b"c")].concat();
    Compression::Gzip
        .compress_into(None, &inner, &mut wrapped)
        .expect("compressed");

    let all = [
        old_message(0, 0, b"a"),
        old_message(2, 1, &wrapped),
        batch(3, &["d"]).to_vec(),
    ]
    .concat();
    let log = [(0, 4, all.into())];
    let bound = broker_with_log()
        .await
        .on::<FetchRequest>(move |request, _| {
            fetch_response(&request, |offset| from_log(&log, offset))
        });
    let broker = bound.start();
    let consumer = consumer(&broker, &[]).await;
    consumer.assign([partition()]);

    for (from, expected) in [(0, "abcd"), (2, "cd")] {
        consumer.seek(&partition(), from).expect("assigned");
        let records = read(&consumer, expected.len()).await;
        assert_eq!(records[0].0, from);
        assert_eq!(
            records
                .into_iter()
                .map(|(_, value)| value)
                .collect::<String>(),
            expected
        );

        consumer.seek(&partition(), from).expect("assigned");
        let mut lent = String::new();
        while lent.len() < expected.len() {
            let visit = |record: &LentRecord<'_>| {
                lent.push(char::from(record.record.value.expect("a value")[0]))
            };
            consumer
                .poll_visit(LONG_TIMEOUT, visit)
                .await
                .expect("records");
        }
        assert_eq!(lent, expected);
    }
}
