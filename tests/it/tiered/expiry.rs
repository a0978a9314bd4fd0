//! Tests uploads, retention across both tiers, elections, disabling tiering and topic deletion.

use ottla_wire::protocol::error_code::ErrorCode;
use rustix::process::Signal;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster};

const DISABLE_TIERING: &str = "remote.storage.enable=false,remote.log.delete.on.disable=true";
const DELAY: &str = "remote.log.delete.delay.ms=3600000";

#[test]
fn a_roll_starts_the_upload_without_waiting_for_an_interval() {
    let tiered = TieredCluster::start(
        2,
        &[
            "remote.log.manager.task.interval.ms=3600000",
            "log.retention.check.interval.ms=3600000",
        ],
    );
    tiered.fill("t", "1:2");
    tiered.produce("t", 35..45);
    wait_until("both disks have let go", || {
        [1, 2]
            .iter()
            .all(|&id| tiered.local_segments(id, "t") == [40])
    });
    assert_eq!(tiered.remote_segments("t"), [0, 10, 20, 30]);
    tiered.assert_has("t", 0..45);
}

#[test]
fn kafka_16073_the_log_start_moves_first_and_objects_go_after_their_grace_time() {
    let tiered = TieredCluster::start(1, &[DELAY]);
    tiered.fill("t", "1");
    tiered.alter("t", "retention.bytes=20000");
    tiered.await_offset("t", EARLIEST, 10);
    assert_eq!(tiered.delete_records("t", 25), ErrorCode::None);
    tiered.fill("later", "1");
    assert_eq!(tiered.remote_segments("t"), [0, 10, 20]);
    tiered.alter_brokers("remote.log.delete.delay.ms=0");
    tiered.await_remote_segments("t", &[20]);
    tiered.assert_has("t", 25..35);
    tiered.alter("t", "retention.ms=1000");
    tiered.await_offset("t", EARLIEST, 35);
    tiered.await_remote_segments("t", &[]);
}

#[test]
fn objects_stay_until_the_replicas_in_sync_know_the_new_start() {
    let mut tiered = TieredCluster::formatted(
        2,
        &[
            "broker.session.timeout.ms=600000",
            "replica.lag.time.max.ms=600000",
        ],
    );

    // Keep the remote log metadata on broker 1 only, so it stays available while broker 2 is
    // paused.
    tiered.configure(
        1,
        &["rlmm.config.remote.log.metadata.topic.replication.factor=1"],
    );
    (0..=1).for_each(|id| tiered.start_node(id));
    tiered.fill("alone", "1");
    tiered.start_node(2);
    tiered.fill("t", "1:2");
    tiered.node(2).signal(Signal::STOP);
    assert_eq!(tiered.delete_records("t", 20), ErrorCode::RequestTimedOut);
    assert_eq!(tiered.delete_records("alone", 20), ErrorCode::None);

    tiered.await_remote_segments("alone", &[20]);
    assert_eq!(tiered.remote_segments("t"), [0, 10, 20]);
    tiered.node(2).signal(Signal::CONT);
    tiered.await_remote_segments("t", &[20]);
}

#[test]
fn kafka_20732_and_16105_a_new_leader_neither_expires_nor_uploads_again() {
    let mut tiered = TieredCluster::start(2, &[]);
    tiered.create(
        "t",
        "1:2",
        &["local.retention.bytes=-2", "retention.bytes=50000"],
    );
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    tiered.take(1).terminate();
    tiered.take(2).terminate();
    tiered.start_node(2);
    tiered.produce("t", 35..45);
    tiered.await_offset("t", LATEST_TIERED, 39);
    assert_eq!(
        (tiered.offset("t", EARLIEST), tiered.remote_segments("t")),
        (0, vec![0, 10, 20, 30])
    );
}

#[test]
#[ignore = "slow"]
fn kafka_15241_two_unclean_elections_leave_one_history() {
    let mut tiered = TieredCluster::start(3, &[]);
    tiered.create("t", "1:2", &["unclean.leader.election.enable=true"]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", EARLIEST_LOCAL, 10);
    tiered.take(2).terminate();
    tiered.produce("t", 15..35);
    tiered.await_offset("t", EARLIEST_LOCAL, 30);
    tiered.take(1).terminate();
    tiered.start_node(2);
    tiered.produce("t", 115..155);
    tiered.await_offset("t", EARLIEST_LOCAL, 50);
    assert_eq!(
        tiered.read("t", 0..55),
        Vec::from_iter((0..15).chain(115..155))
    );

    tiered.take(2).terminate();
    tiered.start_node(1);
    tiered.produce("t", 35..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.assert_has("t", 0..45);
    assert_eq!(tiered.delete_records("t", 36), ErrorCode::None);

    tiered.await_remote_segments("t", &[30]);
    tiered.assert_has("t", 36..45);
}

#[test]
#[ignore = "slow"]
fn an_unclean_leader_learns_the_log_start_from_the_deletions() {
    let mut tiered = TieredCluster::start(3, &[]);
    tiered.fill("t", "1:2");
    tiered.alter("t", "unclean.leader.election.enable=true");
    wait_until("the follower has let go", || {
        tiered.local_segments(2, "t") == [30]
    });
    tiered.take(2).terminate();
    tiered.delete_records("t", 20);
    tiered.await_remote_segments("t", &[20]);
    tiered.take(1).terminate();
    tiered.start_node(2);
    tiered.await_offset("t", EARLIEST, 20);
    tiered.assert_has("t", 20..35);
}

#[test]
#[ignore = "slow"]
fn a_paused_leader_deletes_nothing_that_its_successor_needs() {
    let mut tiered = TieredCluster::start(
        2,
        &[
            "broker.session.timeout.ms=9000",
            "remote.log.delete.delay.ms=2500",
        ],
    );
    tiered.create("t", "1:2", &["local.retention.bytes=-2"]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    tiered.alter("t", DISABLE_TIERING);
    tiered.await_offset("t", LATEST_TIERED, -1);

    let paused = tiered.take(1);
    paused.signal(Signal::STOP);
    tiered.leader("t");
    tiered.alter("t", "remote.storage.enable=true,local.retention.bytes=1");
    tiered.await_offset("t", EARLIEST_LOCAL, 30);
    paused.signal(Signal::CONT);
    wait_until("the old leader has found the segments", || {
        tiered.local_segments(1, "t") == [30]
    });
    tiered.assert_has("t", 0..35);
}

#[test]
#[ignore = "slow"]
fn tiering_is_switched_on_with_a_backlog_then_off_and_on() {
    let tiered = TieredCluster::start(2, &[]);
    tiered.create("t", "1:2", &["remote.storage.enable=false"]);
    tiered.produce("t", 0..35);
    tiered.alter("t", "remote.storage.enable=true");
    tiered.await_offset("t", EARLIEST_LOCAL, 30);
    tiered.alter("t", DISABLE_TIERING);
    tiered.await_offset("t", EARLIEST, 30);
    tiered.await_remote_segments("t", &[]);
    tiered.produce("t", 35..55);
    tiered.alter("t", "remote.storage.enable=true");
    tiered.await_offset("t", EARLIEST_LOCAL, 50);
    tiered.assert_has("t", 30..55);
}

#[test]
fn reads_and_retention_continue_with_remote_copy_disabled() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");
    tiered.alter("t", "remote.log.copy.disable=true,local.retention.bytes=-2");
    tiered.produce("t", 35..55);
    tiered.alter("t", "retention.bytes=30000");
    tiered.await_remote_segments("t", &[20]);
    tiered.assert_has("t", 20..55);
}

#[test]
fn the_copy_lag_and_the_quota_hold_uploads_back() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.create(
        "t",
        "1",
        &[
            "local.retention.bytes=-2",
            "remote.copy.lag.ms=-1",
            "remote.copy.lag.bytes=20000",
        ],
    );

    tiered.produce("t", 0..35);
    tiered.fill("other", "1");
    tiered.await_offset("t", LATEST_TIERED, 9);
    tiered.alter_brokers("remote.log.manager.copy.max.bytes.per.second=1");
    tiered.alter("t", "remote.copy.lag.ms=0");
    tiered.await_offset("t", LATEST_TIERED, 19);
    tiered.delete_records("t", 10);
    tiered.await_remote_segments("t", &[10]);
    tiered.alter_brokers("remote.log.manager.copy.max.bytes.per.second=1000000");
    tiered.await_offset("t", LATEST_TIERED, 29);
}

#[test]
fn kafka_15313_a_topic_that_nobody_leads_goes_after_its_grace_time() {
    let mut tiered = TieredCluster::start(2, &["remote.log.deleted.topic.retention.ms=3600000"]);
    tiered.fill("t", "2");
    let old = tiered.objects("t");
    let foreign = tiered.store().join("t-e9zgLXAPQ4WIEAODV1D62g/0");
    test_support::files::copy_dir(old[0].parent().expect("a folder"), &foreign);
    tiered.take(2).terminate();
    tiered.tool("kafka-topics --delete --topic t");
    tiered.take(1).terminate();
    tiered.start_node(1);
    tiered.fill("t", "1");
    assert_eq!(tiered.objects("t").len(), 3 * old.len());
    tiered.alter_brokers("remote.log.deleted.topic.retention.ms=0");
    wait_until("the old topic is swept", || {
        tiered.log(1).contains("of the deleted topic t")
    });
    assert!(old.iter().all(|path| !path.exists()) && tiered.objects("t").len() == 2 * old.len());
    tiered.assert_has("t", 0..35);
}

#[test]
fn kafka_16711_uploads_go_on_after_a_move_between_disks() {
    let mut tiered = TieredCluster::formatted(1, &[]);
    let other = tiered.data(2).display().to_string();
    tiered.start_node(1);
    tiered.fill("t", "1");
    tiered.take(1).terminate();
    tiered.configure(
        1,
        &[&format!("log.dirs={},{other}", tiered.data(1).display())],
    );

    test_support::programs::tool(
        "kafka-storage",
        &[
            "format",
            "-g",
            "-t",
            "Mk3OEYBSD34fcwNTJENDM2",
            "-c",
            &tiered.properties(1),
        ],
    );

    tiered.start_node(1);
    let path = tiered.dir.path().join("plan.json");
    let moved = format!(r#"{{"topic":"t","partition":0,"replicas":[1],"log_dirs":[{other:?}]}}"#);
    std::fs::write(&path, format!(r#"{{"version":1,"partitions":[{moved}]}}"#)).expect("written");
    tiered.tool(&format!(
        "kafka-reassign-partitions --execute --reassignment-json-file {}",
        path.display()
    ));
    wait_until("the replica has moved", || {
        tiered.local_segments(2, "t") == [30]
    });
    tiered.produce("t", 35..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    assert_eq!(tiered.remote_segments("t"), [0, 10, 20, 30]);
    tiered.assert_has("t", 0..45);
}

#[test]
fn new_topics_are_tiered_by_default_and_a_protected_one_stays_so() {
    let tiered = TieredCluster::start(
        1,
        &[
            "log.remote.storage.enable=true",
            "topic.policy.protected.pattern=t",
            "topic.policy.name.pattern=[a-z]+",
        ],
    );
    tiered.fill("t", "1");

    let refused = tiered.try_tool(&format!(
        "kafka-configs --alter --topic t --add-config {DISABLE_TIERING}"
    ));
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("is protected"),
        "{refused:?}"
    );

    for (name, config, is_tiered) in [
        ("a", "segment.ms=9", true),
        ("b", "cleanup.policy=compact", false),
        ("c", "remote.storage.enable=false", false),
    ] {
        tiered.tool(&format!(
            "kafka-topics --create --topic {name} --config {config}"
        ));
        assert_eq!(
            tiered
                .tool(&format!("kafka-topics --describe --topic {name}"))
                .contains("remote.storage.enable=true"),
            is_tiered,
            "{name}"
        );
    }
}
