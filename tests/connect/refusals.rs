//! Tests of sources whose records the brokers reject for only one of their topics.

use std::io::Write;

use ottla::connect::{ConnectError, Data, Record};
use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, metric};
use crate::scripted::{Harness, Step, batch};

#[test]
fn a_source_retains_rejected_records_without_duplicating_others() {
    let harness = Harness::new(&[]);
    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "narrow",
        "--partitions",
        "1",
    ]);

    let mut mixed = batch(&["b"], Some(2));
    for value in ["x", "y", "z"] {
        let mut record = Record::new("narrow", Data::default(), Data::schemaless(value));
        record.partition = Some(1);
        mixed.records.push(record);
    }

    harness
        .script()
        .steps
        .extend([batch(&["a"], Some(1)), mixed, batch(&["c"], Some(3))].map(Step::Batch));
    harness.create(json!({"producer.override.max.block.ms": "500"}));
    eventually("it says why", || {
        harness
            .trace()
            .contains("cannot write to narrow")
            .then_some(())
    });

    let of_task = |name: &str| {
        metric(
            &harness.url,
            &format!(r#"{name}{{connector="c",task="0"}}"#),
        )
    };
    eventually("it has tried again", || {
        of_task("task_failures_total").filter(|failures| *failures >= 3.0)
    });
    assert_eq!(
        (
            harness.offset(),
            of_task("source_task_source_record_active_count")
        ),
        (json!({"position": 1}), Some(4.0))
    );

    harness.ask("PUT", "/pause", None);
    harness.task("PAUSED");

    harness.broker.tool(&[
        "topics",
        "--alter",
        "--topic",
        "narrow",
        "--partitions",
        "2",
    ]);

    harness.ask("PUT", "/resume", None);
    harness.wait_until("it goes on", |script| script.committed == Some(3));
    assert_eq!(
        [
            harness.broker.consume("out", 3),
            harness.broker.consume("narrow", 3)
        ],
        [["a", "b", "c"], ["x", "y", "z"]]
    );
    assert_eq!(
        (
            of_task("source_task_source_record_active_count"),
            of_task("source_task_source_record_write_total")
        ),
        (Some(0.0), Some(6.0))
    );

    let script = harness.script();
    assert_eq!(
        (script.starts, script.places.iter().flatten().count()),
        (1, 6)
    );
}

#[test]
fn good_records_in_a_rejected_batch_arrive_without_a_restart() {
    for restarts in ["true", "false"] {
        let harness = Harness::new(&[("errors.restart.enable", restarts)]);
        harness.broker.tool(&[
            "topics",
            "--create",
            "--topic",
            "out",
            "--config",
            "cleanup.policy=compact",
        ]);

        let mut mixed = batch(&["a", "no key", "b"], Some(3));
        for place in [0, 2] {
            mixed.records[place].key = Data::schemaless(place.to_string());
        }

        harness.script().steps.push_back(Step::Batch(mixed));
        harness.create(json!({"errors.tolerance": "all", "producer.override.linger.ms": "200"}));
        harness.wait_until("it is through", |script| script.committed == Some(3));
        assert_eq!(harness.broker.consume("out", 2), ["a", "b"]);
        assert_eq!(harness.script().starts, 1);
    }
}

#[test]
fn a_failed_source_resumes_after_the_last_tolerated_record() {
    let harness = Harness::new(&[("offset.flush.timeout.ms", "60000")]);
    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "out",
        "--config",
        "cleanup.policy=compact",
    ]);

    let mut mixed = batch(&["a", "no key", "b"], Some(3));
    for place in [0, 2] {
        mixed.records[place].key = Data::schemaless(place.to_string());
    }

    harness
        .script()
        .steps
        .extend([Step::Batch(mixed), Step::Fail(ConnectError::failed("down"))]);
    harness.create(json!({"errors.tolerance": "all", "producer.override.linger.ms": "200"}));
    harness.wait_until("it has restarted", |script| script.starts == 2);
    assert_eq!(harness.script().started_at, Some(3));
    assert_eq!(harness.broker.consume("out", 2), ["a", "b"]);
}

#[test]
fn a_mirror_holds_back_only_the_partitions_that_are_denied() {
    let a = Broker::start();
    let b = Broker::start_with(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let acl =
        |words: &[&str]| b.tool(&[&["acls", "--topic", "A.denied", "--force"], words].concat());
    acl(&[
        "--add",
        "--allow-principal",
        "User:ANONYMOUS",
        "--operation",
        "All",
    ]);

    acl(&[
        "--add",
        "--deny-principal",
        "User:ANONYMOUS",
        "--operation",
        "Write",
    ]);

    a.produce("good", &["1", "2"]);
    a.produce("denied", &["x", "y"]);
    let worker = Worker::standalone(&b, &["errors.restart.delay.max.ms=50"]);
    let mut config = json!({
        "connector.class": "MirrorSourceConnector", "source.cluster.alias": "A", "source.cluster.bootstrap.servers": a.address,
        "replication.factor": "1", "offset-syncs.topic.replication.factor": "1",
    });
    for role in ["key", "value", "header"] {
        config[format!("{role}.converter")] = json!("ByteArrayConverter");
    }

    worker.put("m", &config);
    let of_task = |name: &str| metric(&worker.url, &format!(r#"{name}{{connector="m",task="0"}}"#));
    eventually("it has tried again", || {
        of_task("task_error_retries_total").filter(|retries| *retries >= 3.0)
    });
    assert_eq!(of_task("source_task_held_partition_count"), Some(1.0));

    a.produce("good", &["3"]);
    assert_eq!(b.consume("A.good", 3), ["1", "2", "3"]);

    // The restarted task resumes from the stored offsets.
    worker.ask("POST", "/connectors/m/tasks/0/restart", None);
    a.produce("good", &["4"]);
    a.produce("denied", &["z"]);
    assert_eq!(b.consume("A.good", 4), ["1", "2", "3", "4"]);

    eventually("it holds again", || {
        of_task("source_task_held_partition_count").filter(|held| *held == 1.0)
    });
    acl(&[
        "--remove",
        "--deny-principal",
        "User:ANONYMOUS",
        "--operation",
        "Write",
    ]);

    eventually("all is copied", || {
        b.tool(&["consume", "A.denied"])
            .ends_with("x\ny\nz\n")
            .then_some(())
    });
    eventually("none is held", || {
        of_task("source_task_held_partition_count").filter(|held| *held == 0.0)
    });
}

#[test]
fn an_unauthorized_source_resumes_once_it_gets_an_acl() {
    let broker = Broker::start_with(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let allow = |words: &[&str]| {
        broker.tool(
            &[
                &["acls", "--add", "--allow-principal", "User:ANONYMOUS"],
                words,
            ]
            .concat(),
        )
    };

    broker.tool(&["topics", "--create", "--topic", "out"]);

    // Without Write permission on any topic, the producer cannot get a producer id.
    allow(&["--topic", "*", "--operation", "Read"]);
    allow(&["--cluster", "--operation", "Alter"]);
    eventually("the broker has the ACLs", || {
        broker
            .tool(&["acls", "--list", "--cluster"])
            .contains("ALTER")
            .then_some(())
    });

    let worker = Worker::standalone(&broker, &["errors.restart.delay.max.ms=50"]);
    std::fs::write(worker.path("in"), "a\nb\n").expect("a file");
    worker.put(
        "f",
        &json!({"connector.class": "FileStreamSource", "file": "in", "topic": "out"}),
    );
    assert!(
        worker
            .wait_for_failure("f")
            .contains("Cluster authorization failed")
    );

    allow(&["--topic", "*", "--operation", "Write"]);
    assert_eq!(broker.consume("out", 2), ["a", "b"]);
}

#[test]
fn a_low_volume_source_reports_records_blocked_on_a_deleted_topic() {
    let broker = Broker::start_with(&["auto.create.topics.enable=false"]);
    let worker = Worker::standalone(&broker, &["producer.request.timeout.ms=2000"]);
    broker.tool(&["topics", "--create", "--topic", "out"]);
    std::fs::write(worker.path("in"), "a\n").expect("a file");
    worker.put(
        "f",
        &json!({"connector.class": "FileStreamSource", "file": "in", "topic": "out"}),
    );
    eventually("the commit", || {
        (!worker.get("/connectors/f/offsets")["offsets"][0].is_null()).then_some(())
    });
    broker.tool(&["topics", "--delete", "--topic", "out"]);
    eventually("it is gone", || {
        broker
            .tool(&["topics", "--list"])
            .lines()
            .all(|topic| topic != "out")
            .then_some(())
    });

    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(worker.path("in"))
        .expect("the file");
    file.write_all(b"b\n").expect("written");
    worker.wait_for_status("f", |status| {
        status["tasks"][0]["last_error"]
            .to_string()
            .contains("have not acknowledged a record")
    });
    broker.tool(&["topics", "--create", "--topic", "out"]);
    assert_eq!(broker.consume("out", 1), ["b"]);
}
