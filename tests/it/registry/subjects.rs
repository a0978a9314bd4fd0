//! Tests that `ottla produce` follows the subjects of its topic, although no flag names them.

use serde_json::json;
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::ports::free_address;

use super::console::{ALL, assert_fails, run_ok, tool};
use super::start;

const USER: &str = r#"{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}"#;
const ADA: &str = r#"{"name":"Ada"}"#;
const REGISTRY: &str = "KAFKA_SCHEMA_REGISTRY_URL";

fn produce(broker: &Broker, url: &str, flags: &str, input: &str) -> Call {
    call(&format!("ottla produce {flags} -b {}", broker.address))
        .variable(REGISTRY, url)
        .input(input.as_bytes())
}

async fn stored(broker: &Broker, topic: &str) -> String {
    let line = format!("console-consumer --topic {topic} {ALL} --format %k=%s;");
    run_ok(tool(broker, &line)).await
}

#[tokio::test]
async fn every_input_is_encoded_unless_it_has_its_bytes_already() {
    let (broker, registry) = start();
    broker.connect().create_topic("t", 1);
    registry.register("t-key", "AVRO", "\"string\"");
    registry.register("t-value", "AVRO", USER);

    let (key, value) = ("\0\0\0\0\x01\x06Ada", "\0\0\0\0\x02\x06Ada");
    let keyed = format!("Ada={ADA}");
    let decoded = format!(r#"{{"offset":0,"key":"k","value":{ADA},"valueSchemaId":9}}"#);
    let by_hand = format!(r#"{{"key":"k","value":{ADA}}}"#);
    let exported = r#"{"offset":0,"key":"k","value":"v"}"#;

    let mut expected = String::new();
    for (flags, input, key, value) in [
        ("t", ADA, "", value),
        ("t --file -", ADA, "", value),
        ("t --input values --key-field name", ADA, key, value),
        ("t --input csv", "name\nAda\n", "", value),
        ("t -f %k=%s", &keyed, key, value),
        ("t --tombstone", "Ada", key, ""),
        ("t -k Ada --value-serializer string", "v", key, "v"),
        ("t -k k --plain-keys", ADA, "k", value),
        ("t --input json", &decoded, "k", value),
        ("t --input json", &by_hand, "k", value),
        ("t --input json", exported, "k", "v"),
    ] {
        run_ok(produce(&broker, &registry.url, flags, input)).await;
        expected += &format!("{key}={value};");
    }

    let kafkas = tool(&broker, "console-producer --topic t").variable(REGISTRY, &registry.url);
    run_ok(kafkas.input(b"v")).await;
    assert_eq!(stored(&broker, "t").await, expected + "=v;");
}

#[tokio::test]
async fn nothing_bypasses_a_subject_or_a_registry_that_is_down() {
    let (broker, registry) = start();
    for topic in ["t", "plain"] {
        broker.connect().create_topic(topic, 1);
    }
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD"});
    let contract = json!({"schema": USER, "ruleSet": {"domainRules": [rule]}});
    let (status, answer) = registry.call("POST", "/subjects/t-value/versions", Some(&contract));
    assert_eq!(status, 200, "{answer}");

    let (up, down) = (&registry.url, &format!("http://{}", free_address()));
    let decoded = format!(r#"{{"value":{ADA},"valueSchemaId":1}}"#);
    let by_hand = format!(r#"{{"value":{ADA}}}"#);
    for (url, flags, input, words) in [
        (up, "t", ADA, "ottla runs no rules"),
        (up, "t --input json", &decoded, "ottla runs no rules"),
        (up, "t --input json", &by_hand, "ottla runs no rules"),
        (up, "plain --input json", &decoded, "it was decoded"),
        (up, "-f %t,%s", "t,v", "has the subject t-value"),
        (down, "plain", "v", "--value-serializer string"),
        (down, "missing", "v", "does not exist"),
    ] {
        assert_fails(produce(&broker, url, flags, input), &[words]).await;
    }
    assert_eq!(stored(&broker, "t").await, "");

    for (url, flags, input) in [
        (up, "plain --input json", r#"{"value":[]}"#),
        (up, "plain", "v"),
        (up, "-f %t,%s", "plain,v"),
        (down, "plain --value-serializer string", "v"),
        (down, "plain --input json", r#"{"value":"v"}"#),
    ] {
        run_ok(produce(&broker, url, flags, input)).await;
    }
    assert_eq!(
        stored(&broker, "plain").await,
        "=[];".to_owned() + &"=v;".repeat(4)
    );
}
