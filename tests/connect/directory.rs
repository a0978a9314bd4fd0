//! Tests of the directory sink.

use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, lines_of};

fn config(root: &Path, more: Value) -> Value {
    let mut config = json!({
        "connector.class": "DirectorySink",
        "topics": "t",
        "directory": root,
        "format.class": "io.confluent.connect.s3.format.json.JsonFormat",
        "flush.size": "2",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    });
    config
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    config
}

/// Returns each file below a folder with its lines, as `NAME: LINE LINE`.
fn files(folder: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        match entry.path().is_dir() {
            true => found.extend(
                files(&entry.path())
                    .into_iter()
                    .map(|below| format!("{name}/{below}")),
            ),
            false => found.push(format!("{name}: {}", lines_of(&entry.path()).join(" "))),
        }
    }
    found.sort();
    found
}

fn wait_for_files(root: &Path, expected: &[&str]) {
    eventually(format!("the files are {expected:?}"), || {
        (files(root) == expected).then_some(())
    });
}

#[test]
fn a_worker_that_is_killed_with_an_open_file_loses_and_repeats_nothing() {
    let broker = Broker::start();
    let root = tempfile::tempdir().unwrap();
    let mut worker = Worker::standalone(
        &broker,
        &[
            "consumer.session.timeout.ms=1000",
            "consumer.heartbeat.interval.ms=100",
        ],
    );

    let config = config(root.path(), json!({}));
    broker.produce("t", &["1", "2", "3"]);
    worker.put("files", &config);
    let first = "topics/t/partition=0/t+0+0000000000.json: 1 2";
    wait_for_files(root.path(), &[first]);
    eventually("the cut is committed", || {
        (worker.get("/connectors/files/offsets")["offsets"][0]["offset"]["kafka_offset"] == 2)
            .then_some(())
    });
    worker.restart(Signal::KILL);
    broker.produce("t", &["4"]);
    worker.put("files", &config);
    wait_for_files(
        root.path(),
        &[first, "topics/t/partition=0/t+0+0000000002.json: 3 4"],
    );
}

#[test]
fn a_missing_directory_or_bad_record_fails_the_task_and_paths_cannot_escape() {
    let broker = Broker::start();
    let outside = tempfile::tempdir().unwrap();
    let worker = Worker::standalone(&broker, &["errors.restart.delay.max.ms=100"]);
    let root = outside.path().join("root");
    let by_field = json!({"partitioner.class": "FieldPartitioner", "partition.field.name": "f", "topics.dir": ""});
    let mut config = config(&root, by_field);
    broker.produce("t", &[r#"{"f":"/../../../x"}"#, "{}", r#"{"f":".."}"#]);

    let fails_with = |words: &str| {
        worker.wait_for_status("files", |status| {
            status["tasks"][0]["trace"].to_string().contains(words)
        })
    };
    worker.put("files", &config);
    fails_with("No such file or directory");
    std::fs::create_dir(&root).unwrap();
    fails_with("the record's value has no field f");
    config["errors.tolerance"] = json!("all");
    worker.put("files", &config);
    wait_for_files(
        outside.path(),
        &[
            r#"root/t/f=%2F..%2F..%2F..%2Fx/t+0+0000000000.json: {"f":"/../../../x"}"#,
            r#"root/t/f=../t+0+0000000002.json: {"f":".."}"#,
        ],
    );
}
