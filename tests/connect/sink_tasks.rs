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

fn wait_for_commit(harness: &Harness, offset: i64) {
    eventually("the commit", || {
        (harness.offset()["kafka_offset"] == offset).then_some(())
    });
}

#[test]
fn only_the_bad_records_of_a_batch_become_dead_letters() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(fail_batch_handler());

    harness.broker.produce(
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

    harness.create(json!({
        "topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.context.headers.enable": "true",
    }));
    wait_for_commit(&harness, 6);
    assert_eq!(harness.script().written, ["a", "b", "c"]);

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

    let letters = harness.broker.tool(&read).replace("__connect.errors.", "");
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
    assert!(harness.task("RUNNING").to_string().contains("skipped"));
}

#[test]
fn nothing_is_committed_past_a_dead_letter_that_cannot_be_written() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(reject_record_handler());

    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "dead",
        "--config",
        "max.message.bytes=10",
    ]);

    harness.broker.produce("in", &["bad", "a"]);
    harness.create(
        json!({"topics": "in", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.restart.enable": "false"}),
    );
    assert!(
        harness
            .trace()
            .contains("cannot write a bad record to the dead letter queue dead")
    );
    assert!(harness.offset().is_null());
}

#[test]
fn restarts_after_a_dlq_failure_do_not_keep_duplicating_records() {
    for bad in [r#""bad""#, "{no json"] {
        let harness = Harness::new(&[]);
        harness.script().judge = Some(reject_record_handler());

        // A compacted topic rejects a dead-letter record without a key. A size limit would be racy:
        // if lifted between a record and its smaller substitute, it would admit the substitute.
        harness.broker.tool(&[
            "topics",
            "--create",
            "--topic",
            "dead",
            "--config",
            "cleanup.policy=compact",
        ]);

        harness.broker.produce("in", &[r#""a""#, bad, r#""b""#]);
        harness.create(json!({
            "topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "dead",
        }));
        harness.wait_until("it has restarted", |script| script.starts > 3);
        assert_eq!(harness.script().written, ["a", "b", "a"]);

        harness.broker.tool(&[
            "configs",
            "--alter",
            "--topic",
            "dead",
            "--add-config",
            "cleanup.policy=delete",
        ]);

        wait_for_commit(&harness, 3);
        assert_eq!(harness.script().written, ["a", "b", "a", "b"]);
        assert_eq!(harness.broker.consume("dead", 1), [bad]);
    }
}

#[test]
fn restarts_after_a_bad_record_do_not_keep_duplicating_records() {
    for (judge, before, after) in [
        (fail_batch_handler(), "a", "a bad b"),
        (reject_record_handler(), "a b", "a b bad b"),
    ] {
        let harness = Harness::new(&[("offset.flush.interval.ms", "600000")]);
        harness.script().judge = Some(judge);
        harness.broker.produce("in", &["a", "bad", "b"]);
        harness.create(json!({"topics": "in"}));
        assert!(
            harness
                .trace()
                .contains("the record at offset 1 of in-0 fails at the stage TASK_PUT: no room")
        );

        harness.wait_until("it has restarted", |script| script.starts > 3);
        assert_eq!(harness.script().written.join(" "), before);
        harness.script().judge = None;
        wait_for_commit(&harness, 3);
        assert_eq!(harness.script().written.join(" "), after);
        assert!(
            harness.task("RUNNING").to_string().contains("no room"),
            "the status keeps the last error"
        );
    }
}

#[test]
fn a_task_that_fails_commits_its_earlier_puts_only_if_it_has_kept_them() {
    let harness = Harness::new(&[
        ("offset.flush.interval.ms", "600000"),
        ("errors.restart.enable", "false"),
    ]);
    harness.script().judge = Some(Box::new(|values| {
        if values[0] == "b" {
            Err(ConnectError::failed("down"))
        } else {
            Ok(Vec::new())
        }
    }));
    harness.broker.produce("in", &["a", "b"]);
    harness.create(json!({"topics": "in", "consumer.override.max.poll.records": "1"}));
    harness.trace();
    assert!(harness.offset().is_null());
    harness.script().keeps_earlier_puts = true;
    harness.ask("POST", "/tasks/0/restart", None);
    wait_for_commit(&harness, 1);
    assert_eq!(harness.script().written, ["a", "a"]);
}

#[test]
fn a_failed_put_is_committed_up_to_its_first_unwritten_record() {
    for error in [
        ConnectError::failed("down"),
        ConnectError::retriable("away"),
    ] {
        let harness = Harness::new(&[]);
        let mut error = Some(error);
        let rejections = [1, 3].map(|index| Rejection {
            index,
            error: ConnectError::data("no room"),
        });
        harness.script().progress = Some(PutProgress::new(
            vec![true, true, false, true],
            rejections.into(),
        ));
        harness.script().judge = Some(Box::new(move |_| error.take().map_or(Ok(Vec::new()), Err)));
        harness.broker.produce("in", &["a", "bad", "b", "c"]);
        harness.create(json!({"topics": "in", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}));
        wait_for_commit(&harness, 4);
        assert_eq!(harness.script().written, ["b", "c"]);
        assert_eq!(
            harness.broker.tool(&["get-offsets", "--topic", "dead"]),
            "dead:0:1\n"
        );
    }
}

#[test]
fn a_task_that_fails_at_once_does_not_skip_to_the_latest_offset() {
    let harness = Harness::new(&[]);
    let refused = Arc::new(OnceLock::new());
    let first = refused.clone();
    let once = move |values: &[String]| {
        if first.set(values[0].clone()).is_ok() {
            Err(ConnectError::failed("down"))
        } else {
            Ok(Vec::new())
        }
    };
    harness.script().judge = Some(Box::new(once));
    harness.broker.produce("in", &["old"]);
    harness.create(json!({"topics": "in", "consumer.override.auto.offset.reset": "latest"}));

    let mut number = 0;
    let refused = eventually("the task gets a record", || {
        number += 1;
        harness.broker.produce("in", &[&number.to_string()]);
        refused.get()
    });
    harness.wait_until("the record comes again", |script| {
        script.written.first() == Some(refused)
    });
}

#[test]
fn a_sink_that_began_at_the_latest_offset_misses_nothing_of_a_quiet_partition() {
    let harness = Harness::new(&[]);
    harness.broker.produce("in", &["old"]);
    harness.create(json!({"topics": "in", "consumer.override.auto.offset.reset": "latest"}));
    wait_for_commit(&harness, 1);
    harness.ask("PUT", "/stop", None);
    eventually("the task is gone", || {
        (harness.ask("GET", "/status", None)["tasks"] == json!([])).then_some(())
    });
    harness.broker.produce("in", &["new"]);
    harness.ask("PUT", "/resume", None);
    wait_for_commit(&harness, 2);
    assert_eq!(harness.script().written, ["new"]);
}

#[test]
fn idle_partition_offsets_are_recommitted() {
    let harness = Harness::new(&[]);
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

        harness
            .broker
            .tool(&read)
            .matches(r#""topic":"quiet""#)
            .count()
    };

    harness.broker.produce("in", &["a"]);
    harness.broker.produce("quiet", &["b"]);
    harness.create(json!({"topics": "in,quiet"}));
    harness.wait_until("both are durable", |script| script.durable == 2);

    // Restart, so that the new task has not committed this offset itself.
    harness.ask("POST", "/tasks/0/restart", None);
    eventually("a second commit", || {
        harness.broker.produce("in", &["c"]);
        (commits_of_quiet() > 1).then_some(())
    });
}

#[test]
fn a_task_stays_in_its_group_while_it_slowly_looks_for_bad_records() {
    let harness = Harness::new(&[
        ("consumer.heartbeat.interval.ms", "50"),
        ("consumer.max.poll.interval.ms", "2000"),
    ]);
    let mut judge = fail_batch_handler();
    harness.script().judge = Some(Box::new(move |values| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        judge(values)
    }));
    harness.broker.produce("in", &["good", "bad"].repeat(16));
    harness.create(json!({"topics": "in", "errors.tolerance": "all"}));
    wait_for_commit(&harness, 32);
    assert_eq!(harness.script().written.len(), 16);
}

#[test]
fn a_task_that_is_too_slow_for_its_group_takes_fewer_records_and_misses_none() {
    let harness = Harness::new(&[
        ("consumer.heartbeat.interval.ms", "50"),
        ("consumer.max.poll.interval.ms", "2000"),
    ]);

    // Block the task's thread, so that it loses its partitions as in a rebalance.
    harness.script().judge = Some(Box::new(|values| {
        values
            .iter()
            .for_each(|_| std::thread::sleep(std::time::Duration::from_millis(100)));
        Ok(Vec::new())
    }));

    let values: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    harness
        .broker
        .produce("in", &values.iter().map(String::as_str).collect::<Vec<_>>());
    harness.create(json!({"topics": "in", "consumer.override.max.poll.records": "30"}));
    wait_for_commit(&harness, 40);

    let written = harness.script().written.clone();
    assert!(
        values.iter().all(|value| written.contains(value)),
        "{written:?}"
    );
}

#[test]
fn a_task_stays_in_its_group_while_it_retries() {
    let harness = Harness::new(&[("consumer.heartbeat.interval.ms", "50")]);
    harness.script().judge = Some(Box::new(|values| {
        if values[0] == "c" {
            Err(ConnectError::retriable("away"))
        } else {
            Ok(Vec::new())
        }
    }));

    harness.broker.produce("in", &["a", "b", "c"]);
    harness.create(json!({
        "topics": "in", "errors.retry.delay.max.ms": "50", "consumer.override.max.poll.records": "2",
    }));
    eventually("a warning", || {
        harness
            .task("RUNNING")
            .to_string()
            .contains("away; it tries again")
            .then_some(())
    });

    // A second member triggers a rebalance, which requires the waiting task to keep polling.
    harness.broker.produce("other", &["x"]);
    assert_eq!(
        harness.broker.tool(&[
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
    assert_eq!(harness.offset()["kafka_offset"], 2);

    harness.script().judge = None;
    wait_for_commit(&harness, 3);
    let script = harness.script();
    assert_eq!(
        (script.written.join(" ").as_str(), script.starts),
        ("a b c", 1)
    );
}

#[test]
fn pausing_commits_and_a_stopped_sinks_offsets_can_be_altered() {
    let harness = Harness::new(&[("offset.flush.interval.ms", "600000")]);
    harness.broker.produce("in", &["a", "b"]);
    harness.create(json!({"topics": "in"}));
    harness.wait_until("both are put", |script| script.written.len() == 2);
    assert!(harness.offset().is_null());

    harness.ask("PUT", "/pause", None);
    harness.task("PAUSED");
    assert_eq!(
        (harness.offset(), harness.script().durable),
        (json!({"kafka_offset": 2}), 2)
    );

    harness.broker.produce("in", &["c"]);
    harness.ask("PUT", "/stop", None);
    eventually("the task is gone", || {
        (harness.ask("GET", "/status", None)["tasks"] == json!([])).then_some(())
    });

    let offsets = json!({"offsets": [{"partition": {"kafka_topic": "in", "kafka_partition": "0"}, "offset": {"kafka_offset": 1}}]});
    harness.ask("PATCH", "/offsets", Some(&offsets));
    harness.ask("PUT", "/resume", None);
    harness.wait_until("it reads again", |script| script.written.len() >= 4);
    assert_eq!(harness.script().written, ["a", "b", "b", "c"]);
}

#[test]
fn a_secret_appears_in_neither_a_trace_nor_a_tasks_config() {
    let harness = Harness::new(&[
        ("config.providers", "d"),
        ("config.providers.d.class", "DirectoryConfigProvider"),
    ]);
    std::fs::write(harness.dir.path().join("pin"), "hunter2").expect("written");
    let reference = format!("${{d:{}:pin}}", harness.dir.path().display());
    harness.script().judge = Some(Box::new(|_| Err(ConnectError::failed("hunter2 is wrong"))));
    harness.broker.produce("in", &["a"]);
    harness.create(json!({"topics": "in", "pin": reference, "errors.restart.enable": "false"}));
    assert_eq!(
        harness.trace(),
        format!("org.apache.kafka.connect.errors.ConnectException: {reference} is wrong")
    );
    let config = &harness.ask("GET", "/tasks", None)[0]["config"];
    assert_eq!(
        (&config["pin"], &config["task.class"]),
        (&json!(reference), &json!("test.SinkTask"))
    );
}

#[test]
fn a_task_with_rejected_credentials_restarts_when_its_secret_changes() {
    let harness = Harness::new(&[
        ("config.providers", "d"),
        ("config.providers.d.class", "DirectoryConfigProvider"),
    ]);
    std::fs::write(harness.dir.path().join("pin"), "old").expect("written");
    harness.script().judge = Some(Box::new(|_| {
        Err(ConnectError::failed("denied").permanent().context("login"))
    }));
    harness.broker.produce("in", &["a"]);
    harness.create(
        json!({"topics": "in", "pin": format!("${{d:{}:pin}}", harness.dir.path().display())}),
    );
    assert!(harness.trace().contains("it does not restart by itself"));
    harness.broker.produce("in", &["b"]);
    assert_eq!(harness.script().starts, 1);
    harness.script().judge = None;
    std::fs::write(harness.dir.path().join("pin"), "new").expect("written");
    wait_for_commit(&harness, 2);
}

#[test]
fn a_refused_login_is_tried_again_without_a_change() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(Box::new(|_| {
        Err(ConnectError::failed("denied").with_slow_restart())
    }));
    harness.broker.produce("in", &["a"]);
    harness.create(json!({"topics": "in"}));
    let trace = harness.trace();
    assert!(
        trace.contains("it restarts by itself in ") && trace.contains(" ms, at 2"),
        "{trace}"
    );

    harness.script().judge = None;
    wait_for_commit(&harness, 1);
}

#[test]
fn records_are_redelivered_after_a_failed_commit() {
    let harness = Harness::new(&[("errors.restart.enable", "false")]);
    harness.script().failing_commits = 2;
    harness.broker.produce("in", &["a", "b"]);
    harness.create(
        json!({"topics": "in", "errors.retry.timeout": "-1", "errors.retry.delay.max.ms": "10"}),
    );
    wait_for_commit(&harness, 2);
    harness.script().failing_commits = 1;
    harness.broker.produce("in", &["c"]);
    wait_for_commit(&harness, 3);
    assert_eq!(harness.script().written, ["a", "b", "c"]);
}

#[test]
fn a_task_that_retries_can_be_paused_and_skips_nothing() {
    let harness = Harness::new(&[("errors.restart.enable", "false")]);
    harness.script().judge = Some(Box::new(|_| Err(ConnectError::retriable("away"))));
    harness.broker.produce("in", &["a", "b"]);
    harness.create(json!({"topics": "in", "errors.tolerance": "all"}));
    eventually("a warning", || {
        harness
            .task("RUNNING")
            .to_string()
            .contains("away; it tries again")
            .then_some(())
    });
    harness.ask("PUT", "/pause", None);
    harness.task("PAUSED");
    assert!(harness.offset().is_null());
    harness.script().judge = None;
    harness.ask("PUT", "/resume", None);
    wait_for_commit(&harness, 2);
    assert_eq!(harness.script().written, ["a", "b"]);
}

#[test]
fn a_record_that_fails_the_task_right_after_a_commit_gets_its_dead_letter() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(reject_record_handler());

    // A compacted topic rejects a dead-letter record without a key, and no substitute is sent.
    harness.broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "dead",
        "--config",
        "cleanup.policy=compact",
    ]);

    harness.broker.produce("in", &["a"]);
    harness.create(json!({"topics": "in", "errors.deadletterqueue.topic.name": "dead"}));
    wait_for_commit(&harness, 1);
    harness.broker.produce("in", &["bad"]);
    assert!(
        harness
            .trace()
            .contains("cannot write a bad record to the dead letter queue dead")
    );

    harness.broker.tool(&[
        "configs",
        "--alter",
        "--topic",
        "dead",
        "--add-config",
        "cleanup.policy=delete",
    ]);
    assert_eq!(harness.broker.consume("dead", 1), ["bad"]);
}

#[test]
fn a_task_that_refuses_every_record_loses_none_without_a_dead_letter_queue() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(reject_record_handler());
    harness.broker.produce("in", &["bad 1", "bad 2"]);
    harness.broker.produce("other", &["a"]);
    harness.create(json!({"topics": "in,other", "errors.tolerance": "all"}));

    let offsets = || {
        let all = harness.ask("GET", "/offsets", None);
        [0, 1].map(|index| all["offsets"][index]["offset"]["kafka_offset"].as_i64())
    };
    assert_eq!(
        eventually("both commits", || Some(offsets())
            .filter(|offsets| offsets[1].is_some())),
        [Some(0), Some(1)]
    );

    harness.script().judge = Some(Box::new(|values| {
        reject_record_handler()(values).map(|all| all.into_iter().take(1).collect())
    }));
    harness.ask("POST", "/tasks/0/restart", None);
    eventually("a record that is taken ends the wait", || {
        (offsets()[0] == Some(2)).then_some(())
    });
    assert_eq!(harness.script().written, ["a", "bad 2"]);
}

#[test]
fn a_written_tombstone_does_not_let_the_offset_pass_a_rejected_value() {
    let harness = Harness::new(&[]);
    harness.script().judge = Some(reject_record_handler());
    harness.broker.produce("in", &[r#""bad""#, "null"]);
    harness.create(json!({"topics": "in", "value.converter": "Json", "value.converter.schemas.enable": "false", "errors.tolerance": "all"}));
    eventually("the tombstone is put", || {
        (harness.script().written.len() == 1).then_some(())
    });
    harness.ask("PUT", "/pause", None);
    harness.task("PAUSED");
    assert_eq!(harness.offset()["kafka_offset"], 0);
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
