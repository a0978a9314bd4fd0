//! Tests that the broker logs why it rejected records.

use test_support::broker::{Broker, command};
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
