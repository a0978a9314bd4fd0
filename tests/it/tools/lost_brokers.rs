//! Tests the messages of long-running tools while their broker is down or returns errors.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::Command;

use crate::client::proxy::{Proxy, ProxyMode};

#[tokio::test]
async fn an_outage_and_its_end_are_each_reported_once_on_stderr() {
    let (proxy, _broker) = Proxy::with_broker(&[]).await;
    let servers = proxy.address.to_string();
    let line = format!(
        "producer-perf-test --bootstrap-server {servers} --topic t --record-size 1 --num-records \
         1000000 --throughput 20"
    );

    let mut tool = Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(line.split(' '))
        .args(["--reporting-interval", "1000"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");

    let mut output = BufReader::new(tool.stdout.take().expect("piped")).lines();
    let mut notices = BufReader::new(tool.stderr.take().expect("piped")).lines();
    output
        .next_line()
        .await
        .expect("text")
        .expect("records were delivered");

    for _ in 0..2 {
        for (mood, expected) in [
            (
                ProxyMode::Close,
                format!(
                    "ottla producer-perf-test: lost {servers}: closes every connection at once; \
                     trying again"
                ),
            ),
            (
                ProxyMode::Forward,
                format!("ottla producer-perf-test: {servers} is back"),
            ),
        ] {
            proxy.turn(mood);
            let notice = tokio::time::timeout(Duration::from_secs(60), notices.next_line())
                .await
                .expect("it says something");
            assert_eq!(notice.expect("text").expect("it runs"), expected);
        }
    }
}

#[tokio::test]
async fn a_retried_error_is_reported_once_and_again_at_ctrl_c() {
    let registry = Proxy::start().await;
    registry.turn(ProxyMode::Close);
    let url = format!("confluent.schema.registry.url=http://{}", registry.address);
    let (proxy, _broker) = Proxy::with_broker(&["--override", &url]).await;
    let script = r#"$0 topics create t --config confluent.value.schema.validation=true
        printf '\0\0\0\0\1\0' >record; exec $0 produce t <record"#;
    let directory = tempfile::tempdir().expect("a directory");
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", script, env!("CARGO_BIN_EXE_ottla")])
        .env("KAFKA_BOOTSTRAP_SERVERS", proxy.address.to_string());

    let mut tool = shell
        .current_dir(&directory)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");

    let mut notices = BufReader::new(tool.stderr.take().expect("piped"));
    let mut first = String::new();
    let mut rest = String::new();
    notices.read_line(&mut first).await.expect("text");
    assert!(
        first.contains("registry") && first.ends_with("; trying again\n"),
        "{first}"
    );

    Command::new("sh")
        .args(["-c", &format!("kill -INT {}", tool.id().expect("it runs"))])
        .status()
        .await
        .expect("it is signalled");
    notices.read_to_string(&mut rest).await.expect("text");
    assert!(
        rest.contains("interrupted while retrying: ") && !rest.contains(&first),
        "{rest}"
    );
}
