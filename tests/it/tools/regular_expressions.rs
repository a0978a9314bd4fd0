//! Tests that all user-supplied regular expressions follow Java's semantics.

use ottla_wire::protocol::messages::GetTelemetrySubscriptionsRequest;
use test_support::broker::Broker;
use test_support::records::batch;
use test_support::wait::eventually;

use super::{assert_fails, call_at, run_ok};

#[tokio::test]
async fn topics_and_records_are_chosen_as_in_java() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("a", 1);
    connection.produce("a", 0, batch(&["a b", "abc", "x y", "é", "e"]), -1);
    assert_fails(
        call_at(&broker, r"kafka-topics|--delete|--topic|\h+"),
        "does not exist",
    )
    .await;
    for (regex, values) in [(r"\h", "a b\nx y\n"), (r"^\w$", "e\n")] {
        let consumer = call_at(
            &broker,
            "kafka-console-consumer|--topic|a|--from-beginning|--exit-at-end|--filter-value",
        );
        assert_eq!(run_ok(consumer.argument(regex)).await, values);
    }
}

#[tokio::test]
async fn clients_are_matched_to_metrics_as_in_java() {
    let broker = Broker::start();
    for (name, regex) in [("spaces", r"\h+"), ("java", r"(?!x)\p{javaLowerCase}+")] {
        run_ok(call_at(&broker, &format!("kafka-client-metrics|--alter|--name|{name}|--metrics|{name}|--match|client_id={regex}"))).await;
    }
    let mut connection = broker.connect();
    let metrics = eventually("a subscription matches", || {
        Some(
            connection
                .call(&GetTelemetrySubscriptionsRequest::default(), 0)
                .requested_metrics,
        )
        .filter(|metrics| !metrics.is_empty())
    });
    assert_eq!(metrics, ["java"]);
}
