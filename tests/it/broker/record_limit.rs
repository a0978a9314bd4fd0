//! Tests `max.decompressed.message.bytes`, which limits each record in a compressed batch.

use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use test_support::broker::Broker;
use test_support::connection::Connection;

use super::admin::alter;

const LIMIT: &str = "max.decompressed.message.bytes";
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Produces two records with values of this size, and returns whether they were accepted.
fn is_accepted(
    client: &mut Connection,
    topic: &str,
    codec: Compression,
    value_bytes: usize,
) -> bool {
    let mut builder = BatchBuilder::new(codec);
    for _ in 0..2 {
        builder
            .append(-1, None, Some(&vec![7; value_bytes]), &[])
            .expect("appended");
    }
    let response = client.produce(topic, 0, builder.finish().expect("finished"), -1);
    if response.error_code != 0 {
        assert_eq!(
            ErrorCode::from_code(response.error_code),
            ErrorCode::InvalidRecord
        );
        assert!(
            response
                .error_message
                .is_some_and(|message| message.contains(LIMIT))
        );
    }
    response.error_code == 0
}

#[test]
fn the_limit_is_exact_with_every_codec_even_if_producers_are_trusted() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "log.trust.compressed.batches=true",
    ]);
    let mut client = broker.connect();

    // The limit excludes the length varint, which grows at 64 bytes. The last batch is streamed.
    for (limit, largest_value) in [("63", 57), ("64", 58), ("1000", 993), ("600000", 599_992)] {
        client.create_topic_with(limit, 1, &[(LIMIT, limit)]);
        for codec in [
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            let accepted = [1, largest_value, largest_value + 1]
                .map(|size| is_accepted(&mut client, limit, codec, size));
            assert_eq!(accepted, [true, true, false], "{codec}, {limit}");
        }
    }
    assert!(is_accepted(&mut client, "63", Compression::None, 1000));
}

#[test]
fn the_limit_changes_while_the_broker_runs() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "max.decompressed.message.bytes=100",
    ]);
    let mut client = broker.connect();
    client.create_topic("t", 1);
    assert!(!is_accepted(&mut client, "t", Compression::Lz4, 500));

    for (kind, name, operation, limit, expected) in [
        (BROKER, "", SET, "1000", true),
        (TOPIC, "t", SET, "200", false),
        (TOPIC, "t", DELETE, "", true),
        (BROKER, "", DELETE, "", false),
    ] {
        assert_eq!(
            alter(&mut client, (kind, name), LIMIT, operation, Some(limit)).0,
            ErrorCode::None
        );
        assert_eq!(
            is_accepted(&mut client, "t", Compression::Lz4, 500),
            expected,
            "{kind} {operation}"
        );
    }
}
