//! Tests `--include`, `-p` and `--from` in the short commands, and the facts of each format.

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::records::batch;

use super::{assert_fails, call_at, run_ok};

/// Starts a broker where `shop.a`, `shop.b` and `shopping` each have 1, 2 and 3 records in their
/// three partitions, and a group has created the brokers' offsets topic.
async fn start() -> Broker {
    let broker = Broker::start();
    let mut connection = broker.connect();
    for topic in ["shop.a", "shop.b", "shopping"] {
        connection.create_topic(topic, 3);
        for partition in 0..3 {
            let records = batch(&["x"; 3][..=partition as usize]);
            assert_eq!(
                connection.produce(topic, partition, records, -1).error_code,
                0
            );
        }
    }

    let reset = "ottla groups reset|billing|-t|shop.a|--to-latest|--execute";
    run_ok(call_at(&broker, reset)).await;
    broker
}

/// Returns one field of each object in a command's JSON. `path` leads to their array.
async fn fields(broker: &Broker, line: &str, path: &str, field: &str) -> Value {
    let output = run_ok(call_at(broker, &format!("{line}|--output|json"))).await;
    let document: Value = serde_json::from_str(&output).expect("JSON");
    let items = document
        .pointer(path)
        .and_then(Value::as_array)
        .expect(line);
    items.iter().map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn include_selects_the_same_topics_in_every_command() {
    let broker = start().await;
    let include = "--include|shop[.]a{1,2}|--include|.*[.]b|--include|shop";

    for (command, path, field) in [
        ("ottla topics list", "", "topic"),
        ("ottla topics describe", "", "topic"),
        ("ottla topics export", "/topics", "name"),
        ("ottla topics alter|-p|4|--dry-run", "", "topic"),
        ("ottla topics purge|-p|0|--dry-run", "", "topic"),
        ("ottla topics delete|--dry-run", "", "topic"),
    ] {
        let selected = fields(&broker, &format!("{command}|{include}"), path, field).await;
        assert_eq!(selected, json!(["shop.a", "shop.b"]), "{command}");
    }
    let consumed = run_ok(call_at(&broker, &format!("ottla consume|{include}"))).await;
    assert_eq!(consumed.lines().count(), 12);

    // A change needs consent and a match, and spares the brokers' own topics.
    assert_fails(
        call_at(&broker, "ottla topics delete|--include|shopping"),
        "--yes",
    )
    .await;
    assert_fails(
        call_at(&broker, "ottla topics purge|--include|shop"),
        "no topic matches",
    )
    .await;
    run_ok(call_at(&broker, "ottla topics delete|--include|.*|--yes")).await;
    let left = fields(&broker, "ottla topics", "", "topic").await;
    assert_eq!(left, json!(["__consumer_offsets"]));
}

#[tokio::test]
async fn p_and_from_select_the_same_records_in_every_command() {
    let broker = start().await;
    for (command, path) in [
        ("ottla topics describe|shop.a", "/0/partitions"),
        ("ottla topics purge|shop.a|--dry-run", ""),
        ("ottla groups reset|billing|-t|shop.a|--to-earliest", ""),
        (
            "ottla groups delete-offsets|billing|-t|shop.a|--dry-run",
            "",
        ),
    ] {
        let selected = fields(&broker, &format!("{command}|-p|1-2"), path, "partition").await;
        assert_eq!(selected, json!([1, 2]), "{command}");
    }
    assert_fails(
        call_at(&broker, "ottla topics describe|shop.a|-p|3"),
        "partition 3",
    )
    .await;

    for command in [
        "ottla groups reset|billing|-t|shop.a:1-2|--to-earliest",
        "kafka-delete-records|--topic|shop.a:1-2|--all|--dry-run",
    ] {
        let selected = fields(&broker, command, "", "partition").await;
        assert_eq!(selected, json!([1, 2]), "{command}");
    }

    let reset = "ottla groups reset|billing|--from|1970-01-01";
    assert_eq!(
        fields(&broker, reset, "", "newOffset").await,
        json!([0, 0, 0])
    );
}

#[tokio::test]
async fn a_pipe_gets_the_statistics_in_a_table_and_in_json() {
    let broker = start().await;
    let list = "ottla topics|--exclude-internal";
    assert_eq!(fields(&broker, list, "", "records").await, json!([6, 6, 6]));
    assert_eq!(
        run_ok(call_at(&broker, list)).await,
        "shop.a\nshop.b\nshopping\n"
    );

    let describe = "ottla topics describe|shop.a";
    let ends = fields(&broker, describe, "/0/partitions", "endOffset").await;
    assert_eq!(ends, json!([1, 2, 3]));

    let replicas = "kafka-log-dirs|--describe|--topic-list|shop.a";
    let sizes = fields(&broker, replicas, "/brokers/0/logDirs/0/partitions", "size").await;
    let size: u64 = sizes
        .as_array()
        .expect("sizes")
        .iter()
        .filter_map(Value::as_u64)
        .sum();
    assert_eq!(fields(&broker, list, "", "sizeBytes").await[0], size);

    let table = run_ok(call_at(&broker, &format!("{list}|--output|table"))).await;
    let row: Vec<&str> = table
        .lines()
        .nth(1)
        .expect("a row")
        .split_whitespace()
        .collect();
    assert_eq!(row, ["shop.a", "3", "1", "6", &size.to_string(), "B"]);

    let table = run_ok(call_at(&broker, &format!("{describe}|--output|table"))).await;
    assert!(
        table.contains("Total: up to 6 records") && table.contains("\n  billing: "),
        "{table}"
    );
}
