//! Tests that inspecting records never consumes a group's records without printing them.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use test_support::broker::Broker;
use test_support::programs::{self};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok};
use crate::client::share_consumer::{set_reset_to_earliest, start};

const FILTERS: [&str; 3] = ["--filter-key a", "--filter-value a", "--filter-header a"];
const MEMBER: &str = "kafka-console-consumer --topic t --group g --from-beginning";

fn signal(child: &Child, signal: Signal) {
    kill_process(
        child
            .id()
            .and_then(|id| Pid::from_raw(id as i32))
            .expect("it runs"),
        signal,
    )
    .expect("signalled");
}

#[tokio::test]
async fn a_consumer_group_keeps_what_was_not_printed() {
    let broker = Broker::start();
    broker.connect().create_topic_with(
        "t",
        1,
        &[("message.timestamp.after.max.ms", &i64::MAX.to_string())],
    );
    produce(&broker, "t", "b\na\n").await;
    run_ok(
        call_at(
            &broker,
            "kafka-console-producer --topic t --timestamp 2200-01-01",
        )
        .input(b"later\n"),
    )
    .await;
    for filter in FILTERS {
        assert_fails(
            call_at(&broker, &format!("{MEMBER} --exit-at-end {filter}")),
            "would never get the records",
        )
        .await;
    }
    assert_fails(
        call_at(
            &broker,
            "kafka-console-consumer --topic t --exit-at-end --filter-header a=1",
        ),
        "did you mean 'a:1'?",
    )
    .await;
    let look = format!(
        "{MEMBER} --exit-at-end --filter-value ^a --command-property enable.auto.commit=false"
    );
    assert_eq!(run_ok(call_at(&broker, &look)).await, "a\n");

    let mut head = call_at(&broker, MEMBER)
        .command
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let first = BufReader::new(head.stdout.take().expect("a pipe"))
        .lines()
        .next_line()
        .await
        .expect("text");
    assert_eq!(first.as_deref(), Some("b"));
    assert!(head.wait().await.expect("ends").success());

    assert_eq!(
        run_ok(call_at(
            &broker,
            &format!("{MEMBER} --exit-at-end --to 2100-01-01")
        ))
        .await,
        "b\na\n"
    );
    assert_eq!(
        run_ok(call_at(&broker, &format!("{MEMBER} --exit-at-end"))).await,
        "later\n"
    );
}

#[tokio::test]
async fn a_share_group_keeps_the_deliveries_of_what_was_not_printed() {
    let broker = start();
    produce(&broker, "t", "1\n2\n3\n4\n5\n6\n7\n").await;
    for group in ["takes", "looks"] {
        set_reset_to_earliest(&broker, group).await;
    }

    let read = |rest: &str| {
        call_at(
            &broker,
            &format!("kafka-console-share-consumer --topic t --timeout-ms 20000 --group {rest}"),
        )
    };

    for filter in FILTERS {
        assert_fails(
            read(&format!("takes {filter}")),
            "the group would lose them",
        )
        .await;
    }

    for value in 1..=3 {
        let printed = run_ok(read(
            "takes --max-messages 1 --formatter-property print.delivery=true",
        ))
        .await;
        assert_eq!(printed, format!("Delivery:1\t{value}\n"));
    }

    assert_eq!(
        run_ok(read("looks --release")).await,
        "1\n2\n3\n4\n5\n6\n7\n"
    );
    assert_eq!(
        run_ok(read("looks --max-messages 7")).await,
        "1\n2\n3\n4\n5\n6\n7\n"
    );
}

#[tokio::test]
async fn every_member_leaves_its_group_when_its_terminal_closes() {
    let broker = start();
    produce(&broker, "t", "a\n").await;
    for group in ["s", "vs"] {
        set_reset_to_earliest(&broker, group).await;
    }

    for (line, describe, last) in [
        (MEMBER, "kafka-consumer-groups --group g", "a"),
        (
            "kafka-verifiable-consumer --topic t --group-id v",
            "kafka-consumer-groups --group v",
            "records_consumed",
        ),
        (
            "kafka-console-share-consumer --topic t --group s",
            "kafka-share-groups --group s",
            "a",
        ),
        (
            "kafka-verifiable-share-consumer --topic t --group-id vs",
            "kafka-share-groups --group vs",
            "records_consumed",
        ),
    ] {
        let mut command = call_at(&broker, line).with_default_signals();
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("starts");
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();

        while !lines
            .next_line()
            .await
            .expect("text")
            .expect("a record")
            .contains(last)
        {}

        signal(&child, Signal::HUP);
        assert!(child.wait().await.expect("ends").code().is_some(), "{line}");
        let state = run_ok(call_at(&broker, &format!("{describe} --describe --state"))).await;
        assert!(state.contains("Empty"), "{line}: {state}");
    }

    assert_eq!(
        run_ok(call_at(&broker, &format!("{MEMBER} --exit-at-end"))).await,
        ""
    );
}

#[tokio::test]
async fn a_tool_under_nohup_outlives_its_terminal() {
    let broker = Broker::start();
    produce(&broker, "t", "a\n").await;

    // Emulate nohup with `sh`, because nohup fails on macOS outside a login session.
    let mut command = Command::new("sh");
    command.args(["-c", r#"trap '' HUP; exec "$0" "$@""#]);
    command
        .arg(programs::path("kafka-console-consumer"))
        .env("XDG_CONFIG_HOME", "/nonexistent");
    command.args([
        "--topic=t",
        "--from-beginning",
        "--max-messages=2",
        &format!("--bootstrap-server={}", broker.address),
    ]);

    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");

    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next_line().await.expect("text").as_deref(), Some("a"));
    signal(&child, Signal::HUP);
    produce(&broker, "t", "b\n").await;
    assert_eq!(lines.next_line().await.expect("text").as_deref(), Some("b"));
}

#[tokio::test]
async fn peeking_leaves_a_running_group_alone() {
    let broker = start();
    broker.connect().create_topic("t", 2);
    broker.connect().create_topic("other", 1);
    produce(&broker, "other", "ready\n").await;
    for partition in 0..2 {
        let producer = call_at(&broker, &format!("ottla produce t -p {partition}"));
        run_ok(producer.input(b"read\nunread\n")).await;
    }
    run_ok(call_at(
        &broker,
        "ottla groups reset g -t t --to-offset 1 --execute",
    ))
    .await;

    // No member can join while this one runs, because they have no assignor in common.
    let mut member = call_at(
        &broker,
        "ottla consume other -g g -f -X partition.assignment.strategy=roundrobin",
    );
    let mut member = member
        .command
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let mut lines = BufReader::new(member.stdout.take().expect("a pipe")).lines();
    assert_eq!(
        lines.next_line().await.expect("text").as_deref(),
        Some("ready")
    );

    let consume = |flags: &str| call_at(&broker, &format!("ottla consume t {flags}"));
    for (flags, count) in [
        ("-g g --peek", 2),
        ("-g g --peek -X enable.auto.commit=true", 2),
        ("-g g --peek --filter-value read", 2),
        ("-g g --filter-value read -X enable.auto.commit=false", 2),
        ("-g g --peek -p 1", 1),
        ("-g g --peek -f -n 2", 2),
    ] {
        assert_eq!(
            run_ok(consume(flags)).await,
            "unread\n".repeat(count),
            "{flags}"
        );
    }

    for (flags, words) in [
        ("-g g --filter-value read", "add --peek"),
        ("--peek", "add --group GROUP"),
        ("-g g --peek -p 0 -o 0", "cannot be used together"),
        ("-g g --peek --tail 1", "cannot be used together"),
        (
            "-g misspelt --peek",
            "group 'misspelt' has no committed offsets for t-0 and t-1",
        ),
        ("-g g", "protocol"),
    ] {
        let transcript = consume(flags).transcript().await;
        assert!(transcript.contains(words), "{transcript}");
        assert!(!transcript.contains("other member"), "{transcript}");
    }

    let shown = on_terminal(consume("-g g").command, 200, "").await;
    assert!(
        shown.contains("joining group 'g', which has 1 other member:"),
        "{shown}"
    );
    for flags in ["-g g --peek", "-g alone"] {
        let shown = on_terminal(consume(flags).command, 200, "").await;
        assert!(
            shown.contains("unread") && !shown.contains("joining"),
            "{shown}"
        );
    }
}

#[tokio::test]
async fn a_terminal_shows_which_of_several_topics_a_record_is_from() {
    let broker = Broker::start();
    produce(&broker, "left", "1\n").await;
    produce(&broker, "right", "1\n").await;
    let consume =
        |flags: &str| call_at(&broker, &format!("ottla consume {flags} -q --color never"));
    // Returns the first word of each line.
    let sorted = |text: String| {
        let words = text.lines().filter_map(|line| line.split(' ').next());
        let mut lines: Vec<_> = words.map(str::to_owned).collect();
        lines.sort();
        lines
    };

    for (flags, expected) in [
        ("left right", &["1", "1", "left", "right"][..]),
        ("--include l.{1,3},right", &["1", "1", "left", "right"]),
        ("left right --output plain", &["1", "1"]),
        ("left right --format %s\\n", &["1", "1"]),
        ("left", &["1", "partition"]),
    ] {
        let shown = on_terminal(consume(flags).command, 80, "").await;
        assert_eq!(sorted(shown), expected, "{flags}");
    }
    assert_eq!(run_ok(consume("left right")).await, "1\n1\n");

    let piped = run_ok(consume("left right --output table")).await;
    assert_eq!(sorted(piped), ["TOPIC", "left", "right"]);
}

#[tokio::test]
async fn a_terminal_is_told_of_the_other_members_of_a_share_group() {
    let broker = start();
    produce(&broker, "t", "a\n").await;
    set_reset_to_earliest(&broker, "g").await;
    let line = "kafka-console-share-consumer --topic t --group g";
    let visit = || {
        on_terminal(
            call_at(&broker, &format!("{line} --max-messages 0")).command,
            200,
            "",
        )
    };

    let alone = visit().await;
    assert!(!alone.contains("joining"), "{alone}");

    let mut member = call_at(&broker, line).command;
    let mut member = member
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("starts");
    let mut lines = BufReader::new(member.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next_line().await.expect("text").as_deref(), Some("a"));

    let shown = visit().await;
    assert!(
        shown.contains("joining share group 'g', which has other"),
        "{shown}"
    );
}
