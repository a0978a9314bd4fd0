//! Tests `ottla cluster rebalance` and the `balance` check of `ottla health`. The `balance` crate
//! tests planning and guards against a model.

use serde_json::{Value, json};
use test_support::cluster::Cluster;

use super::moves::{BackgroundCommand, assert_fails, fill, run_ok};
use super::placement::{await_output, create, run_tool};

fn balance_findings(report: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(report).expect("JSON");
    let check = report["checks"]
        .as_array()
        .and_then(|checks| checks.iter().find(|check| check["name"] == "balance"));
    let check = check.unwrap_or_else(|| panic!("{report}"));
    let kinds = check["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .map(|finding| finding["kind"].as_str().expect("a kind").to_owned());
    kinds
        .chain(
            (check["status"] != "warning")
                .then(|| check["status"].as_str().expect("a status").to_owned()),
        )
        .collect()
}

pub(super) fn throttles(said: &str) -> Vec<&str> {
    said.split_whitespace()
        .filter(|word| word.contains("throttled") && !word.contains("CONFIG:"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn skew_is_detected_and_rebalanced_despite_an_interruption() {
    let cluster = Cluster::start();
    create(&cluster, "large", "1:2,1:2,1:2");
    fill(&cluster, "large", 3).await;
    await_output(&cluster, "ottla health --output json", |said| {
        balance_findings(said) == ["leaderSkew", "replicaSkew"]
    });
    // Set throttles manually, as an operator would, rather than through the tool.
    run_ok(
        &cluster,
        "kafka-configs --alter --topic large --add-config \
         follower.replication.throttled.replicas=0:9",
    );
    run_ok(
        &cluster,
        "kafka-configs --alter --broker 1 --add-config leader.replication.throttled.rate=1g",
    );

    let shown: Value = serde_json::from_str(&run_ok(
        &cluster,
        "ottla cluster rebalance --dry-run --output json",
    ))
    .expect("JSON");
    let copies = shown["plan"]["moves"]
        .as_array()
        .expect("moves")
        .iter()
        .filter(|planned| planned["bytes"] != 0);
    assert_eq!(
        copies.map(|planned| &planned["reason"]).collect::<Vec<_>>(),
        ["bytes"; 2],
        "{shown}"
    );
    assert!(
        !run_ok(&cluster, "ottla cluster rebalance --dry-run --leaders-only")
            .contains("even out bytes")
    );
    let excluding = run_ok(
        &cluster,
        "ottla cluster rebalance --dry-run --exclude-topics x,l.{1,4} --output json",
    );
    assert_eq!(
        serde_json::from_str::<Value>(&excluding).expect("JSON")["plan"]["moves"],
        json!([]),
        "{excluding}"
    );
    assert_fails(
        &cluster,
        "ottla cluster rebalance --exclude-topics lar --yes",
        "'lar' matches no topic",
    );
    assert_fails(
        &cluster,
        "ottla cluster rebalance --exclude-topics *",
        "--exclude-topics: ",
    );
    assert_fails(&cluster, "ottla cluster rebalance", "add --yes");

    let mut first = BackgroundCommand::start(&cluster, "rebalance --throttle 1k --yes");
    first.says(": 0 of ");
    drop(first);
    assert!(run_ok(&cluster, "kafka-reassign-partitions --list").contains("adding: 3"));
    await_output(&cluster, "kafka-configs --describe --broker 3", |said| {
        throttles(said) == ["follower.replication.throttled.rate=1024"]
    });
    let result: Value = serde_json::from_str(&run_ok(
        &cluster,
        "ottla cluster rebalance --throttle 1g --yes --output json",
    ))
    .expect("JSON");
    assert_eq!(
        (&result["plan"]["moves"][0]["reason"], &result["givenUp"]),
        (&json!("resumed"), &json!([])),
        "{result}"
    );

    await_output(&cluster, "kafka-configs --describe --topic large", |said| {
        throttles(said) == ["follower.replication.throttled.replicas=0:9"]
    });
    await_output(
        &cluster,
        "kafka-configs --describe --broker 1 --broker 2 --broker 3",
        |said| throttles(said) == ["leader.replication.throttled.rate=1073741824"],
    );
    assert_eq!(
        run_ok(&cluster, "ottla cluster rebalance"),
        "The cluster is balanced.\n"
    );
    assert_eq!(
        balance_findings(&run_tool(&cluster, "ottla health --output json").1),
        ["ok"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_brokers_replicas_are_replaced_by_default_or_reported() {
    let mut cluster = Cluster::start();
    create(&cluster, "all", "1:2:3");
    create(&cluster, "two", "3:1");
    let mut running =
        BackgroundCommand::start(&cluster, "rebalance --continuous --heal-after 1s --yes");
    running.says("watching the cluster");
    cluster.take(3).kill();
    await_output(&cluster, "kafka-topics --describe --topic two", |said| {
        (said.contains("Replicas: 2,1\t") || said.contains("Replicas: 1,2\t"))
            && !said.contains("throttled")
    });
    let said = run_tool(&cluster, "ottla cluster rebalance --dry-run");
    assert!(
        said.1.contains(
            "its replicas are not replaced, because no other broker can take a replica (all-0); \
             add a broker"
        ),
        "{said:?}"
    );
}
