//! Tests that the `.sh` tool names are shell scripts that behave like Kafka's on a terminal.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use test_support::broker::Broker;
use test_support::call::{Call, call, copy_variables};
use test_support::programs;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::terminal::on_terminal;
use super::{assert_fails, call_at, produce, run_ok};

/// Builds a command that runs in `dir` and reads its profiles from there.
fn in_dir(dir: &Path, line: &str) -> Call {
    let mut command = Command::new("env");
    copy_variables(&programs::program("ottla"), &mut command);
    command
        .args(line.split(' '))
        .current_dir(dir)
        .env("XDG_CONFIG_HOME", dir)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    Call {
        command,
        line: line.to_owned(),
    }
}

async fn links() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    run_ok(call("ottla links .").within(dir.path())).await;
    dir
}

#[tokio::test]
async fn scripts_run_with_sh_through_symlinks_and_from_any_path() {
    let root = tempfile::tempdir_in(programs::directory()).expect("a directory");
    let dir = root.path().join("it's a \"$dir\" \\ `x`");
    fs::create_dir_all(dir.join("other")).expect("created");
    fs::hard_link(programs::path("ottla"), dir.join("ottla")).expect("linked");
    run_ok(in_dir(&dir, "./ottla links bin")).await;

    let packaged = include_str!("../../../packaging/tool.sh").replace("@NAME@", "kafka-topics.sh");
    fs::write(dir.join("kafka-topics.sh"), packaged).expect("written");
    symlink("../bin/kafka-topics.sh", dir.join("other/linked")).expect("linked");
    symlink("../kafka-topics.sh", dir.join("other/relative")).expect("linked");
    symlink(dir.join("other/relative"), dir.join("other/absolute")).expect("linked");

    for line in [
        "bin/kafka-topics.sh",
        "sh bin/kafka-topics.sh",
        "other/linked",
        "sh kafka-topics.sh",
        "sh other/absolute",
    ] {
        assert_fails(
            in_dir(&dir, &format!("{line} --output")).argument("a *"),
            "kafka-topics: --output takes plain, table or json, not 'a *'",
        )
        .await;
    }

    // `ottla links` recognizes packaged scripts as its own.
    run_ok(in_dir(&dir, "./ottla links .")).await;
}

#[tokio::test]
async fn links_replaces_old_symlinks_and_keeps_other_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let [target, old, foreign] =
        ["target", "kafka-acls.sh", "kafka-topics.sh"].map(|name| dir.path().join(name));
    fs::write(&target, "kept")
        .and_then(|()| symlink(&target, &old))
        .and_then(|()| fs::write(&foreign, "#!/bin/sh\n"))
        .expect("written");
    assert_fails(
        call("ottla links .").within(dir.path()),
        "kafka-topics.sh already exists",
    )
    .await;
    assert_eq!(fs::read_dir(dir.path()).expect("listed").count(), 3);
    fs::remove_file(foreign).expect("removed");
    run_ok(call("ottla links .").within(dir.path())).await;
    assert!(!old.is_symlink());
    assert_eq!(fs::read_to_string(target).expect("read"), "kept");
}

#[tokio::test]
async fn a_terminal_gets_kafkas_text_and_prompts() {
    let acls = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    let dir = links().await;
    let broker = Broker::with_properties(&acls);

    fs::create_dir(dir.path().join("old"))
        .and_then(|()| {
            symlink(
                programs::path("ottla"),
                dir.path().join("old/kafka-get-offsets.sh"),
            )
        })
        .expect("linked");
    for name in ["kafka-consumer-groups.bat", "KAFKA-CONSUMER-GROUPS.EXE"] {
        symlink(programs::path("ottla"), dir.path().join(name)).expect("linked");
    }

    let script = |line: &str| {
        in_dir(
            dir.path(),
            &format!("./{line} --bootstrap-server {}", broker.address),
        )
    };
    let shown = async |line: &str, keys: &str| on_terminal(script(line).command, 80, keys).await;
    for topic in ["t", "one", "tmp1", "tmp2"] {
        broker.connect().create_topic(topic, 1);
    }

    assert_eq!(
        shown("kafka-console-producer.sh --topic t", "{\"id\":1}\n\x04")
            .await
            .matches(['>', '\x1b'])
            .collect::<String>(),
        ">>"
    );
    assert_fails(script("kafka-topics.sh --delete --topic tmp.*"), "--yes").await;

    for (line, expected) in [
        ("kafka-get-offsets.sh --topic t", "t:0:1\n"),
        ("old/kafka-get-offsets.sh --topic t", "t:0:1\n"),
        (
            "kafka-run-class.sh kafka.tools.GetOffsetShell --topic t",
            "t:0:1\n",
        ),
        (
            "kafka-console-consumer.sh --topic t --group g --from-beginning --max-messages 1",
            "{\"id\":1}\nProcessed a total of 1 messages\n",
        ),
        ("kafka-consumer-groups.sh --list", "g\n"),
        ("kafka-consumer-groups.bat --list", "g\n"),
        ("kafka-topics.sh --delete --topic one", ""),
        ("kafka-topics.sh --delete --topic tmp.*", ""),
        ("kafka-topics.sh --list", "__consumer_offsets\nt\n"),
    ] {
        assert_eq!(shown(line, "").await, expected, "{line}");
    }

    let describe = "kafka-consumer-groups.sh --describe --group g";
    let without_notice = shown(describe, "")
        .await
        .split_once("\nConsumer group 'g' has no active members.\n")
        .map(|(a, b)| [a, b].concat());
    assert_eq!(without_notice, Some(run_ok(script(describe)).await));

    for (line, keys, part) in [
        (
            "kafka-consumer-groups.sh --list --output table",
            "",
            "STATE",
        ),
        ("kafka-consumer-groups --list", "", "STATE"),
        ("KAFKA-CONSUMER-GROUPS.EXE --list", "", "STATE"),
        ("kafka-delete-records.sh --topic t --all", "", "--yes"),
        (
            "kafka-acls.sh --remove --topic t",
            "n\n",
            "Are you sure you want to delete all ACLs",
        ),
    ] {
        let shown = shown(line, keys).await;
        assert!(shown.contains(part), "{line}: {shown}");
    }
}

#[tokio::test]
async fn profiles_still_guard_their_clusters() {
    let dir = links().await;
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (guard, part) in [("--read-only", "is read-only"), ("--ask-first", "[y/N]")] {
        let create = call(&format!(
            "ottla profile create prod -b {} {guard} --yes",
            broker.address
        ));
        run_ok(create.variable("XDG_CONFIG_HOME", &dir.path().to_string_lossy())).await;

        let shown = on_terminal(
            in_dir(
                dir.path(),
                "./kafka-topics.sh --profile prod --delete --topic t",
            )
            .command,
            80,
            "n\n",
        )
        .await;
        assert!(shown.contains(part), "{shown}");
    }

    assert_eq!(run_ok(call_at(&broker, "kafka-topics|--list")).await, "t\n");
}

#[tokio::test]
async fn only_the_script_name_prints_already_exists_on_standard_output() {
    let dir = links().await;
    let broker = Broker::start();
    broker.connect().create_topic("t", 1);

    for (name, expected) in [
        (
            "kafka-topics.sh",
            "Error while executing topic command : Topic 't' already exists.\n",
        ),
        ("kafka-topics", ""),
    ] {
        let line = format!("./{name} --create --topic t -b {}", broker.address);
        let output = in_dir(dir.path(), &line).output().await;
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }
}

#[tokio::test]
async fn a_signal_reaches_the_tool() {
    let dir = links().await;
    let broker = Broker::start();
    produce(&broker, "t", "one\n").await;
    let mut consumer = in_dir(
        dir.path(),
        &format!(
            "sh kafka-console-consumer.sh -b {} --topic t --from-beginning",
            broker.address
        ),
    );

    let mut child = consumer
        .command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    child
        .stdout
        .as_mut()
        .expect("piped")
        .read_u8()
        .await
        .expect("a record");

    kill_process(
        child
            .id()
            .and_then(|id| Pid::from_raw(id as i32))
            .expect("it runs"),
        Signal::TERM,
    )
    .expect("signalled");
    assert_eq!(
        child.wait_with_output().await.expect("it ends").stderr,
        b"Processed a total of 1 messages\n"
    );
}
