//! Runs the commands that `ottla health` and the console suggest.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use ottla_cli::suggestion::complete_advice;
use serde_json::{Value, json};
use test_support::programs::{directory, ottla, output_of};
use test_support::wait::eventually;

use crate::examples::{admin_file, read_password, record_schema};
use crate::fixture::{Browser, Process};

fn run(command: &str) -> String {
    output_of(ottla(&[]).args(command.split(' ').skip(1)).arg("--yes"))
}

#[test]
fn every_command_in_the_sources_of_advice_runs() {
    let serve = Process::serve(&["--nodes", "2", "--data", "data"]);
    serve.tool(&[
        "topics",
        "--create",
        "--topic",
        "t",
        "--replica-assignment",
        "1",
    ]);

    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates");
    let mut commands = BTreeSet::new();
    for folder in [
        "tools/operations/src/health",
        "base/balance/src",
        "server/control-plane/src/balancing",
    ] {
        for file in std::fs::read_dir(crates.join(folder))
            .expect("a folder")
            .flatten()
            .filter(|entry| entry.path().is_file() && entry.file_name() != "tests.rs")
        {
            let source = std::fs::read_to_string(file.path()).expect("text");
            // Join the lines of wrapped string literals, as the compiler does.
            let source: String = source.split("\\\n").map(str::trim_start).collect();
            commands.extend(
                complete_advice(&source, &format!(" --bootstrap-server {}", serve.broker())).1,
            );
        }
    }

    assert!(commands.len() > 15, "{commands:?}");

    // This one needs a worker of Connect, so the tests of the services run it.
    commands.retain(|command| !command.starts_with("ottla connect status"));

    for command in commands {
        let command = command
            .replace("{id}", "2")
            .replace('#', "2")
            .replace("{topic_flags}", " --topic t")
            .replace("{wanted_replicas}", "2")
            .replace("min.insync.replicas={}", "min.insync.replicas=1");

        if command.contains("--continuous") {
            let running = Process::start(ottla(&[]).args(command.split(' ').skip(1)).arg("--yes"));
            eventually("it runs", || {
                (running.read("log") + &running.read("out"))
                    .contains("watching the cluster")
                    .then_some(())
            });
        } else {
            // Decommissioning would wait until the broker is stopped.
            run(&command.replace("decommission", "decommission --dry-run"));
        }
    }
}

#[test]
fn advice_reaches_the_secured_cluster_that_was_checked() {
    let serve = Process::serve(&["--nodes", "2", "--data", "data", "--secure"]);
    let broker = serve.broker();
    let file = admin_file(serve.folder.path()).expect("generated");
    let to = format!(
        "--bootstrap-server {broker} --command-config {}",
        file.display()
    );
    run(&format!("ottla cluster balancer pause {to}"));

    let suggested = |report: Value| {
        let balance = report["checks"]
            .as_array()?
            .iter()
            .find(|check| check["name"] == "balance")?;
        balance["findings"][0]["commands"][0]
            .as_str()
            .map(str::to_owned)
    };

    let console = Process::start(ottla(&["ui", "--port", "0"]).args(to.split(' ')));
    let browser = Browser::open(&console, None);
    let command = eventually("the pause is reported", || {
        suggested(browser.ask("overview", json!({})))
    });
    assert_eq!(
        browser.ask("brokers", json!({}))["balancer"]["commands"][0],
        command
    );
    assert!(
        run(&format!("ottla health --wait 1m {to}")).contains(&format!("'{command}'")),
        "{command}"
    );
    assert!(!run(&command).contains("is paused"));
}

#[test]
fn a_logged_in_users_commands_run_with_their_client_file_and_profile() {
    let serve = Process::serve(&[
        "--data",
        "data",
        "--secure",
        "--with",
        "all",
        "--override",
        "ui.allow.connectors=true",
    ]);
    serve.address("ui");

    let file = admin_file(serve.folder.path()).expect("generated");
    let home = file.parent().expect("a folder");
    let mut browser = Browser::open(&serve, Some(&home.join("ca.pem")));
    browser.log_in(&json!({"user": "admin", "password": read_password(&file)}));

    let shell = |line: &str| {
        output_of(
            Command::new("/bin/sh")
                .args(["-c", line])
                .env_clear()
                .env("PATH", directory())
                .env("HOME", home)
                .current_dir(home),
        )
    };

    shell(&format!(
        "ottla profile create team -b {} --command-config client.properties --use",
        serve.broker()
    ));
    browser.change("subject/register", record_schema(json!([])));

    let sink = json!({"connector.class": "FileStreamSink", "topics": "t", "file": "out"});
    let command_of = |route: &str, mut request: Value| {
        request["preview"] = true.into();
        browser.ask(route, request)["command"]
            .as_str()
            .expect("a command")
            .to_owned()
    };

    for (route, request) in [
        ("topic/create", json!({"topic": "t"})),
        (
            "subject/level",
            json!({"subject": "typed-value", "level": "FULL"}),
        ),
        (
            "connector/configure",
            json!({"connector": "sink", "isNew": true, "changes": sink}),
        ),
        (
            "sql/execute",
            json!({"sql": "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');"}),
        ),
    ] {
        shell(&command_of(route, request));
    }

    eventually("the task runs", || {
        (browser
            .post("connector", &json!({"connector": "sink"}))
            .json()["connector"]["tasks"][0]["state"]
            == "RUNNING")
            .then_some(())
    });

    let restart = command_of(
        "connector/control",
        json!({"connector": "sink", "action": "restart", "task": 0}),
    );
    assert_eq!(shell(&restart), "Restarting task 0 of connector sink.\n");

    // On a terminal, this command prompts for the password.
    let add_user = command_of(
        "user/set",
        json!({"user": "bob", "mechanism": "SCRAM-SHA-256", "password": "p"}),
    );
    shell(&format!(
        "echo p > password && {add_user} --password-file password"
    ));
    eventually("the user exists", || {
        (shell("ottla users") == "admin\nbob\n").then_some(())
    });
}

/// Returns the trace of a sink's task, as soon as that has failed.
fn trace_of(browser: &Browser, connector: &str) -> String {
    eventually("the task fails", || {
        let answer = browser
            .post("connector", &json!({"connector": connector}))
            .json();
        let trace = answer["connector"]["tasks"][0]["trace"].as_str()?;
        Some(trace.to_owned())
    })
}

#[test]
fn a_sink_that_fails_on_its_first_record_names_the_converter_that_reads_it() {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "schema-registry,connect,ui",
        "--override",
        "ui.allow.connectors=true",
    ]);
    let browser = Browser::open(&serve, None);
    browser.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );
    let registry = serve.address("schema-registry");

    let produce = |topic: &str, text: &str, format: &str| {
        let key = json!({"text": "k", "as": "text"});
        let value = json!({"text": text, "as": format});
        browser.change(
            "records/produce",
            json!({"topic": topic, "key": key, "value": value}),
        );
    };
    let start = |topic: &str, mut config: Value| {
        config["connector.class"] = "FileStreamSink".into();
        config["topics"] = topic.into();
        config["file"] = topic.into();
        let request = json!({"connector": topic, "isNew": true, "changes": config});
        browser.change("connector/configure", request);
    };

    let plain_json =
        json!({"value.converter": "JsonConverter", "value.converter.schemas.enable": "false"});
    let avro = json!({"value.converter": "AvroConverter", "value.converter.schema.registry.url": registry});
    for (topic, text, format, mut settings) in [
        (
            "text",
            "a line",
            "text",
            json!({"value.converter": "StringConverter"}),
        ),
        ("json", r#"{"n":1}"#, "text", plain_json.clone()),
        ("typed", r#"{"n":1}"#, "schema", avro),
        (
            "bytes",
            "ff00ff",
            "hex",
            json!({"value.converter": "ByteArrayConverter"}),
        ),
    ] {
        browser.change("topic/create", json!({"topic": topic, "partitions": 1}));
        produce(topic, text, format);
        start(topic, json!({}));

        let trace = trace_of(&browser, topic);
        let (advice, _) = trace
            .split_once("errors.tolerance=all")
            .expect("the last resort");
        settings["key.converter"] = "StringConverter".into();
        for (name, value) in settings.as_object().expect("an object") {
            let value = value.as_str().filter(|_| !name.ends_with(".url"));
            let setting = value.map_or(name.clone(), |value| format!("{name}={value}"));
            assert!(advice.contains(&setting), "{setting}: {trace}");
        }

        let status = output_of(&mut ottla(&[
            "connect",
            "status",
            topic,
            "--url",
            &serve.address("connect"),
        ]));
        assert!(status.contains("key.converter=StringConverter"), "{status}");

        browser.change(
            "connector/configure",
            json!({"connector": topic, "changes": settings}),
        );
        eventually("the sink writes the record", || {
            let written = std::fs::metadata(serve.folder.path().join(topic)).ok()?;
            (written.len() > 0).then_some(())
        });
    }

    // The converter has read the first record, so the second is bad by itself.
    browser.change("topic/create", json!({"topic": "mixed", "partitions": 1}));
    produce("mixed", r#"{"n":1}"#, "text");
    produce("mixed", "a line", "text");
    let mut config = plain_json;
    config["key.converter"] = "StringConverter".into();
    start("mixed", config);
    let trace = trace_of(&browser, "mixed");
    assert!(!trace.contains("StringConverter"), "{trace}");
}
