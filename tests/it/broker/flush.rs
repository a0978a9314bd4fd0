//! Tests of `flush.messages`: acknowledgements, and the order of requests that share an fsync.

use std::time::{Duration, Instant};

use ottla_wire::protocol::messages::ProduceResponse;
use test_support::broker::Broker;
use test_support::connection::{Connection, fetch_request, only_partition, produce_request};
use test_support::files::data_dir;
use test_support::records::{batch, values};
use test_support::wait::TIMEOUT;

use super::*;

/// Reads the response to a pipelined Produce request with this correlation id.
fn read_produce_response(
    connection: &mut Connection,
    correlation_id: i32,
) -> PartitionProduceResponse {
    let last = std::mem::replace(&mut connection.correlation_id, correlation_id);
    let mut response: ProduceResponse =
        connection.receive::<ProduceRequest>(9).expect("a response");
    connection.correlation_id = last;
    response.responses.remove(0).partition_responses.remove(0)
}

#[test]
fn a_requests_timeout_does_not_apply_to_the_sync_of_the_only_replica() {
    let (_keep, dir) = data_dir();
    let broker = Broker::start_with(&["--data", &dir.display().to_string()]);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);

    for offset in 0..20 {
        let request = ProduceRequest {
            timeout_ms: 0,
            ..produce_request("t", 0, batch(&["a"]), -1)
        };
        let response = &connection.call(&request, 9).responses[0].partition_responses[0];
        assert_eq!((response.error_code, response.base_offset), (0, offset));
    }
}

#[test]
fn requests_that_share_syncs_keep_their_order() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic_with("synced", 1, &[("flush.messages", "1")]);
    connection.create_topic("plain", 1);

    let mut expected = Vec::new();
    let mut appended = Vec::new();
    for number in 0..60 {
        let (topic, acks) = [
            ("synced", -1),
            ("synced", 1),
            ("plain", -1),
            ("synced", 0),
            ("missing", 1),
            ("synced", -1),
        ][number % 6];

        connection.send(
            &produce_request(topic, 0, batch(&[&number.to_string()]), acks),
            9,
        );
        let offset = match topic {
            "synced" => appended.len() as i64,
            "plain" => number as i64 / 6,
            _ => -1,
        };
        expected.extend((acks != 0).then_some((connection.correlation_id, offset)));
        appended.extend((topic == "synced").then(|| (offset, number.to_string())));
    }

    // The fetch must see all records as committed, although it is sent before any response.
    connection.send(&fetch_request("synced", 0, 0), 12);

    for (correlation_id, offset) in expected {
        assert_eq!(
            read_produce_response(&mut connection, correlation_id).base_offset,
            offset
        );
    }

    assert_eq!(
        values(&only_partition(
            connection.receive::<FetchRequest>(12).expect("a response")
        )),
        appended
    );
}

#[test]
fn a_sync_that_hangs_and_fails_acknowledges_none_of_the_requests_behind_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = dir.path().join("first");
    let second = dir.path().join("second");
    let log_dirs = format!("log.dirs={},{}", first.display(), second.display());
    let metadata_dir = format!("metadata.log.dir={}", dir.path().join("metadata").display());
    let start = || Broker::start_with(&["--override", &log_dirs, "--override", &metadata_dir]);
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic_with("t", 2, &[("flush.messages", "1")]);
    assert_eq!(
        connection
            .produce("t", 0, batch(&["before"]), -1)
            .base_offset,
        0
    );
    assert_eq!(broker.terminate(), Some(0));

    let broker = start();
    let mut connection = broker.connect();

    // The first fsync after startup opens partition.metadata, so making it a FIFO blocks the sync.
    let partition_dir = [first, second]
        .map(|dir| dir.join("t-0"))
        .into_iter()
        .find(|dir| dir.exists())
        .expect("the partition");
    let pipe = partition_dir.join("partition.metadata");
    let log = partition_dir.join("00000000000000000000.log");
    std::fs::remove_file(&pipe).expect("removed");
    hung_disks::make_pipe(&pipe);

    let size = || std::fs::metadata(&log).expect("the segment").len();
    let records = batch(&["held"]);
    let acks = [1, -1, 1, -1, 1];
    let all_appended = size() + (acks.len() * records.len()) as u64;
    acks.into_iter()
        .for_each(|acks| connection.send(&produce_request("t", 0, records.clone(), acks), 9));

    let gives_up = Instant::now() + TIMEOUT;
    while size() < all_appended {
        assert!(
            Instant::now() < gives_up,
            "the requests behind the first are not appended"
        );
        std::thread::sleep(Duration::from_millis(5));
    }

    let mut other = broker.connect();
    assert_eq!(other.fetch("t", 0, 0).high_watermark, 1);
    assert_eq!(
        other
            .produce("t", 1, batch(&["on the other disk"]), -1)
            .error_code,
        0
    );

    // Opening the FIFO unblocks the sync, which then fails because FIFOs do not support fsync.
    let _writer = std::fs::OpenOptions::new()
        .write(true)
        .open(&pipe)
        .expect("opened");

    for correlation_id in 1..=5 {
        let error =
            ErrorCode::from_code(read_produce_response(&mut connection, correlation_id).error_code);
        assert!(
            matches!(
                error,
                ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower
            ),
            "{error:?}"
        );
    }
}
