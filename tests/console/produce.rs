//! Tests that produced records follow their key's partition and their topic's schema.

use ottla_client_core::producer::partition_for_key;
use serde_json::{Value, json};
use test_support::programs::ottla;

use crate::examples::record_schema;
use crate::fixture::{Browser, Process};

/// librdkafka's partitions (of six) for `user-0`, `user-1`, ..., computed with `zlib.crc32`.
const CRC32_PARTITIONS: [i32; 11] = [2, 2, 4, 0, 3, 3, 3, 3, 0, 0, 4];

fn start(topic: &str, partitions: i32) -> (Process, Browser) {
    let serve = Process::serve(&["--ephemeral", "--with", "schema-registry,ui"]);
    let browser = Browser::open(&serve, None);
    browser.change(
        "topic/create",
        json!({"topic": topic, "partitions": partitions}),
    );
    (serve, browser)
}

fn produce_keys(browser: &Browser, topic: &str, records: impl IntoIterator<Item = (String, i32)>) {
    let line = |(key, partition)| {
        format!(
            "{}\n",
            json!({"key": key, "value": "old", "partition": partition})
        )
    };
    browser.change(
        "records/import",
        json!({"topic": topic, "lines": records.into_iter().map(line).collect::<String>(), "keepsPartitions": true}),
    );
}

fn partitions_of(browser: &Browser, topic: &str, key: &str) -> Vec<Value> {
    browser
        .records(topic, json!({"filter": {"key": key}}))
        .iter()
        .map(|record| record["partition"].clone())
        .collect()
}

#[test]
fn existing_keys_keep_their_partition_and_new_keys_use_the_same_partitioner() {
    let (_serve, browser) = start("t", 6);
    produce_keys(
        &browser,
        "t",
        (0..10).map(|at| (format!("user-{at}"), CRC32_PARTITIONS[at])),
    );
    browser.change("topic/create", json!({"topic": "other", "partitions": 1}));
    produce_keys(&browser, "other", [("user-2".to_owned(), 0)]);

    for (at, route, request, records) in [
        (
            0,
            "records/produce",
            json!({"topic": "t", "key": {"text": "user-0"}, "value": null}),
            2,
        ),
        (
            4,
            "records/import",
            json!({"topic": "t", "lines": r#"{"key":"user-4","value":"new"}"#}),
            2,
        ),
        (
            2,
            "records/resend",
            json!({"topic": "other", "partition": 0, "offset": "0", "to": "t"}),
            2,
        ),
        (
            10,
            "records/produce",
            json!({"topic": "t", "key": {"text": "user-10"}, "value": {"text": "v"}}),
            1,
        ),
    ] {
        let key = format!("user-{at}");
        assert_ne!(partition_for_key(key.as_bytes(), 6), CRC32_PARTITIONS[at]);
        assert!(
            browser.change(route, request)["warnings"]
                .to_string()
                .contains("partition"),
            "{key}"
        );
        assert_eq!(
            partitions_of(&browser, "t", &key),
            vec![CRC32_PARTITIONS[at]; records],
            "{key}"
        );
    }

    let elsewhere = json!({"topic": "t", "key": {"text": "user-3"}, "value": null, "partition": (CRC32_PARTITIONS[3] + 1) % 6});
    assert!(
        browser
            .warnings("records/produce", elsewhere)
            .contains(&format!("lies in partition {}", CRC32_PARTITIONS[3]))
    );
    assert!(
        browser
            .warnings(
                "records/produce",
                json!({"topic": "t", "key": {"text": "usre-3"}})
            )
            .contains("may delete nothing")
    );
}

#[test]
fn a_key_in_two_partitions_is_produced_to_the_one_with_its_newest_record() {
    let (_serve, browser) = start("t", 3);
    let line = |partition, time, value| {
        format!(
            "{}\n",
            json!({"key": "k", "value": value, "partition": partition, "timestamp": time})
        )
    };
    let lines = line(0, 4_000_000_002_i64, "newer") + &line(2, 4_000_000_001, "older");
    browser.change(
        "records/import",
        json!({"topic": "t", "lines": lines, "keepsPartitions": true}),
    );
    browser.change(
        "records/resend",
        json!({"topic": "t", "partition": 2, "offset": "0"}),
    );
    assert_eq!(partitions_of(&browser, "t", "k"), [0, 0, 2]);
    browser.change("topic/create", json!({"topic": "merged", "partitions": 1}));
    browser.change("records/import", json!({"topic": "merged", "lines": lines}));
    assert_eq!(
        browser.records("merged", json!({}))[1]["value"]["text"],
        "newer"
    );

    let fast_clock =
        json!({"key": "other", "value": "x", "partition": 2, "timestamp": 4_000_060_000_i64});
    let preview = browser.change(
        "records/import",
        json!({"topic": "merged", "lines": format!("{fast_clock}\n{lines}")}),
    );
    assert!(
        preview["warnings"]
            .to_string()
            .contains("1 key in several partitions"),
        "{preview}"
    );
    assert_eq!(
        browser.records("merged", json!({}))[4]["value"]["text"],
        "newer"
    );
}

#[test]
fn re_encoding_never_silently_changes_bytes_or_numbers() {
    let (_serve, browser) = start("typed", 1);
    let avro = |bytes: &str, number: Value| {
        json!({"type": "record", "name": "R", "fields": [{"name": "b", "type": bytes}, {"name": "my_n", "type": number}]}).to_string()
    };
    let register = |topic: &str, kind: &str, text: &str| {
        browser.change(
            "subject/register",
            json!({"subject": format!("{topic}-value"), "type": kind, "text": text}),
        );
    };
    register("typed", "AVRO", &avro("bytes", json!("double")));

    let lines = [
        json!({"b": "éééé", "my_n": 1}),
        json!({"b": "abcd", "my_n": 1}),
        json!({"b": "", "my_n": 16_777_217.25}),
    ];
    browser.change("records/import", json!({"topic": "typed", "lines": lines.map(|value| json!({"value": value}).to_string()).join("\n")}));

    let file = browser
        .post(
            "records/export",
            &json!({"topic": "typed", "as": "decoded", "from": "oldest", "limit": 10}),
        )
        .body;
    assert!(
        !browser
            .warnings("records/import", json!({"topic": "typed", "lines": file}))
            .contains("were decoded by")
    );

    for (to, kind, text, changed) in [
        ("text", "AVRO", avro("string", json!(["null", "int", "float"])), 0),
        ("proto", "PROTOBUF", r#"syntax = "proto3"; message M { bytes b = 1; float my_n = 2; }"#.to_owned(), 1),
        (
            "named",
            "PROTOBUF",
            r#"syntax = "proto3"; message M { bytes b = 1 [json_name = "x"]; float my_n = 2 [json_name = "y"]; }"#.to_owned(),
            1,
        ),
    ] {
        browser.change("topic/create", json!({"topic": to, "partitions": 1}));
        register(to, kind, &text);
        let resend = |offset: i64| json!({"topic": "typed", "partition": 0, "offset": offset, "to": to});
        assert!(browser.post("records/resend", &resend(changed)).body.contains("other bytes for the field 'b'"), "{to}");
        assert!(browser.warnings("records/resend", resend(2)).contains("rounds numbers"), "{to}");
        let warnings = browser.warnings("records/import", json!({"topic": to, "lines": file.lines().last()}));
        assert!(warnings.contains("rounds numbers") && warnings.contains("were decoded by"), "{warnings}");
    }
}

#[test]
fn protobuf_groups_and_unknown_fields_cause_warnings() {
    let (_serve, browser) = start("t", 1);
    let text = "message M { optional .M.Item item = 1; message Item {} }";
    browser.change(
        "subject/register",
        json!({"subject": "t-value", "type": "PROTOBUF", "text": text}),
    );
    let warnings = browser.warnings(
        "records/produce",
        json!({"topic": "t", "value": {"as": "schema", "text": r#"{"item":{}}"#}}),
    );
    assert!(
        warnings.contains("declares M.item with 'group'"),
        "{warnings}"
    );

    browser.change(
        "records/produce",
        json!({"topic": "t", "value": {"as": "hex", "text": "0000000001001001"}}),
    );
    let page = browser
        .post(
            "records/scan",
            &json!({"topic": "t", "from": "oldest", "limit": 10}),
        )
        .body;
    assert!(page.contains("has fields that its schema lacks"), "{page}");
}

#[test]
fn every_produce_route_writes_the_message_of_the_newest_record() {
    let (_serve, browser) = start("t", 1);
    let text = r#"syntax = "proto3"; message Item { int32 price = 1; } message Order { int32 price = 2; Order next = 3; }"#;
    browser.change(
        "subject/register",
        json!({"subject": "t-value", "type": "PROTOBUF", "text": text}),
    );

    let sample = browser.ask(
        "subject/sample",
        json!({"subject": "t-value", "message": "Order"}),
    )["text"]
        .take();
    let value = |message: Option<&str>| json!({"text": sample, "as": "schema", "message": message});
    let produce = |message| json!({"topic": "t", "value": value(message)});
    assert!(
        browser
            .warnings("records/produce", produce(None))
            .contains("The schema has several")
    );

    browser.change("records/produce", produce(Some("Order")));
    browser.change("records/produce", json!({"topic": "t", "value": null}));
    assert!(
        browser
            .warnings("records/produce", produce(Some("Item")))
            .contains("newest record uses Order")
    );
    assert_eq!(
        browser.change("records/produce", produce(None))["warnings"],
        json!([])
    );

    browser.change(
        "records/import",
        json!({"topic": "t", "lines": r#"{"value":{"price":1}}"#}),
    );
    browser.change(
        "records/resend",
        json!({"topic": "t", "partition": 0, "offset": 0, "value": value(None)}),
    );
    assert_eq!(
        browser
            .records(
                "t",
                json!({"format": "hex", "filter": {"text": "0x000000000102021001"}})
            )
            .len(),
        4
    );

    browser.change("topic/create", json!({"topic": "copy"}));
    browser.change(
        "records/resend",
        json!({"topic": "t", "partition": 0, "offset": 0, "to": "copy"}),
    );

    let types = ["Order", "Item"].map(|message| json!({"subject": "t-value", "message": message}));
    assert_eq!(
        browser.ask("topic/subjects", json!({"topic": "copy"}))["valueTypes"],
        json!(types)
    );
}

#[test]
fn a_tombstone_reaches_each_partition_of_its_key_and_keeps_to_its_preview() {
    let (_serve, browser) = start("t", 4);
    produce_keys(
        &browser,
        "t",
        [1, 3].map(|partition| ("k".to_owned(), partition)),
    );
    let mut request = json!({"topic": "t", "key": {"text": "k"}, "value": null, "preview": true});
    request["pinned"] = browser.ask("records/produce", request.clone())["pinned"].take();
    produce_keys(&browser, "t", [("k".to_owned(), 2)]);
    browser.change("records/produce", request);
    assert_eq!(partitions_of(&browser, "t", "k"), [1, 1, 2, 3, 3]);
    browser.change(
        "records/produce",
        json!({"topic": "t", "key": {"text": "k"}, "value": null}),
    );
    assert_eq!(
        browser.ask("records/table", json!({"topic": "t"}))["keys"],
        0
    );
}

#[test]
fn every_produce_route_uses_the_schema_or_warns() {
    let (serve, browser) = start("typed", 1);
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );
    browser.change(
        "subject/register",
        json!({"subject": "else", "type": "AVRO", "text": r#""int""#}),
    );
    assert_eq!(
        browser.ask("topic/subjects", json!({"topic": "typed"}))["valueTypes"],
        json!([{"subject": "typed-value", "message": null}])
    );

    browser.change("topic/create", json!({"topic": "plain", "partitions": 1}));
    browser.change(
        "records/import",
        json!({"topic": "plain", "lines": "{\"value\":{\"n\":3}}\n{\"value\":\"text\"}"}),
    );

    let produce =
        |text: &str, format: &str| json!({"topic": "typed", "value": {"text": text, "as": format}});
    let resend = |offset: i64, keeps: bool| json!({"topic": "plain", "partition": 0, "offset": offset, "to": "typed", "keepsBytes": keeps});
    let import =
        |lines: &str, keeps: bool| json!({"topic": "typed", "lines": lines, "keepsBytes": keeps});

    for (route, request) in [
        ("records/produce", produce(r#"{"n":1}"#, "text")),
        // One record has another subject's schema id, and one is truncated.
        ("records/produce", produce("00 00000002 02", "hex")),
        ("records/produce", produce("00 00000001", "hex")),
        ("records/import", import(r#"{"value":{"n":2}}"#, true)),
        (
            "records/import",
            import(r#"{"offset":0,"value":"text"}"#, false),
        ),
        ("records/resend", resend(0, true)),
        ("records/resend", resend(1, false)),
    ] {
        assert!(
            browser
                .warnings(route, request.clone())
                .contains("not written by the schema of subject 'typed-value'"),
            "{request}"
        );
    }

    assert!(
        browser
            .post("records/import", &import(r#"{"value":{"m":2}}"#, false))
            .body
            .contains("record 1 does not fit")
    );

    for (route, request) in [
        ("records/produce", produce(r#"{"n":1}"#, "schema")),
        ("records/import", import(r#"{"value":{"n":2}}"#, false)),
        ("records/resend", resend(0, false)),
    ] {
        assert!(
            !browser.change(route, request)["warnings"]
                .to_string()
                .contains("not written"),
            "{route}"
        );
    }

    for kind in ["stored", "decoded"] {
        let file = browser
            .post(
                "records/export",
                &json!({"topic": "typed", "as": kind, "from": "oldest", "limit": 1}),
            )
            .body;
        assert!(
            !browser.change("records/import", import(&file, false))["warnings"]
                .to_string()
                .contains("not written"),
            "{kind}"
        );
    }

    let values: Vec<Value> = browser
        .records("typed", json!({}))
        .iter()
        .map(|record| json!([record["value"]["schema"], record["value"]["text"]]))
        .collect();
    assert_eq!(
        values,
        [1, 2, 3, 1, 1].map(|n| json!(["1", format!(r#"{{"n":{n}}}"#)]))
    );

    // Even without a registry, the console detects schema ids in the existing records.
    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--bootstrap-server",
        &serve.broker(),
    ]));
    assert!(
        Browser::open(&console, None)
            .warnings("records/produce", produce("{}", "text"))
            .contains("not written by a schema")
    );
}

#[test]
fn an_edit_changes_only_what_was_edited() {
    let (_serve, browser) = start("typed", 1);
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );

    let headers =
        json!([{"key": "dropped", "value": "x"}, {"key": "kept", "value": {"base64": "/wA="}}]);
    let line = json!({"key": "a\r\nb", "value": {"n": 1}, "headers": headers});
    browser.change(
        "records/import",
        json!({"topic": "typed", "lines": line.to_string()}),
    );
    browser.change(
        "subject/register",
        record_schema(
            json!([{"name": "n", "type": "long"}, {"name": "m", "type": "int", "default": 0}]),
        ),
    );

    let place = json!({"topic": "typed", "partition": 0, "offset": "0"});
    let draft = browser.ask("record", place.clone())["draft"].take();
    assert_eq!(
        [&draft["key"], &draft["value"]],
        [
            &json!({"text": "0x610d0a62", "as": "hex"}),
            &json!({"text": "{\n  \"n\": 1\n}", "as": "schema"})
        ]
    );

    let by_schema = |text: &str| json!({"text": text, "as": "schema"});
    for (field, edit) in [
        ("value", by_schema(r#"{"n":2}"#)),
        ("value", by_schema(r#"{"n":2,"m":3}"#)),
        ("value", Value::Null),
        ("headers", json!([1, {"name": "new", "value": "y"}])),
    ] {
        let mut request = place.clone();
        request[field] = edit;
        browser.change("records/resend", request);
    }

    let records = browser.records("typed", json!({"keyFormat": "hex"}));
    assert!(
        records
            .iter()
            .all(|record| record["key"]["text"] == draft["key"]["text"])
    );

    let values: Vec<Value> = records
        .iter()
        .map(|record| json!([record["value"]["schema"], record["value"]["text"]]))
        .collect();
    assert_eq!(
        json!(values[1..]),
        json!([
            ["1", r#"{"n":2}"#],
            ["2", r#"{"n":2,"m":3}"#],
            [null, null],
            ["1", r#"{"n":1}"#]
        ])
    );
    assert_eq!(
        [&records[4]["headers"][0], &records[4]["headers"][1]["name"]],
        [&records[0]["headers"][1], &json!("new")]
    );
}
