//! Tests of restoring a deleted topic into its running cluster.

use std::collections::BTreeMap;

use ottla_client_core::admin::NewTopic;
use ottla_wire::protocol::messages::MetadataRequest;
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, WITH_ACLS, assert_refused, await_backup, reported_range, restore,
    try_restore,
};
use crate::tiered::elections::break_store;
use crate::tiered::fixture::{EARLIEST, LATEST_TIERED, TieredCluster, files};

#[test]
#[ignore = "slow"]
fn deleted_topics_come_back_into_the_running_cluster() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    let clients = Clients::new(tiered.bootstrap());
    tiered.create("t", "1:2,2:1", &[]);
    tiered.create("state", "2:1", &COMPACTED);
    tiered.produce("t", 0..35);

    let state = clients.write("state", 0..5, true);
    clients.commit("readers", "t", 28);
    await_backup(&tiered, "", |report| {
        reported_range(report, "t").end == 30
            && reported_range(report, "state").end == 6
            && report["groups"][0].is_object()
    });
    clients.delete_records("t", 12);

    let of_topic = |topic: &str| format!("--topic {topic} --bootstrap-server {}", clients.servers);
    assert_refused(&try_restore(&tiered, &of_topic("t")), "exists");
    assert_refused(
        &try_restore(&tiered, &of_topic("typo")),
        "no deleted topic typo",
    );

    let configs = tiered.tool("kafka-configs --describe --topic t");
    for (topic, offsets) in [("t", 12..35), ("state", 0..6)] {
        tiered.tool(&format!("kafka-topics --delete --topic {topic}"));
        for id in [1, 2] {
            let known = || {
                tiered
                    .node(id)
                    .connect()
                    .call(
                        &MetadataRequest {
                            topics: None,
                            ..Default::default()
                        },
                        12,
                    )
                    .topics
            };
            wait_until("the broker has heard of the deletion", || {
                known()
                    .iter()
                    .all(|listed| listed.name.as_deref() != Some(topic))
            });
        }

        assert_eq!(
            reported_range(&await_backup(&tiered, &of_topic(topic), |_| true), topic),
            offsets
        );
        assert!(
            tiered.partition(topic).is_none(),
            "a dry run changes nothing"
        );
        assert_eq!(
            reported_range(&restore(&tiered, &of_topic(topic)), topic),
            offsets
        );

        wait_until("both are in sync", || {
            tiered
                .partition(topic)
                .is_some_and(|partition| partition.isr_nodes.len() == 2)
        });
    }

    assert_eq!(tiered.tool("kafka-configs --describe --topic t"), configs);
    let group = tiered.tool("kafka-consumer-groups --describe --group readers");
    assert!(
        group.lines().any(|line| line
            .split_whitespace()
            .take(5)
            .eq(["readers", "t", "0", "28", "35"])),
        "{group}"
    );

    // The leader rolls its segment for the new follower within a second, possibly among these
    // records. So the segments' boundaries are unknown, but at most ten records stay behind.
    tiered.produce("t", 35..56);
    wait_until("the new records are uploaded", || {
        tiered.offset("t", LATEST_TIERED) >= 45
    });

    for id in [1, 2] {
        tiered.take(id).terminate();
        tiered.start_node(id);
        assert_eq!(
            (tiered.offset("t", EARLIEST), &clients.read("state", None)),
            (12, &state)
        );
        tiered.assert_has("t", 12..56);
    }

    // A deleted compacted topic's backup is also removed after the grace period.
    let id = await_backup(&tiered, "", |report| {
        reported_range(report, "state").end == 6
    })["partitions"][0]["topicId"]
        .as_str()
        .expect("an id")
        .to_owned();
    let folder = tiered.store().join("ottla/backup/logs").join(id);
    assert!(!files(&folder).is_empty());

    tiered.tool(
        "kafka-configs --alter --broker-defaults --add-config \
         remote.log.deleted.topic.retention.ms=500",
    );
    tiered.tool("kafka-topics --delete --topic state");
    wait_until("the backup is gone", || files(&folder).is_empty());
}

#[test]
#[ignore = "slow"]
fn a_deletion_uploads_the_last_records_unless_the_store_is_down() {
    let tiered = TieredCluster::start(
        2,
        &[BACKUP[0], BACKUP[2], "remote.backup.interval.ms=3600000"],
    );
    let clients = Clients::new(tiered.bootstrap());
    tiered.fill("lost", "1");

    // Whichever broker gets the request, the other one leads two of the topics.
    let topics = [
        ("t1", "1", &[][..]),
        ("t2", "2", &[]),
        ("t3", "1", &COMPACTED),
        ("t4", "2", &COMPACTED),
    ];

    for (topic, leader, configs) in topics {
        tiered.create(topic, leader, configs);
        clients.write(topic, 0..5, true);
        wait_until("the transaction has ended", || {
            tiered.offset(topic, -1) == 6
        });
    }

    tiered.tool("kafka-topics --delete --topic t[1-4] --yes");
    for (topic, ..) in topics {
        let report = await_backup(
            &tiered,
            &format!("--topic {topic} --bootstrap-server {}", clients.servers),
            |_| true,
        );
        assert_eq!(reported_range(&report, topic), 0..6);
    }

    break_store(&tiered);
    tiered.tool("kafka-topics --delete --topic lost");
    tiered.await_log(1, "without their last records in the bucket");
}

#[test]
fn restoring_a_topic_needs_alter_on_the_cluster() {
    let tiered = TieredCluster::start(
        1,
        &[
            &BACKUP[..],
            &[WITH_ACLS[0], "allow.everyone.if.no.acl.found=true"],
        ]
        .concat(),
    );
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);

    let id =
        await_backup(&tiered, "", |report| reported_range(report, "t").end == 10)["partitions"][0]
            ["topicId"]
            .as_str()
            .expect("an id")
            .to_owned();
    tiered.tool("kafka-topics --delete --topic t");
    let of_topic = format!("--topic t --bootstrap-server {}", tiered.bootstrap());
    await_backup(&tiered, &of_topic, |_| true);

    let configs = BTreeMap::from([("ottla.restore".to_owned(), format!("{id} 1000000 1:-5"))]);
    let topics = [NewTopic {
        name: "t".to_owned(),
        configs,
        ..Default::default()
    }];
    let clients = Clients::new(tiered.bootstrap());

    let create = || {
        format!(
            "{:?}",
            clients
                .runtime
                .block_on(clients.admin().create_topics(&topics, false))
        )
    };
    assert!(create().contains("has stopped since it built its logs"));

    tiered.tool(
        "kafka-acls --add --allow-principal User:* --cluster --operation Create --operation \
         Describe --operation ClusterAction",
    );
    assert!(create().contains("ClusterAuthorizationFailed"));
    assert_refused(&try_restore(&tiered, &of_topic), "Alter on the cluster");
}
