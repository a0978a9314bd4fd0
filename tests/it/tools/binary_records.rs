//! Tests that the consumer, the browser and SQL read binary records alike, and keep them apart.
//! `tests/golden/records` says which programs wrote the records.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::Call;

use super::screen::Screen;
use super::terminal::on_terminal;
use super::{assert_fails, call_at, run_ok};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/records");
const OTLP_SCHEMA: &str = "--value-schema|opentelemetry/proto/logs/v1/logs.proto|--schema-path|.";

fn golden(name: &str) -> String {
    std::fs::read_to_string(Path::new(GOLDEN).join(name)).expect("a golden file")
}

/// Starts a broker whose topic `t` has these exported records.
async fn broker_with(lines: &str) -> Broker {
    let broker = Broker::start();
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    let import = call_at(&broker, "kafka-console-producer|--topic|t|--input|json");
    run_ok(import.input(lines.as_bytes())).await;
    broker
}

/// Returns a call of `ottla`. Its words are separated by `|`.
fn ottla(broker: &Broker, words: &str) -> Call {
    let address = broker.address.to_string();
    let words = words.split('|').chain(["--bootstrap-server", &address]);
    words
        .fold(test_support::call::call("ottla"), Call::argument)
        .variable("NO_COLOR", "1")
        .within(Path::new(GOLDEN))
}

async fn rows(broker: &Broker, words: &str) -> Vec<Value> {
    let out = run_ok(ottla(broker, words)).await;
    out.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

fn binary(bytes: &[u8]) -> Value {
    json!({"base64": STANDARD.encode(bytes)})
}

#[tokio::test]
async fn fluentds_msgpack_has_the_values_that_ruby_reads() {
    let broker = broker_with(&golden("fluentd.jsonl")).await;
    let expected = golden("fluentd.expected.jsonl");
    let flag = "--value-deserializer|msgpack";

    let printed = run_ok(ottla(&broker, &format!("consume|t|{flag}"))).await;
    assert_eq!(printed, expected);
    let selected = format!("consume|t|{flag}|--where|.retry|--select|.user.id");
    assert_eq!(rows(&broker, &selected).await, [-7]);

    let query = format!("sql|--output|json|--keep-case|{flag}|SELECT *, ROWSIZE AS size FROM t");
    let mut row: Value = serde_json::from_str(&expected).expect("JSON");
    row["size"] = 115.into();
    assert_eq!(rows(&broker, &query).await, [row]);

    Screen::start(ottla(&broker, &format!("browse|t|{flag}")))
        .shows(&[r#"{"level":"error""#])
        .await;
}

#[tokio::test]
async fn refunds_of_glue_and_apicurio_are_refunds() {
    // These records are from `tests/golden/serializers`.
    let refund = |frame: &[u8]| binary(&[frame, b"\x0a\x03o-1\x10\xfa\x01"].concat());
    let glue = b"\x03\0\x5b\x1c\x7a\x0e\x3f\x2d\x4c\x8e\x9a\x6b\x1d\x2e\x3f\x40\x51\x62\x05";
    let headers = json!([{"key": "apicurio.protobuf.type", "value": "Refund"}]);
    let lines = [
        json!({"value": refund(glue)}),
        json!({"value": refund(b""), "headers": headers}),
        json!({"value": refund(b"\0\0\0\0\x07\x08\x0a\x06Refund")}),
        json!({"value": refund(b"\x08\x0a\x06Refund"), "headers": headers}),
    ];
    let broker = broker_with(&lines.map(|line| format!("{line}\n")).concat()).await;
    let flag = "--value-schema|../serializers/shop.proto";

    let selected = format!("consume|t|{flag}|--select|.refundedCents");
    assert_eq!(rows(&broker, &selected).await, [250; 4]);
    let query = format!("sql|--output|json|{flag}|SELECT SUM(refundedCents) AS \"sum\" FROM t");
    assert_eq!(rows(&broker, &query).await, [json!({"sum": 1000})]);

    let by_number = rows(&broker, "consume|t|--value-deserializer|protobuf").await;
    assert_eq!(by_number, vec![json!({"1": "o-1", "2": 250}); 4]);
}

#[tokio::test]
async fn only_a_terminal_gets_guesses_and_a_hint() {
    let broker = broker_with(&golden("fluentd.jsonl")).await;

    let shown = on_terminal(ottla(&broker, "consume|t").command, 200, "").await;
    assert!(shown.contains(r"\xbapayment failed for Müller"), "{shown}");
    assert!(shown.contains("--value-deserializer msgpack"), "{shown}");

    for flags in ["-v", "--output|table"] {
        let piped = run_ok(ottla(&broker, &format!("consume|t|{flags}"))).await;
        assert!(!piped.contains(r"\x"), "{piped}");
    }
    let query = "sql|--output|json|SELECT * FROM t";
    assert!(rows(&broker, query).await[0]["ROWVAL"].is_string());
}

#[tokio::test]
async fn otlp_has_the_values_that_the_collector_reads() {
    let broker = broker_with(&golden("otlp.jsonl")).await;
    let path = "/resourceLogs/0/scopeLogs/0/logRecords/0";
    let expected = golden("otlp.expected.jsonl");

    let printed = rows(&broker, &format!("consume|t|{OTLP_SCHEMA}")).await;
    let query = "SELECT resourceLogs[1]->scopeLogs[1]->logRecords[1] AS log FROM t";
    let queried = rows(
        &broker,
        &format!("sql|--output|json|--keep-case|{OTLP_SCHEMA}|{query}"),
    )
    .await;
    let numbered = rows(&broker, "consume|t|--value-deserializer|protobuf").await;

    for (at, line) in expected.lines().enumerate() {
        let record: Value = serde_json::from_str(line).expect("JSON");
        let log = record.pointer(path).expect("a log record");
        for field in [
            "/timeUnixNano",
            "/body/stringValue",
            "/attributes/0/value/intValue",
        ] {
            let text = |log: &Value| {
                log.pointer(field)
                    .expect(field)
                    .to_string()
                    .replace('"', "")
            };
            assert_eq!(
                text(printed[at].pointer(path).expect("a log record")),
                text(log)
            );
            assert_eq!(text(&queried[at]["log"]), text(log));
        }
        assert_eq!(
            numbered[at]["1"]["2"]["2"]["5"]["1"],
            log["body"]["stringValue"]
        );
    }

    let without_path = "consume|t|--value-schema|opentelemetry/proto/logs/v1/logs.proto";
    assert_fails(ottla(&broker, without_path), "with --schema-path").await;
}

#[tokio::test]
async fn springs_dead_letters_have_numbers_beside_text() {
    let broker = broker_with(&golden("spring.jsonl")).await;
    let names = ["topic", "partition", "offset", "timestamp"];
    let expected = json!(["orders", "3", "200", "1799161200200"]);

    let headers = names.map(|name| format!("$headers[\"kafka_dlt-original-{name}\"]"));
    let select = format!(
        "consume|t|--headers-deserializer|mixed|--select|[{}]",
        headers.join(",")
    );
    assert_eq!(rows(&broker, &select).await[1], expected);

    let headers = names.map(|name| format!("ROWHEADERS['kafka_dlt-original-{name}']"));
    let query = format!(
        "sql|--output|json|SELECT ARRAY[{}] AS h FROM t WHERE {} = 200",
        headers.join(","),
        headers[2]
    );
    assert_eq!(rows(&broker, &query).await, [json!({"H": expected})]);

    let shown = on_terminal(ottla(&broker, "consume|t|-v").command, 200, "").await;
    assert!(
        shown.contains("offset=0x00000000000000c8 (as long: 200)"),
        "{shown}"
    );
}

#[tokio::test]
async fn different_bytes_are_never_equal() {
    let record = |number: i64| {
        let text = binary(&[b'M', number as u8]);
        let headers = json!([
            {"key": "n", "value": binary(&number.to_be_bytes())},
            {"key": "b", "value": text},
        ]);
        let value = binary(&[b"{\"a\":\"M", &[number as u8][..], b"\"}"].concat());
        format!(
            "{}\n",
            json!({"key": text, "value": value, "headers": headers})
        )
    };
    let broker = broker_with(&(128..256).map(record).collect::<String>()).await;

    let declare =
        "CREATE STREAM s (k STRING KEY, v STRING) WITH (KAFKA_TOPIC='t', FORMAT='KAFKA');";
    for (item, source) in [
        ("ROWHEADERS['n']", "t"),
        ("ROWHEADERS['b']", "t"),
        ("FROM_BYTES(ROWRAW, 'utf8')", "t"),
        ("FROM_BYTES(ROWRAW, 'ascii')", "t"),
        ("JSON_VALUE(ROWRAW, '$.a')", "t"),
        ("k", "s"),
        ("v", "s"),
    ] {
        let declare = if source == "s" { declare } else { "" };
        let query =
            format!("sql|--output|json|{declare} SELECT COUNT(DISTINCT {item}) n FROM {source};");
        let counted = rows(&broker, &query).await;
        assert_eq!(counted.last(), Some(&json!({"N": 128})), "{item}");
    }

    let search =
        "consume|t|--key-deserializer|string|--select|$offset|--where|$key == \"M\u{fffd}[81]\"";
    assert_eq!(rows(&broker, search).await, [1]);
}

#[tokio::test]
async fn sql_reports_records_that_do_not_fit_the_chosen_format() {
    let broker = broker_with("{\"value\": {\"n\": 1}}\n").await;
    let query = "sql|--output|json|--value-deserializer|msgpack|SELECT n FROM t";
    let output = ottla(&broker, query).output().await;

    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.stdout, b"{\"N\":1}\n", "{said}");
    assert!(said.contains("not a MessagePack value"), "{said}");
}
