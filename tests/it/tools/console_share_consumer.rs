//! Tests `kafka-console-share-consumer` against a broker.

use test_support::call::call;
use test_support::records::batch;

use super::session;
use crate::client::share_consumer::{set_reset_to_earliest, start};

#[tokio::test]
async fn records_are_accepted_rejected_or_released() {
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    assert_eq!(
        connection
            .produce("t", 0, batch(&["a", "b"]), -1)
            .error_code,
        0
    );

    for group in ["accepts", "rejects", "releases"] {
        set_reset_to_earliest(&broker, group).await;
    }

    let delivery =
        "--formatter-property print.delivery=true --formatter-property print.offset=true";
    let read = |rest: &str| format!("kafka-console-share-consumer --topic t {rest}");
    let lines = [
        read(&format!("--group accepts --max-messages 2 {delivery}")),
        read("--group accepts --timeout-ms 1000 --quiet"),
        read("--group rejects --max-messages 1 --reject"),
        read(&format!("--group rejects --max-messages 1 {delivery}")),
        read("--group releases --max-messages 1 --release --quiet"),
        read("--group releases --max-messages 1 --output json --quiet"),
    ];

    let shown = session(&broker, &lines.each_ref().map(String::as_str)).await;
    let shown = regex::Regex::new("\"timestamp\":[0-9-]+")
        .expect("a pattern")
        .replace_all(&shown, "\"timestamp\":0")
        .into_owned();
    let commands = lines.map(|line| format!("$ {line}\n"));

    let expected = [
        "Offset:0\tDelivery:1\ta\nOffset:1\tDelivery:1\tb\n! Processed a total of 2 messages\n",
        "",
        "a\n! Processed a total of 1 messages\n",
        // The second record was fetched with the first, and released when the tool exited.
        "Offset:1\tDelivery:1\tb\n! Processed a total of 1 messages\n",
        "a\n",
        "{\"topic\":\"t\",\"partition\":0,\"offset\":0,\"timestamp\":0,\"timestampType\":\"CreateTime\",\"leaderEpoch\":0,\"deliveryCount\":2,\
         \"headers\":[],\"key\":null,\"value\":\"a\"}\n",
    ];

    let expected: String = commands
        .iter()
        .zip(expected)
        .map(|(command, output)| format!("{command}{output}"))
        .collect();
    assert_eq!(shown, expected);
}

#[tokio::test]
async fn usage_errors_and_unknown_topics_get_a_short_message() {
    let broker = start();
    broker.connect().create_topic("orders", 1);
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-console-share-consumer --topic oders --timeout-ms 1000",
                "kafka-console-share-consumer --topic orders --reject --release",
                "kafka-console-share-consumer --topic orders --command-property \
                 enable.auto.commit=true",
                "kafka-console-share-consumer --group g",
            ]
        )
        .await,
        "$ kafka-console-share-consumer --topic oders --timeout-ms 1000\n\
         ! kafka-console-share-consumer: topic 'oders' does not exist; did you mean 'orders'?\n\
         exit code 1\n\
         $ kafka-console-share-consumer --topic orders --reject --release\n\
         ! kafka-console-share-consumer: At most one of --reject and --release may be specified.\n\
         ! Try 'kafka-console-share-consumer --help' for the options.\n\
         exit code 1\n\
         $ kafka-console-share-consumer --topic orders --command-property enable.auto.commit=true\n\
         ! kafka-console-share-consumer: enable.auto.commit cannot be set when using a share \
         group.\n\
         exit code 1\n\
         $ kafka-console-share-consumer --group g\n\
         ! kafka-console-share-consumer: --topic is missing\n\
         ! Try 'kafka-console-share-consumer --help' for the options.\n\
         exit code 1\n"
    );
}

#[tokio::test]
async fn several_consumers_are_measured_together() {
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    set_reset_to_earliest(&broker, "perf-share-consumer").await;

    for _ in 0..10 {
        assert_eq!(
            connection
                .produce("t", 0, batch(&["0123456789"; 10]), -1)
                .error_code,
            0
        );
    }

    let line = format!(
        "kafka-share-consumer-perf-test --bootstrap-server {} --topic t --num-records 100 \
         --threads 2",
        broker.address
    );
    let output = call(&line)
        .argument("--output")
        .argument("json")
        .output()
        .await;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let result: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(
        (&result["records"], &result["bytes"], &result["timedOut"]),
        (&100.into(), &1000.into(), &false.into())
    );

    let ids: Vec<&str> = result["consumers"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|consumer| consumer["clientId"].as_str())
        .collect();
    assert_eq!(
        ids,
        [
            "perf-share-consumer-client-1",
            "perf-share-consumer-client-2"
        ]
    );

    let missing = call(&line.replace("--topic t", "--topic none"))
        .transcript()
        .await;
    assert!(
        missing.ends_with(
            "! kafka-share-consumer-perf-test: topic 'none' does not exist\nexit code 1\n"
        ),
        "{missing}"
    );
}
