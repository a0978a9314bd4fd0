//! Tests of new leaders that lack records, their log start offset or remote segment metadata.

use ottla_wire::protocol::error_code::ErrorCode;
use rustix::process::Signal;
use serde_json::Value;
use test_support::files::copy_dir;
use test_support::programs::program;
use test_support::wait::{eventually, wait_until};

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster, files};
use super::replicas::{ALWAYS_SKIPS, KEEPS_ALL, await_isr, reassign, stop};

const DELAY: &str = "remote.log.delete.delay.ms=3600000";
const ONE_LIST: &str = "rlmm.config.remote.log.metadata.topic.num.partitions=1";
const LIST: &str = "__remote_log_metadata-0";
const UNCLEAN: &str = "unclean.leader.election.enable=true";
pub(super) const DISABLE_TIERING: &str =
    "remote.storage.enable=false,remote.log.delete.on.disable=true";

pub(super) fn break_store(tiered: &TieredCluster) {
    std::fs::rename(tiered.store(), tiered.dir.path().join("away")).expect("renamed");
    std::fs::write(tiered.store(), "").expect("written");
}

pub(super) fn repair_store(tiered: &TieredCluster) {
    std::fs::remove_file(tiered.store()).expect("removed");
    std::fs::rename(tiered.dir.path().join("away"), tiered.store()).expect("renamed");
}

fn lose(tiered: &TieredCluster, directories: &[&str]) {
    directories
        .iter()
        .for_each(|name| std::fs::remove_dir_all(tiered.data(1).join(name)).expect("removed"));
}

/// Creates a topic whose 35 records stay on the disk, and waits until 30 are uploaded.
fn upload(tiered: &TieredCluster, topic: &str, configs: &[&str]) {
    tiered.create(topic, "1", &[&[KEEPS_ALL], configs].concat());
    tiered.produce(topic, 0..35);
    tiered.await_offset(topic, LATEST_TIERED, 29);
}

/// Removes the segments from offset 20 on.
fn remove_log_tail(tiered: &TieredCluster, topic: &str) {
    for (offset, suffix) in [20, 30]
        .into_iter()
        .flat_map(|offset| ["log", "index", "timeindex"].map(|suffix| (offset, suffix)))
    {
        std::fs::remove_file(
            tiered
                .data(1)
                .join(format!("{topic}-0/{offset:020}.{suffix}")),
        )
        .expect("removed");
    }
}

fn offsets(tiered: &TieredCluster, topic: &str) -> (i64, i64) {
    (tiered.offset(topic, EARLIEST), tiered.offset(topic, -1))
}

pub(super) fn remote_log_starts(tiered: &TieredCluster) -> Vec<i64> {
    let names = files(&tiered.store().join("ottla/log-starts"));
    names
        .iter()
        .filter_map(|path| path.file_name()?.to_str()?.split('-').nth(1)?.parse().ok())
        .collect()
}

/// Waits until the leader serves or reports waiting for the store. Returns `true` if it waits.
fn is_waiting_for_store(tiered: &TieredCluster, topic: &str) -> bool {
    let refuses = || {
        tiered.node(1).connect().fetch(topic, 0, 0).error_code
            == ErrorCode::NotLeaderOrFollower.code()
    };
    wait_until("the leader has decided", || {
        tiered
            .log(1)
            .contains("serves nobody until it knows the remote records")
            || !refuses()
    });
    refuses()
}

#[test]
fn an_empty_leader_brings_no_deleted_record_back_and_reuses_no_offset() {
    let mut tiered = TieredCluster::start(1, &[ONE_LIST]);
    for topic in ["cut", "expired", "gone"] {
        tiered.fill(topic, "1");
    }
    assert_eq!(tiered.delete_records("gone", 35), ErrorCode::None);
    tiered.await_remote_segments("gone", &[]);
    stop(&mut tiered, 1);
    tiered.configure(1, &[DELAY]);
    tiered.start_node(1);
    tiered.alter("expired", "retention.bytes=20000");
    tiered.await_offset("expired", EARLIEST, 10);
    tiered.alter("expired", "retention.bytes=-1");
    assert_eq!(tiered.delete_records("cut", 25), ErrorCode::None);
    tiered.take(1).kill();

    lose(&tiered, &["cut-0", "expired-0", "gone-0", LIST]);
    tiered.start_node(1);
    assert_eq!(
        ["cut", "expired", "gone"].map(|topic| offsets(&tiered, topic)),
        [(25, 30), (10, 30), (35, 35)]
    );
    tiered.assert_has("cut", 25..30);
    tiered.produce("gone", 35..37);
    tiered.assert_has("gone", 35..37);
}

#[test]
fn a_reader_of_the_bucket_skips_deleted_records() {
    let tiered = TieredCluster::start(1, &[DELAY]);
    tiered.fill("t", "1");
    for (start, numbers) in [(15, 15..30), (32, 0..0)] {
        assert_eq!(tiered.delete_records("t", start), ErrorCode::None);
        let output = program("ottla")
            .args(["consume", "t", "--remote"])
            .arg(tiered.store())
            .output()
            .expect("runs");
        assert!(output.status.success(), "{output:?}");
        let read: Vec<i64> = String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(|line| line.parse().expect("a number"))
            .collect();
        assert_eq!(read, Vec::from_iter(numbers));
    }
}

#[test]
fn a_deletion_is_confirmed_only_when_the_store_knows_it() {
    let tiered = TieredCluster::start(1, &[DELAY]);
    tiered.fill("t", "1");
    assert_eq!(tiered.delete_records("t", 5), ErrorCode::None);
    break_store(&tiered);
    assert_eq!(tiered.delete_records("t", 15), ErrorCode::KafkaStorageError);
    assert_eq!(tiered.offset("t", EARLIEST), 15);
    repair_store(&tiered);
    wait_until("the leader has told the store", || {
        remote_log_starts(&tiered) == [15]
    });
    tiered.tool("kafka-topics --delete --topic t");
    wait_until("the start has gone with its topic", || {
        remote_log_starts(&tiered).is_empty()
    });
}

#[test]
#[ignore = "slow"]
fn an_unclean_leader_applies_missed_deletions_but_keeps_its_own_records() {
    let mut tiered = TieredCluster::start(3, &[DELAY]);
    tiered.create("t", "1:2", &[UNCLEAN]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", EARLIEST_LOCAL, 10);
    stop(&mut tiered, 2);
    tiered.produce("t", 1015..1045);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    assert_eq!(tiered.delete_records("t", 42), ErrorCode::None);
    stop(&mut tiered, 1);
    tiered.start_node(2);
    tiered.await_offset("t", EARLIEST, 15);
    tiered.produce("t", 15..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);

    // The stored log start offset is above these offsets, but belongs to an earlier epoch.
    stop(&mut tiered, 2);
    std::fs::remove_dir_all(tiered.data(2).join("t-0")).expect("removed");
    tiered.start_node(2);
    assert_eq!(offsets(&tiered, "t"), (15, 40));
    tiered.assert_has("t", 15..40);
}

#[test]
#[ignore = "slow"]
fn an_empty_leader_distrusts_truncated_segment_metadata() {
    for is_store_down in [false, true] {
        let mut tiered = TieredCluster::start(1, &[ONE_LIST]);
        tiered.fill("other", "1");
        stop(&mut tiered, 1);
        let earlier = tiered.dir.path().join("earlier");
        copy_dir(&tiered.data(1).join(LIST), &earlier);
        tiered.start_node(1);
        tiered.fill("empty", "1");
        upload(&tiered, "short", &[]);
        stop(&mut tiered, 1);
        lose(&tiered, &["empty-0", LIST]);
        remove_log_tail(&tiered, "short");
        copy_dir(&earlier, &tiered.data(1).join(LIST));

        if is_store_down {
            break_store(&tiered);
            tiered.start_node(1);
            assert!(
                is_waiting_for_store(&tiered, "empty") && is_waiting_for_store(&tiered, "short")
            );
            // After this clean shutdown, only the logs themselves still record the loss.
            stop(&mut tiered, 1);
            repair_store(&tiered);
        }

        tiered.start_node(1);
        for topic in ["empty", "short"] {
            assert_eq!(offsets(&tiered, topic), (0, 30), "{topic}");
            tiered.assert_has(topic, 0..30);
        }
    }
}

#[test]
fn an_empty_leader_does_not_take_the_wrong_bucket_for_an_empty_one() {
    let mut tiered = TieredCluster::start(1, &[ONE_LIST]);
    tiered.fill("t", "1");
    stop(&mut tiered, 1);
    lose(&tiered, &["t-0", LIST]);
    tiered.configure(1, &["rsm.config.key.prefix=other/"]);
    tiered.start_node(1);
    assert!(is_waiting_for_store(&tiered, "t"));
    stop(&mut tiered, 1);
    tiered.configure(1, &["rsm.config.key.prefix="]);
    tiered.start_node(1);
    assert_eq!(offsets(&tiered, "t"), (0, 30));
}

#[test]
fn a_lost_log_tail_is_remembered_across_restarts_until_recovered() {
    let mut tiered = TieredCluster::start(1, &[]);
    upload(&tiered, "t", &[]);
    stop(&mut tiered, 1);
    remove_log_tail(&tiered, "t");
    break_store(&tiered);
    tiered.start_node(1);
    assert!(is_waiting_for_store(&tiered, "t"));
    stop(&mut tiered, 1);
    repair_store(&tiered);
    tiered.start_node(1);
    assert_eq!(offsets(&tiered, "t"), (0, 30));
    tiered.assert_has("t", 0..30);

    stop(&mut tiered, 1);
    break_store(&tiered);
    tiered.start_node(1);
    tiered.produce("t", 30..32);
}

#[test]
fn a_lost_log_tail_is_detected_after_a_crash_before_the_first_checkpoint() {
    let mut tiered = TieredCluster::start(1, &[]);
    upload(&tiered, "t", &[]);
    tiered.take(1).kill();
    remove_log_tail(&tiered, "t");
    std::fs::write(
        tiered.data(1).join("recovery-point-offset-checkpoint"),
        "0\n0\n",
    )
    .expect("written");
    tiered.start_node(1);
    assert_eq!(offsets(&tiered, "t"), (0, 30));
}

#[test]
fn a_sole_replica_with_a_rolled_back_disk_follows_remote_storage() {
    let mut tiered = TieredCluster::start(1, &[]);
    let topics = ["longer", "cut", "expired"];
    for (topic, records) in topics.into_iter().zip([15, 8, 15]) {
        tiered.create(topic, "1", &[KEEPS_ALL]);
        tiered.produce(topic, 0..records);
    }

    stop(&mut tiered, 1);
    let snapshot = tiered.dir.path().join("snapshot");
    copy_dir(&tiered.data(1), &snapshot);
    tiered.start_node(1);

    for topic in ["longer", "expired"] {
        tiered.produce(topic, 15..35);
        tiered.await_offset(topic, LATEST_TIERED, 29);
    }

    assert_eq!(
        [
            tiered.delete_records("cut", 5),
            tiered.delete_records("expired", 32)
        ],
        [ErrorCode::None; 2]
    );

    tiered.await_remote_segments("expired", &[]);
    stop(&mut tiered, 1);

    // Keep the remote segment metadata, as if another broker hosted it.
    for log in topics.map(|topic| format!("{topic}-0")) {
        lose(&tiered, &[&log]);
        copy_dir(&snapshot.join(&log), &tiered.data(1).join(&log));
    }

    for name in [
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        std::fs::copy(snapshot.join(name), tiered.data(1).join(name)).expect("copied");
    }

    tiered.start_node(1);
    assert_eq!(
        [offsets(&tiered, "longer"), offsets(&tiered, "expired")],
        [(0, 30), (32, 32)]
    );

    tiered.assert_has("longer", 0..30);
    tiered.await_offset("cut", EARLIEST, 5);
}

#[test]
#[ignore = "slow"]
fn the_only_replica_leads_after_a_crash_without_store_or_segment_metadata() {
    let mut tiered = TieredCluster::start(
        2,
        &[
            ONE_LIST,
            "rlmm.config.remote.log.metadata.topic.replication.factor=1",
        ],
    );
    tiered.fill("first", "1");

    let lister = tiered
        .partition("__remote_log_metadata")
        .expect("it exists")
        .leader_id as usize;
    let other = 3 - lister;
    tiered.fill("t", &other.to_string());
    tiered.take(other).kill();
    break_store(&tiered);
    tiered.start_node(other);
    tiered.produce("t", 35..36);
    repair_store(&tiered);
    stop(&mut tiered, lister);
    tiered.take(other).kill();
    tiered.start_node(other);
    tiered.produce("t", 36..37);
    assert!(
        tiered
            .log(other)
            .contains("leads without comparing its end")
    );
}

#[test]
#[ignore = "slow"]
fn a_replica_that_is_elected_before_its_backfill_loses_nothing() {
    elect_before_backfill(|_| {});
}

#[test]
#[ignore = "slow"]
fn a_replica_drains_even_if_the_disable_flag_was_removed_while_it_was_down() {
    elect_before_backfill(|tiered| {
        tiered.tool(
            "kafka-configs --alter --topic t --delete-config \
             remote.log.delete.on.disable,remote.storage.enable",
        );
    });
}

fn elect_before_backfill(after_switch: impl Fn(&TieredCluster)) {
    let mut tiered = TieredCluster::start(3, &[ALWAYS_SKIPS]);
    upload(&tiered, "t", &[UNCLEAN]);
    assert_eq!(tiered.delete_records("t", 3), ErrorCode::None);
    reassign(&tiered, &[1, 2]);
    await_isr(&tiered, "t", &[1, 2]);
    assert!(tiered.local_segments(2, "t")[0] >= 30);
    stop(&mut tiered, 2);
    // The leader keeps its whole log, which is more than local retention requires of its successor.
    tiered.alter("t", &format!("{DISABLE_TIERING},local.retention.bytes=1"));
    wait_until("the leader has decided", || {
        tiered.log(1).contains("may still need them") || tiered.remote_segments("t").is_empty()
    });
    after_switch(&tiered);
    stop(&mut tiered, 1);

    tiered.start_node(2);
    assert_eq!(offsets(&tiered, "t"), (3, 35));
    tiered.assert_has("t", 3..35);
    tiered.produce("t", 35..37);
    tiered.await_log(2, "broker 1 is down; bring it back");
    tiered.start_node(1);
    tiered.await_remote_segments("t", &[]);
    tiered.assert_has("t", 3..37);
    await_isr(&tiered, "t", &[1, 2]);
    stop(&mut tiered, 2);
    tiered.assert_has("t", 3..37);
}

#[test]
#[ignore = "slow"]
fn a_leader_that_waits_for_a_lost_replica_can_be_tiered_again_and_replace_it() {
    let mut tiered = TieredCluster::start(3, &[]);
    tiered.fill("t", "1:2");
    tiered.alter("t", UNCLEAN);
    wait_until("the follower has let go", || {
        tiered.local_segments(2, "t") == [30]
    });
    stop(&mut tiered, 2);
    stop(&mut tiered, 1);
    tiered.alter("t", DISABLE_TIERING);
    tiered.start_node(2);
    assert_eq!(offsets(&tiered, "t"), (0, 35));

    tiered.alter("t", "remote.storage.enable=true");
    reassign(&tiered, &[2, 3]);
    await_isr(&tiered, "t", &[2, 3]);
    wait_until("the lost replica is replaced", || {
        tiered
            .partition("t")
            .is_some_and(|partition| partition.replica_nodes == [2, 3])
    });
    tiered.assert_has("t", 0..35);
    tiered.alter("t", DISABLE_TIERING);
    tiered.await_remote_segments("t", &[]);

    // The leader may have uploaded its active segment for the new replica.
    assert!(matches!(offsets(&tiered, "t"), (30 | 35, 35)));
}

#[test]
#[ignore = "slow"]
fn a_reelected_paused_empty_leader_resumes_at_the_remote_end_offset() {
    let mut tiered = TieredCluster::start(3, &[DELAY, "broker.session.timeout.ms=6000"]);
    tiered.fill("first", "1");
    tiered.create("t", "3:2", &[UNCLEAN]);
    assert_eq!(offsets(&tiered, "t"), (0, 0));
    tiered.node(3).signal(Signal::STOP);
    await_isr(&tiered, "t", &[2]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    stop(&mut tiered, 2);
    tiered.node(3).signal(Signal::CONT);
    await_isr(&tiered, "t", &[3]);
    tiered.await_offset("t", -1, 30);
    tiered.assert_has("t", 0..30);
}

#[test]
#[ignore = "slow"]
fn a_fully_offloaded_replica_resumes_at_the_remote_end_offset() {
    let mut tiered = TieredCluster::start(3, &[DELAY]);
    tiered.create("t", "2:3", &[UNCLEAN, "local.retention.ms=1"]);
    tiered.produce("t", 0..10);
    wait_until("the follower's disk is empty", || {
        tiered.local_segments(3, "t") == [10]
    });
    stop(&mut tiered, 3);
    tiered.produce("t", 10..30);
    tiered.await_offset("t", LATEST_TIERED, 29);
    stop(&mut tiered, 2);
    tiered.start_node(3);
    assert_eq!(offsets(&tiered, "t"), (0, 30));
    tiered.assert_has("t", 0..30);
}

#[test]
#[ignore = "slow"]
fn a_stale_survivor_continues_after_the_uploads_of_a_lost_disk() {
    let mut tiered = TieredCluster::start(3, &[DELAY]);
    // The first upload creates the remote log metadata topic, which needs all brokers to be up.
    tiered.fill("first", "1");
    tiered.create("t", "2:3", &[KEEPS_ALL]);
    tiered.produce("t", 0..3);
    stop(&mut tiered, 3);
    tiered.produce("t", 3..35);
    tiered.await_offset("t", LATEST_TIERED, 29);

    stop(&mut tiered, 2);
    std::fs::remove_dir_all(tiered.data(2)).expect("removed");
    tiered.format(2);
    tiered.start_node(3);
    tiered.start_node(2);

    await_isr(&tiered, "t", &[2, 3]);
    assert_eq!(offsets(&tiered, "t"), (0, 30));
    tiered.assert_has("t", 0..30);
}

#[test]
#[ignore = "slow"]
fn neither_a_restart_nor_the_bucket_brings_the_lost_history_of_an_emptied_log_back() {
    let mut tiered = TieredCluster::start(
        3,
        &[
            DELAY,
            "remote.backup.enable=true",
            "remote.backup.interval.ms=200",
        ],
    );

    // The first upload creates the remote log metadata topic, which needs all brokers to be up.
    tiered.fill("first", "1");
    tiered.create("t", "2:3", &[UNCLEAN, KEEPS_ALL]);
    tiered.produce("t", 0..3);
    stop(&mut tiered, 3);
    tiered.produce("t", 1003..1035);
    tiered.await_offset("t", LATEST_TIERED, 29);
    stop(&mut tiered, 2);
    tiered.start_node(3);
    tiered.produce("t", 3..6);
    assert_eq!(tiered.delete_records("t", 6), ErrorCode::None);

    stop(&mut tiered, 3);
    tiered.start_node(3);
    assert_eq!(offsets(&tiered, "t"), (6, 6));

    let ottla = |line: &str| {
        program("ottla")
            .args(line.split(' '))
            .arg(tiered.store())
            .output()
            .expect("runs")
    };

    let read = ottla("consume t --remote");
    assert!(read.stdout.is_empty(), "{read:?}");

    let restored = eventually("a backup that has the topic", || {
        let report: Value =
            serde_json::from_slice(&ottla("restore --dry-run --output json --from").stdout).ok()?;
        report["partitions"]
            .as_array()?
            .iter()
            .find(|row| row["topic"] == "t")
            .cloned()
    });
    assert_eq!(
        (&restored["source"], &restored["startOffset"]),
        (&"none".into(), &restored["endOffset"])
    );
}

#[test]
#[ignore = "slow"]
fn a_follower_with_a_kafka_log_backfills_after_the_disable_flag_is_removed() {
    let mut tiered = TieredCluster::start(2, &[ALWAYS_SKIPS]);
    upload(&tiered, "t", &[]);
    reassign(&tiered, &[1, 2]);
    await_isr(&tiered, "t", &[1, 2]);
    assert!(tiered.local_segments(2, "t")[0] >= 30);
    stop(&mut tiered, 2);
    tiered.alter("t", DISABLE_TIERING);
    tiered.tool("kafka-configs --alter --topic t --delete-config remote.log.delete.on.disable");
    // Kafka's logs have neither the tiering marker nor the sync marker.
    for entry in std::fs::read_dir(tiered.data(2).join("t-0")).expect("listed") {
        let path = entry.expect("an entry").path();
        if path.ends_with("tiered")
            || path
                .extension()
                .is_some_and(|extension| extension == "deleted")
        {
            std::fs::remove_file(path).expect("removed");
        }
    }
    tiered.start_node(2);
    tiered.await_log(2, "now has all records from offset 0 on");
}
