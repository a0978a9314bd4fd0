//! Tests that scans return each record once, with its transaction's outcome.

use std::collections::BTreeSet;

use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use ottla_wire::common::random::Random;
use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::{Harness, record_schema};
use crate::fixture::{Browser, Process, block_on};

fn start(topic: &str, partitions: i32) -> (Process, Browser) {
    let serve = Process::serve(&["--ephemeral", "--with", "schema-registry,ui"]);
    let browser = Browser::open(&serve, None);
    browser.change(
        "topic/create",
        json!({"topic": topic, "partitions": partitions, "configs": {"retention.ms": "-1"}}),
    );
    (serve, browser)
}

/// Returns the records of a scan, and its last event.
fn scan(browser: &Browser, request: &Value) -> (Vec<Value>, Value) {
    let reply = browser.post("records/scan", request);
    assert_eq!(reply.json()["isLast"], true, "{}", reply.body);
    (
        reply
            .events()
            .iter()
            .flat_map(|event| event["records"].as_array().cloned().unwrap_or_default())
            .collect(),
        reply.json(),
    )
}

fn field(records: &[Value], name: &str) -> Vec<String> {
    records
        .iter()
        .map(|record| {
            record[name]["text"]
                .as_str()
                .or(record[name].as_str())
                .unwrap_or("-")
                .to_owned()
        })
        .collect()
}

#[test]
#[ignore = "slow"]
fn resumed_scans_neither_skip_nor_repeat_records() {
    const COUNT: i64 = 3000;
    const FIRST_MS: i64 = 1_600_000_000_000;

    let (serve, browser) = start("t", 5);
    let mut random = Random::new(31);
    let values: Vec<String> = (0..COUNT)
        .map(|number| {
            format!(
                "{number} {}",
                if random.one_in(7) { "needle" } else { "hay" }
            )
        })
        .collect();

    block_on(async {
        for (half, codec) in values.chunks(values.len() / 2).zip(["none", "zstd"]) {
            let config = ClientConfig::builder(ClientKind::Producer)
                .flag("bootstrap.servers", serve.broker())
                .flag("compression.type", codec);
            let producer = Producer::connect(&config.build().expect("valid"))
                .await
                .expect("connected");

            for value in half {
                // Large keys make batches that do not fit into a first fetch. One partition stays
                // empty.
                let key = vec![b'x'; if random.one_in(100) { 100_000 } else { 50 }];
                let timestamp = value
                    .split(' ')
                    .next()
                    .and_then(|number| number.parse().ok())
                    .map(|number: i64| FIRST_MS + number);
                let partition = Some((random.below(10) as i32 - 6).max(0));

                let record = ProducerRecord {
                    topic: "t",
                    partition,
                    timestamp,
                    key: Some(&key),
                    value: Some(value.as_bytes()),
                    headers: &[],
                };
                drop(producer.send(record).await.expect("sent"));
            }

            producer.flush().await.expect("delivered");
        }
    });

    for (from, text, limit) in [
        ("newest", "", 450),
        ("oldest", "", 450),
        ("newest", "needle", 37),
        ("oldest", "needle", 37),
    ] {
        let mut found = Vec::new();
        let mut last = Value::Null;
        while last.is_null() || last["cursor"].is_string() {
            let records;
            (records, last) = scan(
                &browser,
                &json!({"topic": "t", "from": from, "filter": {"text": text}, "limit": limit, "cursor": last["cursor"]}),
            );
            found.extend(field(&records, "value"));
        }

        let mut expected: Vec<String> = values
            .iter()
            .filter(|value| value.contains(text))
            .cloned()
            .collect();

        if !text.is_empty() {
            found.sort();
            expected.sort();
        } else if from == "newest" {
            expected.reverse();
        }

        assert_eq!(found, expected, "{from} {text}");
        let covered = last["covered"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|range| {
                [&range["from"], &range["to"]]
                    .map(|bound| bound.as_str().and_then(|text| text.parse::<i64>().ok()))
            });
        assert_eq!(
            covered
                .map(|[from, to]| to.expect("text") - from.expect("text"))
                .sum::<i64>(),
            COUNT
        );
    }

    let since = scan(
        &browser,
        &json!({"topic": "t", "from": "time", "time": FIRST_MS + COUNT - 2}),
    )
    .0;
    assert_eq!(field(&since, "value"), values[values.len() - 2..]);
}

#[test]
fn aborted_and_open_records_are_marked_and_are_in_no_table_or_file() {
    let (serve, browser) = start("t", 1);
    for (id, value, commits) in [
        ("a", "1", Some(true)),
        ("a", "2", Some(false)),
        ("b", "3", None),
        ("a", "4", Some(false)),
    ] {
        serve.transaction(id, "t", value, commits);
    }

    let outcomes = || {
        field(
            &scan(&browser, &json!({"topic": "t", "from": "oldest"})).0,
            "transaction",
        )
    };
    eventually("the last marker is there", || {
        (outcomes() == ["committed", "aborted", "open", "aborted"]).then_some(())
    });

    let open = browser.ask("transactions", json!({}))["rows"][0].clone();
    assert_eq!(
        (
            &open["id"],
            &open["partitions"][0]["start"],
            &open["partitions"][0]["heldBack"]
        ),
        (&json!("b"), &json!("4"), &json!("3"))
    );
    assert_eq!(
        browser
            .post(
                "transaction/abort",
                &json!({"topic": "t", "partition": 0, "start": "4", "confirm": "t"})
            )
            .problem(),
        "failed"
    );

    browser.change("transaction/abort", json!({"id": "b"}));
    eventually("it is aborted", || {
        (outcomes()[2] == "aborted").then_some(())
    });
    assert_eq!(
        field(&scan(&browser, &json!({"topic": "t"})).0, "transaction"),
        ["aborted", "aborted", "aborted", "committed"]
    );
    assert_eq!(
        browser.ask("records/table", json!({"topic": "t"}))["records"][0]["value"]["text"],
        "1"
    );
    assert_eq!(
        browser
            .post("records/export", &json!({"topic": "t"}))
            .body
            .lines()
            .count(),
        1
    );
}

#[test]
fn record_bytes_and_numeric_precision_are_preserved() {
    let (serve, browser) = start("typed", 1);
    let produce = |key: &str, value: Value| {
        browser.change(
            "records/produce",
            json!({"topic": "typed", "key": {"text": key}, "value": value}),
        )
    };
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );

    let mut live = browser.follow("records/scan", &json!({"topic": "typed", "from": "live"}));
    live.next();
    produce(
        "avro",
        json!({"text": r#"{"n":9223372036854775807}"#, "as": "schema"}),
    );

    let first = live
        .find(|event| event["records"][0].is_object())
        .expect("a record")["records"][0]["value"]
        .clone();
    assert_eq!(
        (&first["text"], &first["schema"]),
        (&json!(r#"{"n":9223372036854775807}"#), &json!("1"))
    );

    produce("bytes", json!({"text": "ff 00", "as": "hex"}));
    produce("gone", json!({"text": "x".repeat(400_000)}));
    produce("gone", Value::Null);
    browser.change(
        "records/resend",
        json!({"topic": "typed", "partition": 0, "offset": "1"}),
    );

    let found = |filter: Value| {
        field(
            &scan(
                &browser,
                &json!({"topic": "typed", "from": "oldest", "filter": filter}),
            )
            .0,
            "offset",
        )
    };
    assert_eq!(
        found(json!({"field": {"path": "n", "is": ">", "value": "9223372036854775806"}})),
        ["0"]
    );
    assert_eq!(
        [
            found(json!({"key": "bytes"})),
            found(json!({"key": "byte"})),
            found(json!({"regex": "^g.ne$"}))
        ],
        [vec!["1", "4"], vec![], vec!["2", "3"]]
    );

    let table = browser.ask("records/table", json!({"topic": "typed"}));
    assert_eq!(
        field(table["records"].as_array().expect("a list"), "key"),
        ["avro", "bytes"]
    );

    let large = browser.post(
        "record",
        &json!({"topic": "typed", "partition": 0, "offset": 2}),
    );
    assert!(large.json()["isCut"] == true && large.body.len() < 300_000);

    let file = browser
        .post("records/export", &json!({"topic": "typed"}))
        .body;
    browser.change("topic/create", json!({"topic": "copy"}));
    browser.change("records/import", json!({"topic": "copy", "lines": file}));

    let consumed = |topic| {
        serve.tool(&[
            "console-consumer",
            "--topic",
            topic,
            "--from-beginning",
            "--max-messages",
            "5",
            "--output",
            "json",
        ])
    };
    assert!(
        consumed("typed") == file
            && consumed("copy").replace("\"topic\":\"copy\"", "\"topic\":\"typed\"") == file
    );

    let values: BTreeSet<&str> = file
        .lines()
        .filter(|line| line.contains("bytes"))
        .filter_map(|line| line.split("\"value\":").nth(1))
        .collect();
    assert_eq!(values, [r#"{"base64":"/wA="}}"#].into());
}

#[test]
fn a_change_destroys_no_more_than_its_preview_has_shown() {
    let (serve, browser) = start("t", 1);
    let produce = || {
        browser.change(
            "records/produce",
            json!({"topic": "t", "value": {"text": "v"}}),
        )
    };

    serve.tool(&[
        "consumer-groups",
        "--reset-offsets",
        "--group",
        "g",
        "--topic",
        "t",
        "--to-earliest",
        "--execute",
    ]);

    produce();
    let mut changes = [
        ("topic/truncate", json!({"topic": "t"})),
        ("group/reset", json!({"group": "g", "to": "latest"})),
    ];

    for (route, request) in &mut changes {
        request["preview"] = true.into();
        request["pinned"] = browser.ask(route, request.clone())["pinned"].take();
    }

    produce();
    for (route, request) in changes {
        browser.change(route, request);
    }

    assert_eq!(
        field(&scan(&browser, &json!({"topic": "t"})).0, "offset"),
        ["1"]
    );

    eventually("the group is at 1", || {
        (browser.ask("group", json!({"group": "g"}))["offsets"][0]["committed"] == "1")
            .then_some(())
    });

    let retention = |ms: &str| {
        browser.post(
            "configs/alter",
            &json!({"resource": "topic", "name": "t", "changes": {"retention.ms": ms}}),
        )
    };
    assert_eq!(
        [retention("1").problem(), retention("-1").problem()],
        ["invalid", ""]
    );

    // The lag matters only in a compacted topic.
    let lag = |ms: &str| json!({"resource": "topic", "name": "t", "changes": {"min.compaction.lag.ms": ms}});
    let mut compact = lag("60000");
    compact["changes"]["cleanup.policy"] = "compact".into();
    browser.change("configs/alter", compact);
    eventually("a shorter lag asks for the name", || {
        let mut request = lag("0");
        request["preview"] = true.into();
        (browser.ask("configs/alter", request)["confirm"] == "t").then_some(())
    });
}

#[test]
fn time_lag_skips_transaction_markers() {
    let (serve, browser) = start("t", 1);
    for _ in 0..2 {
        serve.transaction("a", "t", &"x".repeat(3000), Some(true));
    }

    serve.tool(&[
        "consumer-groups",
        "--reset-offsets",
        "--group",
        "g",
        "--topic",
        "t",
        "--to-offset",
        "1",
        "--execute",
    ]);

    eventually("the lag has its seconds", || {
        let group = browser.post("group", &json!({"group": "g"})).json();
        (group["offsets"][0]["committed"] == "1"
            && group["group"]["lagSeconds"].as_f64() > Some(0.0))
        .then_some(())
    });
}

#[test]
fn a_reset_uses_the_previewed_offsets_clamped_to_the_log_start() {
    let (serve, browser) = start("t", 1);
    let move_group = |to: &str| {
        serve.tool(&[
            "consumer-groups",
            "--reset-offsets",
            "--group",
            "g",
            "--topic",
            "t",
            to,
            "--execute",
        ])
    };

    let reset = || {
        let preview = browser.change(
            "group/reset",
            json!({"group": "g", "to": "latest", "pinned": {"t-0": "2"}}),
        );
        preview["table"]["rows"][0][3].clone()
    };

    browser.change(
        "records/import",
        json!({"topic": "t", "lines": "{\"value\":\"v\"}\n".repeat(5)}),
    );

    // The log end is not ahead of a group that has committed at or beyond it.
    move_group("--to-latest");
    assert_eq!(reset(), "2");
    move_group("--to-earliest");
    browser.change("topic/truncate", json!({"topic": "t", "before": "3"}));
    assert_eq!(reset(), "3");
}

#[test]
fn dead_letters_newer_than_the_preview_are_not_replayed() {
    let harness = Harness::start();
    let browser = &harness.owner;
    let preview = browser.ask(
        "connector/replay",
        json!({"connector": "sink", "preview": true}),
    );
    browser.change(
        "records/produce",
        json!({"topic": "in", "value": {"text": "not JSON"}}),
    );
    eventually("the second has failed too", || {
        (browser.ask("connector/dead-letters", json!({"connector": "sink"}))["waiting"] == 2)
            .then_some(())
    });

    let request =
        json!({"connector": "sink", "pinned": preview["pinned"], "confirm": preview["confirm"]});
    assert_eq!(
        browser.ask("connector/replay", request)["sentences"],
        json!(["Sent back 1 dead letter."])
    );
}

#[test]
fn an_abort_applies_only_to_the_previewed_transaction() {
    let (serve, browser) = start("t", 1);
    let pinned =
        || browser.ask("transaction/abort", json!({"id": "a", "preview": true}))["pinned"].take();
    let abort = |pinned: Value| {
        browser
            .post(
                "transaction/abort",
                &json!({"id": "a", "confirm": "a", "pinned": pinned}),
            )
            .problem()
    };
    serve.transaction("a", "t", "first", None);
    let first = pinned();
    serve.transaction("a", "t", "second", None);
    assert_eq!(abort(first), "notFound");
    assert_eq!(abort(pinned()), "");
}

#[test]
fn an_election_keeps_to_the_partitions_of_its_preview() {
    let serve = Process::serve(&["--nodes", "2", "--data", "data"]);
    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--bootstrap-server",
        &serve.broker(),
    ]));

    let browser = Browser::open(&console, None);
    let preview = || {
        browser.ask(
            "brokers/elect",
            json!({"type": "preferred", "preview": true}),
        )
    };

    let unsettle = |topic: &str| {
        serve.tool(&[
            "topics",
            "--create",
            "--topic",
            topic,
            "--replica-assignment",
            "1:2",
        ]);

        let moves = json!({"moves": [{"topic": topic, "partition": 0, "replicas": [2, 1]}]});
        eventually("the other replica is preferred", || {
            browser
                .post("brokers/reassign", &moves)
                .problem()
                .is_empty()
                .then_some(())
        });
    };

    let names =
        |preview: &Value, topic: &str| preview["pinned"].get(format!("{topic}-0")).is_some();
    let idle = json!({"type": "preferred", "pinned": preview()["pinned"]});
    unsettle("a");
    let first = eventually("a needs an election", || {
        Some(preview()).filter(|preview| names(preview, "a"))
    });
    eventually("an empty preview elects nothing", || {
        (browser.post("brokers/elect", &idle).problem() == "notFound").then_some(())
    });
    unsettle("b");
    eventually("b needs one too", || names(&preview(), "b").then_some(()));

    let request = json!({"type": "preferred", "pinned": first["pinned"]});
    assert_eq!(
        browser.ask("brokers/elect", request.clone())["sentences"],
        json!(["1 partition got a new leader."])
    );

    eventually("only b is left", || {
        (browser.post("brokers/elect", &request).problem() == "notFound").then_some(())
    });
}

#[test]
fn the_brokers_show_each_move_of_the_balancer_with_its_reason() {
    let serve = Process::serve(&[
        "--nodes",
        "2",
        "--data",
        "data",
        "--override",
        "balancer.skew.ms=1000",
    ]);

    let console = Process::start(&mut ottla(&[
        "ui",
        "--port",
        "0",
        "--bootstrap-server",
        &serve.broker(),
    ]));

    let browser = Browser::open(&console, None);
    serve.tool(&[
        "topics",
        "--create",
        "--topic",
        "a",
        "--replica-assignment",
        "1:2,1:2",
    ]);

    let advised = || {
        Some(browser.ask("brokers", json!({}))["balancer"].take())
            .filter(|balancer| balancer["state"] == "advising")
    };
    assert_eq!(
        eventually("the balancer advises a move", advised)["planned"][0]["message"],
        "even out leaders"
    );
}
