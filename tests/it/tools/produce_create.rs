//! Tests which topics `ottla produce` creates, and that they keep its records.

use test_support::broker::Broker;

use super::{assert_fails, call_at, run_ok};

const NO_AUTO_CREATION: &str = "auto.create.topics.enable=false";

#[tokio::test]
async fn only_the_flag_creates_a_missing_topic() {
    let broker = Broker::with_properties(&[NO_AUTO_CREATION]);
    let produce = |line: &str| call_at(&broker, line).input(b"a\n");

    let classic = "kafka-console-producer --topic other --max-block-ms 1500";
    assert_fails(produce(classic), "topic 'other'").await;
    assert_fails(produce("ottla produce other"), "add --create").await;
    run_ok(produce("ottla produce other --create --dry-run")).await;

    run_ok(produce("ottla produce t --create")).await;
    assert_eq!(run_ok(call_at(&broker, "kafka-topics --list")).await, "t\n");
    assert_eq!(run_ok(call_at(&broker, "ottla consume t")).await, "a\n");
}

#[tokio::test]
async fn a_refused_creation_is_reported_with_its_cause() {
    let broker = Broker::with_properties(&[NO_AUTO_CREATION, "default.replication.factor=3"]);
    let produce = || call_at(&broker, "ottla produce t --create").input(b"a\n");

    assert_fails(produce(), "cannot create topic 't': ").await;

    run_ok(call_at(&broker, "ottla topics create t -r 1")).await;
    run_ok(produce()).await;
}

#[tokio::test]
async fn records_past_retention_are_refused_and_each_advice_works() {
    let broker = Broker::start();
    let export = br#"{"topic":"elsewhere","partition":0,"value":"new"}
{"topic":"elsewhere","partition":2,"timestamp":1000,"value":"old"}
"#;
    let import = |flags: &str| call_at(&broker, &format!("ottla produce --input json {flags}"));

    let advice = "(nothing was sent); add --config retention.ms=-1 to keep such records";
    assert_fails(import("t --create").input(export), advice).await;
    assert_fails(import("t --create").piped_input(export), advice).await;
    assert_fails(import("t --create --dry-run").input(export), advice).await;
    assert_fails(call_at(&broker, "ottla consume t"), "does not exist").await;

    run_ok(import("t --create --config retention.ms=-1").piped_input(export)).await;
    assert_eq!(
        run_ok(call_at(&broker, "ottla consume t -p 2")).await,
        "old\n"
    );

    broker.connect().create_topic("week", 3);
    let old = |flags: &str| {
        call_at(
            &broker,
            &format!("ottla produce week --timestamp -8d{flags}"),
        )
        .input(b"a\n")
    };
    assert_fails(old(""), "'ottla configs set topic week retention.ms=-1").await;
    assert_eq!(run_ok(call_at(&broker, "ottla consume week")).await, "");

    run_ok(old(" --allow-cleanup")).await;
    run_ok(call_at(
        &broker,
        "ottla configs set topic week retention.ms=-1",
    ))
    .await;
    run_ok(old("")).await;
}
