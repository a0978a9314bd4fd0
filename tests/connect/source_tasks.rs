//! Tests of source task failure handling, with and without transactions.

use ottla::connect::{ConnectError, Written};
use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::Broker;
use crate::scripted::{Harness, Step, batch};

const EXACTLY_ONCE: [(&str, &str); 2] = [
    ("group.id", "g"),
    ("exactly.once.source.support", "enabled"),
];

fn enqueue_batches(harness: &Harness, batches: &[(&[&str], Option<i64>)]) {
    harness.script().steps.extend(
        batches
            .iter()
            .map(|(values, position)| Step::Batch(batch(values, *position))),
    );
}

#[test]
fn a_panicked_task_resumes_after_the_delivered_records() {
    let harness = Harness::new(&[("offset.flush.interval.ms", "600000")]);
    enqueue_batches(&harness, &[(&["a", "b"], Some(2))]);
    harness.script().steps.push_back(Step::Panic);
    harness.create(json!({"topic.creation.default.partitions": "3", "topic.creation.default.replication.factor": "1"}));
    harness.wait_until("it has restarted", |script| script.starts == 2);
    assert_eq!(harness.script().started_at, Some(2));
    assert!(
        harness
            .task("RUNNING")
            .to_string()
            .contains("has panicked, which is a bug in it: as the script says")
    );
    assert!(
        harness
            .broker
            .tool(&["topics", "--describe", "--topic", "out"])
            .contains("PartitionCount: 3")
    );
    assert_eq!(
        harness.ask("GET", "/topics", None),
        json!({"c": {"topics": ["out"]}})
    );
}

#[test]
fn only_the_initial_source_offset_is_stored_immediately() {
    let harness = Harness::new(&[("offset.flush.interval.ms", "600000")]);
    enqueue_batches(
        &harness,
        &[
            (&["definition"], None),
            (&[], Some(1)),
            (&[], Some(2)),
            (&["a"], Some(3)),
            (&[], Some(4)),
            (&["b"], Some(5)),
        ],
    );
    harness.create(json!({}));
    assert_eq!(harness.broker.consume("out", 3), ["definition", "a", "b"]);
    assert_eq!(harness.offset(), json!({"position": 1}));
}

#[test]
fn no_offset_is_stored_past_a_record_that_the_broker_refuses() {
    let harness = Harness::new(&[]);
    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "out",
        "--config",
        "max.message.bytes=500",
    ]);
    let large = "x".repeat(1000);
    enqueue_batches(
        &harness,
        &[(&["a"], Some(1)), (&[&large], Some(2)), (&["b"], Some(3))],
    );
    harness.create(json!({}));
    assert!(harness.trace().ends_with(
        "it does not restart by itself, because each try would write the same records again"
    ));
    assert_eq!(harness.offset(), json!({"position": 1}));

    harness.script().places.clear();
    enqueue_batches(&harness, &[(&[&large, "c"], Some(4))]);
    harness.create(json!({"errors.tolerance": "all"}));
    harness.wait_until("it is skipped", |script| script.committed == Some(4));
    assert!(matches!(
        harness.script().places[..],
        [.., None, Some(Written { partition: 0, .. })]
    ));
}

#[test]
fn error_tolerance_does_not_skip_records_on_config_errors() {
    let harness = Harness::new(&[("errors.restart.enable", "false")]);
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.create(json!({
        "errors.tolerance": "all", "transforms": "r", "transforms.r.type": "RegexRouter", "transforms.r.regex": "out",
        "transforms.r.replacement": "my topic",
    }));
    assert!(
        harness
            .trace()
            .contains("Topic name is invalid: 'my topic'")
    );
    assert!(harness.offset().is_null());

    let harness = Harness::new(&[("errors.restart.enable", "false")]);
    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "out",
        "--config",
        "segment.bytes=1048576",
        "--config",
        "max.message.bytes=4000000",
    ]);
    let half = "x".repeat(600_000);
    enqueue_batches(&harness, &[(&[&half, &half], Some(2))]);
    harness.create(json!({
        "errors.tolerance": "all", "producer.override.batch.size": "1500000", "producer.override.max.request.size": "4000000",
        "producer.override.linger.ms": "1000",
    }));
    assert!(harness.trace().contains("cannot write to out"));
    assert!(harness.offset().is_null());
}

#[test]
fn a_hung_task_is_abandoned() {
    let harness = Harness::new(&[("task.shutdown.graceful.timeout.ms", "100")]);
    harness.script().steps.push_back(Step::Hang);
    harness.create(json!({}));
    harness.wait_until("it hangs", |script| script.steps.is_empty());
    harness.ask("POST", "/tasks/0/restart", None);
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.wait_until("a new task works", |script| script.committed == Some(1));
}

#[test]
fn a_transaction_ends_only_where_offsets_cover_its_records() {
    let harness = Harness::new(&EXACTLY_ONCE);
    enqueue_batches(
        &harness,
        &[
            (&["a"], None),
            (&["b"], Some(2)),
            (&["lost"], None),
            (&[], None),
        ],
    );

    harness.script().steps.push_back(Step::Panic);
    enqueue_batches(&harness, &[(&["c"], Some(3))]);
    harness.create(json!({}));
    harness.wait_until("the second task commits", |script| {
        script.committed == Some(3)
    });
    assert_eq!(harness.broker.consume("out", 3), ["a", "b", "c"]);
    assert_eq!(
        harness.broker.consume("offsets", 2),
        [r#"{"position":2}"#, r#"{"position":3}"#]
    );

    let script = harness.script();
    assert_eq!((script.started_at, script.places.len()), (Some(2), 3));
}

#[test]
fn a_transaction_with_a_bad_record_is_not_tried_again() {
    let harness = Harness::new(&[
        EXACTLY_ONCE[0],
        EXACTLY_ONCE[1],
        ("offset.flush.timeout.ms", "600000"),
    ]);

    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "out",
        "--config",
        "max.message.bytes=500",
    ]);

    enqueue_batches(&harness, &[(&[&"x".repeat(1000)], Some(1))]);
    harness.create(json!({}));
    let trace = harness.trace();
    assert!(
        trace.contains("raise the topic's max.message.bytes")
            && trace.contains("it does not restart by itself"),
        "{trace}"
    );
}

#[test]
fn a_connector_ends_its_transactions_and_may_have_its_own_topic_of_offsets() {
    let harness = Harness::new(&EXACTLY_ONCE);
    let mut last = batch(&["b"], Some(2));
    last.ends_transaction = true;
    harness.script().steps.extend([
        Step::Batch(batch(&["a"], Some(1))),
        Step::Batch(last),
        Step::Batch(batch(&["open"], Some(3))),
    ]);
    harness.create(json!({"transaction.boundary": "connector", "offsets.storage.topic": "own"}));
    harness.wait_until("all is polled", |script| {
        script.steps.is_empty() && script.committed == Some(2)
    });
    harness.ask("PUT", "/stop", None);
    eventually("the task is gone", || {
        (harness.ask("GET", "/status", None)["tasks"] == json!([])).then_some(())
    });
    assert_eq!(harness.offset(), json!({"position": 2}));
    assert_eq!(
        [
            harness.broker.consume("own", 1),
            harness.broker.consume("offsets", 1)
        ],
        [[r#"{"position":2}"#]; 2]
    );

    harness.ask("DELETE", "/offsets", None);
    assert!(harness.offset().is_null());
}

#[test]
fn a_failing_tasks_offsets_are_copied_to_the_worker_offsets_topic() {
    for support in ["enabled", "disabled"] {
        let harness = Harness::new(&[
            ("group.id", "g"),
            ("exactly.once.source.support", support),
            ("offset.flush.interval.ms", "600000"),
        ]);
        enqueue_batches(&harness, &[(&["a"], Some(1))]);
        harness.script().steps.push_back(Step::Panic);
        harness.create(json!({"transaction.boundary": "interval", "offsets.storage.topic": "own"}));
        harness.wait_until("it has restarted", |script| script.starts == 2);
        assert_eq!(
            harness.broker.consume("offsets", 1),
            [r#"{"position":1}"#],
            "{support}"
        );
    }
}

#[test]
fn another_address_of_the_same_cluster_writes_no_offset_outside_a_transaction() {
    let harness = Harness::new(&EXACTLY_ONCE);
    enqueue_batches(&harness, &[(&["a"], Some(1)), (&["b"], Some(2))]);
    harness.create(json!({"producer.override.bootstrap.servers": harness.broker.address.replace("127.0.0.1", "localhost")}));
    harness.wait_until("the last commit", |script| script.committed == Some(2));
    assert_eq!(
        harness.broker.consume("offsets", 2),
        [r#"{"position":1}"#, r#"{"position":2}"#]
    );
}

#[test]
fn a_fenced_task_that_is_still_the_owner_continues_without_duplicates() {
    let harness = Harness::new(&EXACTLY_ONCE);
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.create(
        json!({"transaction.boundary": "interval", "transaction.boundary.interval.ms": "10"}),
    );
    harness.wait_until("the first commit", |script| script.committed == Some(1));
    harness.broker.tool(&[
        "transactions",
        "forceTerminateTransaction",
        "--transactionalId",
        "g-c-0",
    ]);
    enqueue_batches(&harness, &[(&["fenced"], Some(2))]);
    harness.wait_until("it has restarted", |script| script.starts == 2);
    assert_eq!(harness.script().started_at, Some(1));
    enqueue_batches(&harness, &[(&["b"], Some(2))]);
    assert_eq!(harness.broker.consume("out", 2), ["a", "b"]);
}

#[test]
fn an_expired_transactional_id_is_no_failure_but_fencing_is() {
    let broker = Broker::start_with(&[
        "transactional.id.expiration.ms=2000",
        "transaction.remove.expired.transaction.cleanup.interval.ms=100",
    ]);
    let harness = Harness::with_broker(broker, &EXACTLY_ONCE);
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.create(json!({"errors.restart.enable": "false"}));
    harness.wait_until("the first commit", |script| script.committed == Some(1));
    eventually("the transactional id expires", || {
        let listed = harness.broker.tool(&["transactions", "list"]);
        (!listed.contains("g-c-0")).then_some(())
    });

    // The second batch stands for the source reading the record again.
    enqueue_batches(&harness, &[(&["b"], Some(2)), (&["b"], Some(2))]);
    harness.wait_until("the second commit", |script| script.committed == Some(2));
    assert_eq!(harness.script().started_at, Some(1));
    enqueue_batches(&harness, &[(&["c"], Some(3))]);
    assert_eq!(harness.broker.consume("out", 3), ["a", "b", "c"]);

    // With restarts off, a fenced task stays failed.
    let harness = Harness::new(&EXACTLY_ONCE);
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.create(json!({"errors.restart.enable": "false"}));
    harness.wait_until("the first commit", |script| script.committed == Some(1));
    harness.broker.tool(&[
        "transactions",
        "forceTerminateTransaction",
        "--transactionalId",
        "g-c-0",
    ]);
    enqueue_batches(&harness, &[(&["fenced"], Some(2))]);
    harness.task("FAILED");
    assert_eq!(harness.script().starts, 1);
}

#[test]
fn polls_are_retried_regardless_of_the_retry_timeout() {
    let harness = Harness::new(&[]);
    harness
        .script()
        .steps
        .extend([(); 3].map(|()| Step::Fail(ConnectError::retriable("away"))));
    enqueue_batches(&harness, &[(&["a"], Some(1))]);
    harness.create(json!({"errors.retry.timeout": "0", "errors.retry.delay.max.ms": "10"}));
    harness.wait_until("it goes on", |script| script.committed == Some(1));
    assert_eq!(harness.script().starts, 1);
}

#[test]
fn tasks_restart_with_their_connector_if_a_secret_has_changed() {
    for mode in [&[][..], &[("group.id", "g")]] {
        let harness = Harness::new(
            &[
                &[
                    ("config.providers", "d"),
                    ("config.providers.d.class", "DirectoryConfigProvider"),
                ],
                mode,
            ]
            .concat(),
        );
        let keep = |name: &str, text: &str| {
            std::fs::write(harness.dir.path().join(name), text).expect("written")
        };
        let reference = |name: &str| format!("${{d:{}:{name}}}", harness.dir.path().display());
        keep("pin", "first");
        keep("restarts", "false");
        let config =
            json!({"pin": reference("pin"), "errors.restart.enable": reference("restarts")});
        harness.create(config.clone());
        harness.task("RUNNING");
        keep("pin", "second");
        harness.ask("POST", "/restart", None);
        harness.wait_until("the task has restarted", |script| script.starts == 2);
        keep("pin", "third");
        harness.create(config.clone());
        harness.wait_until("it has restarted again", |script| script.starts == 3);

        harness.create(config);
        harness
            .script()
            .steps
            .push_back(Step::Fail(ConnectError::failed("down")));
        assert!(
            harness.trace().ends_with("down"),
            "a reference can turn restarts off"
        );
        assert_eq!(harness.script().starts, 3);
    }
}

#[test]
fn transactional_offsets_stay_in_one_partition_with_any_partitioner() {
    let harness = Harness::new(&EXACTLY_ONCE);
    enqueue_batches(&harness, &[(&[], Some(1)), (&[], Some(2)), (&[], Some(3))]);
    harness.create(json!({"producer.override.partitioner.class": "org.apache.kafka.clients.producer.RoundRobinPartitioner"}));
    harness.wait_until("the last commit", |script| script.committed == Some(3));
    let ends = harness.broker.tool(&["get-offsets", "--topic", "offsets"]);
    assert_eq!(
        ends.lines().filter(|line| line.ends_with(":0")).count(),
        1,
        "{ends}"
    );
}
