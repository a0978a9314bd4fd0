//! Tests which records the consumer decodes, their JSON form, and when it fails because of them.

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::ports::free_address;

use super::console::{assert_fails, run, run_ok};
use super::{Registry, start};

const USER: &str = r#"{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}"#;

/// Returns a call of `ottla` whose registry is only named by the environment.
fn ottla(broker: &Broker, registry: &Registry, line: &str) -> Call {
    call(&format!(
        "ottla {line} --quiet --bootstrap-server {}",
        broker.address
    ))
    .variable("KAFKA_SCHEMA_REGISTRY_URL", &registry.url)
}

async fn import(broker: &Broker, registry: &Registry, topic: &str, lines: &str) {
    broker.connect().create_topic(topic, 1);
    let producer = ottla(broker, registry, &format!("produce {topic} --input json"));
    run_ok(producer.input(lines.as_bytes())).await;
}

/// Returns each exported record's key, value, and whether the value is marked as decoded.
fn parts(export: &str) -> Value {
    let part = |line| {
        let record: Value = serde_json::from_str(line).expect("JSON");
        let is_marked = record.get("valueSchemaId").is_some();
        json!([record["key"], record["value"], is_marked])
    };
    export.lines().map(part).collect()
}

#[tokio::test]
async fn json_has_the_stored_bytes_unless_a_flag_asks_for_decoded_values() {
    let (broker, registry) = start();
    assert_eq!(registry.register("t-value", "AVRO", USER), 1);
    let stored = "\0\0\0\0\x01\x06Ada";
    let records = json!([
        {"key": "a", "value": stored},
        {"key": "b", "value": "{\"name\": \"Bob\"}"},
        {"key": "c", "value": null},
    ]);
    import(&broker, &registry, "t", &records.to_string()).await;
    let export = |flags: &str| {
        let line = format!("consume t --output json {flags}");
        run_ok(ottla(&broker, &registry, &line))
    };

    let tombstone = json!(["c", null, false]);
    let named = format!("--schema-registry {}", registry.url);
    for (flags, expected) in [
        (
            named.as_str(),
            json!([
                ["a", stored, false],
                ["b", records[1]["value"], false],
                tombstone
            ]),
        ),
        ("--filter-value name.:.Ada", json!([["a", stored, false]])),
        (
            "--decode always",
            json!([["a", {"name": "Ada"}, true], ["b", {"name": "Bob"}, false], tombstone]),
        ),
        (
            "--select .name|=ascii_upcase",
            json!([["a", {"name": "ADA"}, true], ["b", {"name": "BOB"}, false], tombstone]),
        ),
        (
            "--where $offset==0 --select null",
            json!([["a", null, true]]),
        ),
        (
            "--where $offset==2 --key-deserializer hex",
            json!([["63", null, false]]),
        ),
    ] {
        assert_eq!(parts(&export(flags).await), expected, "{flags}");
    }

    // A masked value is encoded again, and is never sent as text.
    let masked = export("--where $key!=\"b\" --select .name=\"Eve\"").await;
    broker.connect().create_topic("masked", 1);
    let send = |flags: &str| {
        let line = format!("produce masked --input json{flags}");
        ottla(&broker, &registry, &line).input(masked.as_bytes())
    };
    assert_fails(send(""), &["it was decoded"]).await;
    run_ok(send(" --value-subject t-value")).await;

    let copy = run_ok(ottla(&broker, &registry, "consume masked --output json")).await;
    assert_eq!(
        parts(&copy),
        json!([["a", "\0\0\0\0\x01\x06Eve", false], tombstone])
    );
}

#[tokio::test]
async fn only_records_that_have_a_schema_fail_to_decode() {
    let (broker, registry) = start();
    assert_eq!(registry.register("users-value", "AVRO", USER), 1);

    // These are longs that look like the ids 1 and 99, and binary data that looks like id 99.
    let record = |bytes: &str| json!({"key": bytes, "value": bytes});
    let binary = ["\0\0\0\0\x01123", "\0\0\0\0c123", "\0\0\0\0cdata"].map(record);
    import(&broker, &registry, "binary", &json!(binary).to_string()).await;
    let users = ["\0\0\0\0cdata", "\0\0\0\0\x01\x06Ada"].map(|value| json!({"value": value}));
    import(&broker, &registry, "users", &json!(users).to_string()).await;

    let kafkas = "kafka-console-consumer --from-beginning --exit-at-end --topic users";
    for (line, code, values, notice) in [
        ("consume binary --format %k%s\\n", 0, 3, ""),
        ("consume users", 1, 2, "1 record could not be decoded"),
        ("consume users --skip-message-on-error", 0, 1, "skipped"),
        ("consume users --where .name", 1, 1, "no schema 99"),
        ("consume users --output json", 0, 2, ""),
        (
            "consume users --decode always -X schema.registry.url=",
            1,
            2,
            "there is no schema registry",
        ),
        (kafkas, 0, 2, "no schema 99"),
    ] {
        let (exit, out, err) = run(ottla(&broker, &registry, line)).await;
        assert_eq!(
            (exit, out.lines().count()),
            (Some(code), values),
            "{line}: {err}"
        );
        assert!(
            err.contains(notice) && err.is_empty() == notice.is_empty(),
            "{line}: {err}"
        );
    }

    // Without the writer's schema, the file's fields might be in another order.
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("user.avsc"), USER).expect("written");
    let line = format!(
        "consume users --value-schema user.avsc --schema-registry http://{} \
         --formatter-property max.retries=0",
        free_address()
    );
    let unchecked = ottla(&broker, &registry, &line).within(folder.path());
    assert_fails(unchecked, &["stopped before offset 0", "uses it alone"]).await;
}
