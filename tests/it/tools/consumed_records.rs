//! Tests which records the console consumer reads, and which of them a group commits.

use std::process::Stdio;

use test_support::broker::Broker;
use test_support::wait::TIMEOUT;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout};
#[cfg(target_os = "linux")]
use {test_support::wait::wait_until_async, tokio::io::AsyncReadExt};

use super::{assert_fails, call_at, produce, run_ok};

/// Returns a broker whose topic `t` has `count` records of 8 bytes each, with their line ends.
async fn broker_with_jobs(count: usize) -> Broker {
    let broker = Broker::with_properties(&[
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
    ]);
    let lines: String = (0..count).map(|job| format!("{job:07}\n")).collect();
    produce(&broker, "t", &lines).await;
    broker
}

fn start(broker: &Broker, line: &str) -> (Child, ChildStdout) {
    let mut child = call_at(broker, line)
        .command
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let pipe = child.stdout.take().expect("a pipe");
    (child, pipe)
}

async fn unread(broker: &Broker, group: &str) -> usize {
    let peek = call_at(broker, &format!("ottla consume t -g {group} --peek"));
    run_ok(peek).await.lines().count()
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_group_commits_only_what_the_reader_of_its_pipe_has_taken() {
    let broker = broker_with_jobs(500).await;
    let kafkas = "kafka-console-consumer --topic t --from-beginning --group";

    for (group, command, bytes, left) in [
        ("lines", "ottla consume t -g", 24, 497),
        ("partly", "ottla consume t -g", 23, 498),
        ("kafkas", kafkas, 24, 497),
        ("block", "ottla consume t -g", 1024, 500),
        ("no-lines", "ottla consume t --format %s, -g", 3992, 500),
        ("all", "ottla consume t -n 3 -g", 24, 497),
    ] {
        let (mut child, mut pipe) = start(&broker, &format!("{command} {group}"));
        pipe.read_exact(&mut vec![0; bytes]).await.expect("output");
        drop(pipe);

        let status = tokio::time::timeout(TIMEOUT, child.wait()).await;
        assert!(status.expect("it ends").expect("a status").success());
        assert_eq!(unread(&broker, group).await, left, "{group}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_stalled_reader_gets_each_record_once_although_the_group_rebalances() {
    const JOBS: usize = 20_000;
    let broker = broker_with_jobs(JOBS).await;
    broker.connect().create_topic("other", 1);
    produce(&broker, "other", "x\n").await;

    let quick = "-X auto.commit.interval.ms=50 -X heartbeat.interval.ms=100";
    let line = format!("ottla consume t -g g {quick} -X max.poll.interval.ms=4000");
    let (_child, mut pipe) = start(&broker, &line);
    pipe.read_exact(&mut [0; 24]).await.expect("output");
    wait_until_async("three records are committed", async || {
        unread(&broker, "g").await == JOBS - 3
    })
    .await;

    // This member gets its partition only after the first one has rejoined.
    let second = call_at(&broker, "ottla consume other -g g");
    assert_eq!(run_ok(second).await, "x\n");
    assert_eq!(unread(&broker, "g").await, JOBS - 3);

    let mut rest = String::new();
    pipe.read_to_string(&mut rest).await.expect("output");
    assert_eq!(rest.lines().count(), JOBS - 3);
}

#[tokio::test]
async fn an_applications_group_is_joined_only_with_consent() {
    let broker = broker_with_jobs(1).await;
    produce(&broker, "other", "x\ny\n").await;
    let line = "ottla consume t -g g -f -X client.id=billing -X heartbeat.interval.ms=100";
    let (_application, pipe) = start(&broker, line);
    let mut lines = BufReader::new(pipe).lines();
    lines.next_line().await.expect("a record");

    assert_fails(
        call_at(&broker, "ottla consume other -g g"),
        "in use by client 'billing', whose records this command would take; add --peek",
    )
    .await;
    for (line, printed) in [
        ("ottla consume other -g g -n 1 --yes", "x\n"),
        (
            "kafka-console-consumer --topic other --group g --max-messages 1",
            "y\n",
        ),
    ] {
        assert_eq!(run_ok(call_at(&broker, line)).await, printed);
    }
}

#[tokio::test]
async fn peeking_defaults_to_the_topics_of_the_group() {
    let broker = broker_with_jobs(2).await;
    produce(&broker, "other", "x\n").await;
    run_ok(call_at(&broker, "ottla consume t -g g -n 1")).await;

    let peek = |group: &str| call_at(&broker, &format!("ottla consume -g {group} --peek"));
    assert_eq!(run_ok(peek("g")).await, "0000001\n");
    assert_fails(peek("h"), "group 'h' has no offsets").await;

    // The group would read an added partition from its beginning.
    run_ok(call_at(&broker, "ottla topics alter t -p 2 --yes")).await;
    run_ok(call_at(&broker, "ottla produce t -p 1").input(b"added\n")).await;
    let kafkas = "kafka-console-consumer --group g --peek --exit-at-end --partition 0,1";
    let printed = run_ok(call_at(&broker, kafkas)).await;
    assert!(printed.contains("added"), "{printed}");
}

#[tokio::test]
async fn a_newer_record_does_not_end_a_time_range() {
    let broker = Broker::with_properties(&["group.initial.rebalance.delay.ms=0"]);
    broker
        .connect()
        .create_topic_with("t", 1, &[("retention.ms", "-1")]);
    let records = b"1700000001000,a\n1700000009000,new\n1700000002000,b\n1700000009000,new\n";
    run_ok(call_at(&broker, "ottla produce t -f %T,%s").input(records)).await;

    for (flags, printed) in [
        ("--from 1700000000000", "a\nb\n"),
        ("-f", "a\nb\n"),
        ("--tail 1", "b\n"),
        ("-g g --peek", "a\nb\n"),
        ("-g g", "a\n"),
    ] {
        let line = format!("ottla consume t --to 1700000005000 {flags}");
        assert_eq!(run_ok(call_at(&broker, &line)).await, printed, "{flags}");
    }
    assert_eq!(unread(&broker, "g").await, 3);
}

#[tokio::test]
async fn waiting_for_a_match_fails_although_other_records_arrive() {
    let broker = broker_with_jobs(1).await;
    let wait = |filter: &str, timeout: &str| {
        let flags = format!("-f -n 1 --filter-value {filter} --timeout {timeout}");
        call_at(&broker, &format!("ottla consume t {flags}"))
    };
    assert_eq!(run_ok(wait("0", "60s")).await, "0000000\n");

    let writing = async {
        loop {
            produce(&broker, "t", "other\n").await;
        }
    };
    let waiting = assert_fails(wait("missing", "2s"), "finding 0 of 1 record");
    tokio::select! {
        ended = tokio::time::timeout(TIMEOUT, waiting) => ended.expect("it ends"),
        () = writing => {}
    }
}
