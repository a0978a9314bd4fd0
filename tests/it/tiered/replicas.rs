//! Tests tiered replicas: rebuilds, early segment rolls, repairs and brokers without store access.

use ottla_wire::protocol::error_code::ErrorCode;
use test_support::programs::program;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster};

pub(super) const KEEPS_ALL: &str = "local.retention.bytes=-2";
/// A follower waits a fraction of this lag time for the store before copying from its leader.
pub(super) const ALWAYS_SKIPS: &str = "replica.lag.time.max.ms=600000";

pub(crate) fn await_isr(tiered: &TieredCluster, topic: &str, isr: &[i32]) {
    let is_it =
        |found: Vec<i32>| found.len() == isr.len() && isr.iter().all(|id| found.contains(id));
    wait_until(format!("the ISR of {topic} is {isr:?}"), || {
        tiered
            .partition(topic)
            .is_some_and(|partition| is_it(partition.isr_nodes))
    });
}

fn await_offline(tiered: &TieredCluster, topic: &str, offline: &[i32]) {
    wait_until(format!("{offline:?} of {topic} are offline"), || {
        tiered
            .partition(topic)
            .is_some_and(|partition| partition.offline_replicas == offline)
    });
}

pub(crate) fn reassign(tiered: &TieredCluster, replicas: &[i32]) {
    let path = tiered.dir.path().join("plan.json");
    std::fs::write(&path, format!(r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"replicas":{replicas:?}}}]}}"#))
        .expect("written");
    tiered.tool(&format!(
        "kafka-reassign-partitions --execute --reassignment-json-file {}",
        path.display()
    ));
}

pub(crate) fn stop(tiered: &mut TieredCluster, id: usize) {
    assert_eq!(tiered.take(id).terminate(), Some(0));
}

fn restart(tiered: &mut TieredCluster, id: usize, settings: &[&str]) {
    stop(tiered, id);
    tiered.configure(id, settings);
    tiered.start_node(id);
}

#[test]
fn a_new_replica_continues_at_the_leaders_local_start_and_then_serves_all_epochs() {
    let mut tiered = TieredCluster::start(2, &["follower.fetch.last.tiered.offset.enable=false"]);
    tiered.create("t", "1", &["local.retention.bytes=15000"]);
    tiered.produce("t", 0..20);
    // Restart, so that the local log start offset falls on a leader epoch boundary.
    restart(&mut tiered, 1, &[]);
    tiered.produce("t", 20..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    tiered.await_offset("t", EARLIEST_LOCAL, 20);
    reassign(&tiered, &[2]);
    await_isr(&tiered, "t", &[2]);
    assert_eq!(
        (
            tiered.offset("t", EARLIEST),
            tiered.local_segments(2, "t")[0]
        ),
        (0, 20)
    );
    tiered.take(2).kill();
    tiered.start_node(2);
    tiered.assert_has("t", 0..35);
}

#[test]
fn a_new_replica_skips_the_uploads_and_its_leader_uploads_the_rest() {
    let tiered = TieredCluster::start(2, &[ALWAYS_SKIPS]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    reassign(&tiered, &[1, 2]);
    await_isr(&tiered, "t", &[1, 2]);
    assert!(tiered.local_segments(2, "t")[0] >= 30);
    tiered.await_offset("t", LATEST_TIERED, 34);
}

#[test]
fn only_a_follower_that_is_far_behind_gives_up_its_records() {
    let mut tiered = TieredCluster::start(2, &[ALWAYS_SKIPS]);
    tiered.create("t", "1:2", &[KEEPS_ALL]);
    tiered.produce("t", 0..18);
    tiered.await_offset("t", LATEST_TIERED, 9);
    for (missed, uploaded, local_start) in [(18..22, 19, 0), (22..65, 59, 60)] {
        stop(&mut tiered, 2);
        tiered.produce("t", missed);
        tiered.await_offset("t", LATEST_TIERED, uploaded);
        tiered.start_node(2);
        await_isr(&tiered, "t", &[1, 2]);
        assert_eq!(tiered.local_segments(2, "t")[0], local_start);
    }
    reassign(&tiered, &[2]);
    await_isr(&tiered, "t", &[2]);
    tiered.assert_has("t", 0..65);
}

#[test]
fn a_follower_copies_from_its_leader_when_the_store_fails() {
    let tiered = TieredCluster::start(2, &[]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    std::fs::rename(tiered.store(), tiered.dir.path().join("away")).expect("renamed");
    std::fs::write(tiered.store(), "").expect("written");
    reassign(&tiered, &[1, 2]);
    await_isr(&tiered, "t", &[1, 2]);
    assert_eq!(tiered.local_segments(2, "t")[0], 0);
}

#[test]
#[ignore = "slow"]
fn kafka_15241_a_replica_follows_an_unclean_leader_from_below_its_local_start() {
    let mut tiered = TieredCluster::start(3, &[]);
    tiered.create("t", "1:2", &["unclean.leader.election.enable=true"]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", LATEST_TIERED, 9);
    stop(&mut tiered, 2);
    tiered.produce("t", 1015..1045);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    stop(&mut tiered, 1);
    tiered.start_node(2);
    tiered.produce("t", 15..35);
    wait_until("the new history has left the disk", || {
        tiered.offset("t", EARLIEST_LOCAL) > 20
    });
    tiered.start_node(1);
    await_isr(&tiered, "t", &[1, 2]);
    stop(&mut tiered, 2);
    tiered.assert_has("t", 0..35);
}

#[test]
#[ignore = "slow"]
fn an_elected_empty_replica_resumes_at_the_remote_end_offset() {
    let mut tiered = TieredCluster::start(3, &[]);
    tiered.create("t", "1:2", &["unclean.leader.election.enable=true"]);
    tiered.fill("other", "3");
    stop(&mut tiered, 2);
    tiered.produce("t", 0..30);
    tiered.produce("t", 1030..1035);
    tiered.await_offset("t", EARLIEST_LOCAL, 30);
    stop(&mut tiered, 1);
    tiered.start_node(2);
    assert_eq!(
        (tiered.offset("t", EARLIEST), tiered.offset("t", -1)),
        (0, 30)
    );
    tiered.produce("t", 30..33);
    tiered.start_node(1);
    await_isr(&tiered, "t", &[1, 2]);
    stop(&mut tiered, 2);
    tiered.assert_has("t", 0..33);
}

#[test]
fn the_only_replica_waits_for_the_store_after_it_has_lost_its_log() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("empty", "1", &[]);
    for topic in ["t", "given-up"] {
        tiered.fill(topic, "1");
    }
    stop(&mut tiered, 1);
    for lost in ["t-0", "given-up-0"] {
        std::fs::remove_dir_all(tiered.data(1).join(lost)).expect("removed");
    }
    let away = tiered.dir.path().join("away");
    std::fs::rename(tiered.store(), &away).expect("renamed");
    std::fs::write(tiered.store(), "").expect("written");
    tiered.start_node(1);
    tiered.produce("empty", 0..1);
    tiered.await_log(1, "the leader may lack its last records");
    // The error must not be OFFSET_OUT_OF_RANGE, which would reset the consumer's position.
    assert_eq!(
        tiered.node(1).connect().fetch("t", 0, 20).error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );
    tiered.alter(
        "given-up",
        "remote.storage.enable=false,remote.log.delete.on.disable=true",
    );
    assert_eq!(tiered.offset("given-up", -1), 0);

    std::fs::remove_file(tiered.store()).expect("removed");
    std::fs::rename(away, tiered.store()).expect("renamed");
    tiered.produce("t", 30..32);
    tiered.assert_has("t", 0..32);
}

#[test]
fn the_only_replica_resumes_at_the_remote_end_without_segment_metadata() {
    let mut tiered = TieredCluster::start(
        1,
        &[
            "rlmm.config.remote.log.metadata.topic.num.partitions=1",
            "remote.log.sweep.interval.ms=1",
        ],
    );
    tiered.fill("t", "1");
    stop(&mut tiered, 1);
    for lost in ["t-0", "__remote_log_metadata-0"] {
        std::fs::remove_dir_all(tiered.data(1).join(lost)).expect("removed");
    }
    tiered.start_node(1);
    assert_eq!(tiered.offset("t", -1), 30);
    tiered.produce("t", 30..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.assert_has("t", 0..45);
}

#[test]
fn the_upload_interval_rolls_an_idle_segment() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..2);
    tiered.alter("t", "remote.upload.interval.ms=100");
    tiered.await_offset("t", LATEST_TIERED, 1);
    tiered.produce("t", 2..3);
    tiered.await_offset("t", LATEST_TIERED, 2);
}

#[test]
fn lost_epochs_and_checkpoints_cost_no_remote_record() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &["local.retention.bytes=0"]);
    tiered.produce("t", 0..15);
    restart(&mut tiered, 1, &[]);
    tiered.produce("t", 15..25);
    tiered.await_offset("t", EARLIEST_LOCAL, 25);
    stop(&mut tiered, 1);
    for lost in ["t-0/leader-epoch-checkpoint", "log-start-offset-checkpoint"] {
        std::fs::remove_file(tiered.data(1).join(lost)).expect("removed");
    }
    tiered.start_node(1);
    tiered.assert_has("t", 0..25);
}

#[test]
fn the_store_stands_in_for_a_damaged_segment_of_the_only_replica() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    let file = std::fs::File::options()
        .write(true)
        .open(tiered.data(1).join("t-0/00000000000000000010.log"))
        .expect("opened");
    std::os::unix::fs::FileExt::write_all_at(&file, b"x", 500).expect("written");
    tiered.assert_has("t", 0..35);
    assert_eq!(tiered.offset("t", EARLIEST_LOCAL), 20);
}

#[test]
#[ignore = "slow"]
fn a_running_broker_without_the_store_refuses_only_tiered_partitions() {
    let mut tiered = TieredCluster::start(2, &[]);
    restart(&mut tiered, 2, &["remote.log.storage.system.enable=false"]);
    tiered.create("plain", "2", &["remote.storage.enable=false"]);
    tiered.create("later", "2:1", &["remote.storage.enable=false", KEEPS_ALL]);
    tiered.create("t", "2:1", &[]);
    tiered.produce("later", 0..5);
    await_offline(&tiered, "t", &[2]);
    tiered.alter("later", "remote.storage.enable=true");
    for topic in ["t", "later"] {
        await_offline(&tiered, topic, &[2]);
        await_isr(&tiered, topic, &[1]);
        assert!(tiered.log(2).contains(&format!(
            "topic '{topic}' has remote.storage.enable=true and this broker has no remote storage"
        )));
    }
    tiered.produce("later", 5..8);
    restart(&mut tiered, 2, &[]);
    tiered.produce("plain", 0..3);
    tiered.assert_has("plain", 0..3);
    assert!(!tiered.data(2).join("t-0").exists());
    assert!(!tiered.log(2).contains("does not count as clean"));

    tiered.alter(
        "later",
        "remote.storage.enable=false,remote.log.delete.on.disable=true",
    );
    await_isr(&tiered, "later", &[1, 2]);
    await_offline(&tiered, "later", &[]);
}

#[test]
fn a_start_without_the_store_leaves_a_tiered_log_as_it_is() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &["local.retention.bytes=-2"]);
    tiered.create(
        "plain",
        "1",
        &["remote.storage.enable=false", "retention.bytes=1"],
    );
    tiered.produce("t", 0..35);
    tiered.alter("t", "local.retention.bytes=15000");
    tiered.await_offset("t", EARLIEST_LOCAL, 20);

    restart(
        &mut tiered,
        1,
        &[
            "remote.log.storage.system.enable=false",
            "log.retention.bytes=1",
        ],
    );

    await_offline(&tiered, "t", &[1]);
    let check = program("ottla")
        .args(["check", "--config", &tiered.properties(1)])
        .output();
    let check = check.expect("runs");
    assert!(
        !check.status.success()
            && String::from_utf8_lossy(&check.stdout).contains("its replicas would be offline"),
        "{check:?}"
    );

    // The untiered topic is a control that shows when retention has run.
    tiered.produce("plain", 0..11);
    tiered.await_offset("plain", EARLIEST, 10);

    restart(
        &mut tiered,
        1,
        &[
            "remote.log.storage.system.enable=true",
            "log.retention.bytes=-1",
        ],
    );
    assert_eq!(tiered.local_segments(1, "t"), [20, 30]);
    tiered.assert_has("t", 0..35);
}

#[test]
fn a_follower_relies_on_remote_storage_for_a_gap_and_keeps_other_records() {
    let mut tiered = TieredCluster::start(2, &[]);
    tiered.create("t", "1:2", &[KEEPS_ALL, "min.insync.replicas=2"]);
    tiered.produce("t", 0..45);
    tiered.await_offset("t", LATEST_TIERED, 39);
    stop(&mut tiered, 2);
    tiered.alter("t", "local.retention.bytes=25000");
    tiered.await_offset("t", EARLIEST_LOCAL, 20);
    tiered.alter("t", "local.retention.bytes=-2,remote.log.copy.disable=true");
    for suffix in ["log", "index", "timeindex"] {
        std::fs::remove_file(tiered.data(2).join(format!("t-0/{:020}.{suffix}", 10)))
            .expect("removed");
    }
    tiered.start_node(2);
    await_isr(&tiered, "t", &[1, 2]);
    assert_eq!(tiered.local_segments(2, "t"), [20, 30, 40]);
    // Below min ISR, the new leader could not advance a high watermark that lags by one fetch.
    tiered.alter("t", "min.insync.replicas=1");
    stop(&mut tiered, 1);
    tiered.assert_has("t", 0..45);
}

#[test]
#[ignore = "slow"]
fn a_replica_copies_what_it_has_skipped_when_tiering_is_switched_off() {
    for is_away in [false, true] {
        let mut tiered = TieredCluster::start(2, &[ALWAYS_SKIPS]);
        tiered.create("t", "1", &[KEEPS_ALL]);
        tiered.produce("t", 0..35);
        tiered.await_offset("t", LATEST_TIERED, 29);
        assert_eq!(tiered.delete_records("t", 3), ErrorCode::None);

        reassign(&tiered, &[1, 2]);
        await_isr(&tiered, "t", &[1, 2]);
        assert!(tiered.local_segments(2, "t")[0] >= 30);
        if is_away {
            stop(&mut tiered, 2);
        }

        tiered.alter(
            "t",
            "remote.storage.enable=false,remote.log.delete.on.disable=true",
        );
        if is_away {
            tiered.start_node(2);
        }

        tiered.await_log(2, "now has all records from offset 3 on");
        await_isr(&tiered, "t", &[1, 2]);
        tiered.produce("t", 35..37);
        stop(&mut tiered, 1);
        tiered.assert_has("t", 3..37);
        restart(&mut tiered, 2, &[]);
        assert_eq!(tiered.offset("t", EARLIEST), 3);
    }
}

#[test]
fn check_drops_no_record_that_the_store_may_have() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[KEEPS_ALL]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    stop(&mut tiered, 1);

    let data = tiered.data(1);
    let damage = |offset: i64| {
        let file = std::fs::File::options()
            .write(true)
            .open(data.join(format!("t-0/{offset:020}.log")))
            .expect("opened");
        std::os::unix::fs::FileExt::write_all_at(&file, b"x", 500).expect("written");
    };

    let check = |words: &str| {
        program("ottla")
            .arg("check")
            .arg(&data)
            .args(words.split(' '))
            .output()
            .expect("runs")
    };

    damage(10);
    for words in [
        "--repair",
        "--accept-loss t-0",
        "--accept-loss t-0 --uploads-end t-0:30",
        "--repair --uploads-end t-1:0",
    ] {
        let output = check(words);
        assert!(
            !output.status.success()
                && String::from_utf8_lossy(&output.stderr).contains("--uploads-end t-0:10"),
            "{output:?}"
        );
    }

    tiered.start_node(1);
    tiered.assert_has("t", 0..35);
    stop(&mut tiered, 1);
    damage(20);
    let output = check("--accept-loss t-0 --uploads-end t-0:20");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_store_stands_in_for_segments_that_the_only_replica_has_lost() {
    let mut tiered = TieredCluster::start(1, &[]);
    for topic in ["middle", "end", "active"] {
        tiered.create(topic, "1", &[KEEPS_ALL]);
        tiered.produce(topic, 0..35);
        tiered.await_offset(topic, LATEST_TIERED, 29);
    }

    stop(&mut tiered, 1);
    for (topic, offset) in [("middle", 10), ("end", 20), ("end", 30), ("active", 30)] {
        for suffix in ["log", "index", "timeindex"] {
            std::fs::remove_file(
                tiered
                    .data(1)
                    .join(format!("{topic}-0/{offset:020}.{suffix}")),
            )
            .expect("removed");
        }
    }

    tiered.start_node(1);
    tiered.await_offset("middle", EARLIEST_LOCAL, 20);
    tiered.assert_has("middle", 0..35);

    for (topic, local_start) in [("end", 30), ("active", 0)] {
        tiered.produce(topic, 30..32);
        tiered.assert_has(topic, 0..32);
        assert_eq!(tiered.offset(topic, EARLIEST_LOCAL), local_start);
    }
}
