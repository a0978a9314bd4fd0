//! Tests of segment corruption on running nodes. Readers get every record or a persistent error.

use std::os::unix::fs::FileExt;

use ottla_wire::protocol::error_code::ErrorCode;
use test_support::call::call;
use test_support::cluster::Cluster;
use test_support::files::data_dir;
use test_support::programs::tool;
use test_support::records::batch;
use test_support::wait::wait_until_async;

use super::moves::run_ok;
use super::placement::await_output;
use super::*;

const RECORDS: usize = 4500;

fn lines() -> String {
    (0..RECORDS).map(|n| format!("{n:01000}\n")).collect()
}

fn segment_paths(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir)
        .expect("listed")
        .map(|entry| entry.expect("an entry").path());
    let mut paths: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    paths.sort();
    paths
}

pub(super) fn overwrite(path: &Path, position: u64, bytes: &[u8]) {
    std::fs::OpenOptions::new()
        .write(true)
        .open(path)
        .and_then(|file| file.write_all_at(bytes, position))
        .expect("written");
}

async fn run_tool_json(line: &str) -> (Option<i32>, Value) {
    let output = call(&format!("{line} --output json")).output().await;
    (
        output.status.code(),
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {output:?}")),
    )
}

/// Returns a cluster with [`lines`] in `t-0`, which node 1 leads.
async fn start_with_records() -> Cluster {
    let cluster = Cluster::start();
    let servers = cluster.bootstrap();

    let create = [
        "--create",
        "--topic",
        "t",
        "--replica-assignment",
        "1:2:3",
        "--config",
        "segment.bytes=1048576",
    ];

    tool(
        "kafka-topics",
        &[&["--bootstrap-server", &servers][..], &create].concat(),
    );
    cluster.whole("t").await;

    let line = format!(
        "kafka-console-producer --bootstrap-server {servers} --topic t --command-property acks=all"
    );
    assert!(
        call(&line)
            .input(lines().as_bytes())
            .output()
            .await
            .status
            .success()
    );

    wait_until_async("all have the segments", async || {
        (1..=3)
            .all(|id| segment_paths(&cluster.dir.path().join(format!("data-{id}/t-0"))).len() > 4)
    })
    .await;
    cluster
}

#[tokio::test]
#[ignore = "slow"]
async fn a_read_repairs_a_corrupt_leader_and_a_scrub_repairs_the_followers() {
    let cluster = start_with_records().await;
    let servers = cluster.bootstrap();
    let first =
        |id: i32| segment_paths(&cluster.dir.path().join(format!("data-{id}/t-0"))).swap_remove(0);

    // Corrupt the same block on two nodes, and a second block on the leader.
    for (id, position) in [(1, 0), (2, 0), (1, 400_000)] {
        overwrite(&first(id), position, &[0; 4096]);
    }

    let read = call(&format!(
        "kafka-console-consumer --bootstrap-server {servers} --topic t --from-beginning \
         --exit-at-end"
    ))
    .output()
    .await;
    assert!(
        read.status.success() && read.stdout == lines().as_bytes(),
        "{}",
        String::from_utf8_lossy(&read.stderr)
    );

    overwrite(&first(3), 800_000, &[0; 4096]);
    let (code, outcome) =
        run_tool_json(&format!("kafka-cluster scrub --bootstrap-server {servers}")).await;
    assert_eq!(
        (code, &outcome[2]["found"], &outcome[2]["repaired"]),
        (Some(0), &1.into(), &1.into()),
        "{outcome:#}"
    );
    assert_eq!(outcome[2]["nodeId"], 3, "{outcome:#}");
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_that_cannot_repair_itself_hands_the_partition_over() {
    let cluster = start_with_records().await;
    let servers = cluster.bootstrap();
    let leader = cluster.whole("t").await[&0];
    let data = cluster.dir.path().join(format!("data-{leader}"));
    let aside = block_repairs(&cluster, leader);
    overwrite(&segment_paths(&data.join("t-0"))[0], 0, &[0; 4096]);

    let read = call(&format!(
        "kafka-console-consumer --bootstrap-server {servers} --topic t --from-beginning \
         --exit-at-end"
    ))
    .output()
    .await;
    assert!(
        read.status.success() && read.stdout == lines().as_bytes(),
        "{}",
        String::from_utf8_lossy(&read.stderr)
    );
    assert_ne!(cluster.whole("t").await[&0], leader);

    let (code, report) = run_tool_json(&format!("ottla health --bootstrap-server {servers}")).await;
    assert!(
        code == Some(1) && report.to_string().contains("logDamaged"),
        "{report:#}"
    );

    std::fs::remove_file(aside).expect("removed");
    assert_eq!(
        run_tool_json(&format!(
            "ottla health --bootstrap-server {servers} --wait 60s"
        ))
        .await
        .0,
        Some(0)
    );
    cluster.stop_and_compare(&["t"]);
}

fn remove_segment(cluster: &Cluster, id: i32, index: usize) {
    let lost = segment_paths(&cluster.dir.path().join(format!("data-{id}/t-0"))).swap_remove(index);
    ["log", "index", "timeindex"]
        .iter()
        .for_each(|suffix| std::fs::remove_file(lost.with_extension(suffix)).expect("removed"));
}

/// Makes repairs of `t-0` fail, with a file where they must quarantine the damage. Returns that
/// file.
fn block_repairs(cluster: &Cluster, id: i32) -> PathBuf {
    let data = cluster.dir.path().join(format!("data-{id}"));
    let topic_id = ottla_log::storage::partition_metadata::read(&data.join("t-0"))
        .expect("read")
        .expect("a topic id");
    let entry = data.join(format!(
        "t-0.{:032x}-stray",
        u128::from_be_bytes(topic_id.0)
    ));
    std::fs::create_dir_all(&entry)
        .and_then(|()| std::fs::write(entry.join("damaged"), "in the way"))
        .expect("written");
    entry.join("damaged")
}

/// Returns the number of bytes that a consumer gets from `t`.
async fn consumed_bytes(cluster: &Cluster) -> usize {
    let line = format!(
        "kafka-console-consumer --bootstrap-server {} --topic t --from-beginning --exit-at-end",
        cluster.bootstrap()
    );
    call(&line).output().await.stdout.len()
}

fn await_two_in_sync(cluster: &Cluster) {
    await_output(cluster, "kafka-topics --describe --topic t", |said| {
        said.contains("Isr: 1,2\t") || said.contains("Isr: 2,1\t")
    });
}

/// Returns a cluster where node 2 leads `t-0` without the segment at `index`. The other replica,
/// 1, is down.
async fn start_with_hole_in_leader(index: usize) -> Cluster {
    let mut cluster = start_with_records().await;
    let servers = cluster.bootstrap();
    let plan = cluster.dir.path().join("plan.json");
    std::fs::write(
        &plan,
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#,
    )
    .expect("written");

    tool(
        "kafka-reassign-partitions",
        &[
            "--bootstrap-server",
            &servers,
            "--execute",
            "--reassignment-json-file",
            &plan.to_string_lossy(),
        ],
    );

    tool(
        "kafka-configs",
        &[
            "--bootstrap-server",
            &servers,
            "--alter",
            "--topic",
            "t",
            "--add-config",
            "unclean.leader.election.enable=true",
        ],
    );

    // A clean stop syncs the segments and the high watermark.
    assert_eq!(cluster.take(1).terminate(), Some(0));
    cluster.start_nodes(&[1]);
    await_two_in_sync(&cluster);
    assert_eq!(cluster.take(2).terminate(), Some(0));

    drop(cluster.take(1));
    remove_segment(&cluster, 2, index);
    cluster.start_nodes(&[2]);
    let describe = format!("kafka-topics --bootstrap-server {servers} --describe --topic t");
    wait_until_async("node 2 leads", async || {
        String::from_utf8_lossy(&call(&describe).output().await.stdout).contains("Leader: 2")
    })
    .await;
    assert!(
        (1..lines().len()).contains(&consumed_bytes(&cluster).await),
        "the leader serves what it has"
    );

    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_copies_its_lost_first_segment_from_a_follower() {
    let mut cluster = start_with_hole_in_leader(0).await;
    cluster.start_nodes(&[1]);
    wait_until_async("the hole is filled", async || {
        consumed_bytes(&cluster).await == lines().len()
    })
    .await;
    await_two_in_sync(&cluster);
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_replica_waits_at_a_hole_until_the_complete_one_is_back_or_unregistered() {
    for returns in [true, false] {
        let mut cluster = start_with_hole_in_leader(2).await;
        let plan = cluster.dir.path().join("plan.json");
        let replicas =
            r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3]}]}"#;
        std::fs::write(&plan, replicas).expect("written");
        // Node 1 is down.
        let servers = format!("--bootstrap-server 127.0.0.1:{}", cluster.nodes[1].port);
        let run = async |line: &str| {
            let output = call(&format!("{line} {servers}")).output().await;
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8_lossy(&output.stdout).into_owned()
        };
        let execute = "kafka-reassign-partitions --execute --reassignment-json-file";
        run(&format!("{execute} {}", plan.display())).await;

        let health = format!("ottla health --bootstrap-server {}", cluster.bootstrap());
        wait_until_async("health explains the wait", async || {
            let report = run_tool_json(&health).await.1.to_string();
            report.contains("ottla cluster unregister --id 1")
        })
        .await;
        let copy = cluster.dir.path().join("data-3/t-0");
        wait_until_async("the copy has begun", async || {
            copy.exists() && !segment_paths(&copy).is_empty()
        })
        .await;

        if returns {
            cluster.start_nodes(&[1]);
        } else {
            run("ottla cluster unregister --id 1 --yes").await;
        }
        wait_until_async("the move is complete", async || {
            let described = run("kafka-topics --describe --topic t").await;
            described.contains("Replicas: 2,3\t")
        })
        .await;

        if returns {
            assert_eq!(cluster.take(2).terminate(), Some(0));
            assert_eq!(consumed_bytes(&cluster).await, lines().len());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_and_a_follower_fill_each_others_holes() {
    let mut cluster = start_with_hole_in_leader(3).await;
    remove_segment(&cluster, 1, 1);
    cluster.start_nodes(&[1]);
    wait_until_async("the hole is filled", async || {
        consumed_bytes(&cluster).await == lines().len()
    })
    .await;
    await_two_in_sync(&cluster);
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_hole_blocks_no_reader_without_a_source_and_is_copied_again_if_the_repair_fails() {
    let mut cluster = start_with_hole_in_leader(3).await;
    let readable = consumed_bytes(&cluster).await;
    block_repairs(&cluster, 2);
    cluster.start_nodes(&[1]);

    let health = format!("ottla health --bootstrap-server {}", cluster.bootstrap());
    wait_until_async("the hole is found", async || {
        run_tool_json(&health)
            .await
            .1
            .to_string()
            .contains("segment is missing")
    })
    .await;
    assert_eq!(cluster.take(1).terminate(), Some(0));
    assert!(consumed_bytes(&cluster).await >= readable);

    cluster.start_nodes(&[1]);
    let count = |id: i32| segment_paths(&cluster.dir.path().join(format!("data-{id}/t-0"))).len();
    wait_until_async("the log is copied again", async || count(2) >= count(1)).await;
    await_two_in_sync(&cluster);
    assert!(run_ok(&cluster, "ottla cluster quarantine purge --yes").contains("truncated"));
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test]
async fn a_coordinator_loads_after_its_log_is_repaired() {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    cluster.create("t", 1).await;

    let create = [
        "--create",
        "--topic",
        "__consumer_offsets",
        "--replica-assignment",
        "1:2:3,1:2:3,1:2:3",
        "--config",
        "cleanup.policy=compact",
    ];

    tool(
        "kafka-topics",
        &[&["--bootstrap-server", &servers][..], &create].concat(),
    );

    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for offset in ["1", "2"] {
        send(&producer, "t", 0, offset).await;
        let reset = [
            "--group",
            "readers",
            "--topic",
            "t",
            "--reset-offsets",
            "--to-offset",
            offset,
            "--execute",
        ];

        tool(
            "kafka-consumer-groups",
            &[&["--bootstrap-server", &servers][..], &reset].concat(),
        );
    }

    let partition = ottla_coordinator::java_hash::partition_for("readers", 3);
    let leader = cluster.whole("__consumer_offsets").await[&partition];

    // Corrupt a different byte on each follower, so the new leader needs the other's copy.
    for (id, is_first) in (1..=3).filter(|id| *id != leader).zip([true, false]) {
        let path = segment_paths(
            &cluster
                .dir
                .path()
                .join(format!("data-{id}/__consumer_offsets-{partition}")),
        )
        .swap_remove(0);

        let names = || -> Vec<u64> {
            let content = std::fs::read(&path).expect("read");
            (0..)
                .zip(content.windows(7))
                .filter(|(_, bytes)| *bytes == b"readers")
                .map(|(position, _)| position)
                .collect()
        };
        wait_until_async("both commits are copied", async || names().len() >= 2).await;

        overwrite(
            &path,
            if is_first {
                names()[0]
            } else {
                names().pop().expect("a name")
            },
            b"l",
        );
    }

    assert_eq!(cluster.take(leader).terminate(), Some(0));
    let (code, groups) = run_tool_json(&format!(
        "kafka-consumer-groups --bootstrap-server {servers} --describe --group readers"
    ))
    .await;
    assert!(
        code == Some(0) && groups.to_string().contains(r#""currentOffset":2"#),
        "{groups:#}"
    );
}

#[tokio::test]
async fn the_only_replica_names_its_lost_offsets_and_its_advice_works() {
    let (_dir, data) = data_dir();
    let broker = Broker::start_in(&data);
    let mut connection = broker.connect();
    connection.create_topic_with("t", 1, &[("segment.bytes", "1048576")]);
    let value = "x".repeat(300_000);
    (0..6).for_each(|_| {
        assert_eq!(
            connection.produce("t", 0, batch(&[&value]), -1).error_code,
            0
        )
    });
    overwrite(&segment_paths(&data.join("t-0"))[0], 400_000, b"y");
    assert_eq!(
        connection.fetch("t", 0, 1).error_code,
        ErrorCode::CorruptMessage.code()
    );
    assert_eq!(
        [0, 2].map(|offset| connection.fetch("t", 0, offset).error_code),
        [0, 0]
    );
    let from_start = [
        "--alter",
        "--group",
        "queue",
        "--add-config",
        "share.auto.offset.reset=earliest",
    ];
    tool(
        "kafka-configs",
        &[
            &["--bootstrap-server", &broker.address.to_string()][..],
            &from_start,
        ]
        .concat(),
    );
    let share = format!(
        "kafka-console-share-consumer --bootstrap-server {} --topic t --group queue --timeout-ms \
         30000",
        broker.address
    );
    let shared = call(&share).output().await;
    assert_eq!(
        (shared.status.code(), shared.stdout.len()),
        (Some(1), value.len() + 1),
        "{}",
        String::from_utf8_lossy(&shared.stderr)
    );
    let place = "topic 't' has a corrupt batch in partition 0";
    assert!(String::from_utf8_lossy(&shared.stderr).contains(place));

    // With this timeout, a copy that retried would outlast the test.
    let journals = tempfile::tempdir().expect("a directory");
    let copy = format!(
        "copy t u --yes --timeout 1h --journal-dir {}",
        journals.path().display()
    );
    for command in ["consume t", &copy] {
        let line = format!("ottla {command} --bootstrap-server {}", broker.address);
        let failed = call(&line).output().await;
        let said = String::from_utf8_lossy(&failed.stderr);
        assert!(
            failed.status.code() == Some(1) && said.contains(&format!("{place} at offset 1;")),
            "{said}"
        );
    }

    let health = format!("ottla health --bootstrap-server {}", broker.address);
    let advice = format!("ottla check --accept-loss t-0 {}", data.display());
    wait_until_async("health gives advice", async || {
        run_tool_json(&health).await.1.to_string().contains(&advice)
    })
    .await;
    let (code, report) = run_tool_json(&health).await;
    assert!(
        code == Some(1) && report.to_string().contains("offsets 1 to 1 cannot be read"),
        "{report:#}"
    );
    assert_eq!(broker.terminate(), Some(0));

    // Nobody reads the records after this restart.
    let broker = Broker::start_in(&data);
    let health = format!("ottla health --bootstrap-server {}", broker.address);
    wait_until_async("health still reports the damage", async || {
        run_tool_json(&health).await.1.to_string().contains(&advice)
    })
    .await;
    assert_eq!(broker.terminate(), Some(0));

    let output = call(&advice).output().await;
    assert!(output.status.success(), "{output:?}");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("other replicas"));
    let broker = Broker::start_in(&data);
    let line = format!(
        "kafka-console-consumer --bootstrap-server {} --topic t --from-beginning --exit-at-end",
        broker.address
    );
    assert_eq!(
        call(&line).output().await.stdout.len(),
        5 * (value.len() + 1)
    );
}

#[tokio::test]
async fn a_leader_whose_followers_refuse_an_uncommitted_batch_hands_the_partition_over() {
    let cluster =
        Cluster::start_with("broker.session.timeout.ms=60000\nreplica.lag.time.max.ms=60000");
    tool(
        "kafka-topics",
        &[
            "--bootstrap-server",
            &cluster.bootstrap(),
            "--create",
            "--topic",
            "t",
            "--replica-assignment",
            "1:2",
        ],
    );

    let [leader, follower] = [0, 1].map(|n| cluster.nodes[n].process.as_ref().expect("it runs"));
    let mut connection = leader.connect();

    wait_until_async("node 1 leads", async || {
        leader
            .connect()
            .produce("t", 0, batch(&["committed"]), -1)
            .error_code
            == 0
    })
    .await;

    follower.signal(rustix::process::Signal::STOP);

    // The pending fetch gets the first batch, so none is in flight when the second is written.
    let path = segment_paths(&cluster.dir.path().join("data-1/t-0")).swap_remove(0);
    assert_eq!(
        connection.produce("t", 0, batch(&["sent"]), 1).error_code,
        0
    );
    assert_eq!(
        connection
            .produce("t", 0, batch(&["uncommitted"]), 1)
            .error_code,
        0
    );

    overwrite(
        &path,
        std::fs::metadata(&path).expect("there").len() - 3,
        b"x",
    );
    follower.signal(rustix::process::Signal::CONT);

    send(
        &Producer::connect(&cluster.config(ClientKind::Producer, &[]))
            .await
            .expect("connects"),
        "t",
        0,
        "later",
    )
    .await;
}

#[tokio::test]
async fn accepting_a_loss_warns_of_other_replicas() {
    let mut cluster = start_with_records().await;
    assert_eq!(cluster.take(3).terminate(), Some(0));
    let data = cluster.dir.path().join("data-3");
    overwrite(&segment_paths(&data.join("t-0"))[0], 100, &[0; 100]);

    let output = call(&format!("ottla check --accept-loss t-0 {}", data.display()))
        .output()
        .await;

    assert!(
        String::from_utf8_lossy(&output.stderr).contains("t-0 has other replicas"),
        "{output:?}"
    );
}

#[tokio::test]
async fn a_scrub_fails_if_a_log_directory_is_offline() {
    let cluster = Cluster::new_unformatted();
    let [first, second] = ["data-3", "second"].map(|name| cluster.dir.path().join(name));
    cluster.nodes[2].add_properties(&format!(
        "log.dirs={},{}",
        first.display(),
        second.display()
    ));
    let cluster = cluster.started();
    run_ok(&cluster, "ottla cluster scrub --id 3");
    std::fs::rename(&second, cluster.dir.path().join("gone")).expect("moved");

    let scrub = format!(
        "ottla cluster scrub --id 3 --bootstrap-server {}",
        cluster.bootstrap()
    );
    wait_until_async("the scrub reports the directory", async || {
        let output = call(&scrub).output().await;
        output.status.code() == Some(1)
            && String::from_utf8_lossy(&output.stderr).contains("second is offline")
    })
    .await;
}
