//! Tests of brokers configured with the wrong remote store, and of clusters that share a store.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_tiered_storage::{RemoteStorage, marker};
use ottla_wire::protocol::error_code::ErrorCode;
use test_support::files::copy_dir;
use test_support::ports::free_address;
use test_support::wait::wait_until;

use super::elections::remote_log_starts;
use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, TieredCluster, files};
use super::restore::fixture::{BACKUP, COMPACTED, Clients, await_backup, reported_range};

const RENEWS_SOON: &str = "remote.log.sweep.interval.ms=200";

fn start_sharing_store(other: &TieredCluster) -> TieredCluster {
    TieredCluster::formatted(
        1,
        &[&format!(
            "rsm.config.storage.url={}",
            other.store().display()
        )],
    )
}

/// Gives `loser` segments to upload and delete, and asserts that it does not modify the store.
fn assert_fenced(loser: &TieredCluster, owner: &TieredCluster, reason: &str) {
    let objects = owner.objects("t");
    loser.delete_records("t", 20);
    loser.produce("t", 35..55);
    loser.await_log(1, reason);
    assert!(loser.local_segments(1, "t").ends_with(&[30, 40, 50]));
    assert_eq!(owner.objects("t"), objects);
}

#[test]
fn a_second_cluster_is_fenced_until_the_operator_gives_it_the_store() {
    let first = TieredCluster::start(1, &[]);
    first.fill("t", "1");
    let mut second = start_sharing_store(&first);
    second.start_node(1);
    second.create("t", "1", &[]);
    second.produce("t", 0..35);
    assert_fenced(&second, &first, "belongs to another cluster");
    take_over(&second);
    second.await_offset("t", EARLIEST_LOCAL, 50);
    assert_fenced(&first, &first, "belongs to another cluster");
    first.assert_has("t", 20..55);
}

#[test]
fn a_clone_is_fenced_by_the_original_that_kept_running() {
    let mut original = TieredCluster::start(1, &[]);
    original.fill("t", "1");
    original.take(1).terminate();
    let mut clone = start_sharing_store(&original);
    std::fs::remove_dir_all(clone.data(1)).expect("removed");
    copy_dir(&original.data(1), &clone.data(1));
    original.start_node(1);
    original.produce("t", 35..45);
    original.await_offset("t", EARLIEST_LOCAL, 40);
    clone.start_node(1);
    assert_fenced(&clone, &original, "such as a clone");
    original.produce("t", 45..55);
    original.await_offset("t", EARLIEST_LOCAL, 50);
    original.assert_has("t", 0..55);
}

#[tokio::test]
async fn a_cluster_is_fenced_by_its_restored_successor() {
    let old = TieredCluster::start(1, &[]);
    old.fill("t", "1");
    let storage = RemoteStorage::from_url(&old.store().display().to_string(), &BTreeMap::new())
        .expect("a directory");
    marker::transfer_ownership(&storage, "successor")
        .await
        .expect("written");
    assert_fenced(&old, &old, "belongs to cluster successor");
}

#[test]
fn an_in_place_clone_is_fenced_until_the_operator_confirms_the_move() {
    let mut tiered = TieredCluster::start(
        1,
        &["remote.backup.enable=true", "remote.backup.interval.ms=200"],
    );
    tiered.fill("t", "1");
    tiered.take(1).terminate();

    let original = tiered.dir.path().join("original");
    std::fs::rename(tiered.data(1), &original).expect("renamed");
    copy_dir(&original, &tiered.data(1));

    let created = |dir: &Path| dir.metadata().and_then(|metadata| metadata.created()).ok();
    if created(&original) == created(&tiered.data(1)) {
        // This file system has no creation times, so only a different path reveals the copy.
        let elsewhere = tiered.dir.path().join("elsewhere");
        copy_dir(&original, &elsewhere);
        tiered.configure(1, &[&format!("log.dirs={}", elsewhere.display())]);
    }

    let store = tiered.store();

    // Every start removes the clean shutdown marker, which only makes a restore more cautious.
    let is_kept = |path: &PathBuf| !path.ends_with("stopped/1");
    let contents = || {
        files(&store)
            .into_iter()
            .filter(is_kept)
            .map(|path| (std::fs::read(&path).ok(), path))
            .collect::<Vec<_>>()
    };

    let before = contents();
    tiered.start_node(1);
    tiered.produce("t", 35..45);
    tiered.delete_records("t", 20);
    tiered.await_log(1, "takeover=moved-");
    assert!(contents() == before);

    take_over(&tiered);
    tiered.await_remote_segments("t", &[20, 30]);
}

#[test]
fn a_single_node_may_gain_or_lose_a_host_name_but_not_replace_one() {
    let mut tiered = TieredCluster::start(
        1,
        &["listener.security.protocol.map=PLAINTEXT:PLAINTEXT,B:PLAINTEXT,CONTROLLER:PLAINTEXT"],
    );
    tiered.fill("t", "1");

    let properties = std::fs::read_to_string(tiered.properties(1)).expect("read");
    let first = tiered.bootstrap();
    let listeners = properties
        .lines()
        .find(|line| line.starts_with("listeners="))
        .expect("set");
    tiered.configure(1, &[&format!("{listeners},B://{}", free_address())]);

    for (host, end) in [
        ("a.invalid", 45),
        ("127.0.0.1", 55),
        ("b.invalid", 65),
        ("clone.invalid", 75),
    ] {
        tiered.take(1).terminate();
        tiered.configure(
            1,
            &[&format!(
                "advertised.listeners=PLAINTEXT://{first},B://{host}:1"
            )],
        );
        tiered.start_node(1);
        tiered.produce("t", end - 10..end);
        if host != "clone.invalid" {
            tiered.await_offset("t", LATEST_TIERED, end - 6);
        }
    }

    tiered.await_log(1, "takeover=moved-");
}

#[test]
fn an_idle_cluster_moves_one_broker_at_a_time_without_the_operator() {
    let mut tiered = TieredCluster::start(2, &[]);
    tiered.fill("t", "1:2");

    for id in [1, 2] {
        tiered.take(id).terminate();
        let places = |tiered: &TieredCluster| {
            let log = std::fs::read(
                tiered
                    .data(3 - id)
                    .join("__remote_log_owner-0/00000000000000000000.log"),
            )
            .expect("read");
            String::from_utf8_lossy(&log)
                .matches("broker places")
                .count()
        };

        let before = places(&tiered);
        let moved = tiered.dir.path().join(format!("moved-{id}"));
        std::fs::rename(tiered.data(id), &moved).expect("renamed");
        std::os::unix::fs::symlink(&moved, tiered.data(id)).expect("linked");
        tiered.start_node(id);
        wait_until("the other broker has vouched for it", || {
            places(&tiered) > before
        });
        wait_until("both are in sync", || {
            ["t", "__remote_log_owner"].iter().all(|topic| {
                tiered
                    .partition(topic)
                    .is_some_and(|partition| partition.isr_nodes.len() == 2)
            })
        });
    }

    tiered.produce("t", 35..45);
    tiered.await_offset("t", LATEST_TIERED, 39);
}

#[test]
fn a_broker_with_another_prefix_keeps_its_segments_and_uploads_none() {
    let mut tiered = TieredCluster::formatted(2, &[]);
    tiered.configure(2, &["rsm.config.key.prefix=other/"]);
    (0..=2).for_each(|id| tiered.start_node(id));
    tiered.fill("t", "1:2");
    tiered.take(1).terminate();
    tiered.produce("t", 35..45);
    tiered.await_log(2, "has another bucket or prefix");
    assert_eq!(tiered.local_segments(2, "t"), [0, 10, 20, 30, 40]);
    assert!(!tiered.store().join("other").exists());
    tiered.take(2).terminate();
    tiered.configure(2, &["rsm.config.key.prefix="]);
    tiered.start_node(2);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.assert_has("t", 0..45);
}

#[test]
fn a_missing_object_is_uploaded_again_before_local_deletion() {
    let tiered = TieredCluster::start(2, &[]);
    tiered.create("t", "1:2", &["local.retention.bytes=-2"]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    std::fs::remove_file(&tiered.objects("t")[4]).expect("removed");
    assert_eq!(tiered.remote_segments("t"), [0, 20]);
    tiered.alter("t", "local.retention.bytes=1");
    wait_until("both disks have let go", || {
        [1, 2]
            .iter()
            .all(|&id| tiered.local_segments(id, "t") == [30])
    });
    tiered.await_remote_segments("t", &[0, 10, 20]);
    tiered.assert_has("t", 0..35);
}

#[test]
fn leftovers_of_a_late_upload_are_swept() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");
    std::fs::write(
        tiered.objects("t")[0].with_file_name("00000000000000000015-e9zgLXAPQ4WIEAODV1D62g.log"),
        "late",
    )
    .expect("written");
    tiered.alter_brokers("remote.log.sweep.interval.ms=1");
    tiered.await_remote_segments("t", &[0, 10, 20]);
}

#[test]
fn no_record_is_lost_while_an_encryption_key_is_missing() {
    let file = |id: &str| {
        format!(
            "rsm.config.encryption.key.pairs.{id}.private.key.file={}/private.pem",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/aiven")
        )
    };

    let mut tiered = TieredCluster::formatted(
        1,
        &[
            "rsm.config.encryption.enabled=true",
            &file("old"),
            &file("new"),
            "remote.log.sweep.interval.ms=1",
        ],
    );

    tiered.configure(
        1,
        &[
            "rsm.config.encryption.key.pair.id=old",
            "rsm.config.encryption.key.pairs=old",
        ],
    );

    tiered.start_node(1);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", EARLIEST_LOCAL, 10);
    tiered.take(1).terminate();
    tiered.configure(
        1,
        &[
            "rsm.config.encryption.key.pair.id=new",
            "rsm.config.encryption.key.pairs=new",
        ],
    );

    tiered.start_node(1);
    tiered.produce("t", 15..25);
    tiered.await_offset("t", EARLIEST_LOCAL, 20);
    wait_until("a read names the key", || {
        tiered.leader("t").fetch("t", 0, 0).error_code != 0
            && tiered.log(1).contains("the key 'old'")
    });
    tiered.take(1).terminate();
    tiered.configure(1, &["rsm.config.encryption.key.pairs=old,new"]);
    tiered.start_node(1);
    tiered.assert_has("t", 0..25);
}

/// Copies the node's data directory, runs `go_on`, and then restarts from the outdated copy.
fn start_old_copy(tiered: &mut TieredCluster, go_on: impl Fn(&TieredCluster)) {
    tiered.take(1).terminate();
    let copy = tiered.dir.path().join("copy");
    copy_dir(&tiered.data(1), &copy);
    tiered.start_node(1);
    go_on(tiered);
    tiered.take(1).terminate();
    tiered.configure(1, &[&format!("log.dirs={}", copy.display()), RENEWS_SOON]);
    tiered.start_node(1);
    tiered.await_log(1, "such as a clone");
}

/// Takes over the store by setting the config that the log message suggests.
pub(super) fn take_over(tiered: &TieredCluster) {
    tiered.await_log(1, "remote.log.storage.takeover=");
    let log = tiered.log(1);
    tiered.alter_brokers(
        log.split([' ', ';', '\n'])
            .find(|word| word.starts_with("remote.log.storage.takeover="))
            .expect("the advice"),
    );
}

#[test]
#[ignore = "slow"]
fn an_old_copy_cannot_take_over_a_store_that_its_original_has_continued() {
    for (records, uploaded) in [(35, 30), (5, 0)] {
        let mut tiered = TieredCluster::start(1, &[]);
        tiered.fill("first", "1");
        tiered.create("t", "1", &[]);
        tiered.produce("t", 0..records);
        if uploaded > 0 {
            tiered.await_offset("t", LATEST_TIERED, uploaded - 1);
        }
        start_old_copy(&mut tiered, |tiered| {
            tiered.produce("t", records..55);
            tiered.await_offset("t", LATEST_TIERED, 49);
        });
        take_over(&tiered);
        tiered.await_log(
            1,
            &format!("has continued t-0 in the store near offset {uploaded}"),
        );
        assert_eq!(tiered.remote_segments("t"), [0, 10, 20, 30, 40]);
    }
}

#[test]
#[ignore = "slow"]
fn an_old_copy_cannot_take_over_the_newer_backup_of_a_compacted_topic() {
    // The copy is either shorter than the backup, or longer with divergent records.
    for (own, offset) in [(0..0, 6), (100..120, 12)] {
        let mut tiered = TieredCluster::start(1, &[&BACKUP[..], &[RENEWS_SOON]].concat());
        tiered.fill("first", "1");
        tiered.create("state", "1", &COMPACTED);
        let write = |tiered: &TieredCluster, numbers, end| {
            Clients::new(tiered.bootstrap()).write("state", numbers, true);
            await_backup(tiered, "", |report| {
                reported_range(report, "state").end == end
            });
        };
        write(&tiered, 0..5, 6);
        start_old_copy(&mut tiered, |tiered| {
            write(tiered, 5..10, 12);
            await_renewal(tiered);
        });
        if !own.is_empty() {
            Clients::new(tiered.bootstrap()).write("state", own, true);
        }
        take_over(&tiered);
        tiered.await_log(
            1,
            &format!("has continued state-0 in the store near offset {offset}"),
        );

        let log = tiered.log(1);
        let folder = log
            .split_whitespace()
            .find(|word| word.contains("backup/logs/"))
            .expect("the advice");
        std::fs::remove_dir_all(folder.trim_start_matches("file://")).expect("removed");
        tiered.await_log(1, "takes the store over");
    }
}

#[test]
fn a_takeover_leaves_no_deletion_of_the_other_cluster_behind() {
    let mut tiered = TieredCluster::start(1, &["remote.log.delete.delay.ms=3600000", RENEWS_SOON]);
    tiered.fill("t", "1");
    assert_eq!(tiered.delete_records("t", 5), ErrorCode::None);
    start_old_copy(&mut tiered, |tiered| {
        assert_eq!(tiered.delete_records("t", 25), ErrorCode::None);
        await_renewal(tiered);
    });
    take_over(&tiered);
    tiered.await_log(1, "takes the store over");
    assert_eq!(remote_log_starts(&tiered), [5]);
    assert!(
        tiered
            .log(1)
            .contains("the store had the log start 25, and gets this cluster's, 5")
    );
    tiered.produce("t", 35..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.assert_has("t", 5..45);
}

fn await_renewal(tiered: &TieredCluster) {
    let marker = || std::fs::read(tiered.store().join("ottla/owner")).expect("read");
    let before = marker();
    wait_until("the token is renewed", || marker() != before);
}

#[test]
fn a_disk_image_at_the_same_path_is_fenced_by_an_idle_original() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");
    tiered.take(1).terminate();
    let image = tiered.dir.path().join("image");
    copy_dir(&tiered.data(1), &image);
    tiered.configure(1, &[RENEWS_SOON]);
    tiered.start_node(1);
    await_renewal(&tiered);
    tiered.take(1).terminate();

    // Keep the directory itself, so that its creation time is unchanged.
    for entry in std::fs::read_dir(tiered.data(1))
        .expect("listed")
        .map(|entry| entry.expect("an entry").path())
    {
        if entry.is_dir() {
            std::fs::remove_dir_all(entry)
        } else {
            std::fs::remove_file(entry)
        }
        .expect("removed");
    }

    copy_dir(&image, &tiered.data(1));
    tiered.start_node(1);
    assert_fenced(&tiered, &tiered, "such as a clone");
}

#[test]
fn records_can_be_deleted_before_the_first_upload_has_made_the_store() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..5);
    wait_until("the deletion is confirmed", || {
        tiered.delete_records("t", 3) == ErrorCode::None
    });
}

/// Stops brokers 1 and 2, and restarts them without their logs.
fn lose_all_logs(tiered: &mut TieredCluster, meanwhile: impl Fn(&mut TieredCluster)) {
    for id in [1, 2] {
        tiered.take(id).terminate();
        let folders = std::fs::read_dir(tiered.data(id))
            .expect("listed")
            .map(|entry| entry.expect("an entry").path());
        folders
            .filter(|path| path.is_dir())
            .for_each(|log| std::fs::remove_dir_all(log).expect("removed"));
    }
    meanwhile(tiered);
    [1, 2].into_iter().for_each(|id| tiered.start_node(id));
}

#[test]
#[ignore = "slow"]
fn wiped_brokers_do_not_overwrite_the_group_backup() {
    let mut tiered = TieredCluster::start(2, &[&BACKUP[..], &[RENEWS_SOON]].concat());
    tiered.fill("t", "1");
    Clients::new(tiered.bootstrap()).commit("g", "t", 20);
    wait_until("the groups' backup", || {
        files(&tiered.store().join("ottla/backup/logs"))
            .iter()
            .any(|path| path.to_string_lossy().contains("-index-"))
    });
    lose_all_logs(&mut tiered, |_| {});
    take_over(&tiered);
    wait_until("the refusal", || {
        [1, 2].iter().any(|&id| {
            tiered
                .log(id)
                .contains("has continued __consumer_offsets-0")
        })
    });
}

#[test]
#[ignore = "slow"]
fn empty_brokers_with_an_old_controller_reuse_no_offset() {
    let mut tiered = TieredCluster::start(2, &[]);
    tiered.fill("t", "1");
    let copy = tiered.dir.path().join("copy");
    tiered.take(0).terminate();
    copy_dir(&tiered.data(0), &copy);
    tiered.start_node(0);
    tiered.take(1).terminate();
    tiered.start_node(1);
    tiered.produce("t", 35..45);
    tiered.await_offset("t", LATEST_TIERED, 39);
    lose_all_logs(&mut tiered, |tiered| {
        tiered.take(0).terminate();
        tiered.configure(0, &[&format!("log.dirs={}", copy.display())]);
        tiered.start_node(0);
    });

    take_over(&tiered);

    // Either the takeover or the leader detects the conflict, depending on the last upload's epoch.
    wait_until("a refusal", || {
        ["does not know yet", "has continued t-0"]
            .iter()
            .any(|text| tiered.log(1).contains(text))
    });
    assert_eq!(
        tiered.node(1).connect().fetch("t", 0, 0).error_code,
        ErrorCode::NotLeaderOrFollower.code()
    );
    assert!(!tiered.log(1).contains("give its records up"));
}

#[test]
#[ignore = "slow"]
fn wiped_brokers_reclaim_their_bucket() {
    let mut tiered = TieredCluster::start(2, &[]);
    let topics = [("t", "1"), ("u", "2")];
    for (topic, broker) in topics {
        tiered.fill(topic, broker);
        assert_eq!(tiered.delete_records(topic, 5), ErrorCode::None);
    }
    lose_all_logs(&mut tiered, |_| {});
    take_over(&tiered);
    for (topic, _) in topics {
        assert_eq!(tiered.offset(topic, EARLIEST), 5);
        tiered.assert_has(topic, 5..30);
    }
}

#[test]
fn a_deletion_does_not_hide_that_another_cluster_has_continued_a_partition() {
    let mut tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");
    start_old_copy(&mut tiered, |tiered| {
        tiered.produce("t", 35..45);
        tiered.await_offset("t", LATEST_TIERED, 39);
    });
    assert_eq!(tiered.delete_records("t", 32), ErrorCode::KafkaStorageError);
    take_over(&tiered);
    tiered.await_log(1, "has continued t-0 in the store near offset 30");
}

#[test]
fn a_takeover_does_not_guess_which_cluster_deleted_a_lost_logs_records() {
    let mut tiered = TieredCluster::start(1, &["remote.log.delete.delay.ms=3600000"]);
    tiered.fill("t", "1");
    start_old_copy(&mut tiered, |tiered| {
        assert_eq!(tiered.delete_records("t", 25), ErrorCode::None)
    });
    tiered.take(1).terminate();
    std::fs::remove_dir_all(tiered.dir.path().join("copy/t-0")).expect("removed");
    tiered.start_node(1);
    take_over(&tiered);
    tiered.await_log(1, "which brings its deleted records back");
    assert_eq!(remote_log_starts(&tiered), [25]);

    let log = tiered.log(1);
    let folder = log
        .split([' ', ','])
        .find(|word| word.contains("log-starts/"))
        .expect("the advice");
    std::fs::remove_dir_all(folder).expect("removed");
    tiered.assert_has("t", 0..30);
}
