//! Tests the final backup at clean shutdown, and the restore report with and without it.

use std::time::Duration;

use ottla_object_storage::{Fault, Operation};
use serde_json::json;
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, LONG_SHUTDOWN, await_backup, lose_disks, partition_row,
    reported_loss, reported_range, restore, restore_and_start,
};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster};
use crate::tiered::in_memory::Node;

const LONG_INTERVALS: [&str; 3] = [
    "remote.backup.enable=true",
    "remote.backup.interval.ms=3600000",
    LONG_SHUTDOWN,
];

#[test]
fn a_clean_shutdown_makes_a_last_backup_and_counts_the_records_not_uploaded() {
    let mut tiered = TieredCluster::start(1, &LONG_INTERVALS);
    tiered.create("slow", "1", &[]);
    tiered.create("prompt", "1", &["remote.upload.interval.ms=3600000"]);
    tiered.create("state", "1", &COMPACTED);
    let clients = Clients::new(tiered.bootstrap());
    let state = clients.write("state", 0..5, true);
    for topic in ["slow", "prompt"] {
        tiered.produce(topic, 0..15);
        tiered.await_offset(topic, LATEST_TIERED, 9);
    }
    clients.commit("readers", "slow", 7);
    tiered.tool("kafka-configs --alter --client app --add-config producer_byte_rate=12345");
    // Wait for the commit marker, which is written after the commit response.
    tiered.await_offset("state", -1, 6);
    let running = await_backup(&tiered, "", |report| {
        reported_range(report, "slow").end == 10
    });
    assert_eq!(
        (
            &running["stoppedCleanly"],
            reported_loss(&running, "slow").1
        ),
        (&json!(false), true)
    );

    assert_eq!(tiered.take(1).terminate(), Some(0));
    let stopped = restore(&tiered, "--dry-run");
    assert_eq!(
        ["slow", "prompt", "state"].map(|topic| reported_range(&stopped, topic)),
        [0..10, 0..15, 0..6]
    );
    assert_eq!(
        ["slow", "prompt", "state"].map(|topic| reported_loss(&stopped, topic)),
        [(5, false), (0, false), (0, false)]
    );

    // The next start clears the clean shutdown marker before it serves clients.
    tiered.start_node(1);
    lose_disks(&mut tiered, &[1]);
    let report = restore_and_start(&mut tiered, &[1]);
    assert_eq!(
        (&report["stoppedCleanly"], reported_loss(&report, "state")),
        (&json!(false), (0, true))
    );
    let clients = Clients::new(tiered.bootstrap());
    assert_eq!(
        (
            clients.read("slow", Some("readers")).len(),
            clients.read("state", None)
        ),
        (3, state)
    );
    assert!(
        tiered
            .tool("kafka-configs --describe --client app")
            .contains("12345")
    );
}

#[test]
fn the_last_of_several_brokers_backs_up_what_it_has_taken_over() {
    let mut tiered = TieredCluster::start(
        2,
        &[
            &LONG_INTERVALS[..],
            &["rlmm.config.remote.log.metadata.topic.min.isr=2"],
        ]
        .concat(),
    );
    tiered.create("state", "1:2", &COMPACTED);
    await_backup(&tiered, "", |report| {
        partition_row(report, "state", 0).is_object()
    });
    Clients::new(tiered.bootstrap()).write("state", 0..5, true);
    tiered.await_offset("state", -1, 6);
    tiered.take(1).terminate();
    Clients::new(tiered.bootstrap()).write("state", 5..7, true);
    tiered.await_offset("state", -1, 9);
    assert!(
        reported_loss(&restore(&tiered, "--dry-run"), "state").1,
        "a broker still runs"
    );

    tiered.take(2).terminate();
    let report = restore(&tiered, "--dry-run");
    assert_eq!(
        (
            reported_range(&report, "state"),
            reported_loss(&report, "state")
        ),
        (0..9, (0, false))
    );
}

#[test]
fn a_failed_shutdown_backup_is_reported() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("state", "1", &COMPACTED);
    await_backup(&tiered, "", |report| {
        partition_row(report, "state", 0).is_object()
    });
    restore(&tiered, &format!("--data {}", tiered.data(9).display()));
    assert_eq!(tiered.take(1).terminate(), Some(0));
    assert!(tiered.log(1).contains("the last backup has failed"));
}

#[test]
fn a_bucket_that_hangs_does_not_hold_up_a_stop() {
    let node = Node::start_with_records(
        1,
        &[
            ("remote.backup.enable", "true"),
            ("remote.backup.shutdown.timeout.ms", "500"),
        ],
    );
    node.inject_fault(
        Operation::Put,
        "backup",
        Fault::Delay(Duration::from_secs(3600)),
    );
    let store = node.store.clone();
    let stopping = std::thread::spawn(move || drop(node));
    wait_until("the node has stopped", || stopping.is_finished());
    assert!(!store.objects().keys().any(|key| key.contains("/stopped/")));
}
