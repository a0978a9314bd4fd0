//! Tests of a partition whose last leader returns with an empty disk, or without its records.

use test_support::cluster::Cluster;
use test_support::files::SyncedLogs;
use test_support::programs::tool;

use super::moves::run_ok;
use super::placement::{await_output, create, run_tool};
use super::*;

const DESCRIBE: &str = "kafka-topics --describe --topic t";

async fn write(cluster: &Cluster, text: &str) {
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    send(&producer, "t", 0, text).await;
}

/// Starts three brokers, of which node 1 is the only controller.
pub(super) fn start_with_one_controller(properties: &str) -> Cluster {
    let cluster = Cluster::new_unformatted();
    let controller = free_address();
    for node in &cluster.nodes {
        let clients = format!("PLAINTEXT://127.0.0.1:{}", node.port);
        node.add_properties(&format!("controller.quorum.voters=1@{controller}"));
        node.add_properties(&match node.id {
            1 => format!("listeners={clients},CONTROLLER://{controller}"),
            _ => format!("listeners={clients}\nprocess.roles=broker"),
        });
        node.add_properties(properties);
    }
    cluster.started()
}

/// Returns a cluster after a crash of all nodes. Node 1 has both records and is the only
/// controller, node 2 has one record and is down, and node 3 was the leader and is empty.
async fn lose_the_leaders_disk(keeps_directory_id: bool) -> Cluster {
    let mut cluster = start_with_one_controller("");
    create(&cluster, "t", "3:2:1");
    write(&cluster, "first").await;
    cluster.take(2).kill();
    write(&cluster, "second").await;

    cluster.take(1).kill();
    cluster.take(3).kill();
    let meta_path = cluster.dir.path().join("data-3/meta.properties");
    let old_meta = std::fs::read(&meta_path).expect("read");
    std::fs::remove_dir_all(cluster.dir.path().join("data-3")).expect("removed");
    cluster.format(3);
    if keeps_directory_id {
        std::fs::write(meta_path, old_meta).expect("written");
    }
    cluster.start_nodes(&[1]);
    cluster.start_nodes(&[3]);
    await_output(&cluster, DESCRIBE, |said| said.contains("LastKnownElr: 3"));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_most_complete_survivor_leads_even_after_more_restarts() {
    assert_survivor_leads(lose_the_leaders_disk(false).await).await;
}

/// Formatting with `--initial-controllers` gives every new disk of a node the same id.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_empty_disk_with_the_old_directory_id_does_not_lead() {
    assert_survivor_leads(lose_the_leaders_disk(true).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_last_leader_without_its_log_or_its_end_waits_for_the_others() {
    let mut cluster = start_with_one_controller("min.insync.replicas=1");
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for topic in ["removed", "cut", "intact"] {
        create(&cluster, topic, "3:2");
        send(&producer, topic, 0, "first").await;
    }
    let first = SyncedLogs::of(&cluster.dir.path().join("data-3"), "cut");
    send(&producer, "cut", 0, "second").await;

    for id in [2, 3] {
        assert_eq!(cluster.take(id).terminate(), Some(0));
    }
    first.lose_later_writes();
    std::fs::remove_dir_all(cluster.dir.path().join("data-3/removed-0")).expect("removed");
    cluster.start_nodes(&[3]);

    // The election of the intact log shows that the wait for node 2 has ended.
    let describe = |topic: &str| format!("kafka-topics --describe --topic {topic}");
    await_output(&cluster, &describe("intact"), |said| {
        said.contains("Leader: 3")
    });
    assert!(
        !cluster
            .dir
            .path()
            .join("data-3/cut-0/lost-records")
            .exists()
    );
    cluster.start_nodes(&[2]);

    for (topic, records) in [("removed", "first\n"), ("cut", "first\nsecond\n")] {
        await_output(&cluster, &describe(topic), |said| said.contains("Isr: 2,3"));
        assert_eq!(run_ok(&cluster, &format!("ottla consume {topic}")), records);
    }
}

async fn assert_survivor_leads(mut cluster: Cluster) {
    for id in [3, 1] {
        assert_eq!(cluster.take(id.into()).terminate(), Some(0));
        cluster.start_nodes(&[id]);
    }
    cluster.start_nodes(&[2]);

    cluster.whole("t").await;
    assert_eq!(run_ok(&cluster, "ottla consume t"), "first\nsecond\n");
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_election_that_health_recommends_keeps_the_survivors_records() {
    let cluster = lose_the_leaders_disk(false).await;
    let report: Value =
        serde_json::from_str(&run_tool(&cluster, "ottla health --output json").1).expect("JSON");
    let offline = &report["checks"][2]["findings"][0];
    assert!(
        offline["advice"]
            .as_str()
            .is_some_and(|advice| advice.contains("bring back broker 2.")),
        "{report}"
    );

    let command: Vec<&str> = offline["commands"][0]
        .as_str()
        .expect("a command")
        .split(' ')
        .collect();
    tool(command[0], &[&command[1..], &["--yes"]].concat());
    await_output(&cluster, "ottla consume t", |said| {
        said == "first\nsecond\n"
    });
    write(&cluster, "third").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_the_min_isr_of_a_partition_without_a_leader_is_warned_of() {
    let mut cluster = Cluster::start();
    create(&cluster, "t", "3");
    create(&cluster, "led", "1");
    assert_eq!(cluster.take(3).terminate(), Some(0));
    await_output(&cluster, DESCRIBE, |said| said.contains("\tElr: 3"));

    for (entity, change, is_warned) in [
        ("--topic t", "min.insync.replicas=2", true),
        ("--broker-defaults", "min.insync.replicas=2", true),
        ("--topic led", "min.insync.replicas=2", false),
        ("--topic t", "retention.ms=-1", false),
    ] {
        let line = format!(
            "kafka-configs --bootstrap-server {} --alter {entity} --add-config {change} --dry-run",
            cluster.bootstrap()
        );
        let output = test_support::call::call(&line).output().await;

        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("t-0 has no leader"),
            is_warned,
            "{line}: {output:?}"
        );
    }
}
