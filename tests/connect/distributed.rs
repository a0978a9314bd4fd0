//! Tests of distributed workers: task assignment and failover.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::programs::{ottla, output_of};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker};

/// Two files, each tailed by a source connector. File, connector and topic share one name.
struct FileSources {
    dir: TempDir,
    lines: Vec<String>,
}

const NAMES: [&str; 2] = ["a", "b"];

impl FileSources {
    fn create(worker: &Worker) -> FileSources {
        let mut sources = FileSources {
            dir: tempfile::tempdir().expect("a directory"),
            lines: Vec::new(),
        };
        sources.append(3);
        NAMES
            .iter()
            .for_each(|name| worker.put(name, &source(name, &sources.path(name))));
        sources
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn append(&mut self, count: usize) {
        let lines: Vec<String> = (self.lines.len()..)
            .take(count)
            .map(|number| number.to_string())
            .collect();
        for name in NAMES {
            let mut file = std::fs::File::options()
                .create(true)
                .append(true)
                .open(self.path(name))
                .expect("opened");
            file.write_all(format!("{}\n", lines.join("\n")).as_bytes())
                .expect("written");
        }
        self.lines.extend(lines);
    }

    /// Appends a sentinel line, whose position reveals any duplicate before it.
    fn assert_each_line_arrives_once(&mut self, broker: &Broker) {
        self.append(1);
        for name in NAMES {
            assert!(
                broker.consume(name, self.lines.len()) == self.lines,
                "the topic {name} differs from its file"
            );
        }
    }
}

fn source(topic: &str, file: &Path) -> Value {
    json!({"connector.class": "FileStreamSource", "file": file, "topic": topic, "batch.size": "50"})
}

fn id(worker: &Worker) -> String {
    worker
        .url
        .trim_start_matches("http://")
        .trim_end_matches('/')
        .to_owned()
}

fn wait_for_tasks_on(workers: &[&Worker]) {
    let wanted: BTreeSet<String> = workers.iter().map(|worker| id(worker)).collect();
    let owner = |name: &str| {
        workers[0].wait_for_state(name, "RUNNING", 1)["tasks"][0]["worker_id"]
            .as_str()
            .expect("an id")
            .to_owned()
    };
    eventually("the tasks are where they belong", || {
        (BTreeSet::from(NAMES.map(owner)) == wanted).then_some(())
    });
}

#[test]
fn tasks_are_shared_and_fail_over_without_duplicates() {
    let broker = Broker::start();
    let mut first = Worker::distributed(&broker, &[]);
    let second = Worker::distributed(&broker, &[]);
    let mut sources = FileSources::create(&second);
    wait_for_tasks_on(&[&first, &second]);
    sources.assert_each_line_arrives_once(&broker);
    sources.append(500);
    assert_eq!(first.process.end(Signal::TERM), Some(0));
    wait_for_tasks_on(&[&second]);
    sources.assert_each_line_arrives_once(&broker);
}

#[test]
#[ignore = "slow"]
fn an_exactly_once_source_repeats_nothing_after_a_zombie_or_a_kill() {
    let broker = Broker::start();
    let exactly_once = [
        "exactly.once.source.support=enabled",
        "session.timeout.ms=1500",
    ];
    let first = Worker::distributed(&broker, &exactly_once);
    let mut second = Worker::distributed(&broker, &exactly_once);
    let mut sources = FileSources::create(&second);
    wait_for_tasks_on(&[&first, &second]);

    // The paused (zombie) worker is the leader. Its task will see these lines when it resumes.
    sources.append(1000);
    first.process.signal(Signal::STOP);
    sources.append(1000);
    wait_for_tasks_on(&[&second]);
    sources.assert_each_line_arrives_once(&broker);
    first.process.signal(Signal::CONT);
    wait_for_tasks_on(&[&second, &first]);
    sources.append(1000);
    second.process.end(Signal::KILL);
    wait_for_tasks_on(&[&first]);
    sources.assert_each_line_arrives_once(&broker);
}

#[test]
#[ignore = "slow"]
fn any_worker_serves_any_rest_request() {
    let broker = Broker::start();
    let workers = [
        Worker::distributed(&broker, &[]),
        Worker::distributed(&broker, &[]),
    ];
    let sources = FileSources::create(&workers[1]);
    wait_for_tasks_on(&[&workers[0], &workers[1]]);

    for (worker, name) in workers.iter().zip(NAMES) {
        let at = |path: &str| format!("/connectors/{name}/{path}");
        for name in NAMES {
            worker.ask("POST", &format!("/connectors/{name}/tasks/0/restart"), None);
            worker.ask("POST", &format!("/connectors/{name}/restart"), None);
        }

        assert_eq!(
            worker.ask("POST", &at("restart?includeTasks=true"), None)["tasks"][0]["state"],
            "RESTARTING"
        );

        worker.wait_for_state(name, "RUNNING", 1);
        assert_eq!(broker.consume(name, 3), sources.lines);
        eventually("the topic is active", || {
            (worker.get(&at("topics"))[name]["topics"] == json!([name])).then_some(())
        });
        worker.ask("PUT", &at("pause"), None);
        worker.wait_for_state(name, "PAUSED", 1);
        assert_eq!(worker.call("DELETE", &at("offsets"), None).0, 400);

        worker.ask("PUT", &at("stop"), None);
        let offsets = json!({"offsets": [{"partition": {"filename": sources.path(name)}, "offset": {"position": 4}}]});
        worker.ask("PATCH", &at("offsets"), Some(&offsets));
        assert_eq!(worker.get(&at("offsets")), offsets);

        worker.wait_for_state(name, "STOPPED", 0);
        let copy = format!("{name}-copy");
        worker.ask("PATCH", &at("config"), Some(&json!({"topic": copy})));
        worker.ask("PUT", &at("resume"), None);
        assert_eq!(broker.consume(&copy, 1), ["2"]);
    }

    workers[1].ask(
        "PUT",
        "/admin/loggers/ottla::connect?scope=cluster",
        Some(&json!({"level": "WARN"})),
    );
    eventually("the level arrives", || {
        (workers[0]
            .call("GET", "/admin/loggers/ottla::connect", None)
            .1["level"]
            == "WARN")
            .then_some(())
    });
    assert_eq!(
        workers[0]
            .call("POST", "/connectors/a/tasks", Some(&json!([{}])))
            .0,
        400
    );

    workers[1].ask("DELETE", "/connectors/a", None);
    assert_eq!(workers[0].call("GET", "/connectors/a/status", None).0, 404);
    eventually("the topics are forgotten", || {
        (workers[1].get("/connectors/a/topics")["a"]["topics"] == json!([])).then_some(())
    });
}

#[test]
fn a_request_that_waits_for_a_frozen_leader_goes_to_the_next() {
    let broker = Broker::start();
    let short_session = ["session.timeout.ms=1500"];
    let leader = Worker::distributed(&broker, &short_session);
    let follower = Worker::distributed(&broker, &short_session);
    let sources = FileSources::create(&follower);
    wait_for_tasks_on(&[&leader, &follower]);

    leader.process.signal(Signal::STOP);
    let config = source("new", &sources.path("a"));
    let (status, body) = follower.call("PUT", "/connectors/new/config", Some(&config));
    assert_eq!(status, 201, "{body}");
    follower.wait_for_state("new", "RUNNING", 1);
}

#[test]
fn the_rebalance_delay_keeps_tasks_for_a_returning_worker() {
    let broker = Broker::start();
    let delay = ["scheduled.rebalance.max.delay.ms=600000"];
    let first = Worker::distributed(&broker, &delay);
    let mut second = Worker::distributed(&broker, &delay);
    let sources = FileSources::create(&first);
    wait_for_tasks_on(&[&first, &second]);
    second.process.end(Signal::TERM);
    // A new connector starts immediately. Its rebalances would expose any early reassignment.
    first.put("new", &source("new", &sources.path("a")));
    first.wait_for_state("new", "RUNNING", 1);
    let states = || {
        NAMES.map(|name| {
            first.get(&format!("/connectors/{name}/status"))["tasks"][0]["state"].clone()
        })
    };
    eventually("a task is unassigned", || {
        states().contains(&json!("UNASSIGNED")).then_some(())
    });
}

#[test]
fn a_worker_that_loses_the_brokers_stops_its_tasks_until_they_return() {
    let broker = Broker::start();
    let worker = Worker::distributed(
        &broker,
        &[
            "exactly.once.source.support=enabled",
            "session.timeout.ms=1500",
        ],
    );

    let mut sources = FileSources::create(&worker);
    wait_for_tasks_on(&[&worker]);
    broker.process.signal(Signal::STOP);
    eventually("the worker is unhealthy", || {
        (worker.call("GET", "/health", None).0 == 500).then_some(())
    });
    assert!(
        worker
            .log()
            .contains("so it stops its connectors and tasks")
    );
    assert_eq!(worker.get("/connectors"), json!(NAMES));

    broker.process.signal(Signal::CONT);
    sources.assert_each_line_arrives_once(&broker);
    eventually("the worker is healthy", || {
        (worker.call("GET", "/health", None).0 == 200).then_some(())
    });
}

#[test]
fn a_change_succeeds_after_the_leaders_transactional_id_has_expired() {
    let broker = Broker::start_with(&[
        "transactional.id.expiration.ms=2000",
        "transaction.remove.expired.transaction.cleanup.interval.ms=100",
    ]);
    let worker = Worker::distributed(&broker, &["exactly.once.source.support=enabled"]);
    let sink =
        json!({"connector.class": "FileStreamSink", "file": worker.path("out"), "topics": "t"});
    worker.put("sink", &sink);
    worker.wait_for_state("sink", "RUNNING", 1);
    eventually("the transactional id expires", || {
        let listed = broker.tool(&["transactions", "list"]);
        (!listed.contains("connect-cluster-")).then_some(())
    });

    worker.ask("PUT", "/connectors/sink/stop", None);

    worker.wait_for_state("sink", "STOPPED", 0);
}

#[test]
fn a_config_topic_that_would_lose_or_reorder_configs_is_refused() {
    let broker = Broker::start();
    broker.tool(&["topics", "--create", "--topic", "deleted"]);

    broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "split",
        "--partitions",
        "2",
        "--config",
        "cleanup.policy=compact",
    ]);

    for (topic, reason) in [
        ("deleted", "has cleanup.policy=delete"),
        ("split", "has 2 partitions"),
    ] {
        let mut command = ottla(&[
            "connect",
            "--bootstrap-server",
            &broker.address,
            "--override",
            "listeners=http://127.0.0.1:0",
        ]);

        for property in [
            "group.id=g",
            "offset.storage.topic=offsets",
            "status.storage.topic=status",
        ] {
            command.args(["--override", property]);
        }

        let output = command
            .args(["--override", &format!("config.storage.topic={topic}")])
            .output()
            .expect("it runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && errors.contains(reason),
            "{errors}"
        );
    }
}

#[test]
fn a_task_that_hangs_in_its_stop_holds_up_neither_requests_nor_other_tasks() {
    let broker = Broker::start();
    let worker = Worker::distributed(&broker, &["task.shutdown.graceful.timeout.ms=600000"]);
    let mut sources = FileSources::create(&worker);
    wait_for_tasks_on(&[&worker]);

    // Block the sink by making it write to a pipe that is open but never read.
    let pipe = sources.path("pipe");
    output_of(Command::new("mkfifo").arg(&pipe));
    let mut reader = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&pipe)
        .expect("opened");
    broker.produce("large", &[&"x".repeat(500_000)]);
    worker.put(
        "stuck",
        &json!({"connector.class": "FileStreamSink", "file": pipe, "topics": "large"}),
    );
    reader.read_exact(&mut [0]).expect("the sink writes");
    worker.ask(
        "PATCH",
        "/connectors/stuck/config",
        Some(&json!({"topics": "a"})),
    );

    eventually("the task is replaced", || {
        (worker.get("/connectors/stuck/tasks")[0]["config"]["topics"] == "a").then_some(())
    });
    worker.ask("POST", "/connectors/a/tasks/0/restart", None);
    worker.ask("PUT", "/connectors/b/pause", None);
    worker.wait_for_state("b", "PAUSED", 1);
    worker.ask("PUT", "/connectors/b/resume", None);
    sources.assert_each_line_arrives_once(&broker);
    assert_eq!(worker.call("GET", "/health", None).0, 200);
}

#[test]
fn a_worker_takes_over_a_config_topic_that_was_compacted_in_the_middle_of_a_commit() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");

    broker.tool(&[
        "topics",
        "--create",
        "--topic",
        "left",
        "--partitions",
        "1",
        "--config",
        "cleanup.policy=compact",
    ]);

    let lines = dir.path().join("lines");
    let records = dir.path().join("records");
    let mut config = source("a", &lines);
    config["name"] = json!("a");
    let known = json!({"properties": config});
    let unknown = json!({"properties": {"name": "b", "connector.class": "com.example.Other"}});
    let text = format!(
        "connector-a\t{known}\ncommit-a\t{{\"tasks\":1}}\ntask-a-0\t{known}\nother\tnot JSON\nconnector-b\t{unknown}\n"
    );
    std::fs::write(&lines, "one\n")
        .and(std::fs::write(&records, text))
        .expect("written");

    let mut producer = ottla(&[
        "console-producer",
        "--bootstrap-server",
        &broker.address,
        "--topic",
        "left",
    ]);

    output_of(
        producer
            .args(["--reader-property", "parse.key=true"])
            .stdin(std::fs::File::open(&records).expect("opened")),
    );

    let topics = [
        "config.storage.topic=left",
        "offset.storage.topic=offsets",
        "status.storage.topic=status",
    ];
    let worker = Worker::distributed(&broker, &[&topics[..], &["group.id=g"]].concat());
    assert_eq!(broker.consume("a", 1), ["one"]);

    let failed = worker.wait_for_status("b", |status| status["connector"]["state"] == "FAILED");
    assert!(
        failed["connector"]["trace"]
            .to_string()
            .contains("com.example.Other"),
        "{failed}"
    );
}
