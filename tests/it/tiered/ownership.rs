//! Brokers with the wrong store, and clusters that share one.

use std::collections::BTreeMap;

use ottla_remote::{RemoteStorage, marker};

use super::fixture::{EARLIEST_LOCAL, LATEST_TIERED, Tiered, wait_until};
use crate::broker::copy_dir;

fn with_store_of(other: &Tiered) -> Tiered {
    Tiered::formatted(1, &[&format!("rsm.config.storage.url={}", other.store().display())])
}

/// Gives a cluster something to upload and to delete, and asserts that it leaves the store alone.
fn assert_loses(loser: &Tiered, owner: &Tiered, reason: &str) {
    let objects = owner.objects("t");
    loser.delete_records("t", 20);
    loser.produce("t", 35..55);
    loser.await_log(1, reason);
    assert!(loser.local_segments(1, "t").ends_with(&[30, 40, 50]));
    assert_eq!(owner.objects("t"), objects);
}

#[test]
fn a_second_cluster_loses_until_the_operator_gives_it_the_store() {
    let first = Tiered::start(1, &[]);
    first.fill("t", "1");
    let mut second = with_store_of(&first);
    second.start_node(1);
    second.create("t", "1", &[]);
    second.produce("t", 0..35);
    assert_loses(&second, &first, "belongs to another cluster");
    let log = second.log(1);
    second.alter_brokers(log.split_whitespace().find(|word| word.starts_with("remote.log.storage.takeover=")).expect("the advice"));
    second.await_offset("t", EARLIEST_LOCAL, 50);
    assert_loses(&first, &first, "belongs to another cluster");
    first.assert_has("t", 20..55);
}

#[test]
fn a_clone_loses_to_the_cluster_that_has_gone_on() {
    let mut original = Tiered::start(1, &[]);
    original.fill("t", "1");
    original.take(1).terminate();
    let mut clone = with_store_of(&original);
    std::fs::remove_dir_all(clone.data(1)).expect("removed");
    copy_dir(&original.data(1), &clone.data(1));
    original.start_node(1);
    original.produce("t", 35..45);
    original.await_offset("t", EARLIEST_LOCAL, 40);
    clone.start_node(1);
    assert_loses(&clone, &original, "such as a clone");
    original.produce("t", 45..55);
    original.await_offset("t", EARLIEST_LOCAL, 50);
    original.assert_has("t", 0..55);
}

#[tokio::test]
async fn a_cluster_loses_to_its_restored_successor() {
    let old = Tiered::start(1, &[]);
    old.fill("t", "1");
    let storage = RemoteStorage::from_url(&old.store().display().to_string(), &BTreeMap::new()).expect("a directory");
    marker::hand_over(&storage, "successor").await.expect("written");
    assert_loses(&old, &old, "belongs to cluster successor");
}

#[test]
fn a_copy_at_another_address_deletes_nothing_until_the_operator_calls_it_a_move() {
    let mut original = Tiered::start(1, &[]);
    original.fill("t", "1");
    original.take(1).terminate();
    let mut copy = with_store_of(&original);
    std::fs::remove_dir_all(copy.data(1)).expect("removed");
    copy_dir(&original.data(1), &copy.data(1));
    copy.start_node(1);
    copy.produce("t", 35..45);
    copy.await_offset("t", EARLIEST_LOCAL, 40);
    copy.delete_records("t", 20);
    copy.await_log(1, "takeover=moved-");
    original.start_node(1);
    original.assert_has("t", 0..35);
    original.take(1).terminate();
    let log = copy.log(1);
    copy.alter_brokers(log.split_whitespace().find(|word| word.starts_with("remote.log.storage.takeover=")).expect("the advice"));
    original.await_remote_segments("t", &[20, 30]);
}

#[test]
fn a_broker_with_another_prefix_keeps_its_segments_and_uploads_none() {
    let mut tiered = Tiered::formatted(2, &[]);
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
fn an_object_that_has_vanished_is_uploaded_again_before_the_disks_let_go() {
    let tiered = Tiered::start(2, &[]);
    tiered.create("t", "1:2", &["local.retention.bytes=-2"]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    std::fs::remove_file(&tiered.objects("t")[4]).expect("removed");
    assert_eq!(tiered.remote_segments("t"), [0, 20]);
    tiered.alter("t", "local.retention.bytes=1");
    wait_until("both disks have let go", || [1, 2].iter().all(|&id| tiered.local_segments(id, "t") == [30]));
    tiered.await_remote_segments("t", &[0, 10, 20]);
    tiered.assert_has("t", 0..35);
}

#[test]
fn leftovers_of_a_late_upload_are_swept() {
    let tiered = Tiered::start(1, &[]);
    tiered.fill("t", "1");
    std::fs::write(tiered.objects("t")[0].with_file_name("00000000000000000015-e9zgLXAPQ4WIEAODV1D62g.log"), "late").expect("written");
    tiered.alter_brokers("remote.log.sweep.interval.ms=1");
    tiered.await_remote_segments("t", &[0, 10, 20]);
}

#[test]
fn a_lost_key_costs_no_record_once_it_is_back() {
    let file = |id: &str| {
        format!(
            "rsm.config.encryption.key.pairs.{id}.private.key.file={}/private.pem",
            concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/aiven")
        )
    };
    let mut tiered =
        Tiered::formatted(1, &["rsm.config.encryption.enabled=true", &file("old"), &file("new"), "remote.log.sweep.interval.ms=1"]);
    tiered.configure(1, &["rsm.config.encryption.key.pair.id=old", "rsm.config.encryption.key.pairs=old"]);
    tiered.start_node(1);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", EARLIEST_LOCAL, 10);
    tiered.take(1).terminate();
    tiered.configure(1, &["rsm.config.encryption.key.pair.id=new", "rsm.config.encryption.key.pairs=new"]);
    tiered.start_node(1);
    tiered.produce("t", 15..25);
    tiered.await_offset("t", EARLIEST_LOCAL, 20);
    wait_until("a read names the key", || tiered.leader("t").fetch("t", 0, 0).error_code != 0 && tiered.log(1).contains("the key 'old'"));
    tiered.take(1).terminate();
    tiered.configure(1, &["rsm.config.encryption.key.pairs=old,new"]);
    tiered.start_node(1);
    tiered.assert_has("t", 0..25);
}
