//! Tests that a stopped tool has committed or produced exactly the records that it reported.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use test_support::broker::Broker;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{call_at, produce, run_ok};

async fn broker_with_records(records: usize) -> Broker {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    broker.connect().create_topic("t", 1);
    produce(&broker, "t", &"x\n".repeat(records)).await;
    broker
}

/// Sends SIGTERM after the tool prints a line containing `words`, and returns all its output.
async fn run_and_terminate_at(broker: &Broker, line: &str, words: &str) -> Vec<Value> {
    let mut child = call_at(broker, &line.replace(' ', "|"))
        .command
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let mut process = child.id().and_then(|id| Pid::from_raw(id as i32));
    let mut printed = Vec::new();

    while let Some(line) = lines.next_line().await.expect("text") {
        if let Some(process) = process.take_if(|_| line.contains(words)) {
            kill_process(process, Signal::TERM).expect("sent");
        }
        printed.push(serde_json::from_str(&line).expect("JSON"));
    }

    assert_eq!(
        child.wait().await.expect("ends").code(),
        Some(143),
        "{line}"
    );

    printed
}

fn count(events: &[Value], name: &str) -> u64 {
    events
        .iter()
        .filter(|event| event["name"] == name && event["success"] != false)
        .filter_map(|event| event["count"].as_u64())
        .sum()
}

async fn committed(broker: &Broker, group: &str) -> u64 {
    let table = run_ok(call_at(
        broker,
        &format!("kafka-consumer-groups|--describe|--group|{group}"),
    ))
    .await;
    table
        .lines()
        .find_map(|row| row.split_whitespace().nth(3)?.parse().ok())
        .unwrap_or(0)
}

#[tokio::test]
async fn a_signal_lets_a_consumer_confirm_what_it_has_printed() {
    let broker = broker_with_records(20_000).await;
    for (group, flags) in [("sync", ""), ("auto", " --enable-autocommit")] {
        let events = run_and_terminate_at(
            &broker,
            &format!("kafka-verifiable-consumer --topic t --verbose --group-id {group}{flags}"),
            "record_data",
        )
        .await;
        assert_eq!(
            committed(&broker, group).await,
            count(&events, "records_consumed")
        );

        let times = |name: &str| events.iter().filter(|event| event["name"] == name).count();
        assert_eq!(
            times("offsets_committed"),
            if flags.is_empty() {
                times("records_consumed")
            } else {
                0
            }
        );
    }

    for mode in ["auto", "sync", "async"] {
        let flags = format!(
            "--topic t --verbose --offset-reset-strategy earliest --group-id s-{mode} \
             --acknowledgement-mode {mode}"
        );
        let events = run_and_terminate_at(
            &broker,
            &format!("kafka-verifiable-share-consumer {flags}"),
            "record_data",
        )
        .await;
        assert_eq!(
            count(&events, "offsets_acknowledged"),
            count(&events, "records_consumed"),
            "{mode}"
        );
    }
}

#[tokio::test]
async fn a_signal_lets_a_producer_commit_its_transaction() {
    let broker = broker_with_records(0).await;
    let flags = "--num-records 99999 --record-size 1 --throughput 100 --transaction-duration-ms \
                 600000 --reporting-interval 50";
    run_and_terminate_at(
        &broker,
        &format!("kafka-producer-perf-test --topic t --output json {flags}"),
        "window",
    )
    .await;
    let listed = run_ok(call_at(&broker, "kafka-transactions|list")).await;
    assert!(listed.contains("Commit"), "{listed}");
}

#[tokio::test]
#[ignore = "slow"]
async fn records_that_were_not_printed_are_not_committed() {
    let broker = broker_with_records(0).await;

    // The event for such a record is larger than a pipe's buffer.
    produce(
        &broker,
        "t",
        &format!("{}\n", "\u{1}".repeat(300_000)).repeat(2),
    )
    .await;

    for (group, flags) in [("sync", ""), ("auto", "|--enable-autocommit")] {
        let mut command = call_at(
            &broker,
            &format!("kafka-verifiable-consumer|--topic|t|--verbose|--group-id|{group}{flags}"),
        )
        .command;
        let mut child = command
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("starts");
        let mut reader = BufReader::new(child.stdout.take().expect("a pipe"));
        reader
            .read_until(b'\\', &mut Vec::new())
            .await
            .expect("the beginning of a record");
        drop(reader);
        child.wait().await.expect("ends");
        assert_eq!(committed(&broker, group).await, 0, "{group}");
    }

    run_ok(call_at(
        &broker,
        "kafka-verifiable-consumer|--topic|t|--group-id|one|--enable-autocommit|--max-messages|1",
    ))
    .await;
    assert_eq!(committed(&broker, "one").await, 1);
}
