//! Tests that a restore with wrong arguments or the wrong cluster changes nothing.

use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, assert_refused, await_backup, content, expect_success, lose_disks,
    new_id, ottla, partition_row, reported_range, restore, restore_and_start, serve, try_restore,
};
use crate::tiered::fixture::TieredCluster;
use crate::tiered::ownership::take_over;

#[test]
fn a_wrong_command_changes_nothing_and_an_interrupted_one_runs_again() {
    let mut tiered = TieredCluster::formatted(1, &BACKUP);

    // The node must generate a cluster id that `--cluster-id` accepts.
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    tiered.start_node(1);
    tiered.create("state", "1", &COMPACTED);
    let mut written = Clients::new(tiered.bootstrap()).write("state", 0..70, true);
    await_backup(&tiered, "", |report| {
        reported_range(report, "state").end == 71
    });

    // This record is stored in the checkpoint, so only the download reads the data object.
    written.extend(Clients::new(tiered.bootstrap()).write("state", 70..71, true));
    let report = await_backup(&tiered, "", |report| {
        reported_range(report, "state").end == 73
    });
    tiered.take(1).kill();
    let before = content(tiered.dir.path());
    let id = new_id();
    let node = format!("--config {}", tiered.properties(1));
    let old_id = report["oldClusterId"].as_str().expect("an id");
    let elsewhere = tiered.data(7).display().to_string();

    for (options, reason) in [
        (format!("--yes {node} --cluster-id {id}"), "is not empty"),
        (
            format!("--yes --data {}", tiered.store().display()),
            "is not empty",
        ),
        (format!("--data {elsewhere}"), "--yes"),
        (
            format!("--yes --data {elsewhere} --cluster-id {old_id}"),
            "was used before",
        ),
        (
            format!("--yes --data {elsewhere} --of-cluster {id}"),
            old_id,
        ),
        (
            format!("--yes --data {elsewhere} --bootstrap-server 127.0.0.1:1"),
            "--topic",
        ),
        ("--yes".to_owned(), "specify what to restore"),
    ] {
        assert_refused(&try_restore(&tiered, &options), reason);
    }

    restore(&tiered, &format!("--dry-run --data {elsewhere}"));
    assert!(content(tiered.dir.path()) == before);
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    assert_refused(
        &try_restore(&tiered, &format!("--yes {node}")),
        "--cluster-id",
    );
    assert_refused(
        &try_restore(
            &tiered,
            &format!("--yes {node} --cluster-id {id} --brokers 2"),
        ),
        "node 1 is a broker",
    );

    // A corrupt backup piece fails the restore after the directory has been formatted.
    let pieces: Vec<_> = before
        .iter()
        .filter(|(path, _)| path.to_string_lossy().contains("-piece-"))
        .collect();
    pieces
        .iter()
        .for_each(|(path, bytes)| std::fs::write(path, &bytes[1..]).expect("written"));

    let whole = format!("{node} --cluster-id {id}");
    for options in ["--dry-run", "--yes", "--dry-run"] {
        assert_refused(
            &try_restore(&tiered, &format!("{options} {whole}")),
            "is damaged",
        );
    }

    assert_refused(&ottla(&format!("serve {node}")), "has not finished");
    pieces
        .iter()
        .for_each(|(path, bytes)| std::fs::write(path, bytes).expect("written"));
    assert_refused(
        &try_restore(&tiered, &format!("--yes {node} --cluster-id {}", new_id())),
        &format!("--cluster-id {id}"),
    );

    restore(&tiered, &whole);
    tiered.start_node(1);
    assert_eq!(
        Clients::new(tiered.bootstrap()).read("state", None),
        written
    );

    // Repeating the restore now would discard the cluster's newer changes.
    tiered.create("later", "1", &COMPACTED[..2]);
    tiered.produce("later", 0..1);
    await_backup(&tiered, "", |report| {
        reported_range(report, "later").end == 1
    });
    lose_disks(&mut tiered, &[1]);
    assert_refused(&try_restore(&tiered, &whole), "has run since");
}

#[test]
fn neither_the_old_cluster_nor_an_empty_one_changes_the_bucket() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..25);
    await_backup(&tiered, "", |report| reported_range(report, "t").end == 20);
    tiered.take(1).kill();

    // The empty cluster even has the same id, as with an image that formats at each start.
    let before = content(&tiered.store());
    let aside = tiered.data(8);
    std::fs::rename(tiered.data(1), &aside).expect("moved");
    let old_id = restore(&tiered, "--dry-run")["oldClusterId"]
        .as_str()
        .expect("an id")
        .to_owned();
    expect_success(ottla(&format!(
        "storage format --config {} --cluster-id {old_id}",
        tiered.properties(1)
    )));
    let is_refused = |tiered: &TieredCluster| {
        let health = String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout).into_owned();
        health.lines().any(|line| {
            line.contains("cannot back up") && line.contains("remote.log.storage.takeover")
        })
    };
    tiered.start_node(1);
    wait_until("the empty cluster is refused", || is_refused(&tiered));
    lose_disks(&mut tiered, &[1]);
    assert!(content(&tiered.store()) == before);

    std::fs::rename(aside, tiered.data(1)).expect("moved");
    tiered.start_node(1);
    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --nodes 2"));
    assert_eq!(
        tiered.delete_records("t", 25),
        ottla_wire::protocol::error_code::ErrorCode::KafkaStorageError
    );
    wait_until("the old cluster is refused", || is_refused(&tiered));
    let nodes = serve(&tiered, &["--data", &data, "--nodes", "2"]);
    assert_eq!(
        Clients::new(nodes.address.to_string())
            .read("t", None)
            .len(),
        20
    );
    nodes.terminate();
    assert_eq!(tiered.remote_segments("t"), [0, 10]);
}

#[test]
fn a_node_formatted_with_the_restored_id_does_not_touch_the_backup() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..15);
    let report = await_backup(&tiered, "", |report| reported_range(report, "t").end == 10);
    lose_disks(&mut tiered, &[1]);

    let id = new_id();
    restore(
        &tiered,
        &format!("--data {} --cluster-id {id}", tiered.data(9).display()),
    );
    expect_success(ottla(&format!(
        "storage format --config {} --cluster-id {id}",
        tiered.properties(1)
    )));
    tiered.start_node(1);
    wait_until("it is refused", || {
        String::from_utf8_lossy(&tiered.try_tool("ottla health").stdout)
            .contains("but not its past")
    });
    tiered.take(1).kill();

    for cluster in [
        id.to_string().as_str(),
        report["oldClusterId"].as_str().expect("an id"),
    ] {
        assert_eq!(
            reported_range(
                &restore(&tiered, &format!("--dry-run --of-cluster {cluster}")),
                "t"
            ),
            0..10
        );
    }
}

#[test]
fn a_restored_cluster_takes_its_bucket_back_and_deletes_what_had_expired_before() {
    let mut tiered = TieredCluster::start(
        1,
        &[&BACKUP[..], &["remote.log.delete.delay.ms=3600000"]].concat(),
    );
    tiered.fill("t", "1");
    assert_eq!(
        tiered.delete_records("t", 35),
        ottla_wire::protocol::error_code::ErrorCode::None
    );
    await_backup(&tiered, "", |report| {
        partition_row(report, "t", 0)["startOffset"] == 35
    });
    lose_disks(&mut tiered, &[1]);
    tiered.configure(1, &["remote.log.sweep.interval.ms=200"]);
    let report = restore_and_start(&mut tiered, &[1]);
    await_backup(&tiered, "", |latest| {
        latest["oldClusterId"] != report["oldClusterId"]
    });

    restore(&tiered, &format!("--data {}", tiered.data(9).display()));
    take_over(&tiered);
    tiered.await_log(1, "takes the store over");
    tiered.alter_brokers("remote.log.delete.delay.ms=0");
    tiered.await_remote_segments("t", &[]);
}
