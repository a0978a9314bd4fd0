//! `kafka-server-start` and `kafka-server-stop`.

use std::time::Duration;

use test_support::call::call;

/// Returns a unique node id, so that the test stops no other broker.
fn node_id() -> u32 {
    1_000_000 + std::process::id()
}

#[tokio::test]
async fn a_broker_is_left_running_and_stopped_by_its_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().display();
    let id = node_id();
    let file = dir.path().join("server.properties");
    std::fs::write(
        &file,
        format!("node.id={id}\nlisteners=PLAINTEXT://127.0.0.1:0\nlog.dirs=/dev/null/none\n"),
    )
    .expect("a file");
    let start = |more: &str| {
        call(&format!(
            "kafka-server-start -daemon {}{more}",
            file.display()
        ))
        .variable("LOG_DIR", &path.to_string())
    };

    let failed = start("").transcript().await;
    assert!(
        failed.contains("! kafka-server-start: the broker has ended: "),
        "{failed}"
    );
    assert!(failed.ends_with("exit code 1\n"), "{failed}");

    let started = start(&format!(" --override log.dirs={path}/data"))
        .transcript()
        .await;
    let address = started
        .split("ready on ")
        .nth(1)
        .and_then(|rest| rest.split(' ').next())
        .unwrap_or_else(|| panic!("{started}"))
        .to_owned();
    let topics = call(&format!("kafka-topics --list --bootstrap-server {address}"))
        .transcript()
        .await;
    assert!(!topics.contains("exit code"), "{topics}");

    let stop = async |more: &str| {
        call(&format!("kafka-server-stop {more}"))
            .transcript()
            .await
    };
    let none = "\nNo kafka server to stop\nexit code 1\n";
    assert!(stop("--process-role=none").await.ends_with(none));
    let line = format!("--node-id={id}");
    assert_eq!(stop(&line).await, format!("$ kafka-server-stop {line}\n"));
    // The broker shuts down asynchronously.
    while !stop(&line).await.ends_with(none) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let again = call(&format!(
        "kafka-topics --list --timeout 300 --bootstrap-server {address}"
    ))
    .transcript()
    .await;
    assert!(again.contains("exit code 1"), "{again}");

    let started = start(&format!(" --override log.dirs={path}/other --output json"))
        .transcript()
        .await;
    assert!(
        started.contains(&format!("{{\"nodeId\":{id},")) && started.contains("\"ready\":true}"),
        "{started}"
    );
    let stopped = stop(&format!("{line} --timeout 60000 --output json")).await;
    assert!(
        stopped.contains(&format!("[{{\"nodeId\":{id},")) && !stopped.contains("exit code"),
        "{stopped}"
    );
    assert!(stop(&line).await.ends_with(none));

    for (tool, transcript) in [
        ("kafka-server-start", started),
        ("kafka-server-stop", stopped),
    ] {
        let json = transcript.lines().find(|line| line.starts_with(['{', '[']));
        super::json_samples::assert_matches_sample(tool, json.expect("JSON"));
    }
}

#[tokio::test]
async fn a_properties_file_is_required() {
    let usage = call("kafka-server-start --override a=b").transcript().await;
    assert!(
        usage.contains("! kafka-server-start: specify the node's properties file\n"),
        "{usage}"
    );
    assert!(
        call("kafka-server-start /none.properties")
            .transcript()
            .await
            .contains("cannot read /none.properties")
    );
}
