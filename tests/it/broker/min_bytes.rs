//! Tests of fetches that return at once although they have less than `min_bytes`.

use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use test_support::broker::Broker;
use test_support::connection::{fetch_request, only_partition};
use test_support::records::{batch, values};
use test_support::wait::TIMEOUT;

/// Returns a fetch whose wait is far longer than the test's timeout.
fn long_poll(offset: i64, min_bytes: i32) -> FetchRequest {
    FetchRequest {
        min_bytes,
        max_wait_ms: 10 * TIMEOUT.as_millis() as i32,
        ..fetch_request("t", 0, offset)
    }
}

#[test]
fn only_a_fetch_from_the_last_segment_waits() {
    let broker = Broker::start();
    let mut reader = broker.connect();
    let mut writer = broker.connect();
    writer.create_topic_with(
        "t",
        1,
        &[("internal.segment.bytes", "1024"), ("retention.ms", "-1")],
    );
    let value = "x".repeat(600);
    for _ in 0..3 {
        assert_eq!(writer.produce("t", 0, batch(&[&value]), -1).error_code, 0);
    }

    for (offset, isolation_level) in [(0, 0), (1, 1)] {
        let response = reader.call(
            &FetchRequest {
                isolation_level,
                ..long_poll(offset, 100_000)
            },
            12,
        );
        assert_eq!(values(&only_partition(response)), [(offset, value.clone())]);
    }

    // The first record still fits into the segment. The second closes it, which ends the wait.
    reader.send(&long_poll(2, 100_000), 12);
    writer.produce("t", 0, batch(&["small"]), -1);
    writer.produce("t", 0, batch(&[&value]), -1);
    let response = reader.receive::<FetchRequest>(12).expect("a response");
    assert_eq!(
        values(&only_partition(response)),
        [(2, value), (3, "small".to_owned())]
    );
}

#[test]
fn a_batch_that_does_not_fit_into_the_response_counts_towards_min_bytes() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("t", 2);
    connection.produce("t", 0, batch(&["small"]), -1);
    connection.produce("t", 1, batch(&[&"x".repeat(5000)]), -1);

    let mut request = long_poll(0, 1000);
    request.topics[0].partitions.push(FetchPartition {
        partition: 1,
        partition_max_bytes: 2000,
        ..Default::default()
    });
    let partitions = connection.call(&request, 12).responses.remove(0).partitions;
    assert_eq!(
        partitions
            .iter()
            .map(|data| values(data).len())
            .collect::<Vec<_>>(),
        [1, 0]
    );
}
