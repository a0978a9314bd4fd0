//! Tests that malformed input closes only the sender's connection.

use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use test_support::broker::Broker;
use test_support::connection::{Connection, produce_request};
use test_support::records::{batch, values};

use super::*;

/// Asserts that these bytes close their connection, and that another connection still works.
fn assert_only_sender_closed(broker: &Broker, bytes: &[u8]) {
    let mut other = broker.connect();
    assert_eq!(other.call(&ApiVersionsRequest::default(), 0).error_code, 0);
    let mut hostile = broker.connect();
    hostile.write(bytes);
    assert!(hostile.is_closed(), "{bytes:?}");
    assert_eq!(other.call(&ApiVersionsRequest::default(), 0).error_code, 0);
}

fn frame_of(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes()[..], body].concat()
}

#[test]
fn malformed_frames_close_the_connection() {
    let broker = Broker::start();
    for bytes in [
        &b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"[..],
        // The beginning of a TLS 1.2 hello.
        &[
            0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03,
        ],
        b"SSH-2.0-OpenSSH_9.6\r\n",
        &[0xff; 64],
        // Invalid frame lengths: negative, `i32::MAX`, and just above the limit.
        &[0x80, 0, 0, 0],
        &[0x7f, 0xff, 0xff, 0xff],
        &104_857_601_u32.to_be_bytes(),
        // Truncated frames: empty, one byte, and half a header.
        &[0, 0, 0, 0],
        &frame_of(&[0]),
        &frame_of(&[0, 3, 0, 1, 0, 0]),
        // An API key that does not exist.
        &frame_of(&[0x7f, 0x00, 0, 0, 0, 0, 0, 1, 0xff, 0xff]),
        // Metadata version 99.
        &frame_of(&[0, 3, 0, 99, 0, 0, 0, 1, 0xff, 0xff]),
        // Metadata version 1 that claims two billion topics.
        &frame_of(&[0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff]),
    ] {
        assert_only_sender_closed(&broker, bytes);
    }
}

#[test]
fn a_truncated_frame_is_dropped_and_a_huge_length_allocates_nothing() {
    let broker = Broker::start();
    #[cfg(target_os = "linux")]
    let before = broker.peak_memory_mb();

    // Each connection announces a 100 MB frame and sends only a few bytes.
    let mut liars: Vec<Connection> = (0..50).map(|_| broker.connect()).collect();
    for liar in &mut liars {
        liar.write(&100_000_000_u32.to_be_bytes());
        liar.write(&[0, 3, 0, 1]);
    }

    assert_eq!(
        broker
            .connect()
            .call(&ApiVersionsRequest::default(), 3)
            .error_code,
        ErrorCode::InvalidRequest.code()
    );

    #[cfg(target_os = "linux")]
    assert!(
        broker.peak_memory_mb() < before + 50,
        "{before} MB became {} MB",
        broker.peak_memory_mb()
    );
    drop(liars);
    assert_eq!(
        broker
            .connect()
            .call(&MetadataRequest::default(), 1)
            .error_code,
        0
    );
}

#[test]
fn an_unknown_version_of_api_versions_is_answered_in_version_0() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.write(&frame_of(&[
        0, 18, 0, 99, 0, 0, 0, 7, 0xff, 0xff, 0, 1, 2, 3,
    ]));

    let frame = connection.read_frame().expect("an answer");
    assert_eq!(frame[..4], [0, 0, 0, 7]);
    let response = ApiVersionsResponse::from_bytes(frame.slice(4..), 0).expect("version 0");
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());

    let own: Vec<_> = response
        .api_keys
        .iter()
        .map(|api| (api.api_key, api.min_version, api.max_version))
        .collect();
    assert_eq!(own, [(ApiVersionsRequest::KEY.code(), 0, 5)]);

    // The connection stays open, so the client can retry with a supported version.
    let request = ApiVersionsRequest {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    assert_eq!(connection.call(&request, 4).error_code, 0);
}

#[test]
fn trailing_request_bytes_are_ignored() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    // Metadata v1 with three trailing bytes, like those that librdkafka 2.16 sends in v13.
    connection.write(&frame_of(&[
        0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0,
    ]));
    assert_eq!(
        connection.read_frame().expect("an answer")[..4],
        [0, 0, 0, 1]
    );
    assert_eq!(
        connection.call(&MetadataRequest::default(), 1).error_code,
        0
    );
}

#[test]
fn fragmented_requests_are_reassembled() {
    let broker = Broker::start();
    broker.connect().create_topic("pieces", 1);
    let values: Vec<String> = (0..8)
        .map(|n| n.to_string().repeat(if n % 3 == 2 { 300_000 } else { 10 }))
        .collect();
    let requests = (0..).zip(&values).flat_map(|(id, value)| {
        let request = produce_request("pieces", 0, batch(&[value]), -1);
        frame::encode_request(id, Some("test"), &request, 9)
            .expect("a valid request")
            .to_bytes()
    });
    let requests: Vec<u8> = requests.collect();

    // Send the requests byte by byte, in unaligned chunks, and all at once.
    for sizes in [
        &[1, 1, 1, 1, 1, 200, 3, 70_000, 5000][..],
        &[4099, 2],
        &[usize::MAX],
    ] {
        let mut connection = broker.connect();
        let mut rest = &requests[..];
        for &size in sizes.iter().cycle() {
            let (piece, after) = rest.split_at(size.min(rest.len()));
            connection.write(piece);
            rest = after;
            if rest.is_empty() {
                break;
            }
        }

        for id in 0..8_i32 {
            assert_eq!(
                connection.read_frame().expect("an answer")[..4],
                id.to_be_bytes()
            );
        }
    }

    let stored: Vec<String> = broker
        .connect()
        .everything("pieces")
        .into_iter()
        .map(|(_, value)| value)
        .collect();
    assert_eq!(stored, [&values[..], &values, &values].concat());
}

#[test]
fn a_corrupt_batch_is_refused_and_nothing_of_it_is_stored() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("corrupt", 1);
    let good = batch(&["one", "two"]);
    for at in [20, 40, good.len() - 1] {
        let mut bad = good.to_vec();
        bad[at] ^= 0x10;
        let response = connection.produce("corrupt", 0, bad.into(), -1);
        assert_ne!(response.error_code, 0, "byte {at}");
    }
    let torn = good.slice(..good.len() - 1);
    assert_ne!(connection.produce("corrupt", 0, torn, -1).error_code, 0);
    assert_eq!(connection.produce("corrupt", 0, good, -1).base_offset, 0);
    assert_eq!(
        values(&connection.fetch("corrupt", 0, 0)),
        [(0, "one".to_owned()), (1, "two".to_owned())]
    );
}

#[test]
fn a_compressed_batch_with_wrong_offsets_is_refused_unless_producers_are_trusted() {
    let trusting = [
        "--ephemeral",
        "--override",
        "log.trust.compressed.batches=true",
    ];

    for (options, expected) in [
        (&trusting[..1], ErrorCode::InvalidRecord),
        (&trusting[..], ErrorCode::None),
    ] {
        let broker = Broker::start_with(options);
        let mut connection = broker.connect();
        connection.create_topic("t", 1);

        for codec in [
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            // The 2 MiB value exercises the streaming path.
            for value in [vec![7; 10], vec![7; 2 << 20]] {
                let mut produce = |second_offset| {
                    let mut builder = BatchBuilder::new(codec);
                    builder
                        .append(0, None, Some(&value), &[])
                        .expect("appended");
                    builder
                        .append_with_offset(second_offset, 0, None, None, &[])
                        .expect("appended");
                    builder.override_last_offset(1);
                    ErrorCode::from_code(
                        connection
                            .produce("t", 0, builder.finish().expect("finished"), -1)
                            .error_code,
                    )
                };

                assert_eq!(
                    (produce(1), produce(50)),
                    (ErrorCode::None, expected),
                    "{codec}, {} bytes",
                    value.len()
                );
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_decompression_bomb_is_refused_and_others_are_served_meanwhile() {
    let broker = Broker::start();
    let mut other = broker.connect();
    other.create_topic("bombed", 1);
    let mut builder = BatchBuilder::new(Compression::Zstd);
    builder
        .append(0, None, Some(&vec![0; 300_000_000]), &[])
        .expect("appended");

    let bomb = builder.finish().expect("finished");
    assert!(bomb.len() < 100_000);
    let mut senders: Vec<Connection> = (0..8).map(|_| broker.connect()).collect();
    for sender in &mut senders {
        sender.send(&produce_request("bombed", 0, bomb.clone(), -1), 9);
    }

    assert_eq!(
        other
            .produce("bombed", 0, batch(&["harmless"]), -1)
            .base_offset,
        0
    );

    for sender in &mut senders {
        let response = sender.receive::<ProduceRequest>(9).expect("an answer");
        assert_eq!(
            response.responses[0].partition_responses[0].error_code,
            ErrorCode::MessageTooLarge.code()
        );
    }

    assert_eq!(
        values(&other.fetch("bombed", 0, 0)),
        [(0, "harmless".to_owned())]
    );
}

#[test]
fn an_error_with_acks_0_closes_the_connection() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.send(&produce_request("nowhere", 0, batch(&["x"]), 0), 9);
    assert!(connection.is_closed());
}

#[test]
fn connections_per_ip_are_limited() {
    let broker = Broker::start_with(&["--ephemeral", "--override", "max.connections.per.ip=1"]);
    let mut first = broker.connect();
    assert_eq!(first.call(&ApiVersionsRequest::default(), 0).error_code, 0);
    assert!(broker.connect().is_closed());
    assert_eq!(first.call(&ApiVersionsRequest::default(), 0).error_code, 0);
}

#[test]
fn a_connection_over_the_limit_waits_for_a_slot() {
    let broker = Broker::start_with(&["--ephemeral", "--override", "max.connections=1"]);
    let mut first = broker.connect();
    assert_eq!(first.call(&ApiVersionsRequest::default(), 0).error_code, 0);
    let mut second = broker.connect();
    second.send(&ApiVersionsRequest::default(), 0);
    drop(first);
    assert_eq!(
        second
            .receive::<ApiVersionsRequest>(0)
            .expect("an answer")
            .error_code,
        0
    );
}

#[test]
fn an_idle_connection_is_closed() {
    let broker = Broker::start_with(&["--ephemeral", "--override", "connections.max.idle.ms=5000"]);
    let mut idle = broker.connect();
    assert_eq!(idle.call(&ApiVersionsRequest::default(), 0).error_code, 0);
    assert!(idle.is_closed());
}
