//! Tests `ottla produce --generate`. The generator crate tests the generated values.

use std::time::Duration;

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::{Call, call};

use super::{assert_fails, run_ok};

/// Builds an `ottla` command from space-separated arguments.
fn ottla(broker: &Broker, words: &str) -> Call {
    call(&format!(
        "ottla {words} --bootstrap-server {}",
        broker.address
    ))
}

async fn records(broker: &Broker, topic_and_flags: &str) -> Vec<(String, Value)> {
    let lines = run_ok(ottla(
        broker,
        &format!(r"consume {topic_and_flags} --format %k\t%s\n"),
    ))
    .await;
    let pairs = lines
        .lines()
        .map(|line| line.split_once('\t').expect("a key"));
    pairs
        .map(|(key, value)| (key.to_owned(), serde_json::from_str(value).expect(value)))
        .collect()
}

#[tokio::test]
async fn records_follow_a_quickstart_a_sample_or_a_subject() {
    let (broker, registry) = crate::registry::start();
    let with_registry = format!("--schema-registry {}", registry.url);
    for topic in ["plain", "avro", "sample", "subject"] {
        broker.connect().create_topic(topic, 1);
    }

    run_ok(ottla(
        &broker,
        "produce plain --generate users --count 20 --seed 7",
    ))
    .await;
    run_ok(ottla(
        &broker,
        &format!("produce avro --generate users --count 20 --seed 7 {with_registry}"),
    ))
    .await;
    let users = records(&broker, "plain").await;
    assert!(
        users.len() == 20 && users.iter().all(|(key, user)| user["userid"] == **key),
        "{users:?}"
    );
    assert_eq!(
        records(&broker, &format!("avro {with_registry}")).await,
        users,
        "the same seed"
    );
    assert_eq!(registry.get("/subjects"), json!(["avro-value"]));

    run_ok(ottla(&broker, r#"produce sample --generate --sample {"id":"A-17"} --generate-key id --count 3 --rate 1000"#)).await;
    let imitations = records(&broker, "sample").await;
    assert!(
        imitations.len() == 3
            && imitations
                .iter()
                .all(|(key, value)| key.starts_with("A-") && value["id"] == **key),
        "{imitations:?}"
    );

    registry.register(
        "subject-key",
        "AVRO",
        r#"{"type":"long","arg.properties":{"iteration":{"start":5}}}"#,
    );
    registry.register(
        "subject-value",
        "JSON",
        r#"{"type":"object","properties":{"n":{"const":1}},"required":["n"]}"#,
    );
    run_ok(ottla(
        &broker,
        &format!("produce subject --generate --count 2 {with_registry}"),
    ))
    .await;
    let expected = ["5", "6"].map(|key| (key.to_owned(), json!({"n": 1})));
    assert_eq!(
        records(&broker, &format!("subject {with_registry}")).await,
        expected
    );

    assert_fails(
        ottla(&broker, "produce plain --generate user"),
        "did you mean users",
    )
    .await;
    for (flags, words) in [
        (
            "--generate users --generate-key id",
            "no top-level field 'id'",
        ),
        ("--generate users --rate 0", "above 0"),
        ("--count 1", "only with --generate"),
    ] {
        let output = ottla(&broker, &format!("produce plain {flags}"))
            .output()
            .await;
        assert!(
            output.status.code() == Some(2)
                && String::from_utf8_lossy(&output.stderr).contains(words),
            "{flags}: {output:?}"
        );
    }
}

#[tokio::test]
async fn unbounded_generation_stops_at_the_first_delivery_failure() {
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);
    let endless = ottla(
        &broker,
        "produce t --generate users --command-property max.request.size=10",
    );
    tokio::time::timeout(Duration::from_secs(120), assert_fails(endless, "record 1"))
        .await
        .expect("it ends");
}
