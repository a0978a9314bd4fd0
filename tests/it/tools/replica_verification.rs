//! Tests `kafka-replica-verification` against a broker.

use regex::Regex;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::call;

use super::{produce, session};

#[tokio::test]
async fn it_ends_when_all_records_are_compared() {
    let broker = Broker::start();
    session(&broker, &["kafka-topics --create --topic t --partitions 1"]).await;
    produce(&broker, "t", "1\n2\n3\n").await;
    let line = format!(
        "kafka-replica-verification --broker-list {} --time -2 --exit-at-end",
        broker.address
    );
    let transcript = call(&line)
        .transcript()
        .await
        .replace(&broker.address.to_string(), "BROKER");
    let times = Regex::new(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d,\d{3}").expect("a pattern");
    assert_eq!(
        times.replace_all(&transcript, "TIME"),
        "$ kafka-replica-verification --broker-list BROKER --time -2 --exit-at-end\n\
         TIME: verification process is started\n\
         TIME: max lag is 0 for partition t-0 at offset 3 among 1 partitions\n\
         ! kafka-replica-verification: This tool is deprecated and may be removed in a future \
         major release.\n"
    );

    let output = call(&format!("{line} --output json")).output().await;
    let events: Vec<Value> = serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .map(|event| event.expect("JSON"))
        .collect();
    assert_eq!(
        (
            &events[0]["event"],
            &events[1]["maxLag"],
            &events[1]["offset"]
        ),
        (&json!("started"), &json!(0), &json!(3))
    );

    let none = call(&format!(
        "kafka-replica-verification --broker-list {} --topics-include u",
        broker.address
    ))
    .transcript()
    .await;
    assert!(
        none.contains("! kafka-replica-verification: no topic matches 'u'\nexit code 1\n"),
        "{none}"
    );
}
