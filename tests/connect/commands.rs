//! Tests of worker startup modes and the `ottla connect` subcommands.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::http::http;
use test_support::process::Process;
use test_support::programs::{ottla, output_of};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, wait_for_lines};

const READY: &str = "connect ready on ";

/// Asserts that the command fails and prints `expected` to stderr.
fn assert_refused(command: &mut Command, expected: &str) {
    let output = command.env("KAFKA_LOG", "off").output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && output.stdout.is_empty() && said.contains(expected),
        "{said}"
    );
}

fn json_of(command: &mut Command) -> Value {
    serde_json::from_str(&output_of(command.args(["--output", "json"]))).expect("JSON")
}

fn write_pipeline(dir: &Path) {
    let sink = json!({"name": "sink", "config": {"connector.class": "FileStreamSink", "topics": "lines", "file": "out"}});
    std::fs::write(dir.join("sink.json"), sink.to_string()).expect("written");
    std::fs::write(
        dir.join("source.properties"),
        "name=source\nconnector.class=FileStreamSource\ntopic=lines\nfile=in",
    )
    .expect("written");
    std::fs::write(dir.join("in"), "a\nb\n").expect("written");
}

#[test]
fn a_worker_needs_no_config_file_and_persists_its_connectors() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    write_pipeline(dir.path());

    let start = |files: &[&str]| {
        let mut command = ottla(&[
            "connect",
            "--port",
            "0",
            "--bootstrap-server",
            &broker.address,
        ]);

        Process::start(
            command
                .args(files)
                .current_dir(&dir)
                .env("KAFKA_LOG", "off"),
            READY,
        )
    };

    let (mut first, _) = start(&["source.properties", "sink.json"]);
    assert_eq!(wait_for_lines(&dir.path().join("out"), 2), ["a", "b"]);
    assert_eq!(first.end(Signal::TERM), Some(0));
    std::fs::write(dir.path().join("in"), "a\nb\nc\n").expect("written");
    let (_second, url) = start(&["sink.json"]);
    assert!(url.starts_with("http://localhost:"));
    assert_eq!(wait_for_lines(&dir.path().join("out"), 3), ["a", "b", "c"]);
}

#[test]
fn compatible_scripts_accept_kafkas_arguments() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    write_pipeline(dir.path());
    let properties = format!(
        "bootstrap.servers={}\nlisteners=http://127.0.0.1:0\noffset.storage.file.filename=offsets",
        broker.address
    );
    std::fs::write(dir.path().join("worker.properties"), properties).expect("written");

    let launcher = |program: &str, files: &[&str]| {
        let mut command = Command::new(program);
        command
            .arg("worker.properties")
            .args(files)
            .current_dir(&dir)
            .env("KAFKA_LOG", "off");
        command
    };

    let standalone = env!("CARGO_BIN_EXE_connect-standalone");
    std::fs::write(
        dir.path().join("bad.properties"),
        "name=bad\nconnector.class=FileStreamSource",
    )
    .expect("written");
    assert_refused(
        &mut launcher(standalone, &["bad.properties"]),
        "bad.properties: Connector configuration is invalid",
    );

    let _standalone = Process::start(
        &mut launcher(standalone, &["source.properties", "sink.json"]),
        READY,
    );
    assert_eq!(wait_for_lines(&dir.path().join("out"), 2), ["a", "b"]);
    assert!(!broker.tool(&["topics", "--list"]).contains("configs"));

    let _distributed = Process::start(
        &mut launcher(env!("CARGO_BIN_EXE_connect-distributed"), &[]),
        READY,
    );
    assert!(
        broker
            .tool(&["topics", "--list"])
            .contains("ottla-connect-configs")
    );
}

#[test]
fn the_backlog_is_processed_with_the_startup_config_file() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");

    // Config files are applied in order. A silent server delays this one's validation by a second.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let slow = json!({
        "name": "slow", "connector.class": "MirrorSourceConnector", "source.cluster.alias": "A", "topics": "none",
        "source.cluster.bootstrap.servers": silent.local_addr().expect("an address").to_string(), "admin.timeout.ms": "1000",
    });
    std::fs::write(dir.path().join("slow.json"), slow.to_string()).expect("written");

    for (value, files) in [
        ("a", &["sink.json"][..]),
        ("b", &["slow.json", "sink.json"]),
    ] {
        broker.produce("in", &[value]);
        let sink = json!({"name": "sink", "connector.class": "FileStreamSink", "topics": "in", "file": value, "value.converter": "String"});
        std::fs::write(dir.path().join("sink.json"), sink.to_string()).expect("written");
        let mut command = ottla(&[
            "connect",
            "--port",
            "0",
            "--bootstrap-server",
            &broker.address,
        ]);

        let (mut worker, _) = Process::start(
            command
                .args(files)
                .current_dir(&dir)
                .env("KAFKA_LOG", "off"),
            READY,
        );
        assert_eq!(wait_for_lines(&dir.path().join(value), 1), [value]);
        assert_eq!(worker.end(Signal::TERM), Some(0));
    }
}

#[test]
fn a_worker_that_cannot_start_says_why_and_creates_no_topic() {
    let broker = Broker::start();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("an address").port().to_string();
    for (words, expected) in [
        (&["--port", &port][..], "choose another port with --port"),
        (&["staus"], "did you mean 'status'?"),
        (&["--profile", "prod"], "a worker does not take --profile"),
        (
            &[
                "--port",
                "0",
                "--override",
                "rest.extension.classes=com.example.Login",
            ],
            "Java plug-ins do not run",
        ),
        (
            &[
                "--port",
                "0",
                "--override",
                "authentication.password.file=/dev/null",
            ],
            "needs at least one line",
        ),
        (
            &["--port", "0", "--override", "authentication.method=BASIC"],
            "authentication.method is not supported",
        ),
        (
            &["--port", "0", "--override", "authentication.password.file="],
            "authentication.password.file is empty",
        ),
        (
            &[
                "--port",
                "0",
                "--override",
                "listeners.https.ssl.client.auth=",
            ],
            "listeners.https.ssl.client.auth is empty",
        ),
        (
            &[
                "--listeners=https://127.0.0.1:0",
                "--override=listeners.https.ssl.keystore.type=PEM",
                "--override=ssl.client.auth=required",
            ],
            "would admit everybody; set listeners.https.ssl.client.auth",
        ),
    ] {
        assert_refused(
            ottla(&["connect", "--bootstrap-server", &broker.address]).args(words),
            expected,
        );
    }

    assert_eq!(broker.tool(&["topics", "--list"]).trim(), "");
}

#[test]
fn serve_runs_a_worker_beside_several_nodes() {
    let mut serve = ottla(&[
        "serve",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--nodes",
        "2",
        "--with",
        "connect",
    ]);
    let (mut process, url) = Process::start(serve.env("KAFKA_LOG", "off"), READY);
    assert_eq!(
        http(&url, "GET", "/connectors", &[], None),
        Some((200, json!([])))
    );
    assert_eq!(process.end(Signal::TERM), Some(0));
}

#[test]
fn the_worker_of_a_secure_node_needs_tls_and_a_login_and_its_tasks_have_both() {
    let dir = tempfile::tempdir().expect("a directory");
    write_pipeline(dir.path());

    let mut serve = ottla(&[
        "serve",
        "--data",
        "data",
        "--listen",
        "127.0.0.1:0",
        "--secure",
        "--with",
        "connect",
    ]);

    let (_process, url) = Process::start(serve.current_dir(&dir).env("KAFKA_LOG", "off"), READY);
    let admin = dir.path().join("data-certificates/users/admin");
    assert_eq!(
        http(&url, "GET", "/connectors", &[], None)
            .expect("a response")
            .1["message"],
        "This port needs TLS: use https"
    );

    let client =
        std::fs::read_to_string(admin.join("client.properties")).expect("the administrator's file");
    let password = client
        .split_once("password=\"")
        .and_then(|(_, rest)| rest.split('"').next())
        .expect("a password");
    std::fs::write(dir.path().join("password"), password).expect("written");

    let mut create = ottla(&[
        "connect",
        "create",
        "source.properties",
        "sink.json",
        "--url",
        &url,
    ]);
    assert_refused(
        create
            .current_dir(&dir)
            .arg("--ca")
            .arg(admin.join("ca.pem")),
        "needs a login",
    );

    output_of(create.args(["--user", "admin", "--password-file", "password"]));
    assert_eq!(wait_for_lines(&dir.path().join("out"), 2), ["a", "b"]);
}

fn connect_command(worker: &Worker, words: &[&str]) -> Command {
    let mut command = ottla(&["connect"]);
    command
        .args(words)
        .args(["--url", &worker.url])
        .current_dir(worker.path(""));
    command
}

#[test]
fn subcommands_validate_before_changing_anything() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    write_pipeline(&worker.path(""));
    let run = |words: &[&str]| output_of(&mut connect_command(&worker, words));
    std::fs::write(
        worker.path("typo.properties"),
        "name=typo\nconnector.class=FileStreamSink\ntopics=a\nfiel=b",
    )
    .expect("written");
    assert_refused(
        &mut connect_command(&worker, &["create", "sink.json", "typo.properties"]),
        "Did you mean file?",
    );
    assert_eq!(
        run(&["apply", "sink.json", "--dry-run"]),
        "Would create connector sink.\n"
    );
    assert_eq!(worker.get("/connectors"), json!([]));

    run(&["create", "sink.json", "source.properties"]);
    assert_refused(
        &mut connect_command(&worker, &["create", "sink.json"]),
        &format!(
            "'ottla connect apply sink.json --url {}' replaces",
            worker.url
        ),
    );
    std::fs::write(worker.path("read.json"), run(&["show", "sink"])).expect("written");
    assert_eq!(
        run(&["apply", "read.json"]),
        "Connector sink has this config already.\n"
    );
    std::fs::write(
        worker.path("other.properties"),
        "name=sink\nconnector.class=FileStreamSource\ntopic=a\nfile=in",
    )
    .expect("written");
    assert_refused(
        &mut connect_command(&worker, &["apply", "other.properties"]),
        "--yes",
    );
    assert_refused(&mut connect_command(&worker, &["delete", "sink"]), "--yes");
    assert_refused(
        &mut connect_command(&worker, &["delete", "sink", "sourse", "--yes"]),
        "did you mean 'source'?",
    );
    assert_eq!(worker.get("/connectors/sink")["type"], "sink");

    let profile = |words: &[&str]| {
        let mut command = ottla(words);
        command
            .env("XDG_CONFIG_HOME", worker.path("home"))
            .env("XDG_STATE_HOME", worker.path("home"))
            .env("XDG_CACHE_HOME", worker.path("home"));
        command
    };
    output_of(&mut profile(&[
        "profile",
        "create",
        "prod",
        "--bootstrap-server",
        &broker.address,
        "--read-only",
    ]));
    assert_refused(
        &mut profile(&[
            "connect",
            "pause",
            "sink",
            "--url",
            &worker.url,
            "--profile",
            "prod",
        ]),
        "read-only",
    );
    run(&["delete", "sink", "source", "--yes"]);
    assert_eq!(worker.get("/connectors"), json!([]));
}

#[test]
fn the_status_has_state_lag_and_last_error() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    broker.produce("in", &["a", "b", "c"]);
    worker.put(
        "good",
        &json!({"connector.class": "FileStreamSink", "topics.regex": "i.", "file": "out"}),
    );
    worker.put("bad", &json!({"connector.class": "FileStreamSink", "topics": "in", "file": "out2", "value.converter": "JsonConverter"}));

    let status = |broker: &Broker| {
        json_of(&mut connect_command(
            &worker,
            &["status", "--bootstrap-server", &broker.address],
        ))
    };
    let rows = eventually("both have settled", || {
        Some(status(&broker)).filter(|rows| rows[0]["state"] == "FAILED" && rows[1]["lag"] == 0)
    });
    assert!(
        rows[0]["lag"] == 3
            && rows[0]["next_attempt"].is_string()
            && rows[0]["last_error"]
                .to_string()
                .contains("offset 0 of in-0"),
        "{rows}"
    );

    assert_eq!(rows[1]["min_lag"], 0, "{rows}");

    assert_eq!(
        status(&Broker::start())[1]["lag"],
        Value::Null,
        "the offsets of another cluster mean nothing"
    );

    output_of(&mut connect_command(&worker, &["pause", "good"]));
    eventually("it pauses", || {
        (status(&broker)[1]["state"] == "PAUSED").then_some(())
    });

    let other = Broker::start();
    worker.ask(
        "PATCH",
        "/connectors/bad/config",
        Some(&json!({"consumer.override.bootstrap.servers": other.address})),
    );
    assert_eq!(
        status(&broker)[0]["lag"],
        Value::Null,
        "nor do these for a sink that reads another"
    );
}

fn create_sink_with_dlq(broker: &Broker, worker: &Worker, name: &str, topic: &str, more: &Value) {
    let mut config = json!({
        "connector.class": "FileStreamSink", "topics": topic, "file": name,
        "value.converter": "JsonConverter", "value.converter.schemas.enable": "false",
        "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.context.headers.enable": "true",
    });
    config
        .as_object_mut()
        .expect("an object")
        .extend(more.as_object().cloned().unwrap_or_default());
    broker.produce(topic, &["{", "{ ", "oops", "1"]);
    worker.put(name, &config);
    wait_for_lines(&worker.path(name), 1);
}

/// Switches connector `a` to the string converter. Its old task briefly outlives the response.
fn switch_to_string_converter(worker: &Worker) {
    let stops = || worker.log().matches("task a-0 has stopped").count();
    let before = stops();
    let strings =
        json!({"value.converter": "StringConverter", "value.converter.schemas.enable": null});
    worker.ask("PATCH", "/connectors/a/config", Some(&strings));
    eventually("the old task has stopped", || {
        (stops() > before).then_some(())
    });
}

#[test]
fn dead_letters_are_listed_by_cause_and_sent_again_once() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    create_sink_with_dlq(&broker, &worker, "a", "in", &json!({}));
    create_sink_with_dlq(&broker, &worker, "neighbour", "other", &json!({}));
    broker.consume("dead", 6);
    let on_a = |verb: &str, more: &[&str]| {
        connect_command(
            &worker,
            &[&[verb, "a", "--bootstrap-server", &broker.address], more].concat(),
        )
    };
    let counts = |more: &[&str]| -> Vec<Value> {
        json_of(&mut on_a("dead-letters", more))
            .as_array()
            .expect("a list")
            .iter()
            .map(|cause| cause["count"].clone())
            .collect()
    };
    assert_eq!(counts(&[]), [2, 1]);
    assert_eq!(
        output_of(&mut on_a("resend", &["--dry-run"])),
        "Would send 3 to in.\n"
    );
    assert_refused(&mut on_a("resend", &[]), "--yes");

    // The records fail again, and return to the dead-letter queue once.
    assert_eq!(
        output_of(&mut on_a("resend", &["--yes"])),
        "Sent 3 to in.\n"
    );
    broker.consume("dead", 9);
    // Poll, because transactional offsets become visible shortly after the commit.
    eventually("only the new ones wait", || {
        (counts(&[]) == [2, 1]).then_some(())
    });
    assert_eq!(counts(&["--all"]), [4, 2]);

    switch_to_string_converter(&worker);
    assert_eq!(
        output_of(&mut on_a("resend", &["--yes"])),
        "Sent 3 to in.\n"
    );
    assert_eq!(
        wait_for_lines(&worker.path("a"), 4),
        ["1", "{", "{ ", "oops"]
    );
    eventually("none waits", || counts(&[]).is_empty().then_some(()));
    assert_eq!(output_of(&mut on_a("resend", &["--yes"])), "");
    assert_eq!(counts(&[]), [0; 0]);
}

#[test]
fn a_record_with_two_dead_letters_is_sent_once() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    let mut config = json!({
        "connector.class": "FileStreamSink", "topics": "in", "file": "a",
        "value.converter": "JsonConverter", "value.converter.schemas.enable": "false",
        "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.context.headers.enable": "true",
        "errors.restart.enable": "false",
    });
    broker.tool(&["topics", "--create", "--topic", "dead"]);
    broker.produce("in", &["oops", "oops", "1"]);
    worker.put("a", &config);
    broker.consume("dead", 1);
    let resend = || {
        connect_command(
            &worker,
            &[
                "resend",
                "a",
                "--yes",
                "--bootstrap-server",
                &broker.address,
            ],
        )
    };
    assert_refused(&mut resend(), "reads a bad record again by itself");

    config["errors.tolerance"] = json!("all");
    worker.put("a", &config);
    wait_for_lines(&worker.path("a"), 1);
    broker.consume("dead", 3);
    switch_to_string_converter(&worker);
    assert_eq!(output_of(&mut resend()), "Sent 2 to in.\n");
    assert_eq!(wait_for_lines(&worker.path("a"), 3), ["1", "oops", "oops"]);
    let waiting = || {
        json_of(&mut connect_command(
            &worker,
            &["dead-letters", "a", "--bootstrap-server", &broker.address],
        ))
    };
    eventually("none waits", || (waiting() == json!([])).then_some(()));
    assert_eq!(output_of(&mut resend()), "");
}

#[test]
fn unsafe_dead_letter_resends_are_rejected() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    create_sink_with_dlq(
        &broker,
        &worker,
        "a",
        "in",
        &json!({"topics": "in,retry,compacted"}),
    );

    broker.consume("dead", 3);
    let resend = |more: &[&str]| {
        connect_command(
            &worker,
            &[
                &[
                    "resend",
                    "a",
                    "--yes",
                    "--bootstrap-server",
                    &broker.address,
                ],
                more,
            ]
            .concat(),
        )
    };

    broker.tool(&[
        "consumer-groups",
        "--group",
        "billing",
        "--topic",
        "in",
        "--reset-offsets",
        "--to-latest",
        "--execute",
    ]);
    assert_refused(&mut resend(&[]), "billing would get these records too");

    broker.tool(&[
        "topics",
        "--create",
        "--if-not-exists",
        "--topic",
        "compacted",
    ]);

    broker.tool(&[
        "configs",
        "--alter",
        "--topic",
        "compacted",
        "--add-config",
        "cleanup.policy=compact",
    ]);

    for (topic, expected) in [
        ("compacted", "would erase the newer record"),
        ("dead", "the dead letter queue itself"),
        ("typo", "does not read"),
    ] {
        assert_refused(&mut resend(&["--to-topic", topic]), expected);
    }

    broker.tool(&["topics", "--create", "--if-not-exists", "--topic", "retry"]);
    assert_eq!(
        output_of(&mut resend(&["--to-topic", "retry"])),
        "Sent 3 to retry.\n"
    );
    assert_eq!(broker.tool(&["get-offsets", "--topic", "in"]), "in:0:4\n");
}
