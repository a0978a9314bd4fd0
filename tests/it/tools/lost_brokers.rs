//! Tests the messages of long-running tools while their broker is down.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::client::proxy::{Proxy, ProxyMode};

#[tokio::test]
async fn an_outage_and_its_end_are_each_reported_once_on_stderr() {
    let (proxy, _broker) = Proxy::with_broker(&[]).await;
    let servers = proxy.address.to_string();
    let line = format!("producer-perf-test --bootstrap-server {servers} --topic t --record-size 1 --num-records 1000000 --throughput 20");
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
    output.next_line().await.expect("text").expect("records were delivered");
    for _ in 0..2 {
        for (mood, expected) in [
            (ProxyMode::Close, format!("ottla producer-perf-test: lost {servers}: closes every connection at once; trying again")),
            (ProxyMode::Forward, format!("ottla producer-perf-test: {servers} is back")),
        ] {
            proxy.turn(mood);
            let notice = tokio::time::timeout(Duration::from_secs(60), notices.next_line()).await.expect("it says something");
            assert_eq!(notice.expect("text").expect("it runs"), expected);
        }
    }
}
