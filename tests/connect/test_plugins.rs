//! Tests of the connectors used by Apache Kafka's system tests.

use std::fs::File;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::http::http;
use test_support::process::Process;
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, lines_of};

/// Starts a worker with the test connectors and stdout sent to `out`. Also returns its URL.
fn start(broker: &Broker, out: &Path) -> (Process, String) {
    let mut command = ottla(&[
        "connect",
        "--port",
        "0",
        "--bootstrap-server",
        &broker.address,
    ]);

    command
        .env("OTTLA_TEST_CONNECTORS", "1")
        .env("KAFKA_LOG", "off")
        .stdout(File::create(out).expect("a file"));
    let process = Process::spawn(&mut command);

    let url = |line: &String| {
        Some(
            line.split_once("connect ready on ")?
                .1
                .split([' ', ','])
                .next()?
                .to_owned(),
        )
    };

    (
        process,
        eventually("the worker is ready", || lines_of(out).iter().find_map(url)),
    )
}

fn create(url: &str, name: &str, config: &Value) {
    let (status, body) = http(
        url,
        "PUT",
        &format!("/connectors/{name}/config"),
        &[],
        Some(config),
    )
    .expect("a response");
    assert_eq!(status, 201, "{body}");
}

/// Returns the sequence numbers that the source's second task has logged for `stage`.
fn numbers(out: &Path, stage: &str) -> Vec<u64> {
    let events = lines_of(out)
        .into_iter()
        .filter_map(|line| serde_json::from_str::<Value>(&line).ok());
    events
        .filter(|event| event[stage] == true && event["task"] == 1)
        .map(|event| event["seqno"].as_u64().expect("a number"))
        .collect()
}

#[test]
fn test_connectors_are_disabled_by_default() {
    let broker = Broker::start();
    assert!(
        !Worker::standalone(&broker, &[])
            .get("/connector-plugins")
            .to_string()
            .contains("connect.tools")
    );
}

#[test]
fn the_verifiable_connectors_report_each_number_once_across_a_restart() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    broker.tool(&["topics", "--create", "--topic", "t"]);

    let runs = ["first", "second"].map(|name| dir.path().join(name));
    for out in &runs {
        let (mut worker, url) = start(&broker, out);
        if *out == runs[0] {
            create(
                &url,
                "sink",
                &json!({"connector.class": "VerifiableSink", "topics": "t"}),
            );
            create(
                &url,
                "source",
                &json!({"connector.class": "VerifiableSource", "topic": "t", "throughput": 50, "tasks.max": 2}),
            );
        }

        let has_arrived = || {
            lines_of(out)
                .iter()
                .any(|line| line.contains(r#""task":1,"sinkTask":0"#))
        };
        eventually("numbers are written and read", || {
            (has_arrived() && !numbers(out, "committed").is_empty()).then_some(())
        });
        assert_eq!(worker.end(Signal::TERM), Some(0));
    }

    for stage in ["committed", "flushed"] {
        let all: Vec<u64> = runs.iter().flat_map(|out| numbers(out, stage)).collect();
        assert!(
            all.len() >= 2 && all.iter().copied().eq(0..all.len() as u64),
            "{stage}: {all:?}"
        );
    }
}

#[test]
fn a_mock_fails_only_in_the_part_that_its_mode_names() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (_worker, url) = start(&broker, &dir.path().join("out"));
    for class in ["MockSource", "MockSink"] {
        for (mode, connector, task) in [
            ("connector-failure", "FAILED", "RUNNING"),
            ("task-failure", "RUNNING", "FAILED"),
        ] {
            let mut config = json!({"connector.class": class, "mock_mode": mode, "delay_ms": 100, "errors.restart.enable": false});
            if class == "MockSink" {
                config["topics"] = json!("t");
            }

            let name = format!("{class}-{mode}");
            create(&url, &name, &config);

            eventually(&name, || {
                let (_, status) = http(
                    &url,
                    "GET",
                    &format!("/connectors/{name}/status"),
                    &[],
                    None,
                )?;
                (status["connector"]["state"] == connector && status["tasks"][0]["state"] == task)
                    .then_some(())
            });
        }
    }
}
