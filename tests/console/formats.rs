//! Tests of key and value formats and of decoded exports.

use serde_json::{Value, json};

use crate::examples::record_schema;
use crate::fixture::{Browser, Process};

fn start() -> (Process, Browser) {
    let serve = Process::serve(&["--ephemeral", "--with", "schema-registry,ui"]);
    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "typed", "partitions": 1}));
    (serve, browser)
}

#[test]
fn each_format_is_written_shown_and_searched() {
    let (_serve, browser) = start();
    for (format, text, hex) in [
        ("long", "3000", "0x0000000000000bb8"),
        ("integer", "-2", "0xfffffffe"),
        ("short", "258", "0x0102"),
        ("double", "2.5", "0x4004000000000000"),
        ("float", "0.1", "0x3dcccccd"),
        ("boolean", "true", "0x01"),
        ("hex", "0xff00ff", "0xff00ff"),
    ] {
        let part = json!({"text": text, "as": format});
        browser.change(
            "records/produce",
            json!({"topic": "typed", "key": part, "value": part}),
        );

        let found = browser.records(
            "typed",
            json!({"keyFormat": format, "valueFormat": "hex", "filter": {"key": text}}),
        );
        assert_eq!(
            found
                .iter()
                .map(|record| [&record["key"]["text"], &record["value"]["text"]])
                .collect::<Vec<_>>(),
            [[text, hex]],
            "{format}"
        );

        if format != "hex" {
            let filter = json!({"where": format!(". == {text} and $key == .")});
            assert_eq!(
                browser
                    .records(
                        "typed",
                        json!({"keyFormat": format, "valueFormat": format, "filter": filter})
                    )
                    .len(),
                1,
                "{format}"
            );
        }
    }

    assert_eq!(
        browser.records("typed", json!({}))[0]["undecoded"],
        Value::Null
    );

    let misfit = &browser.records("typed", json!({"valueFormat": "long"}))[1];
    assert_eq!(
        [&misfit["value"]["text"], &misfit["undecoded"]],
        [
            "0xfffffffe",
            "its value of 4 bytes does not fit the format long"
        ]
    );

    let word = json!({"topic": "typed", "keyFormat": "long", "filter": {"key": "three"}});
    assert_eq!(browser.post("records/scan", &word).problem(), "invalid");
}

#[test]
fn a_search_matches_the_displayed_text_and_the_meaning_of_json() {
    let (_serve, browser) = start();
    let spaced = r#"{"status": "paid", "city": "Z\u00fcrich \ud83d\ude00", "note": "say \"a\/b\"", "n": [1, 2]}"#;
    let values = [
        json!(spaced),
        json!(r#"{"status":"paid","note":"x,y","bad":"\ud83d"}"#),
        json!("a:b\nc"),
        json!({"base64": "AP8Q"}),
    ];
    let lines =
        values.map(|value| json!({"offset": 0, "key": r#"{"id": 1}"#, "value": value}).to_string());
    browser.change(
        "records/import",
        json!({"topic": "typed", "lines": lines.join("\n")}),
    );

    let hits = |filter: Value| browser.records("typed", json!({"filter": filter})).len();
    for record in browser.records("typed", json!({})) {
        assert_eq!(
            [
                hits(json!({"text": record["value"]["text"]})),
                hits(json!({"key": record["key"]["text"]}))
            ],
            [1, 4],
            "{record}"
        );
    }

    for (count, texts) in [
        (
            2,
            &[
                r#""status":"paid""#,
                r#""status": "paid""#,
                r#"{  "status" : "pa"#,
            ][..],
        ),
        (
            1,
            &[
                "Zürich 😀",
                "zürich",
                r"Z\u00fc",
                r#"say "a/b""#,
                "[ 1,2 ]",
                "ff10",
            ],
        ),
        (0, &["x, y", "a: b", "pa id", "ZÜRICH"]),
    ] {
        texts
            .iter()
            .for_each(|text| assert_eq!(hits(json!({"text": text})), count, "{text}"));
    }

    assert_eq!(hits(json!({"regex": r#""city":"Z.rich"#})), 1);
}

#[test]
fn protobuf_needs_no_registry() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    browser.change("topic/create", json!({"topic": "t", "partitions": 1}));
    let file = "\u{feff}syntax = 'proto3';\r\nmessage Item { int32 n = 1; } message Order { string \
                id = 1; repeated Item items = 2; }";
    let proto = json!({"text": file, "message": "Order"});
    let order = r#"{"id":"hi","items":[{"n":-1},{"n":2}]}"#;
    let hex = |text: &str| json!({"text": text, "as": "hex"});

    for value in [
        json!({"text": order, "as": "protobuf", "proto": proto}),
        hex("00 00000007 00 0a0161"),
        hex("ff"),
    ] {
        browser.change("records/produce", json!({"topic": "t", "value": value}));
    }

    let request =
        |proto: Value| json!({"topic": "t", "valueFormat": "protobuf", "valueProto": proto});
    let shown = |proto| {
        browser
            .records("t", request(proto))
            .iter()
            .map(|record| record["value"]["text"].clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        shown(Value::Null),
        [
            r#"{"1":"hi","2":[{"1":-1},{"1":2}]}"#,
            r#"{"1":"a"}"#,
            "0xff"
        ]
    );
    assert_eq!(shown(proto), [order, r#"{"id":"a","items":[]}"#, "0xff"]);
    assert!(
        browser
            .post("records/scan", &request(json!({"text": file})))
            .body
            .contains("one of Item, Order")
    );
}

#[test]
fn exports_are_decoded_and_have_no_spreadsheet_formulas() {
    let (_serve, browser) = start();
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );

    let produce = |key: &str, text: &str, format: &str| {
        browser.change(
            "records/produce",
            json!({"topic": "typed", "key": {"text": key, "as": "double"}, "value": {"text": text, "as": format}}),
        );
    };
    produce("-5", r#"{"n":9223372036854775807}"#, "schema");
    produce("NaN", "00 00000063 00", "hex");

    let export = |kind: &str| {
        browser.post(
            "records/export",
            &json!({"topic": "typed", "as": kind, "keyFormat": "double"}),
        )
    };
    let file = export("decoded");
    let lines: Vec<Value> = file
        .body
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    assert_eq!(
        json!([lines[0]["key"], lines[0]["value"], lines[1]["key"]]),
        json!([-5.0, {"n": i64::MAX}, "NaN"])
    );
    assert_eq!(file.header("x-ottla-undecoded"), Some("1"));

    let texts = [
        ("=1+1", r#""'=1+1""#),
        ("-12.5", r#""-12.5""#),
        ("-1+2", r#""'-1+2""#),
        ("@a", r#""'@a""#),
        ("\t-1", r#""'\t-1""#),
        (" +1", r#""'\u0020+1""#),
        ("a\",=1\r\n=2", r#""'a"",=1\r\n=2""#),
        ("a;=1", r#""'a\u003b=1""#),
        ("a;b", r#""a;b""#),
        ("", r#""""#),
    ];

    texts
        .iter()
        .for_each(|(text, _)| produce("1", text, "text"));
    let file = export("csv").body;
    let rows: Vec<&str> = file
        .lines()
        .map(|line| line.splitn(4, ',').last().expect("cells"))
        .collect();
    assert_eq!(
        rows[..3],
        [
            "key,value,headers",
            r#"-5.0,"{""n"":9223372036854775807}","#,
            r#""NaN","0x000000006300","#
        ]
    );
    assert_eq!(rows[3..], texts.map(|(_, cell)| format!("1.0,{cell},")));
}

#[test]
fn record_headers_and_live_bursts_are_not_truncated() {
    let (_serve, browser) = start();
    let mut views = [json!({}), json!({"text": "v"})].map(|filter| {
        let mut events = browser.follow(
            "records/scan",
            &json!({"topic": "typed", "from": "live", "filter": filter}),
        );
        events.next();
        events
    });

    browser.change(
        "records/import",
        json!({"topic": "typed", "lines": "{\"value\":\"v\"}\n".repeat(60)}),
    );

    for events in &mut views {
        let mut shown = 0;
        while shown < 60 {
            let event = events.next().expect("an event");
            assert_eq!(event["skipped"], "0");
            shown += event["records"].as_array().expect("a list").len();
        }
    }

    let trace = "Exception\n\tat somewhere".repeat(200);
    browser.change("records/produce", json!({"topic": "typed", "value": {"text": "v"}, "headers": [{"name": "trace", "value": trace}]}));
    let page = browser.ask(
        "record",
        json!({"topic": "typed", "partition": 0, "offset": "60"}),
    );
    assert!(
        page["record"]["headers"][0]["value"]["text"] == trace && page["isCut"] == false,
        "{page}"
    );
}

/// `tests/golden/records` says which programs wrote these records.
#[test]
fn records_of_other_programs_show_their_values() {
    let golden = |name: &str| {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/records");
        std::fs::read_to_string(format!("{folder}/{name}")).unwrap()
    };
    let (_serve, browser) = start();
    for topic in ["fluentd", "otlp", "spring"] {
        browser.change("topic/create", json!({"topic": topic, "partitions": 1}));
        let lines = golden(&format!("{topic}.jsonl"));
        browser.change("records/import", json!({"topic": topic, "lines": lines}));
    }
    let value = |topic: &str, request: Value| browser.records(topic, request)[0]["value"].clone();

    let decoded = value("fluentd", json!({"valueFormat": "msgpack"}));
    assert_eq!(decoded["text"], golden("fluentd.expected.jsonl").trim());
    let guessed = value("fluentd", json!({"guesses": true}));
    assert_eq!(guessed["looksLike"], "msgpack");
    assert!(guessed["text"].as_str().unwrap().contains("payment failed"));
    assert!(
        value("fluentd", json!({}))["text"]
            .as_str()
            .unwrap()
            .starts_with("0x87")
    );

    let proto = |name: &str| golden(&format!("opentelemetry/proto/{name}/v1/{name}.proto"));
    let imports = ["resource", "common"]
        .map(|name| json!({"name": format!("{name}.proto"), "text": proto(name)}));
    let request = json!({
        "valueFormat": "protobuf",
        "valueProto": {"text": proto("logs"), "message": "LogsData", "imports": imports},
        "filter": {"where": ".resourceLogs[0].scopeLogs[0].logRecords[0].attributes[0].value.intValue == 9007199254740994"},
    });
    let found = browser.records("otlp", request);
    assert_eq!((found.len(), &found[0]["offset"]), (1, &json!("1")));

    let letters = browser.records("spring", json!({"guesses": true}));
    assert_eq!(
        letters[1]["headers"][6]["value"]["text"],
        "0x00000000000000c8 (as long: 200)"
    );
}

#[test]
fn an_avro_file_with_imports_reads_the_single_object_frame() {
    let (_serve, browser) = start();
    let value = json!({"text": "c301 0102030405060708 0e", "as": "hex"});
    browser.change("records/produce", json!({"topic": "typed", "value": value}));

    let record = |name: &str, kind: &str| {
        json!({"type": "record", "name": name, "fields": [{"name": "n", "type": kind}]}).to_string()
    };
    let file = json!({"text": record("A", "B"), "imports": [{"name": "b.avsc", "text": record("B", "int")}]});
    let records = browser.records("typed", json!({"valueFormat": "avro", "valueProto": file}));
    assert_eq!(records[0]["value"]["text"], r#"{"n":{"n":7}}"#);
}
