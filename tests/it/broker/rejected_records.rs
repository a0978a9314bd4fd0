//! Tests that the broker logs why it rejected records, or a protocol version.

use std::io::{Read, Write};
use std::net::TcpStream;

use test_support::broker::{Broker, command};
use test_support::ports::free_address;
use test_support::records::batch;

#[test]
fn each_topic_and_error_is_logged_once_with_client_and_reason() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut serve = command(&["--ephemeral", "--listen", "127.0.0.1:0"]);
    let broker = Broker::start_command(
        serve
            .env("KAFKA_LOG", "warn")
            .stderr(log.reopen().expect("opened")),
    );
    let mut connection = broker.connect();

    let cases = [
        (
            "compacted",
            ("cleanup.policy", "compact"),
            "INVALID_RECORD: Compacted topic cannot accept message without key",
        ),
        ("small", ("max.message.bytes", "20"), "MESSAGE_TOO_LARGE: "),
        (
            "recent",
            ("message.timestamp.before.max.ms", "1"),
            "INVALID_TIMESTAMP: Timestamp ",
        ),
    ];

    for (topic, config, _) in cases {
        connection.create_topic_with(topic, 1, &[config]);
        // An unknown partition is routine, because a client's metadata may be stale.
        for partition in [7, 0, 0, 0] {
            assert_ne!(
                connection
                    .produce(topic, partition, batch(&["value"]), -1)
                    .error_code,
                0
            );
        }
    }

    broker.terminate();
    let log = std::fs::read_to_string(log.path()).expect("read");
    let lines: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("rejected records"))
        .collect();
    assert_eq!(lines.len(), cases.len(), "{log}");

    for (line, (topic, _, reason)) in lines.iter().zip(cases) {
        assert!(
            line.contains(&format!("{topic}-0 from client 'test")) && line.contains(reason),
            "{line}"
        );
    }
}

#[test]
fn a_client_with_an_unsupported_version_is_named_once_and_counted_each_time() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let metrics = free_address().to_string();
    let mut serve = command(&["--ephemeral", "--listen", "127.0.0.1:0", "--override"]);
    serve.arg(format!("metrics.listener={metrics}"));
    let broker = Broker::start_command(
        serve
            .env("KAFKA_LOG", "warn")
            .stderr(log.reopen().expect("opened")),
    );

    // Returns whether the request gets a response. Its client ID has a line break.
    let is_answered = |key: u8, version: u8| {
        let request = [
            0, 0, 0, 14, 0, key, 0, version, 0, 0, 0, 1, 0, 3, b'a', b'\n', b'b', 0,
        ];
        let mut socket = TcpStream::connect(broker.address).expect("connected");
        socket.write_all(&request).expect("sent");
        socket.read_exact(&mut [0; 4]).is_ok()
    };
    for (key, version) in [(0, 2), (0, 2), (1, 3), (0, 99)] {
        assert!(!is_answered(key, version));
    }
    // Clients find the version of ApiVersions by trying.
    assert!(is_answered(18, 99));
    assert_eq!(
        super::metrics::value(&metrics, "ottla_unsupported_version_requests_total"),
        4.0
    );

    broker.terminate();
    let log = std::fs::read_to_string(log.path()).expect("read");
    let lines: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("rejected the protocol version"))
        .collect();
    assert_eq!(lines.len(), 2, "{log}");
    for (line, request) in lines.iter().zip(["Produce version 2", "Fetch version 3"]) {
        let rest = format!("(User:ANONYMOUS): {request} is too old; upgrade the client");
        assert!(line.contains("client 'a") && line.contains(&rest), "{line}");
    }
}
