//! Tests of `ottla health` while nodes fail and recover.

use test_support::call::call;
use test_support::cluster::Cluster;
use test_support::programs::tool;
use test_support::wait::TIMEOUT;

use super::*;

/// Returns the exit code, and the kinds of the problems.
async fn health(cluster: &Cluster, options: &str) -> (Option<i32>, Vec<String>) {
    health_at(&cluster.bootstrap(), options).await
}

async fn health_at(servers: &str, options: &str) -> (Option<i32>, Vec<String>) {
    let output = call(&format!(
        "ottla health --bootstrap-server {servers} --output json {options}"
    ))
    .output()
    .await;
    let report: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {output:?}"));
    let findings = report["checks"]
        .as_array()
        .expect("checks")
        .iter()
        .flat_map(|check| check["findings"].as_array().expect("findings"));
    let kinds = findings
        .filter(|it| it["severity"] == "problem")
        .map(|it| it["kind"].as_str().expect("a kind").to_owned())
        .collect();
    (output.status.code(), kinds)
}

/// Polls until exactly these problems are reported. No poll may report a healthy cluster.
async fn await_problems(cluster: &Cluster, options: &str, expected: &[&str]) {
    let end = Instant::now() + TIMEOUT;
    loop {
        let (code, kinds) = health(cluster, options).await;
        assert_eq!(code, Some(1), "{options}: {kinds:?}");
        if kinds == expected {
            return;
        }
        assert!(Instant::now() < end, "{options}: {kinds:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn health_reports_the_loss_of_a_node_and_of_the_quorum() {
    let mut cluster = Cluster::start();
    cluster.create("t", 3).await;
    cluster.whole("t").await;
    assert_eq!(health(&cluster, "--wait 60s").await, (Some(0), Vec::new()));

    cluster.take(3).kill();
    await_problems(
        &cluster,
        "--can-stop 2",
        &["wouldLoseMajority", "wouldFallBelowMinIsr"],
    )
    .await;
    await_problems(
        &cluster,
        "--quiet",
        &["brokerFenced", "voterSilent", "underReplicated"],
    )
    .await;
    assert_eq!(health(&cluster, "--wait 200ms").await.0, Some(1));

    cluster.start_nodes(&[3]);
    assert_eq!(
        health(&cluster, "--can-stop 2 --wait 60s").await,
        (Some(0), Vec::new())
    );

    // Nodes 1 and 2 each lead a partition, and no quorum remains to elect new leaders.
    cluster.take(2).kill();
    cluster.take(3).kill();
    await_problems(
        &cluster,
        "--timeout 1500",
        &[
            "brokerUnreachable",
            "noQuorumLeader",
            "offline",
            "underMinIsr",
        ],
    )
    .await;
}

#[tokio::test]
async fn a_replica_that_a_move_adds_is_not_a_problem() {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    tool(
        "kafka-topics",
        &[
            "--bootstrap-server",
            &servers,
            "--create",
            "--topic",
            "t",
            "--replica-assignment",
            "1:2",
        ],
    );
    // The new replica is on a dead broker, so the reassignment cannot complete.
    cluster.take(3).kill();
    await_problems(&cluster, "--quiet", &["brokerFenced", "voterSilent"]).await;
    let partition = ottla::client::TopicPartition::new("t", 0);
    let targets = BTreeMap::from([(partition.clone(), Some(vec![1, 2, 3]))]);
    cluster
        .admin()
        .await
        .alter_partition_reassignments(&targets)
        .await
        .remove(&partition)
        .expect("an outcome")
        .expect("begun");
    let end = Instant::now() + TIMEOUT;
    loop {
        let output = call(&format!("ottla health --bootstrap-server {servers}"))
            .output()
            .await;
        if String::from_utf8_lossy(&output.stdout)
            .contains("ok       1 partition in sync, 1 being moved")
        {
            break;
        }
        assert!(Instant::now() < end, "{output:?}");
    }
    let declaration =
        "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', REPLICAS=2)";
    let declared = call(&format!("ottla sql -b {servers}"))
        .argument(declaration)
        .output()
        .await;
    assert!(declared.status.success(), "{declared:?}");
}

#[tokio::test]
async fn can_stop_respects_a_min_isr_that_only_one_broker_sets() {
    let mut cluster = Cluster::new_unformatted();
    let outside = free_address().to_string();
    let text = std::fs::read_to_string(&cluster.nodes[0].properties).expect("text");
    let mut text = text.replace("\nlisteners=", &format!("\nlisteners=OUTSIDE://{outside},"));
    text.push_str("listener.security.protocol.map=OUTSIDE:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n");
    text.push_str("min.insync.replicas=3\n");
    std::fs::write(&cluster.nodes[0].properties, text).expect("written");
    for node in &cluster.nodes {
        // Disable ELR, which would force one min.insync.replicas value on all brokers.
        let (file, feature) = (
            node.properties.display().to_string(),
            "eligible.leader.replicas.version=0",
        );
        tool(
            "kafka-storage",
            &[
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                &file,
                "--feature",
                feature,
            ],
        );
    }
    cluster.start_nodes(&[1, 2, 3]);
    cluster.create("t", 3).await;
    cluster.whole("t").await;
    assert_eq!(health(&cluster, "--wait 60s").await, (Some(0), Vec::new()));

    for servers in [cluster.bootstrap(), outside] {
        let (code, kinds) = health_at(&servers, "--can-stop 2").await;
        assert!(
            code == Some(1) && kinds.contains(&"wouldFallBelowMinIsr".to_owned()),
            "{servers}: {kinds:?}"
        );
    }
}
