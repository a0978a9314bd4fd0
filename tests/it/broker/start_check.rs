//! Tests that `ottla check --config` predicts the result of a start and changes nothing.

use std::path::Path;
use std::process::Stdio;

use ottla_wire::protocol::messages::ConfigRecord;
use serde_json::{Value, json};
use test_support::broker::{Broker, command};

use super::refusals::{Node, check, snapshot_files};
use super::*;

const ANY_PORT: &str = "listeners=PLAINTEXT://127.0.0.1:0";

/// Starts a node. Returns whether it became ready, and its startup log.
fn start(config: &str) -> (bool, String) {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut command = command(&["--config", config]);
    let mut child = command
        .env("KAFKA_LOG", "warn")
        .stdout(Stdio::piped())
        .stderr(log.reopen().expect("the file"))
        .spawn()
        .expect("it runs");
    let mut ready = String::new();
    BufReader::new(child.stdout.take().expect("a pipe"))
        .read_line(&mut ready)
        .expect("text");
    let _ = child.kill();
    child.wait().expect("ended");
    (
        !ready.is_empty(),
        std::fs::read_to_string(log.path()).expect("text"),
    )
}

/// Asserts that the check and a real start agree, and that both print `words`.
fn assert_agree(node: &Node, lines: &str, starts: bool, words: &str) {
    let config = node.config(&[ANY_PORT, lines]);
    let before = snapshot_files(&node.path(""));
    let (code, said) = check(&["--config", &config]);
    assert!(
        snapshot_files(&node.path("")) == before,
        "{lines}: a file has changed"
    );
    assert_eq!(code, Some(i32::from(!starts)), "{lines}: {said}");
    let severity = if starts { "warning: " } else { "problem: " };
    assert!(
        said.lines()
            .any(|line| line.starts_with(severity) && line.contains(words) && line.contains("; ")),
        "{lines}: {said}"
    );
    let (has_started, log) = start(&config);
    assert!(
        has_started == starts && log.contains(words),
        "{lines}: {log}"
    );
}

#[test]
fn a_protection_setting_that_misses_its_topics_is_reported() {
    let node = Node::new(&["a"]);
    for (pattern, words) in [
        (
            r"orders\\d*|(audit|billing)-",
            "'(audit|billing)-' in topic.policy.protected.pattern protects no topic",
        ),
        (r"orders(-\d+)?", "a single backslash"),
        (
            "audit\ntopic.policy.protected.pattern=orders",
            "only the last line",
        ),
    ] {
        assert_agree(
            &node,
            &format!("topic.policy.protected.pattern={pattern}"),
            true,
            words,
        );
    }
}

#[test]
#[ignore = "slow"]
fn check_and_startup_agree_on_properties() {
    let node = Node::new(&["a"]);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let store = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/tls/keytool.p12");
    let tls = format!(
        "{ANY_PORT},SSL://127.0.0.1:0\nssl.keystore.type=PKCS12\nssl.keystore.location={}",
        store.display()
    );
    let sasl = format!("{ANY_PORT},SASL_PLAINTEXT://127.0.0.1:0");
    let jaas = format!(
        "{sasl}\nsasl.enabled.mechanisms=PLAIN\nlistener.name.sasl_plaintext.plain.sasl.jaas.config="
    );
    let plain = format!(
        "{jaas}org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";"
    );

    for (lines, starts, words) in [
        (
            "log.preallocate=true".to_owned(),
            true,
            "log.preallocate=true",
        ),
        (
            "metric.reporters=com.example.Reporter".to_owned(),
            true,
            "com.example.Reporter",
        ),
        (
            "num.partitons=3".to_owned(),
            true,
            "did you mean 'num.partitions'?",
        ),
        (
            "num.partitions=0".to_owned(),
            false,
            "Value must be at least 1",
        ),
        (
            "create.topic.policy.class.name=com.example.Policy".to_owned(),
            false,
            "ottla loads no Java classes",
        ),
        (
            "metrics.listener=nowhere".to_owned(),
            false,
            "expected HOST:PORT",
        ),
        (
            format!(
                "listeners=PLAINTEXT://{}",
                taken.local_addr().expect("its address")
            ),
            false,
            "in use",
        ),
        (
            format!("{tls}.missing\nssl.keystore.password=wrong"),
            false,
            "keytool.p12.missing",
        ),
        (
            format!("{tls}\nssl.keystore.password=wrong"),
            false,
            "password",
        ),
        (sasl.clone(), false, "GSSAPI"),
        (
            format!("{jaas}com.example.LoginModule required;"),
            false,
            "com.example.LoginModule",
        ),
        (
            format!("{plain}\nprincipal.builder.class=com.example.Builder"),
            false,
            "cannot load the Java class com.example.Builder",
        ),
        (
            format!("{sasl}\nsasl.enabled.mechanisms=SCRAM-SHA-256"),
            true,
            "nobody can log in",
        ),
    ] {
        assert_agree(&node, &lines, starts, words);
    }
}

#[test]
fn check_and_startup_agree_on_stored_configs() {
    for (resource_type, resource, name, value, words) in [
        (
            2,
            "orders",
            "preallocate",
            "true",
            "preallocate=true has no effect",
        ),
        (
            2,
            "orders",
            "retention.ms",
            "-2",
            "to protect records, '-1' applies",
        ),
        (
            4,
            "1",
            "log.retention.ms",
            "soon",
            "a dynamic broker config is ignored",
        ),
    ] {
        let node = Node::new(&["a"]);
        let resource_name = resource.to_owned();
        let name = name.to_owned();
        let value = Some(value.to_owned());
        node.append(ConfigRecord {
            resource_type,
            resource_name,
            name,
            value,
            ..Default::default()
        });
        assert_agree(&node, "", true, words);
    }
}

#[test]
fn several_problems_are_found_at_once() {
    let node = Node::new(&["a"]);
    let config = node.config(&[
        ANY_PORT,
        "alter.config.policy.class.name=com.example.Policy",
        "client.quota.callback.class=a.B",
    ]);

    let (code, said) = check(&[
        "--config",
        &config,
        "--override",
        "node.id=2",
        "--output",
        "json",
    ]);

    let report: Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(
        (code, &report["canChange"], &report["nodeId"]),
        (Some(1), &json!(false), &json!(2)),
        "{said}"
    );

    let findings = report["findings"].as_array().expect("a list").iter();
    let areas: Vec<&str> = findings
        .filter(|finding| finding["severity"] == "problem")
        .filter_map(|finding| finding["area"].as_str())
        .collect();
    assert_eq!(areas, ["settings", "settings", "directories"], "{said}");
}

#[test]
fn a_running_node_keeps_its_directory_and_its_port() {
    let node = Node::new(&["a"]);
    let config = node.config(&[]);
    let broker = Broker::start_with(&["--config", &config]);
    let listeners = format!("listeners=PLAINTEXT://{}", broker.address);
    let (code, said) = check(&[
        "--config",
        &config,
        "--override",
        &listeners,
        "--output",
        "json",
    ]);
    let report: Value = serde_json::from_str(&said).expect("JSON");
    assert_eq!(
        (code, report),
        (
            Some(0),
            json!({"nodeId": 1, "running": true, "canChange": true, "findings": []})
        )
    );

    let (code, said) = check(&[
        "--config",
        &config,
        "--override",
        &listeners,
        "--override",
        "advertised.listeners=PLAINTEXT://other:9",
    ]);
    assert!(
        said.starts_with(&format!(
            "warning: listeners: clients know listener PLAINTEXT at {}, ",
            broker.address
        )),
        "{said}"
    );
    assert!(
        code == Some(0) && said.ends_with("\nnode 1 can change to ottla: 0 problems, 1 warning\n"),
        "{said}"
    );
    broker.connect().create_topic("afterwards", 1);
}

#[test]
fn a_directory_without_a_node_is_a_problem_and_is_not_created() {
    let node = Node::new(&["a"]);
    let config = node.config(&[
        ANY_PORT,
        &format!("log.dirs={}", node.path("mistyped").display()),
    ]);
    let (code, said) = check(&["--config", &config]);
    assert!(
        code == Some(1)
            && said.contains(
                "mistyped is not formatted, so a start would found a new, empty cluster; "
            ),
        "{said}"
    );
    assert!(!node.path("mistyped").exists());
}

#[test]
fn a_directory_that_is_left_out_is_a_problem() {
    let node = Node::new(&["a", "b"]);
    assert_eq!(check(&["--config", &node.config(&[ANY_PORT])]).0, Some(0));
    let config = node.config(&[ANY_PORT, &format!("log.dirs={}", node.path("a").display())]);
    let (code, said) = check(&["--config", &config]);
    assert!(
        code == Some(1)
            && said.contains("problem: directories: log.dirs lacks the node's directory"),
        "{said}"
    );
}

#[test]
fn flags_that_would_do_nothing_are_refused() {
    for words in [
        &["--config", "file", "--repair"][..],
        &["--config", "file", "DIR"],
        &["--override", "a=b", "DIR"],
    ] {
        assert_eq!(check(words), (Some(2), String::new()), "{words:?}");
    }
}
