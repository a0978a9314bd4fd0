//! Tests of sink task failure handling.

use std::sync::{Arc, OnceLock};

use ottla::connect::{ConnectError, PutProgress, Rejection};
use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, lines_of, wait_for_lines};
use crate::scripted::{Harness, PutHandler};

fn fail_batch_handler() -> PutHandler {
    Box::new(|values| {
        if values.iter().any(|value| value.starts_with("bad")) {
            Err(ConnectError::data("no room"))
        } else {
            Ok(Vec::new())
        }
    })
}

fn reject_record_handler() -> PutHandler {
    Box::new(|values| {
        let bad = values
            .iter()
            .enumerate()
            .filter(|(_, value)| value.starts_with("bad"));
        Ok(bad
            .map(|(index, _)| Rejection {
                index,
                error: ConnectError::data("no room"),
            })
            .collect())
    })
}

fn wait_for_commit(stage: &Harness, offset: i64) {
    eventually("the commit", || {
        (stage.offset()["kafka_offset"] == offset).then_some(())
    });
}

#[test]
fn only_the_bad_records_of_a_batch_become_dead_letters() {
    let stage = Harness::new(&[]);
    stage.script().judge = Some(fail_batch_handler());
    stage.broker.produce(
        "in",
        &[
            r#""a""#,
            r#""bad 1""#,
            r#""b""#,
            "{no json",
            r#""c""#,
            r#""bad 2""#,
        ],
    );
    stage.create(json!({
        "topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.context.headers.enable": "true",
    }));
    wait_for_commit(&stage, 6);
    assert_eq!(stage.script().written, ["a", "b", "c"]);
    let read = [
        "console-consumer",
        "--topic",
        "dead",
        "--from-beginning",
        "--max-messages",
        "3",
        "--formatter-property",
        "print.headers=true",
    ];
    let letters = stage.broker.tool(&read).replace("__connect.errors.", "");
    let origins: Vec<&str> = letters
        .lines()
        .filter_map(|line| line.split_once(",class.name:"))
        .map(|(origin, _)| origin)
        .collect();
    let origin = |offset, stage| {
        format!("topic:in,partition:0,offset:{offset},connector.name:c,task.id:0,stage:{stage}")
    };
    assert_eq!(
        origins,
        [
            origin(1, "TASK_PUT"),
            origin(3, "VALUE_CONVERTER"),
            origin(5, "TASK_PUT")
        ]
    );
    assert!(
        letters.contains("exception.message:no room") && letters.contains("\t{no json\n"),
        "{letters}"
    );
    assert!(stage.task("RUNNING").to_string().contains("skipped"));
}

#[test]
fn nothing_is_committed_past_a_dead_letter_that_cannot_be_written() {
    let stage = Harness::new(&[]);
    stage.script().judge = Some(reject_record_handler());
    stage.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "dead",
        "--config",
        "max.message.bytes=10",
    ]);
    stage.broker.produce("in", &["bad", "a"]);
    stage.create(
        json!({"topics": "in", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.restart.enable": "false"}),
    );
    assert!(
        stage
            .trace()
            .contains("cannot write a bad record to the dead letter queue dead")
    );
    assert!(stage.offset().is_null());
}

#[test]
fn restarts_after_a_dlq_failure_do_not_keep_duplicating_records() {
    for bad in [r#""bad""#, "{no json"] {
        let stage = Harness::new(&[]);
        stage.script().judge = Some(reject_record_handler());
        // A compacted topic rejects a dead-letter record without a key. A size limit would be racy:
        // if lifted between a record and its smaller substitute, it would admit the substitute.
        stage.broker.tool(&[
            "topics",
            "--create",
            "--topic",
            "dead",
            "--config",
            "cleanup.policy=compact",
        ]);
        stage.broker.produce("in", &[r#""a""#, bad, r#""b""#]);
        stage.create(json!({
            "topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "dead",
        }));
        stage.wait_until("it has restarted", |script| script.starts > 3);
        assert_eq!(stage.script().written, ["a", "b", "a"]);
        stage.broker.tool(&[
            "configs",
            "--alter",
            "--topic",
            "dead",
            "--add-config",
            "cleanup.policy=delete",
        ]);
        wait_for_commit(&stage, 3);
        assert_eq!(stage.script().written, ["a", "b", "a", "b"]);
        assert_eq!(stage.broker.consume("dead", 1), [bad]);
    }
}

#[test]
fn restarts_after_a_bad_record_do_not_keep_duplicating_records() {
    for (judge, before, after) in [
        (fail_batch_handler(), "a", "a bad b"),
        (reject_record_handler(), "a b", "a b bad b"),
    ] {
        let stage = Harness::new(&[("offset.flush.interval.ms", "600000")]);
        stage.script().judge = Some(judge);
        stage.broker.produce("in", &["a", "bad", "b"]);
        stage.create(json!({"topics": "in"}));
        assert!(
            stage
                .trace()
                .contains("the record at offset 1 of in-0 fails at the stage TASK_PUT: no room")
        );
        stage.wait_until("it has restarted", |script| script.starts > 3);
        assert_eq!(stage.script().written.join(" "), before);
        stage.script().judge = None;
        wait_for_commit(&stage, 3);
        assert_eq!(stage.script().written.join(" "), after);
        assert!(
            stage.task("RUNNING").to_string().contains("no room"),
            "the status keeps the last error"
        );
    }
}

#[test]
fn a_task_that_fails_commits_its_earlier_puts_only_if_it_has_kept_them() {
    let stage = Harness::new(&[
        ("offset.flush.interval.ms", "600000"),
        ("errors.restart.enable", "false"),
    ]);
    stage.script().judge = Some(Box::new(|values| {
        if values[0] == "b" {
            Err(ConnectError::failed("down"))
        } else {
            Ok(Vec::new())
        }
    }));
    stage.broker.produce("in", &["a", "b"]);
    stage.create(json!({"topics": "in", "consumer.override.max.poll.records": "1"}));
    stage.trace();
    assert!(stage.offset().is_null());
    stage.script().keeps_earlier_puts = true;
    stage.ask("POST", "/tasks/0/restart", None);
    wait_for_commit(&stage, 1);
    assert_eq!(stage.script().written, ["a", "a"]);
}

#[test]
fn a_failed_put_is_committed_up_to_its_first_unwritten_record() {
    for error in [
        ConnectError::failed("down"),
        ConnectError::retriable("away"),
    ] {
        let (stage, mut error) = (Harness::new(&[]), Some(error));
        let rejections = [1, 3].map(|index| Rejection {
            index,
            error: ConnectError::data("no room"),
        });
        stage.script().progress = Some(PutProgress::new(
            vec![true, true, false, true],
            rejections.into(),
        ));
        stage.script().judge = Some(Box::new(move |_| error.take().map_or(Ok(Vec::new()), Err)));
        stage.broker.produce("in", &["a", "bad", "b", "c"]);
        stage.create(json!({"topics": "in", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}));
        wait_for_commit(&stage, 4);
        assert_eq!(stage.script().written, ["b", "c"]);
        assert_eq!(
            stage.broker.tool(&["get-offsets", "--topic", "dead"]),
            "dead:0:1\n"
        );
    }
}

#[test]
fn a_task_that_fails_at_once_does_not_skip_to_the_latest_offset() {
    let stage = Harness::new(&[]);
    let refused = Arc::new(OnceLock::new());
    let first = refused.clone();
    let once = move |values: &[String]| {
        if first.set(values[0].clone()).is_ok() {
            Err(ConnectError::failed("down"))
        } else {
            Ok(Vec::new())
        }
    };
    stage.script().judge = Some(Box::new(once));
    stage.broker.produce("in", &["old"]);
    stage.create(json!({"topics": "in", "consumer.override.auto.offset.reset": "latest"}));
    let mut number = 0;
    let refused = eventually("the task gets a record", || {
        number += 1;
        stage.broker.produce("in", &[&number.to_string()]);
        refused.get()
    });
    stage.wait_until("the record comes again", |script| {
        script.written.first() == Some(refused)
    });
}

#[test]
fn a_sink_that_began_at_the_latest_offset_misses_nothing_of_a_quiet_partition() {
    let stage = Harness::new(&[]);
    stage.broker.produce("in", &["old"]);
    stage.create(json!({"topics": "in", "consumer.override.auto.offset.reset": "latest"}));
    wait_for_commit(&stage, 1);
    stage.ask("PUT", "/stop", None);
    eventually("the task is gone", || {
        (stage.ask("GET", "/status", None)["tasks"] == json!([])).then_some(())
    });
    stage.broker.produce("in", &["new"]);
    stage.ask("PUT", "/resume", None);
    wait_for_commit(&stage, 2);
    assert_eq!(stage.script().written, ["new"]);
}

#[test]
fn idle_partition_offsets_are_recommitted() {
    let stage = Harness::new(&[]);
    let commits_of_quiet = || {
        let formatter = "org.apache.kafka.tools.consumer.OffsetsMessageFormatter";
        let read = [
            "console-consumer",
            "--topic",
            "__consumer_offsets",
            "--from-beginning",
            "--timeout-ms",
            "2000",
            "--formatter",
            formatter,
        ];
        stage
            .broker
            .tool(&read)
            .matches(r#""topic":"quiet""#)
            .count()
    };
    stage.broker.produce("in", &["a"]);
    stage.broker.produce("quiet", &["b"]);
    stage.create(json!({"topics": "in,quiet"}));
    stage.wait_until("both are durable", |script| script.durable == 2);
    // Restart, so that the new task has not committed this offset itself.
    stage.ask("POST", "/tasks/0/restart", None);
    eventually("a second commit", || {
        stage.broker.produce("in", &["c"]);
        (commits_of_quiet() > 1).then_some(())
    });
}

#[test]
fn a_task_stays_in_its_group_while_it_slowly_looks_for_bad_records() {
    let stage = Harness::new(&[
        ("consumer.heartbeat.interval.ms", "50"),
        ("consumer.max.poll.interval.ms", "2000"),
    ]);
    let mut judge = fail_batch_handler();
    stage.script().judge = Some(Box::new(move |values| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        judge(values)
    }));
    stage.broker.produce("in", &["good", "bad"].repeat(16));
    stage.create(json!({"topics": "in", "errors.tolerance": "all"}));
    wait_for_commit(&stage, 32);
    assert_eq!(stage.script().written.len(), 16);
}

#[test]
fn a_task_that_is_too_slow_for_its_group_takes_fewer_records_and_misses_none() {
    let stage = Harness::new(&[
        ("consumer.heartbeat.interval.ms", "50"),
        ("consumer.max.poll.interval.ms", "2000"),
    ]);
    // Block the task's thread, so that it loses its partitions as in a rebalance.
    stage.script().judge = Some(Box::new(|values| {
        values
            .iter()
            .for_each(|_| std::thread::sleep(std::time::Duration::from_millis(100)));
        Ok(Vec::new())
    }));
    let values: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    stage
        .broker
        .produce("in", &values.iter().map(String::as_str).collect::<Vec<_>>());
    stage.create(json!({"topics": "in", "consumer.override.max.poll.records": "30"}));
    wait_for_commit(&stage, 40);
    let written = stage.script().written.clone();
    assert!(
        values.iter().all(|value| written.contains(value)),
        "{written:?}"
    );
}

#[test]
fn a_task_stays_in_its_group_while_it_retries() {
    let stage = Harness::new(&[("consumer.heartbeat.interval.ms", "50")]);
    stage.script().judge = Some(Box::new(|values| {
        if values[0] == "c" {
            Err(ConnectError::retriable("away"))
        } else {
            Ok(Vec::new())
        }
    }));
    stage.broker.produce("in", &["a", "b", "c"]);
    stage.create(json!({
        "topics": "in", "errors.retry.delay.max.ms": "50", "consumer.override.max.poll.records": "2",
    }));
    eventually("a warning", || {
        stage
            .task("RUNNING")
            .to_string()
            .contains("away; it tries again")
            .then_some(())
    });
    // A second member triggers a rebalance, which requires the waiting task to keep polling.
    stage.broker.produce("other", &["x"]);
    assert_eq!(
        stage.broker.tool(&[
            "console-consumer",
            "--group",
            "connect-c",
            "--topic",
            "other",
            "--from-beginning",
            "--max-messages",
            "1"
        ]),
        "x\n"
    );
    assert_eq!(stage.offset()["kafka_offset"], 2);
    stage.script().judge = None;
    wait_for_commit(&stage, 3);
    let script = stage.script();
    assert_eq!(
        (script.written.join(" ").as_str(), script.starts),
        ("a b c", 1)
    );
}

#[test]
fn pausing_commits_and_a_stopped_sinks_offsets_can_be_altered() {
    let stage = Harness::new(&[("offset.flush.interval.ms", "600000")]);
    stage.broker.produce("in", &["a", "b"]);
    stage.create(json!({"topics": "in"}));
    stage.wait_until("both are put", |script| script.written.len() == 2);
    assert!(stage.offset().is_null());
    stage.ask("PUT", "/pause", None);
    stage.task("PAUSED");
    assert_eq!(
        (stage.offset(), stage.script().durable),
        (json!({"kafka_offset": 2}), 2)
    );
    stage.broker.produce("in", &["c"]);
    stage.ask("PUT", "/stop", None);
    eventually("the task is gone", || {
        (stage.ask("GET", "/status", None)["tasks"] == json!([])).then_some(())
    });
    let offsets = json!({"offsets": [{"partition": {"kafka_topic": "in", "kafka_partition": "0"}, "offset": {"kafka_offset": 1}}]});
    stage.ask("PATCH", "/offsets", Some(&offsets));
    stage.ask("PUT", "/resume", None);
    stage.wait_until("it reads again", |script| script.written.len() >= 4);
    assert_eq!(stage.script().written, ["a", "b", "b", "c"]);
}

#[test]
fn a_secret_appears_in_neither_a_trace_nor_a_tasks_config() {
    let stage = Harness::new(&[
        ("config.providers", "d"),
        ("config.providers.d.class", "DirectoryConfigProvider"),
    ]);
    std::fs::write(stage.dir.path().join("pin"), "hunter2").expect("written");
    let reference = format!("${{d:{}:pin}}", stage.dir.path().display());
    stage.script().judge = Some(Box::new(|_| Err(ConnectError::failed("hunter2 is wrong"))));
    stage.broker.produce("in", &["a"]);
    stage.create(json!({"topics": "in", "pin": reference, "errors.restart.enable": "false"}));
    assert_eq!(
        stage.trace(),
        format!("org.apache.kafka.connect.errors.ConnectException: {reference} is wrong")
    );
    let config = &stage.ask("GET", "/tasks", None)[0]["config"];
    assert_eq!(
        (&config["pin"], &config["task.class"]),
        (&json!(reference), &json!("test.SinkTask"))
    );
}

#[test]
fn a_task_with_rejected_credentials_restarts_when_its_secret_changes() {
    let stage = Harness::new(&[
        ("config.providers", "d"),
        ("config.providers.d.class", "DirectoryConfigProvider"),
    ]);
    std::fs::write(stage.dir.path().join("pin"), "old").expect("written");
    stage.script().judge = Some(Box::new(|_| {
        Err(ConnectError::failed("denied").permanent().context("login"))
    }));
    stage.broker.produce("in", &["a"]);
    stage.create(
        json!({"topics": "in", "pin": format!("${{d:{}:pin}}", stage.dir.path().display())}),
    );
    assert!(stage.trace().contains("it does not restart by itself"));
    stage.broker.produce("in", &["b"]);
    assert_eq!(stage.script().starts, 1);
    stage.script().judge = None;
    std::fs::write(stage.dir.path().join("pin"), "new").expect("written");
    wait_for_commit(&stage, 2);
}

#[test]
fn records_are_redelivered_after_a_failed_commit() {
    let stage = Harness::new(&[("errors.restart.enable", "false")]);
    stage.script().failing_commits = 2;
    stage.broker.produce("in", &["a", "b"]);
    stage.create(
        json!({"topics": "in", "errors.retry.timeout": "-1", "errors.retry.delay.max.ms": "10"}),
    );
    wait_for_commit(&stage, 2);
    stage.script().failing_commits = 1;
    stage.broker.produce("in", &["c"]);
    wait_for_commit(&stage, 3);
    assert_eq!(stage.script().written, ["a", "b", "c"]);
}

#[test]
fn a_task_that_retries_can_be_paused_and_skips_nothing() {
    let stage = Harness::new(&[("errors.restart.enable", "false")]);
    stage.script().judge = Some(Box::new(|_| Err(ConnectError::retriable("away"))));
    stage.broker.produce("in", &["a", "b"]);
    stage.create(json!({"topics": "in", "errors.tolerance": "all"}));
    eventually("a warning", || {
        stage
            .task("RUNNING")
            .to_string()
            .contains("away; it tries again")
            .then_some(())
    });
    stage.ask("PUT", "/pause", None);
    stage.task("PAUSED");
    assert!(stage.offset().is_null());
    stage.script().judge = None;
    stage.ask("PUT", "/resume", None);
    wait_for_commit(&stage, 2);
    assert_eq!(stage.script().written, ["a", "b"]);
}

#[test]
fn a_record_that_fails_the_task_right_after_a_commit_gets_its_dead_letter() {
    let stage = Harness::new(&[]);
    stage.script().judge = Some(reject_record_handler());
    // A compacted topic rejects a dead-letter record without a key, and no substitute is sent.
    stage.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "dead",
        "--config",
        "cleanup.policy=compact",
    ]);
    stage.broker.produce("in", &["a"]);
    stage.create(json!({"topics": "in", "errors.deadletterqueue.topic.name": "dead"}));
    wait_for_commit(&stage, 1);
    stage.broker.produce("in", &["bad"]);
    assert!(
        stage
            .trace()
            .contains("cannot write a bad record to the dead letter queue dead")
    );
    stage.broker.tool(&[
        "configs",
        "--alter",
        "--topic",
        "dead",
        "--add-config",
        "cleanup.policy=delete",
    ]);
    assert_eq!(stage.broker.consume("dead", 1), ["bad"]);
}

#[test]
fn a_task_that_refuses_every_record_loses_none_without_a_dead_letter_queue() {
    let stage = Harness::new(&[]);
    stage.script().judge = Some(reject_record_handler());
    stage.broker.produce("in", &["bad 1", "bad 2"]);
    stage.broker.produce("other", &["a"]);
    stage.create(json!({"topics": "in,other", "errors.tolerance": "all"}));
    let offsets = || {
        let all = stage.ask("GET", "/offsets", None);
        [0, 1].map(|index| all["offsets"][index]["offset"]["kafka_offset"].as_i64())
    };
    assert_eq!(
        eventually("both commits", || Some(offsets())
            .filter(|offsets| offsets[1].is_some())),
        [Some(0), Some(1)]
    );
    stage.script().judge = Some(Box::new(|values| {
        reject_record_handler()(values).map(|all| all.into_iter().take(1).collect())
    }));
    stage.ask("POST", "/tasks/0/restart", None);
    eventually("a record that is taken ends the wait", || {
        (offsets()[0] == Some(2)).then_some(())
    });
    assert_eq!(stage.script().written, ["a", "bad 2"]);
}

#[test]
fn a_tombstone_does_not_prove_that_the_value_config_works() {
    let stage = Harness::new(&[]);
    stage.script().judge = Some(reject_record_handler());
    stage.broker.produce("in", &[r#""bad""#, "null"]);
    stage.create(json!({"topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all"}));
    eventually("the tombstone is put", || {
        (stage.script().written.len() == 1).then_some(())
    });
    stage.ask("PUT", "/pause", None);
    stage.task("PAUSED");
    assert_eq!(stage.offset()["kafka_offset"], 0);
}

#[test]
fn the_backlog_of_a_pause_is_processed_with_the_updated_config() {
    let broker = Broker::start();
    let worker = Worker::distributed(&broker, &[]);
    broker.produce("in", &["a"]);
    worker.put(
        "s",
        &json!({"connector.class": "FileStreamSink", "topics": "in", "file": "old"}),
    );
    wait_for_lines(&worker.path("old"), 1);
    worker.ask("PUT", "/connectors/s/pause", None);
    worker.wait_for_state("s", "PAUSED", 1);
    broker.produce("in", &["b"]);
    worker.ask(
        "PATCH",
        "/connectors/s/config",
        Some(&json!({"file": "new"})),
    );
    worker.ask("PUT", "/connectors/s/resume", None);
    eventually("it arrives", || {
        (lines_of(&worker.path("old")).len() + lines_of(&worker.path("new")).len() > 1)
            .then_some(())
    });
    assert_eq!(
        [lines_of(&worker.path("old")), lines_of(&worker.path("new"))],
        [["a"], ["b"]]
    );
}
