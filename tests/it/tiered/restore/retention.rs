//! Tests that a restored cluster retains everything that the original did. The fixture's records
//! are years old, so the default retention would delete them.

use std::path::Path;
use std::process::Output;

use ottla_client_core::ProducerRecord;
use ottla_wire::common::clock::{Clock, SystemClock};
use serde_json::{Value, json};
use test_support::broker::{Broker, command};
use test_support::files::copy_dir;
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, Clients, assert_refused, await_backup, content, end, expect_success, lose_disks,
    new_id, ottla, reported_range, restore, restore_and_start, try_restore,
};
use crate::tiered::fixture::TieredCluster;

const TIMERS: [&str; 5] = [
    "remote.log.manager.task.interval.ms=200",
    "remote.backup.interval.ms=200",
    "log.retention.check.interval.ms=200",
    "log.initial.task.delay.ms=0",
    "rlmm.config.remote.log.metadata.topic.num.partitions=3",
];

/// Uploads 30 records each for `t` (broker default retention) and `control` (its own retention).
fn fill(tiered: &TieredCluster, assignment: &str) {
    for topic in ["t", "control"] {
        tiered.create(topic, assignment, &[]);
    }
    tiered.tool("kafka-configs --alter --topic t --delete-config retention.ms");
    for topic in ["t", "control"] {
        tiered.produce(topic, 0..35);
    }
    await_backup(tiered, "", |report| {
        reported_range(report, "t") == (0..30)
            && reported_range(report, "control") == (0..30)
            && !report["warnings"]
                .to_string()
                .contains("lacks the retention")
    });
}

fn tool(node: &Broker, line: &str) -> String {
    expect_success(ottla(&format!(
        "{line} --bootstrap-server {}",
        node.address
    )))
}

fn await_expiry(node: &Broker, topic: &str) {
    let line = format!(
        "get-offsets --topic {topic} --time earliest --bootstrap-server {}",
        node.address
    );
    wait_until(format!("{topic} has expired"), || {
        ottla(&line).stdout == format!("{topic}:0:30\n").as_bytes()
    });
}

fn assert_keeps_records(node: &Broker, count: i64) {
    tool(
        node,
        "configs --alter --topic control --add-config retention.ms=1 --yes",
    );
    await_expiry(node, "control");
    assert_eq!(
        Clients::new(node.address.to_string()).read("t", None),
        (0..count).map(|number| (number, number)).collect()
    );
}

fn printed_options(output: &Output) -> String {
    let notices = String::from_utf8_lossy(&output.stderr);
    notices
        .split_once("start it with: ottla serve ")
        .unwrap_or_else(|| panic!("{output:?}"))
        .1
        .trim()
        .to_owned()
}

fn start(options: &str) -> Broker {
    let mut serve = command(&Vec::from_iter(options.split(' ')));
    Broker::start_command(
        serve
            .args(["--listen", "127.0.0.1:0"])
            .args(TIMERS.into_iter().flat_map(|timer| ["--override", timer])),
    )
}

/// Restores a cluster from its own copy of the bucket.
fn restore_copy(tiered: &TieredCluster, dir: &Path, options: &str) -> Output {
    let store = dir.join("store");
    let data = dir.join("data");
    copy_dir(&tiered.store(), &store);
    ottla(&format!(
        "restore --from {} --data {} --yes --output json {options}",
        store.display(),
        data.display()
    ))
}

fn warnings(output: Output) -> Value {
    serde_json::from_str::<Value>(&expect_success(output)).expect("JSON")["warnings"].take()
}

#[test]
#[ignore = "slow"]
fn the_start_command_that_a_restore_prints_keeps_the_old_retention() {
    let mut tiered = TieredCluster::start(
        1,
        &[
            &BACKUP[..],
            &["log.retention.hours=-1", "offsets.retention.minutes=999999"],
        ]
        .concat(),
    );
    fill(&tiered, "1");
    lose_disks(&mut tiered, &[1]);
    let announced = warnings(try_restore(&tiered, "--dry-run"));
    for options in ["", "--nodes 2"] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = restore_copy(&tiered, dir.path(), options);
        let node = start(&printed_options(&output));
        assert_eq!(warnings(output), announced);
        assert_keeps_records(&node, 30);
        assert!(
            tool(&node, "configs --describe --broker 1 --all")
                .contains(" offsets.retention.minutes=999999 ")
        );

        let advice = announced[0]
            .as_str()
            .and_then(|text| text.split_once(": ottla "))
            .expect("a command")
            .1;
        expect_success(ottla(
            &(advice.replace("HOST:PORT", &node.address.to_string()) + " --yes"),
        ));
        await_expiry(&node, "t");
        assert_eq!(node.terminate(), Some(0));
    }
}

#[test]
fn a_topic_that_was_deleted_before_the_restore_keeps_its_records_too() {
    let mut tiered = TieredCluster::start(1, &[&BACKUP[..], &["log.retention.hours=-1"]].concat());
    fill(&tiered, "1");
    tiered.tool("kafka-topics --delete --topic t");
    await_backup(
        &tiered,
        &format!("--topic t --bootstrap-server {}", tiered.bootstrap()),
        |_| true,
    );
    lose_disks(&mut tiered, &[1]);
    let node = start(&printed_options(&try_restore(
        &tiered,
        &format!("--yes --data {}", tiered.data(9).display()),
    )));
    expect_success(try_restore(
        &tiered,
        &format!("--topic t --bootstrap-server {}", node.address),
    ));
    assert_keeps_records(&node, 35);
}

#[test]
#[ignore = "slow"]
fn each_broker_needs_the_longest_retention_of_the_old_ones() {
    let mut tiered = TieredCluster::formatted(2, &BACKUP);
    tiered.configure(1, &["log.retention.hours=-1"]);
    (0..=2).for_each(|id| tiered.start_node(id));
    fill(&tiered, "1");
    lose_disks(&mut tiered, &[0, 1, 2]);

    let before = content(&tiered.store());
    let config = format!("--config {}", tiered.properties(2));
    let advice = "set log.retention.ms=-1 in that file";
    let dry = try_restore(&tiered, &format!("{config} --dry-run"));
    assert!(
        dry.status.success() && String::from_utf8_lossy(&dry.stderr).contains(advice),
        "{dry:?}"
    );
    for more in ["", "--keep-expired"] {
        assert_refused(
            &try_restore(
                &tiered,
                &format!("{config} --cluster-id {} --yes {more}", new_id()),
            ),
            advice,
        );
    }
    assert!(content(&tiered.store()) == before && !tiered.data(2).exists());

    tiered.configure(2, &["log.retention.ms=-1"]);
    assert_eq!(
        restore_and_start(&mut tiered, &[0, 1, 2])["warnings"],
        json!([])
    );
    assert_keeps_records(tiered.node(2), 30);
    assert!(
        !tiered
            .tool("kafka-configs --describe --broker-defaults")
            .contains("log."),
        "the properties still decide"
    );
}

#[test]
fn a_cluster_with_the_default_retention_gets_no_config_and_no_warning() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.fill("t", "1");
    await_backup(&tiered, "", |report| {
        reported_range(report, "t") == (0..30) && report["warnings"] == json!([])
    });
    lose_disks(&mut tiered, &[1]);

    let output = try_restore(
        &tiered,
        &format!("--yes --data {}", tiered.data(9).display()),
    );
    let options = printed_options(&output);
    assert_eq!(
        options,
        format!(
            "--data {} --remote {}",
            tiered.data(9).display(),
            tiered.store().display()
        )
    );
    assert_eq!(warnings(output), json!([]));

    let node = start(&options);
    assert!(!tool(&node, "configs --describe --broker-defaults").contains("log."));
    tool(
        &node,
        "configs --alter --topic t --delete-config retention.ms --yes",
    );
    await_expiry(&node, "t");
}

#[test]
fn a_backup_that_is_old_for_a_topic_suspends_its_retention_until_the_printed_command() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    let clients = Clients::new(tiered.bootstrap());
    let producer = clients.producer("writer");

    // Any backup is old for this retention, and the timestamp keeps the record until then.
    let short = ["retention.ms=1", "remote.upload.interval.ms=1000"];
    let in_half_an_hour = SystemClock::new().now_ms() + 1_800_000;
    producer.begin_transaction().expect("begun");
    for topic in ["t", "deleted"] {
        tiered.create(topic, "1", &short);
        let record = ProducerRecord {
            topic,
            value: Some(b"7"),
            timestamp: Some(in_half_an_hour),
            ..Default::default()
        };
        let sent = clients.runtime.block_on(producer.send(record));
        drop(sent.expect("sent"));
    }
    clients
        .runtime
        .block_on(end(&producer, true))
        .expect("committed");
    await_backup(&tiered, "", |report| {
        ["t", "deleted"].map(|topic| reported_range(report, topic)) == [0..2, 0..2]
    });

    let undo = |tiered: &TieredCluster, topic: &str, report: &Value| {
        let describe = format!("kafka-configs --describe --topic {topic}");
        assert!(tiered.tool(&describe).contains(" retention.ms=-1 "));
        assert_eq!(clients.read(topic, None), [(0, 7)].into());

        let warning = report["warnings"][0].as_str().expect("a warning");
        let (_, advice) = warning.split_once("run: ottla ").expect("a command");
        expect_success(ottla(
            &(advice.replace("HOST:PORT", &tiered.bootstrap()) + " --yes"),
        ));
        wait_until("the old retention is back", || {
            let configs = tiered.tool(&describe);
            configs.contains(" retention.ms=1 ") && !configs.contains(" local.retention.ms")
        });
    };

    tiered.tool("kafka-topics --delete --topic deleted");
    let of_topic = format!("--topic deleted --bootstrap-server {}", tiered.bootstrap());
    await_backup(&tiered, &of_topic, |_| true);
    lose_disks(&mut tiered, &[1]);

    let report = restore_and_start(&mut tiered, &[1]);
    undo(&tiered, "t", &report);
    undo(&tiered, "deleted", &restore(&tiered, &of_topic));
}
