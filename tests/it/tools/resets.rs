//! Tests which partitions `ottla groups reset` selects, and how it deals with a running group.

use std::process::Stdio;

use serde_json::Value;
use test_support::broker::Broker;
use test_support::wait::wait_until_async;
use tokio::io::{AsyncBufReadExt, BufReader};

use super::{assert_fails, call_at, run_ok};

/// Starts a broker with three records in each of four partitions of `orders`. The group `billing`
/// has offset 1 in the first two.
async fn start() -> Broker {
    let broker = Broker::start();
    broker.connect().create_topic("orders", 4);
    for partition in 0..4 {
        let produce = call_at(&broker, &format!("ottla produce|orders|-p|{partition}"));
        run_ok(produce.input(b"a\nb\nc\n")).await;
    }

    reset(&broker, "billing|-t|orders|-p|0,1|--to-offset|1|--execute").await;
    broker
}

/// Runs a reset, and returns its rows as `TOPIC:PARTITION=OFFSET`.
async fn reset(broker: &Broker, words: &str) -> String {
    let line = format!("ottla groups reset|--output|json|{words}");
    let rows: Vec<Value> = serde_json::from_str(&run_ok(call_at(broker, &line)).await).unwrap();
    let text = |row: &Value| {
        let topic = row["topic"].as_str().expect("a topic");
        format!("{topic}:{}={}", row["partition"], row["newOffset"])
    };
    rows.iter().map(text).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_reset_defaults_to_all_partitions_of_the_groups_topics() {
    let broker = start().await;

    for (words, expected) in [
        (
            "--to-earliest",
            "orders:0=0 orders:1=0 orders:2=0 orders:3=0",
        ),
        ("-p|1-2|--to-latest", "orders:1=3 orders:2=3"),
        ("-p|1|--shift-by|1", "orders:1=2"),
        // A partition without an offset must not move to its end.
        ("--to-current", "orders:0=1 orders:1=1"),
        ("--shift-by|-1", "orders:0=0 orders:1=0"),
    ] {
        let rows = reset(&broker, &format!("billing|{words}")).await;
        assert_eq!(rows, expected, "{words}");
    }

    let kafkas = "kafka-consumer-groups|--reset-offsets|--group|billing|--all-topics|--to-earliest";
    let shown = run_ok(call_at(&broker, kafkas)).await;
    assert_eq!(shown.matches("orders").count(), 2, "{shown}");

    broker.connect().create_topic("refunds", 1);
    reset(&broker, "billing|-t|refunds|--to-earliest|--execute").await;
    assert_eq!(
        reset(&broker, "billing|-p|1|--shift-by|1").await,
        "orders:1=2"
    );
    for (words, error) in [
        ("-p|0|--shift-by|1", "orders, refunds; choose one with -t"),
        ("-p|4|--to-latest", "has partition 4"),
        ("-p|3|--shift-by|1", "no current committed offset"),
    ] {
        let line = format!("ottla groups reset|billing|--execute|{words}");
        assert_fails(call_at(&broker, &line), error).await;
    }
}

#[tokio::test]
async fn a_group_without_offsets_cannot_be_shifted() {
    let broker = start().await;
    super::lag::join(&broker, "new", "orders", &[0]);

    assert_eq!(reset(&broker, "new|-p|3|--to-latest").await, "orders:3=3");
    let shift = call_at(&broker, "ottla groups reset|new|--shift-by|1");
    assert_fails(shift, "group 'new' has no offsets").await;
}

#[tokio::test]
async fn a_name_close_to_another_groups_needs_consent() {
    let broker = start().await;

    let typo = "ottla groups reset|biling|-t|orders|--to-earliest|--execute";
    assert_fails(call_at(&broker, typo), "--yes").await;
    assert!(
        !run_ok(call_at(&broker, "ottla groups"))
            .await
            .contains("biling")
    );

    reset(&broker, "billing2|--from-group|billing|--execute").await;
    reset(&broker, "audit|-t|orders|--to-earliest|--execute").await;
    run_ok(call_at(&broker, typo).argument("--yes")).await;
    let groups = run_ok(call_at(&broker, "ottla groups")).await;
    for name in ["audit", "biling", "billing2"] {
        assert!(groups.contains(name), "{groups}");
    }
}

#[tokio::test]
async fn a_running_group_is_previewed_and_reset_once_it_is_empty() {
    let broker = start().await;
    let never_commits = "kafka-console-consumer|--topic|orders|--group|billing|--command-property|\
                         enable.auto.commit=false";
    let mut member = call_at(&broker, never_commits).with_default_signals();
    let member = member
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    wait_until_async("the member has joined", async || {
        let state = call_at(&broker, "ottla groups describe|billing|--state");
        run_ok(state).await.contains("Stable")
    })
    .await;

    assert_eq!(
        reset(&broker, "billing|-p|1|--shift-by|1").await,
        "orders:1=2"
    );
    let skip = "ottla groups reset|billing|-p|1|--shift-by|1";
    for (flags, error) in [
        ("--execute", "stop its member first, or add --wait"),
        ("--wait|100ms", "still has members, so nothing was changed"),
        ("--wait|-t|typo", "topic 'typo' does not exist"),
    ] {
        assert_fails(call_at(&broker, &format!("{skip}|{flags}")), error).await;
    }

    let mut waiting = call_at(
        &broker,
        "ottla groups reset|-p|1|--shift-by|1|--wait|billing",
    );
    let waiting = waiting.command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut waiting = waiting.kill_on_drop(true).spawn().unwrap();
    let mut notices = BufReader::new(waiting.stderr.take().unwrap()).lines();
    let first = notices.next_line().await.unwrap().expect("a notice");
    assert!(first.contains("waiting until group 'billing'"), "{first}");

    let id = rustix::process::Pid::from_raw(member.id().unwrap() as i32).unwrap();
    rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
    assert!(waiting.wait().await.unwrap().success());
    assert_eq!(
        reset(&broker, "billing|--to-current").await,
        "orders:0=1 orders:1=2"
    );
}
