//! Tests schema support in the console consumers, console producer and Confluent-style tools.

use serde_json::{Value, json};
use test_support::broker::Broker;
use test_support::call::{Call, call};
use test_support::ports::free_address;

use super::{Registry, start};
use crate::client::share_consumer::{self, set_reset_to_earliest};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"note","type":["null","string"],"default":null}]}"#;
const PROTO: &str = "syntax = \"proto3\";\nmessage First { bool on = 1; }\nmessage Item { string \
                     item_name = 1; }\n";
pub(super) const ALL: &str = "--from-beginning --exit-at-end --quiet";

pub(super) fn tool(broker: &Broker, line: &str) -> Call {
    call(&format!(
        "kafka-{line} --bootstrap-server {}",
        broker.address
    ))
}

pub(super) async fn run(mut call: Call) -> (Option<i32>, String, String) {
    let output = call.output().await;
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

pub(super) async fn run_ok(call: Call) -> String {
    let (code, out, err) = run(call).await;
    assert_eq!(code, Some(0), "{err}");
    out
}

pub(super) async fn assert_fails(call: Call, words: &[&str]) {
    let (code, _, err) = run(call).await;
    assert!(
        code == Some(1) && words.iter().all(|word| err.contains(word)),
        "{code:?}: {err}"
    );
}

/// Writes two orders with keys to the topic `t`, and returns the id of their schema.
async fn produce_orders(broker: &Broker, registry: &Registry) -> i64 {
    broker.connect().create_topic("t", 1);
    let id = registry.register("t-value", "AVRO", ORDER);
    registry.register("t-key", "AVRO", "\"string\"");
    let flags = "--key-subject t-key --value-subject t-value --reader-property parse.key=true";
    let producer = tool(
        broker,
        &format!(
            "console-producer --topic t --schema-registry {} {flags}",
            registry.url
        ),
    );
    run_ok(
        producer.input(b"\"a\"\t{\"id\":9007199254740993,\"note\":\"x\"}\r\n\r\n\"b\"\t{\"id\":2}"),
    )
    .await;
    id
}

#[tokio::test]
async fn filters_and_formats_see_the_decoded_text() {
    let (broker, registry) = start();
    let id = produce_orders(&broker, &registry).await;

    let read = |rest: &str| {
        tool(
            &broker,
            &format!(
                "console-consumer --topic t --schema-registry {} {rest}",
                registry.url
            ),
        )
    };

    let first = "{\"id\":9007199254740993,\"note\":\"x\"}";
    assert_eq!(
        run_ok(read(&format!("{ALL} --format %k=%s;"))).await,
        format!("\"a\"={first};\"b\"={{\"id\":2,\"note\":null}};")
    );
    assert_eq!(
        run_ok(read("--tail 1 --exit-at-end --filter-value note\":\"x")).await,
        format!("{first}\n")
    );
    assert_eq!(
        run_ok(read("--group g --from-beginning --max-messages 1")).await,
        format!("{first}\n")
    );

    let line: Value = serde_json::from_str(
        &run_ok(read(&format!(
            "{ALL} --filter-key ^\"a\"$ --output json --decode always"
        )))
        .await,
    )
    .expect("one record");
    assert_eq!(
        [&line["key"], &line["value"]["id"], &line["valueSchemaId"]],
        [&json!("a"), &json!(9_007_199_254_740_993_i64), &json!(id)]
    );
}

#[tokio::test]
async fn a_registry_in_the_config_affects_neither_copies_nor_compatible_mode() {
    let (broker, registry) = start();
    let id = produce_orders(&broker, &registry).await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("client.properties");
    std::fs::write(&file, format!("schema.registry.url={}", registry.url)).expect("written");
    let plain = |rest: &str| tool(&broker, &format!("console-consumer --topic t {ALL}{rest}"));
    let read = |rest: &str| plain(&format!(" --command-config {}{rest}", file.display()));
    assert!(
        run_ok(read(""))
            .await
            .ends_with("{\"id\":2,\"note\":null}\n")
    );
    assert_eq!(
        run_ok(read("").variable("KAFKA_CLI_COMPAT", "4.3")).await,
        run_ok(plain("")).await
    );
    assert_eq!(
        run_ok(read(" --output json")).await,
        run_ok(plain(" --output json")).await
    );

    let decoded = run_ok(read(" --output json --decode always")).await;
    broker.connect().create_topic("copy", 1);
    let write = |rest: &str| {
        tool(
            &broker,
            &format!("console-producer --topic copy --input json{rest}"),
        )
        .input(decoded.as_bytes())
    };
    assert_fails(write(""), &["line 1: key: it was decoded"]).await;
    run_ok(write(&format!(
        " --command-config {} --key-subject t-key --value-schema-id {id}",
        file.display()
    )))
    .await;
    let copy = tool(
        &broker,
        &format!("console-consumer --topic copy {ALL} --format %k%s"),
    );
    assert_eq!(run_ok(copy).await, run_ok(plain(" --format %k%s")).await);
}

#[tokio::test]
async fn bad_records_are_reported_and_processing_continues() {
    let (broker, registry) = start();
    produce_orders(&broker, &registry).await;
    let lines = format!("text\n{}", "\0\0\0\0\x63unknown\n".repeat(30));
    run_ok(tool(&broker, "console-producer --topic t").input(lines.as_bytes())).await;
    let producer = tool(
        &broker,
        &format!(
            "console-producer --topic t --schema-registry {}",
            registry.url
        ),
    );
    assert_fails(
        producer.input(b"{\"id\":3}\n{\"id\":\"four\"}\n{\"id\":5}\n"),
        &["line 2: the value does not fit its schema", "id"],
    )
    .await;

    let (code, out, err) = run(tool(
        &broker,
        &format!(
            "console-consumer --topic t {ALL} --schema-registry {}",
            registry.url
        ),
    ))
    .await;
    assert!(code == Some(1) && out.ends_with(&lines), "{out}{err}");
    assert!(
        err.contains("offset 3 of t-0 is shown as bytes")
            && err.contains("no schema 99")
            && !err.contains("offset 2 of"),
        "{err}"
    );
    assert!(
        err.lines().count() == 22 && err.contains("30 records could not be decoded; "),
        "{err}"
    );
}

#[tokio::test]
async fn no_group_loses_records_to_a_registry_that_is_down() {
    let broker = share_consumer::start();
    let registry = Registry::start(&broker, &[]);
    produce_orders(&broker, &registry).await;
    set_reset_to_earliest(&broker, "workers").await;
    let down = format!("http://{}", free_address());

    // A share group stops redelivering a record after five attempts.
    for (reader, runs, stop) in [
        (
            "console-consumer --group g --from-beginning",
            1,
            "stopped before offset 0 of t-0",
        ),
        (
            "console-share-consumer --group workers",
            6,
            "stopped before the first record",
        ),
    ] {
        let read = |rest: &str| {
            tool(
                &broker,
                &format!(
                    "{reader} --topic t --max-messages 1 --formatter-property max.retries=0{rest}"
                ),
            )
        };

        for _ in 0..runs {
            for call in [
                read(&format!(" --schema-registry {down}")),
                read("").variable("KAFKA_SCHEMA_REGISTRY_URL", &down),
            ] {
                assert_fails(call, &[stop, "cannot reach the schema registry"]).await;
            }
        }

        assert!(
            run_ok(read(&format!(" --schema-registry {}", registry.url)))
                .await
                .contains("9007199254740993"),
            "{reader}"
        );
    }
}

#[tokio::test]
async fn the_producer_takes_no_schema_of_another_context() {
    let (broker, registry) = start();
    broker.connect().create_topic("t", 1);
    registry.register(":.staging:t-value", "AVRO", ORDER);
    let write = |rest: &str| {
        tool(
            &broker,
            &format!(
                "console-producer --topic t --schema-registry {}{rest}",
                registry.url
            ),
        )
        .input(b"{\"id\":1}\n")
    };
    assert_fails(write(""), &["has no version latest of subject t-value"]).await;
    run_ok(write(" --value-subject :.staging:t-value")).await;
    run_ok(write("/contexts/.staging")).await;
}

#[tokio::test]
async fn a_search_decodes_records_regardless_of_the_output_format() {
    let (broker, registry) = start();
    produce_orders(&broker, &registry).await;
    let url = format!("--topic t {ALL} --schema-registry {}", registry.url);
    let read = |rest: &str| run_ok(tool(&broker, &format!("console-consumer {url} {rest}")));
    assert_eq!(read("--key b").await, "{\"id\":2,\"note\":null}\n");
    assert_eq!(
        read("--where .id==9007199254740993 --select [$key,.id-1]").await,
        "[\"a\",9007199254740992]\n"
    );
    assert!(
        read("--where .id==2 --value-deserializer hex")
            .await
            .ends_with("0400\n")
    );

    let confluents = run_ok(tool(
        &broker,
        &format!("avro-console-consumer {url} --where .note==\"x\""),
    ))
    .await;
    assert_eq!(
        confluents,
        "{\"id\":9007199254740993,\"note\":{\"string\":\"x\"}}\n"
    );
}

#[tokio::test]
async fn local_files_need_no_registry() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    for (topic, name, text, message, line) in [
        ("a", "order.avsc", ORDER, "", "{\"id\":1,\"note\":\"x\"}\n"),
        (
            "p",
            "item.proto",
            PROTO,
            " --value-message Item",
            "{\"itemName\":\"x\"}\n",
        ),
    ] {
        broker.connect().create_topic(topic, 1);
        let file = dir.path().join(name);
        std::fs::write(&file, text).expect("written");

        let flags = format!("--topic {topic} --value-schema {}{message}", file.display());
        for id in ["", " --value-schema-id 7"] {
            run_ok(
                tool(&broker, &format!("console-producer {flags}{id}"))
                    .input(format!("\u{feff}{line}").as_bytes()),
            )
            .await;
        }

        assert_eq!(
            run_ok(tool(&broker, &format!("console-consumer {ALL} {flags}"))).await,
            line.repeat(2)
        );

        let bytes = run_ok(tool(
            &broker,
            &format!("console-consumer {ALL} --topic {topic}"),
        ))
        .await;
        assert!(
            !bytes.starts_with('\0') && bytes.contains("\n\0\0\0\0\x07"),
            "{bytes:?}"
        );
    }
}

#[tokio::test]
async fn protobuf_is_found_by_its_text_and_unknown_fields_are_counted() {
    let (broker, registry) = start();
    broker.connect().create_topic("t", 1);
    registry.register(
        "t-value",
        "PROTOBUF",
        "edition = '2023'; message M { string name = 1; int32 age = 2; }",
    );

    let topic = format!("--topic t --schema-registry {}", registry.url);
    run_ok(
        tool(&broker, &format!("console-producer {topic}"))
            .input(b"{\"name\":\"O'Brien\"}\n{\"age\":1}\n{\"age\":2}\n"),
    )
    .await;

    let found = run(tool(
        &broker,
        &format!("console-consumer {ALL} {topic} --filter-value O'Brien"),
    ))
    .await;
    assert_eq!(
        found,
        (
            Some(0),
            "{\"name\":\"O'Brien\"}\n".to_owned(),
            String::new()
        )
    );

    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("older.proto");
    std::fs::write(&file, "edition = '2023'; message M { string name = 1; }").expect("written");

    for (flags, effect) in [
        ("", "the output leaves out"),
        (" --where .name", "the search has not seen"),
    ] {
        let (code, _, err) = run(tool(
            &broker,
            &format!(
                "console-consumer {ALL} --topic t --value-schema {}{flags}",
                file.display()
            ),
        ))
        .await;

        let notice = format!(
            "the schema lacks 2 fields of 2 records, first at offset 1 of t-0, which {effect}"
        );
        assert!(
            code == Some(1) && err.contains(&notice) && err.lines().count() == 2,
            "{err}"
        );
    }
}

#[tokio::test]
async fn confluents_tools_take_its_properties_and_print_its_text() {
    let (broker, registry) = start();
    let url = format!("--property schema.registry.url={}", registry.url);
    let json_schema = r#"{"type":"object","properties":{"n":{"type":"integer"}}}"#;
    for (format, schema, good, bad) in [
        (
            "avro",
            ORDER,
            "{\"id\":1,\"note\":{\"string\":\"x\"}}",
            "{\"id\":true}",
        ),
        ("protobuf", PROTO, "{\"on\":true}", "{\"off\":true}"),
        ("json-schema", json_schema, "{\"n\":1}", "{\"n\":\"one\"}"),
    ] {
        broker.connect().create_topic(format, 1);
        let keys = "--property parse.key=true --property key.serializer=org.apache.kafka.common.serialization.LongSerializer";
        let write = |value: &str| {
            let producer = tool(
                &broker,
                &format!("{format}-console-producer --topic {format} {url} {keys}"),
            );
            producer.input(format!("5\t{value}\n").as_bytes())
        };

        let subject = format!("/subjects/{format}-value/versions/1");
        assert_fails(
            write(bad)
                .argument("--property")
                .argument(&format!("value.schema={schema}")),
            &["line 1"],
        )
        .await;
        assert_eq!(
            registry.call("GET", &subject, None).0,
            404,
            "a bad line registers nothing"
        );

        run_ok(
            write(good)
                .argument("--property")
                .argument(&format!("value.schema={schema}")),
        )
        .await;

        let shown =
            "--property print.key=true --property print.schema.ids=true --key-deserializer long";
        let printed = run_ok(tool(
            &broker,
            &format!("{format}-console-consumer --topic {format} {ALL} {url} {shown}"),
        ))
        .await;
        assert_eq!(
            printed,
            format!("5\t{good}\t{}\n", registry.get(&subject)["id"])
        );
    }

    let by_class = format!(
        "console-consumer --topic avro {ALL} {url} --formatter \
         io.confluent.kafka.formatter.AvroMessageFormatter"
    );
    assert_eq!(
        run_ok(tool(&broker, &by_class)).await,
        "{\"id\":1,\"note\":{\"string\":\"x\"}}\n"
    );
    assert_fails(
        tool(&broker, &format!("{by_class} --property rule.executors=x")),
        &["rule.executors is not supported"],
    )
    .await;

    let reader = format!(
        "console-producer --topic avro {url} --line-reader \
         io.confluent.kafka.formatter.AvroMessageReader"
    );
    assert_fails(tool(&broker, &reader), &["the value schema is missing"]).await;
}

#[tokio::test]
async fn an_id_of_another_context_is_not_written() {
    let (broker, registry) = start();
    let id = registry.register(":.staging:t-value", "AVRO", ORDER);
    let producer = tool(
        &broker,
        &format!(
            "console-producer --topic t --schema-registry {} --value-schema-id {id}",
            registry.url
        ),
    );
    assert_fails(
        producer.input(b"{\"id\":1}"),
        &["':.staging:t-value' in another context"],
    )
    .await;
}

#[tokio::test]
async fn every_way_to_give_a_key_finds_the_topics_key_schema() {
    let (broker, registry) = start();
    broker.connect().create_topic("t", 1);
    registry.register("t-key", "AVRO", "\"string\"");
    registry.register("t-value", "AVRO", "\"int\"");

    let write = |rest: &str, input: &str| {
        tool(
            &broker,
            &format!(
                "console-producer --topic t --schema-registry {} {rest}",
                registry.url
            ),
        )
        .input(input.as_bytes())
    };

    let ways = [
        ("--key 17", "1"),
        ("--key \"17\"", "1"),
        ("--key 17 --value-subject t-value", "1"),
        ("--key 17 --tombstone", ""),
        ("--tombstone", "17"),
        ("--format %k:%s", "17:1"),
        ("--reader-property parse.key=true", "17\t1"),
        ("--input json", r#"{"key": "17", "value": 1}"#),
        (
            "--input json",
            r#"{"offset": 0, "key": "17", "keySchemaId": 1, "value": 1, "valueSchemaId": 2}"#,
        ),
        (
            "--input json",
            r#"{"key": {"base64": "AAAAAAEEMTc="}, "value": 1}"#,
        ),
    ];

    for (flags, input) in ways {
        run_ok(write(flags, input)).await;
    }

    run_ok(write("--key 17 --plain-keys", "1")).await;
    let (code, _, err) = run(write(
        "--input json",
        r#"{"offset": 0, "key": "17", "value": 1, "valueSchemaId": 2}"#,
    ))
    .await;
    assert_eq!((code, &*err), (Some(0), ""));

    let keys = run_ok(tool(
        &broker,
        &format!("console-consumer --topic t {ALL} --format %k;"),
    ))
    .await;
    assert_eq!(keys, "\0\0\0\0\x01\x0417;".repeat(ways.len()) + "17;17;");

    registry.register("u-key", "AVRO", ORDER);
    let misfit = tool(
        &broker,
        &format!(
            "console-producer --topic u --schema-registry {} --key u1 --tombstone",
            registry.url
        ),
    );
    assert_fails(misfit, &["the key does not fit its schema", "--plain-keys"]).await;
}

#[tokio::test]
async fn a_dry_run_or_an_invalid_file_registers_no_schema() {
    let (broker, registry) = start();
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("order.avsc"), ORDER).expect("written");
    let produce = |flags: &str, input: &str| {
        let line = format!(
            "console-producer --topic t --schema-registry {} --value-schema order.avsc{flags}",
            registry.url
        );
        tool(&broker, &line)
            .within(dir.path())
            .input(input.as_bytes())
    };

    let order = "{\"id\":1}\n";
    assert_fails(produce("", &format!("{order}{{}}\n")), &["line 2"]).await;
    assert_fails(produce(" --dry-run --no-register", order), &["t-value"]).await;
    let (code, out, err) = run(produce(" --dry-run", order)).await;
    assert!(
        code == Some(0) && out == order && err.contains("would register the schema"),
        "{out}{err}"
    );
    assert_eq!(registry.get("/subjects"), json!([]));

    // Once the schema has an id, a dry run shows the bytes that are sent.
    run_ok(produce("", order)).await;
    let (_, out, err) = run(produce(" --dry-run --output json", order)).await;
    let shown: Value = serde_json::from_str(&out).expect("a record");
    assert_eq!((&shown["value"], &*err), (&json!("\0\0\0\0\x01\x02\0"), ""));
}

#[tokio::test]
async fn a_file_is_resolved_against_the_schema_that_wrote_each_record() {
    let (broker, registry) = start();
    produce_orders(&broker, &registry).await;
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("newer.avsc");
    let fields = json!([{"name": "paid", "type": "boolean", "default": false}, {"name": "id", "type": "long"}]);
    std::fs::write(
        &file,
        json!({"type": "record", "name": "Order", "fields": fields}).to_string(),
    )
    .expect("written");

    let flags = format!(
        "--topic t {ALL} --schema-registry {} --value-schema {} --where .id==2",
        registry.url,
        file.display()
    );
    let (code, out, err) = run(tool(&broker, &format!("console-consumer {flags}"))).await;
    assert_eq!(
        (code, &*out, &*err),
        (Some(0), "{\"paid\":false,\"id\":2}\n", "")
    );
}
