//! Tests that disabling tiering keeps the records within local retention.

use ottla_wire::protocol::error_code::ErrorCode;
use test_support::wait::wait_until;

use super::elections::{DISABLE_TIERING, break_store, repair_store};
use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster};
use super::replicas::{ALWAYS_SKIPS, KEEPS_ALL, await_isr, reassign, stop};

#[test]
fn a_leader_that_has_skipped_records_copies_them_from_a_follower() {
    let tiered = TieredCluster::start(2, &[ALWAYS_SKIPS]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    reassign(&tiered, &[2, 1]);
    await_isr(&tiered, "t", &[1, 2]);
    tiered.tool("kafka-leader-election --election-type preferred --topic t --partition 0");
    wait_until("the new replica leads", || {
        tiered.offset("t", EARLIEST_LOCAL) >= 30
    });
    break_store(&tiered);
    tiered.alter("t", DISABLE_TIERING);
    tiered.await_offset("t", LATEST_TIERED, -1);
    tiered.assert_has("t", 0..35);
}

#[test]
#[ignore = "slow"]
fn all_replicas_get_the_remote_records_within_local_retention() {
    let mut tiered = TieredCluster::start(2, &["log.cleaner.enable=false"]);

    // The records are years old.
    let cases = [
        ("all", KEEPS_ALL, 3),
        ("size", "local.retention.bytes=20000", 10),
        (
            "age",
            "local.retention.bytes=-2,local.retention.ms=60000",
            30,
        ),
        (
            "compacted",
            "local.retention.bytes=-2,retention.ms=60000,cleanup.policy=compact",
            3,
        ),
    ];

    for (topic, configs, _) in cases {
        tiered.fill(topic, "1:2");
        wait_until("the follower has offloaded", || {
            tiered.local_segments(2, topic) == [30]
        });
        tiered.delete_records(topic, 3);
        tiered.alter(topic, &format!("{DISABLE_TIERING},{configs}"));
    }

    cases
        .iter()
        .for_each(|(topic, ..)| tiered.await_remote_segments(topic, &[]));
    stop(&mut tiered, 1);

    for (topic, _, start) in cases {
        assert_eq!(tiered.offset(topic, EARLIEST), start, "{topic}");
        tiered.assert_has(topic, start..35);
    }
}

#[test]
#[ignore = "slow"]
fn a_download_outlasts_an_outage_and_a_crash_unless_it_is_given_up() {
    let mut tiered = TieredCluster::start(1, &[]);
    let topics = ["kept", "given-up", "tiered-again"];
    topics.iter().for_each(|topic| tiered.fill(topic, "1"));
    break_store(&tiered);
    topics
        .iter()
        .for_each(|topic| tiered.alter(topic, &format!("{DISABLE_TIERING},{KEEPS_ALL}")));
    tiered.produce("kept", 35..37);
    tiered.take(1).kill();
    tiered.start_node(1);
    wait_until("health has advice", || {
        format!("{:?}", tiered.try_tool("ottla health -o json")).contains("local.retention.bytes=0")
    });
    assert_ne!(
        tiered.leader("kept").fetch("kept", 0, 0).error_code,
        ErrorCode::OffsetOutOfRange.code()
    );

    tiered.alter("given-up", "local.retention.bytes=0");
    tiered.await_offset("given-up", EARLIEST, 30);
    tiered.alter("tiered-again", "remote.storage.enable=true");
    repair_store(&tiered);
    tiered.await_remote_segments("kept", &[]);
    tiered.assert_has("kept", 0..37);
    tiered.assert_has("tiered-again", 0..35);
}
