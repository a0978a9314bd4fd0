//! Tests `ottla produce --create` on brokers that do not auto-create topics.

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
