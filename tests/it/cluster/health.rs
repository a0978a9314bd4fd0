//! Tests of `ottla health` while nodes fail and recover.

use ottla_client_core::service_replicas;
use test_support::call::call;
use test_support::cluster::Cluster;
use test_support::programs::tool;
use test_support::wait::TIMEOUT;

use super::moves::run_ok;
use super::placement::await_output;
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
        .filter(|finding| finding["severity"] == "problem")
        .map(|finding| finding["kind"].as_str().expect("a kind").to_owned())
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
        "--timeout 1500ms",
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

    let partition = ottla_client_core::TopicPartition::new("t", 0);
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
        let file = node.properties.display().to_string();
        let feature = "eligible.leader.replicas.version=0";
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

#[tokio::test(flavor = "multi_thread")]
async fn service_topics_wait_for_a_late_broker_but_not_for_a_dead_one() {
    let mut cluster = Cluster::new_unformatted();
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2]);
    let config = cluster.config(ClientKind::Admin, &[]);
    let impatient = config.with_call_timeout(Duration::from_secs(2));
    let impatient = ottla_client_core::Admin::connect(&impatient)
        .await
        .expect("connected");

    let error = service_replicas(&impatient, "state", 3)
        .await
        .expect_err("it waits");
    assert!(
        matches!(error, ottla_client_core::ClientError::TimedOut { .. }),
        "{error}"
    );
    assert_eq!(
        service_replicas(&cluster.admin().await, "state", 2)
            .await
            .ok(),
        Some(2)
    );

    let admin = cluster.admin().await;
    let waiting = tokio::spawn(async move { service_replicas(&admin, "state", 3).await });
    cluster.start_nodes(&[3]);
    assert_eq!(waiting.await.expect("no panic").ok(), Some(3));

    cluster.take(3).kill();
    await_problems(&cluster, "--quiet", &["brokerFenced", "voterSilent"]).await;
    assert_eq!(
        service_replicas(&cluster.admin().await, "state", 3)
            .await
            .ok(),
        Some(3)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_config_that_overrides_the_file_is_a_warning_only_for_a_lower_min_isr() {
    let cluster = Cluster::start_with("log.retention.hours=5\n");
    let store = |configs: &str| {
        run_ok(
            &cluster,
            &format!("ottla configs --alter --broker-defaults --yes --add-config {configs}"),
        )
    };

    store("min.insync.replicas=1,log.retention.ms=86400000,log.segment.bytes=9000000");
    await_output(&cluster, "ottla health", |said| {
        said.contains("min.insync.replicas=2 in the properties file has no effect")
            && said.contains("--broker-defaults --add-config min.insync.replicas=2")
            && said.contains("stored log.retention.ms overrides log.retention.hours")
            && !said.contains("log.segment.bytes")
    });
    let (_, kinds) = health(&cluster, "--fail-on-warning").await;
    let has = |kind: &str| kinds.iter().any(|found| found == kind);
    assert!(
        has("minIsrOverridden") && !has("configOverridden"),
        "{kinds:?}"
    );

    store("min.insync.replicas=2");
    await_output(&cluster, "ottla health", |said| {
        said.contains("configs          ok")
    });
}
