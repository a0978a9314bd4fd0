//! Tests what running brokers back up, and how they report backup status.

use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, assert_refused, await_backup, end, expect_success, ottla,
    partition_row, reported_loss, reported_range, restore, send, serve, try_restore,
};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster};

#[test]
fn a_new_schema_is_backed_up_immediately() {
    let tiered = TieredCluster::start(1, &[BACKUP[0], "remote.backup.interval.ms=3600000"]);
    tiered.create("_schemas", "1", &COMPACTED);
    // Wait until the cluster has claimed its bucket.
    await_backup(&tiered, "", |_| true);
    Clients::new(tiered.bootstrap()).write("_schemas", 0..1, true);
    await_backup(&tiered, "", |report| {
        reported_range(report, "_schemas") == (0..2)
    });
}

#[test]
fn health_shows_a_broker_without_backups() {
    let mut tiered = TieredCluster::formatted(2, &BACKUP);
    tiered.configure(2, &["remote.backup.enable=false"]);
    (0..=2).for_each(|id| tiered.start_node(id));
    let health = || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health --output json").stdout).into_owned()
    };
    wait_until("the broker is named", || {
        health().contains("1 broker without backups: 2")
    });
}

#[test]
fn a_backup_ages_while_a_transaction_holds_it_back() {
    let tiered = TieredCluster::start(1, &BACKUP);
    let health = || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health --output json").stdout).into_owned()
    };
    let age_s = || {
        health()
            .split("the backup is ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok())
    };
    tiered.create("state", "1", &COMPACTED);

    let clients = Clients::new(tiered.bootstrap());
    let producer = clients.producer("slow");
    wait_until("the backup is current", || age_s() == Some(0));
    producer.begin_transaction().expect("begun");
    clients
        .runtime
        .block_on(send(&producer, "state", 0))
        .expect("written");
    wait_until("the backup ages", || age_s() >= Some(2));
    clients
        .runtime
        .block_on(end(&producer, true))
        .expect("ended");
    wait_until("the backup is current again", || age_s() == Some(0));
}

#[test]
fn a_partition_that_has_lost_its_only_replica_does_not_overwrite_its_backup() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("state", "1", &COMPACTED);
    let written = Clients::new(tiered.bootstrap()).write("state", 0..5, true);
    let id = await_backup(&tiered, "", |report| {
        reported_range(report, "state") == (0..6)
    })["partitions"][0]["topicId"]
        .as_str()
        .expect("an id")
        .to_owned();
    tiered.take(1).terminate();
    std::fs::remove_dir_all(tiered.data(1).join("state-0")).expect("removed");
    tiered.start_node(1);
    Clients::new(tiered.bootstrap()).write("state", 9..10, true);
    wait_until("health warns", || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout)
            .contains("its log has begun again")
    });

    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --read-only"));
    // Remove the directory atomically, because the node writes to it once the old index is gone.
    std::fs::rename(
        tiered.store().join(format!("ottla/backup/logs/{id}/0")),
        tiered.dir.path().join("given-up"),
    )
    .expect("moved");
    let copy = serve(&tiered, &["--data", &data]);
    assert_eq!(
        Clients::new(copy.address.to_string()).read("state", None),
        written
    );
    await_backup(&tiered, "", |report| {
        reported_range(report, "state") == (0..2)
    });
}

#[test]
fn a_node_that_only_tiers_makes_no_backup() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    tiered.await_offset("t", LATEST_TIERED, 9);
    assert!(!tiered.store().join("ottla/backup").exists());
    assert_refused(
        &try_restore(&tiered, "--dry-run"),
        "remote.backup.enable=true",
    );
}

#[test]
fn a_new_partition_is_backed_up_immediately() {
    let tiered = TieredCluster::start(1, &[BACKUP[0], "remote.backup.interval.ms=3600000"]);
    tiered.create("t", "1", &[]);
    await_backup(&tiered, "", |report| {
        partition_row(report, "t", 0).is_object()
    });
    tiered.tool("kafka-topics --alter --topic t --partitions 2");
    await_backup(&tiered, "", |report| {
        partition_row(report, "t", 1).is_object()
    });
}

#[test]
fn a_dry_run_counts_the_segments_that_the_bucket_has_lost() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..55);
    tiered.await_offset("t", LATEST_TIERED, 49);
    tiered.take(1).terminate();

    // Delete the first and third segments, and the fourth segment's `.log` object.
    for (first_offset, suffix) in [(0, ""), (20, ""), (30, ".log")] {
        let is_lost =
            |name: &str| name.contains(&format!("/{first_offset:020}-")) && name.ends_with(suffix);
        tiered
            .objects("t")
            .iter()
            .filter(|path| is_lost(&path.to_string_lossy()))
            .for_each(|path| std::fs::remove_file(path).expect("removed"));
    }

    let report = restore(&tiered, "--dry-run");
    assert_eq!(
        (reported_range(&report, "t"), reported_loss(&report, "t")),
        (10..20, (45, false))
    );

    for offsets in ["0 to 9", "20 to 39"] {
        assert!(
            report["warnings"]
                .to_string()
                .contains(&format!("t-0 lacks the offsets {offsets}")),
            "{report}"
        );
    }

    let warnings = report["warnings"].to_string();
    let advice = warnings
        .split('\'')
        .find_map(|part| part.strip_prefix("ottla consume --remote URL"))
        .expect("a command");
    let saved = expect_success(ottla(&format!(
        "consume --remote {}{advice}",
        tiered.store().display()
    )));
    assert_eq!(saved.lines().count(), 10);
    assert_eq!(
        restore(&tiered, &format!("--data {}", tiered.data(9).display()))["partitions"],
        report["partitions"]
    );
}
