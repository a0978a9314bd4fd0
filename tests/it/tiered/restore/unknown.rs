//! Tests restoring topics and partitions created after the last metadata backup.

use serde_json::{Value, json};
use test_support::files::copy_dir;
use test_support::records::{batch, values};
use test_support::wait::{eventually, wait_until};

use super::fixture::{
    BACKUP, COMPACTED, Clients, assert_refused, await_backup, lose_disks, new_id, partition_row,
    reported_range, restore, try_restore,
};
use crate::tiered::fixture::{TieredCluster, value};

fn grow(tiered: &TieredCluster) {
    tiered.tool("kafka-topics --alter --topic t --partitions 2");
    let mut broker = tiered.node(1).connect();
    wait_until("the new partition takes records", || {
        broker.produce("t", 1, batch(&[&value(0)]), -1).error_code == 0
    });
    (1..15).for_each(|number| {
        assert_eq!(
            broker
                .produce("t", 1, batch(&[&value(number)]), -1)
                .error_code,
            0
        )
    });
    await_backup(tiered, "", |report| {
        partition_row(report, "t", 1)["source"] == "tiered"
            && partition_row(report, "t", 1)["lostOffsets"] == 5
    });
}

fn assert_has_grown(tiered: &TieredCluster) {
    let second = || {
        values(&tiered.node(1).connect().fetch("t", 1, 0))
            .first()
            .cloned()
    };
    assert_eq!(
        eventually("a record of the second partition", second),
        (0, value(0))
    );
}

/// Starts a node with topic `t`. The returned function rolls its metadata backup back to now.
fn start() -> (TieredCluster, impl Fn()) {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.create("plain", "1", &COMPACTED[..2]);
    let report = await_backup(&tiered, "", |report| {
        partition_row(report, "plain", 0).is_object()
    });
    tiered.take(1).kill();
    let folder = tiered.store().join(format!(
        "ottla/backup/clusters/{}/metadata",
        report["oldClusterId"].as_str().expect("an id")
    ));
    let saved = tiered.data(8);
    copy_dir(&folder, &saved);
    tiered.start_node(1);
    let set_back = move || {
        std::fs::remove_dir_all(&folder).expect("removed");
        copy_dir(&saved, &folder);
    };
    (tiered, set_back)
}

#[test]
fn late_partitions_are_restored_and_late_topics_reported_until_added() {
    let (mut tiered, set_back) = start();
    grow(&tiered);
    tiered.create("late", "1", &[]);
    tiered.alter("plain", "remote.storage.enable=true");
    ["late", "plain"]
        .iter()
        .for_each(|topic| tiered.produce(topic, 0..15));
    tiered.create("state", "1", &COMPACTED);

    let state = Clients::new(tiered.bootstrap()).write("state", 0..5, true);

    // A new coordinator topic can be backed up one round before the metadata that lists it.
    let has_all = |report: &Value| {
        ["late", "plain", "state"].map(|topic| reported_range(report, topic).end) == [10, 10, 6]
    };
    let whole = await_backup(&tiered, "", |report| {
        has_all(report) && report["unknownTopics"] == json!([])
    });
    lose_disks(&mut tiered, &[1]);
    set_back();

    let [late, plain, table] = ["late", "plain", "state"].map(|topic| {
        partition_row(&whole, topic, 0)["topicId"]
            .as_str()
            .expect("an id")
            .to_owned()
    });
    let report = restore(&tiered, "--dry-run");
    assert_eq!(partition_row(&report, "t", 1)["endOffset"], 10);

    for (name, id, source) in [
        (Some("late"), &late, "tiered"),
        (Some("plain"), &plain, "tiered"),
        (None, &table, "backup"),
    ] {
        let expected = json!({"topic": name, "topicId": id, "partitions": 1, "source": source});
        assert!(
            report["unknownTopics"]
                .as_array()
                .expect("a list")
                .contains(&expected),
            "{report}"
        );
    }

    for (added, reason) in [
        (table.clone(), "=NAME"),
        (format!("{late}=other"), "must keep its name"),
        (new_id().to_string(), "no unknown topic"),
    ] {
        assert_refused(
            &try_restore(&tiered, &format!("--dry-run --add-topic {added}")),
            reason,
        );
    }

    let added = format!("--add-topic {late} --add-topic {plain} --add-topic {table}=state");
    restore(
        &tiered,
        &format!(
            "--config {} --cluster-id {} {added}",
            tiered.properties(1),
            new_id()
        ),
    );

    tiered.start_node(1);
    assert_has_grown(&tiered);
    ["late", "plain"]
        .iter()
        .for_each(|topic| tiered.assert_has(topic, 0..10));
    assert_eq!(Clients::new(tiered.bootstrap()).read("state", None), state);
}

#[test]
fn a_restored_cluster_leaves_an_unknown_topic_in_the_bucket() {
    let (mut tiered, set_back) = start();
    tiered.create("late", "1", &[]);
    tiered.produce("late", 0..15);
    await_backup(&tiered, "", |report| {
        reported_range(report, "late").end == 10
    });
    lose_disks(&mut tiered, &[1]);
    set_back();
    let objects = tiered.objects("late");
    let unknown = restore(
        &tiered,
        &format!(
            "--config {} --cluster-id {}",
            tiered.properties(1),
            new_id()
        ),
    )["unknownTopics"]
        .take();
    tiered.configure(
        1,
        &[
            "remote.log.deleted.topic.retention.ms=0",
            "remote.log.sweep.interval.ms=200",
        ],
    );
    tiered.start_node(1);
    assert_eq!(unknown[0]["topic"], "late");

    // Creating a topic with the same name must not delete the unknown topic's data.
    tiered.fill("late", "1");
    tiered.tool("kafka-topics --delete --topic late");
    tiered.await_log(1, "deleted the remote segments of the deleted topic late");
    assert_eq!(tiered.objects("late"), objects);
    await_backup(&tiered, "", |report| report["unknownTopics"] == unknown);
}

#[test]
fn a_deleted_topic_comes_back_with_its_late_partitions() {
    let (mut tiered, set_back) = start();
    grow(&tiered);
    tiered.take(1).kill();
    set_back();
    tiered.configure(1, &["remote.backup.enable=false"]);
    tiered.start_node(1);
    tiered.tool("kafka-topics --delete --topic t");
    tiered.take(1).terminate();
    tiered.configure(1, &BACKUP);
    tiered.start_node(1);
    let of_topic = format!("--topic t --bootstrap-server {}", tiered.bootstrap());
    await_backup(&tiered, &of_topic, |_| true);
    assert_eq!(
        partition_row(&restore(&tiered, &of_topic), "t", 1)["endOffset"],
        10
    );
    assert_has_grown(&tiered);
}
