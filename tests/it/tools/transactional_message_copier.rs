//! Tests `kafka-transactional-message-copier`, invoked as in Kafka's system tests.

use serde_json::Value;
use test_support::broker::Broker;
use test_support::call::call;

use super::{assert_fails, call_at, run_ok};

/// Runs the copier, and returns the record count from its last output line.
async fn copy(broker: &Broker, more: &str) -> Value {
    let line = format!(
        "kafka-run-class org.apache.kafka.tools.TransactionalMessageCopier --broker-list {} \
         --transactional-id c --consumer-group g --input-partition 0 --transaction-size 3 \
         --enable-random-aborts {more}",
        broker.address
    );
    let printed = run_ok(call(&line).variable("KAFKA_CLI_COMPAT", "4.3")).await;
    let last: Value = serde_json::from_str(printed.lines().last().expect("a line")).expect("JSON");
    assert!(
        last["stage"] == "ShutdownComplete" && last["remaining"] == 0,
        "{last}"
    );
    last["totalProcessed"].clone()
}

#[tokio::test]
async fn each_record_is_copied_once_across_runs_and_aborts() {
    let broker = Broker::start();
    for topic in ["a", "b", "c"] {
        broker.connect().create_topic(topic, 1);
    }

    let numbers: String = (0..40).map(|number| format!("{number}\n")).collect();
    run_ok(call_at(&broker, "kafka-console-producer|--topic|a").input(numbers.as_bytes())).await;
    assert_eq!(
        copy(
            &broker,
            "--input-topic a --output-topic b --max-messages 10"
        )
        .await,
        10
    );
    assert_eq!(copy(&broker, "--input-topic a --output-topic b").await, 30);

    let read = |topic: &str| {
        call_at(
            &broker,
            &format!(
                "kafka-console-consumer|--topic|{topic}|--from-beginning|--isolation-level|read_committed|--max-messages|40"
            ),
        )
    };
    assert_eq!(run_ok(read("b")).await, numbers);

    // This input has markers and aborted records.
    assert_eq!(
        copy(
            &broker,
            "--input-topic b --output-topic c --group-mode --use-group-metadata"
        )
        .await,
        40
    );
    assert_eq!(run_ok(read("c")).await, numbers);
}

#[tokio::test]
async fn a_missing_input_is_refused() {
    let broker = Broker::start();
    let words = "kafka-transactional-message-copier|--transactional-id|c|--input-topic|none|--input-partition|0|--output-topic|b";
    assert_fails(call_at(&broker, words), "cannot read --input-topic none").await;
}
