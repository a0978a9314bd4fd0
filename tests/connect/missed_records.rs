//! Tests that sinks do not silently lose records to retention or an unsuitable dead-letter queue.

use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, wait_for_lines};

const OLD_TIMESTAMP_MS: i64 = 1_000_000_000_000;

/// Produces (value, timestamp) records to `in`, each in its own transaction if `in_transactions`.
fn produce(broker: &Broker, values: &[(&str, Option<i64>)], in_transactions: bool) {
    let mut config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", &broker.address)
        .flag("max.request.size", "9000000");
    if in_transactions {
        config = config.flag("transactional.id", "t");
    }

    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(async {
            let producer = Producer::connect(&config.build().expect("valid"))
                .await
                .expect("connected");
            if in_transactions {
                producer.init_transactions().await.expect("begun");
            }

            for &(value, timestamp) in values {
                if in_transactions {
                    producer.begin_transaction().expect("begun");
                }

                let record = ProducerRecord {
                    topic: "in",
                    timestamp,
                    value: Some(value.as_bytes()),
                    ..ProducerRecord::default()
                };
                producer
                    .send(record)
                    .await
                    .expect("sent")
                    .wait()
                    .await
                    .expect("written");

                if in_transactions {
                    producer.commit_transaction().await.expect("committed");
                }
            }
        });
}

/// Returns the kind and last location of each entry in a connector's ledger.
fn ledger_entries(worker: &Worker, name: &str) -> Vec<String> {
    let ledger = worker.get(&format!("/connectors/{name}/status"))["connector"]["ledger"].take();
    let line =
        |entry: &Value| format!("{} {}", entry["kind"], entry["last"]["offset"]).replace('"', "");
    let mut lines: Vec<String> = ledger.as_array().into_iter().flatten().map(line).collect();
    lines.sort();
    lines
}

#[test]
fn a_sink_reports_retention_loss_but_not_transaction_gaps() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    let wait_for_offset = |name: &str, offset: i64| {
        let now = || {
            worker.get(&format!("/connectors/{name}/offsets"))["offsets"][0]["offset"]["kafka_offset"].clone()
        };
        eventually("the commit", || (now() == offset).then_some(()));
    };
    let policies = ["earliest", "latest", "by_duration:P1D"];
    let sinks = ["earliest", "latest", "recent"];

    broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "in",
        "--config",
        "retention.ms=-1",
    ]);

    for (name, policy) in sinks.into_iter().zip(policies) {
        let config = json!({"connector.class": "FileStreamSink", "topics": "in", "file": name, "consumer.override.auto.offset.reset": policy});
        worker.put(name, &config);
    }

    ["latest", "recent"]
        .into_iter()
        .for_each(|name| wait_for_offset(name, 0));
    produce(&broker, &[("a", None), ("b", None)], true);

    for name in sinks {
        wait_for_offset(name, 4);
        assert_eq!(ledger_entries(&worker, name), [""; 0]);
        worker.ask("PUT", &format!("/connectors/{name}/stop"), None);
        worker.wait_for_state(name, "STOPPED", 0);
        eventually("the task has ended", || {
            worker
                .log()
                .contains(&format!("task {name}-0 has stopped"))
                .then_some(())
        });
    }

    produce(
        &broker,
        &[
            ("lost", None),
            ("lost", None),
            ("old", Some(OLD_TIMESTAMP_MS)),
            ("new", None),
        ],
        false,
    );

    let cut = worker.path("cut.json");
    std::fs::write(
        &cut,
        json!({"version": 1, "partitions": [{"topic": "in", "partition": 0, "offset": 6}]})
            .to_string(),
    )
    .expect("written");
    broker.tool(&[
        "delete-records",
        "--offset-json-file",
        cut.to_str().expect("UTF-8"),
    ]);

    let expected = [
        ("a b old new", None),
        ("a b", Some("6-7")),
        ("a b new", Some("6-6")),
    ];

    for (name, (lines, skipped)) in sinks.into_iter().zip(expected) {
        worker.ask("PUT", &format!("/connectors/{name}/resume"), None);
        wait_for_offset(name, 8);
        let mut expected = vec!["deleted-before-read in-0@4-5".to_owned()];
        expected.extend(skipped.map(|offsets| format!("skipped-by-reset in-0@{offsets}")));
        assert_eq!(
            (
                wait_for_lines(&worker.path(name), 2).join(" ").as_str(),
                ledger_entries(&worker, name)
            ),
            (lines, expected)
        );
    }
}

#[test]
fn old_and_oversized_records_can_be_dead_lettered() {
    let broker = Broker::start();
    let worker = Worker::standalone(
        &broker,
        &[
            "value.converter=JsonConverter",
            "value.converter.schemas.enable=false",
        ],
    );

    broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "in",
        "--config",
        "retention.ms=-1",
        "--config",
        "max.message.bytes=3000000",
    ]);

    broker.tool(&["topics", "--create", "--topic", "small"]);
    let large = "x".repeat(1_100_000);
    produce(
        &broker,
        &[("old", Some(OLD_TIMESTAMP_MS)), (&large, None), ("1", None)],
        false,
    );

    for name in ["made", "small"] {
        let config = json!({
            "connector.class": "FileStreamSink", "topics": "in", "file": name, "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": name, "errors.deadletterqueue.context.headers.enable": "true",
        });
        worker.put(name, &config);
        let offsets = format!("/connectors/{name}/offsets");
        eventually("it is through", || {
            (worker.get(&offsets)["offsets"][0]["offset"]["kafka_offset"] == 3).then_some(())
        });
        worker.ask("PUT", &format!("/connectors/{name}/pause"), None);
        worker.wait_for_state(name, "PAUSED", 1);
    }

    assert!(broker.consume("made", 2) == ["old", &large]);
    assert_eq!(broker.consume("small", 2), ["old", "null"]);
    assert_eq!(
        ledger_entries(&worker, "small")[0],
        "dead-letter-without-record in-0@1"
    );

    let times = |topic: &str| -> Vec<i64> {
        broker
            .tool(&["consume", topic, "--format", "%T\\n"])
            .lines()
            .map(|time| time.parse().expect("a time"))
            .collect()
    };
    assert!(times("made")[0] >= times("in")[2]);

    let resend = |name: &str| {
        let mut command = ottla(&[
            "connect",
            "resend",
            name,
            "--yes",
            "--allow-duplicates",
            "--url",
            &worker.url,
        ]);

        let output = command
            .args(["--bootstrap-server", &broker.address])
            .output()
            .expect("it runs");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    };

    let [sent, said] = resend("small");
    assert!(
        sent == "Sent 1 to in.\n"
            && said.contains("ottla consume in --partition 0 --offset 1 --max-messages 1"),
        "{sent}{said}"
    );
    assert_eq!(times("in")[3..], [OLD_TIMESTAMP_MS]);

    let [sent, said] = resend("made");
    assert_eq!(sent, "Sent 2 to in.\n", "{said}");
}

#[test]
fn an_oversized_dead_letter_gets_a_substitute_in_a_compacted_dlq() {
    let broker = Broker::start();
    let worker = Worker::standalone(
        &broker,
        &[
            "value.converter=JsonConverter",
            "value.converter.schemas.enable=false",
        ],
    );

    broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "dead",
        "--config",
        "max.message.bytes=400",
        "--config",
        "cleanup.policy=compact",
    ]);

    produce(&broker, &[(&"x".repeat(450), None)], false);
    let config = json!({
        "connector.class": "FileStreamSink", "topics": "in", "file": "out", "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "dead",
    });
    worker.put("s", &config);
    assert_eq!(broker.consume("dead", 1), ["null"]);
}

#[test]
fn a_sink_recreates_a_deleted_dlq() {
    let broker = Broker::start_with(&["auto.create.topics.enable=false"]);
    let worker = Worker::standalone(
        &broker,
        &[
            "value.converter=JsonConverter",
            "value.converter.schemas.enable=false",
        ],
    );

    broker.tool(&["topics", "--create", "--topic", "in"]);
    let config = json!({
        "connector.class": "FileStreamSink", "topics": "in", "file": "out", "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "dead",
    });
    worker.put("s", &config);

    let wait_for_offset = |offset: i64| {
        eventually("the commit", || {
            (worker.get("/connectors/s/offsets")["offsets"][0]["offset"]["kafka_offset"] == offset)
                .then_some(())
        });
    };
    broker.produce("in", &["bad"]);
    wait_for_offset(1);
    broker.tool(&["topics", "--delete", "--topic", "dead"]);
    eventually("it is gone", || {
        (!broker.tool(&["topics", "--list"]).contains("dead")).then_some(())
    });
    broker.produce("in", &["worse"]);
    wait_for_offset(2);
    assert_eq!(broker.consume("dead", 1), ["worse"]);
}

#[test]
fn a_sink_reports_a_recreated_topic() {
    let broker = Broker::start_with(&["auto.create.topics.enable=false"]);
    let worker = Worker::standalone(&broker, &["consumer.metadata.max.age.ms=200"]);
    broker.tool(&["topics", "--create", "--topic", "in"]);
    broker.produce("in", &["a", "b"]);
    worker.put(
        "s",
        &json!({"connector.class": "FileStreamSink", "topics": "in", "file": "out"}),
    );
    eventually("the commit", || {
        (worker.get("/connectors/s/offsets")["offsets"][0]["offset"]["kafka_offset"] == 2)
            .then_some(())
    });
    assert!(!worker.log().contains("made again"));

    broker.tool(&["topics", "--delete", "--topic", "in"]);
    eventually("it is gone", || {
        broker
            .tool(&["topics", "--list"])
            .lines()
            .all(|topic| topic != "in")
            .then_some(())
    });

    broker.tool(&["topics", "--create", "--topic", "in"]);
    worker.wait_for_status("s", |status| {
        status["tasks"][0]["last_error"]
            .to_string()
            .contains("made again")
    });
    broker.produce("in", &["c"]);
    assert_eq!(wait_for_lines(&worker.path("out"), 3), ["a", "b", "c"]);
}

#[test]
fn a_recreated_topic_is_not_reported_again_after_a_rebalance() {
    let broker = Broker::start_with(&["auto.create.topics.enable=false"]);
    let eager =
        "consumer.partition.assignment.strategy=org.apache.kafka.clients.consumer.RangeAssignor";
    let worker = Worker::standalone(&broker, &["consumer.metadata.max.age.ms=200", eager]);
    worker.put(
        "s",
        &json!({"connector.class": "FileStreamSink", "topics.regex": "in.*", "file": "out"}),
    );

    let add = |topic: &str| {
        broker.tool(&["topics", "--create", "--topic", topic]);
        broker.produce(topic, &[topic]);
        let has_arrived = |text: String| text.lines().any(|line| line == topic);
        eventually("its record", || {
            std::fs::read_to_string(worker.path("out"))
                .is_ok_and(has_arrived)
                .then_some(())
        });
    };

    let warnings = || worker.log().matches("was deleted and made again").count();
    add("in");
    eventually("the commit", || {
        (worker.get("/connectors/s/offsets")["offsets"][0]["offset"]["kafka_offset"] == 1)
            .then_some(())
    });
    broker.tool(&["topics", "--delete", "--topic", "in"]);
    eventually("it is gone", || {
        broker
            .tool(&["topics", "--list"])
            .lines()
            .all(|topic| topic != "in")
            .then_some(())
    });

    broker.tool(&["topics", "--create", "--topic", "in"]);
    add("in1");
    let told = eventually("the warning", || {
        Some(warnings()).filter(|count| *count > 0)
    });
    add("in2");
    add("in3");
    assert_eq!(warnings(), told);
}
