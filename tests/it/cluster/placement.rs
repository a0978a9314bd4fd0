//! Tests of rack-aware placement, and of brokers that are registered but down.

use serde_json::{Value, json};
use test_support::cluster::Cluster;
use test_support::programs::run;
use test_support::wait::wait_until;

/// Starts nodes 1 and 2 in one rack and node 3 in another.
fn start_in_two_racks() -> Cluster {
    let cluster = Cluster::new_unformatted();
    for (node, rack) in cluster.nodes.iter().zip(["a", "a", "b"]) {
        node.add_properties(&format!("broker.rack={rack}"));
    }
    cluster.started()
}

/// Runs a tool against node 1. Returns whether it succeeded, its stdout and its stderr.
pub(super) fn run_tool(cluster: &Cluster, line: &str) -> (bool, String, String) {
    // Sync all brokers first, because the tool may connect to any of them.
    cluster.sync_metadata();
    let line = format!(
        "{line} --bootstrap-server 127.0.0.1:{}",
        cluster.nodes[0].port
    );
    let words: Vec<&str> = line.split(' ').collect();
    let output = run(words[0], &words[1..]);
    (
        output.status.success(),
        String::from_utf8_lossy(&output.stdout).into_owned(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

/// Waits until a tool prints the expected output and all running brokers have that metadata.
#[track_caller]
pub(super) fn await_output(cluster: &Cluster, line: &str, is_expected: impl Fn(&str) -> bool) {
    wait_until(
        std::fmt::from_fn(|f| {
            write!(
                f,
                "another answer to {line} than {:?}",
                run_tool(cluster, line)
            )
        }),
        || is_expected(&run_tool(cluster, line).1),
    );
    cluster.sync_metadata();
}

pub(super) fn create(cluster: &Cluster, topic: &str, assignment: &str) {
    let created = run_tool(
        cluster,
        &format!("kafka-topics --create --topic {topic} --replica-assignment {assignment}"),
    );
    assert!(created.0, "{created:?}");
    await_output(cluster, "kafka-topics --list", |said| said.contains(topic));
}

fn proposal(cluster: &Cluster, flags: &str) -> Value {
    let said = run_tool(
        cluster,
        &format!("kafka-reassign-partitions --generate --output json {flags}"),
    );
    let plan: Value = serde_json::from_str(&said.1).unwrap_or_else(|_| panic!("{said:?}"));
    plan["proposed"]["partitions"]
        .as_array()
        .expect("partitions")
        .iter()
        .map(|partition| partition["replicas"].clone())
        .collect()
}

#[test]
fn every_plan_spreads_a_partition_over_the_racks() {
    let cluster = start_in_two_racks();
    create(&cluster, "two", "1:2,2:1");
    create(&cluster, "three", "1:2:3");
    assert_eq!(
        proposal(&cluster, "--topic two --to-brokers 1,2,3"),
        json!([[1, 3], [2, 3]])
    );
    assert_eq!(
        proposal(&cluster, "--topic two --replication-factor 2"),
        json!([[1, 3], [2, 3]])
    );
    assert_eq!(
        proposal(&cluster, "--topic three --replication-factor 2"),
        json!([[1, 3]])
    );
    assert_eq!(
        proposal(
            &cluster,
            "--topic two --replication-factor 2 --disable-rack-aware"
        ),
        json!([[1, 2], [2, 1]])
    );

    let gathered = run_tool(
        &cluster,
        "kafka-reassign-partitions --generate --topic three --replication-factor 2 --remove-broker \
         3",
    );
    assert!(
        gathered
            .2
            .contains("this plan leaves three-0 in fewer racks than now"),
        "{gathered:?}"
    );
}

#[test]
fn a_down_broker_is_reported_and_blocks_only_operations_that_need_it() {
    let mut cluster = start_in_two_racks();
    create(&cluster, "kept", "3:1");
    create(&cluster, "other", "1");
    cluster.take(3).kill();
    await_output(&cluster, "kafka-cluster list-endpoints", |said| {
        said.lines().count() == 3
    });

    for (line, succeeds, printed) in [
        ("kafka-configs --describe --broker 3", false, ""),
        (
            "kafka-configs --describe --broker 3 --broker 1",
            false,
            "broker 1",
        ),
        ("kafka-configs --describe --broker-logger 3", false, ""),
        (
            "kafka-configs --describe --entity-type brokers",
            true,
            "broker 2",
        ),
        (
            "kafka-configs --alter --broker 1 --broker 3 --add-config log.cleaner.threads=2",
            false,
            "",
        ),
        (
            "kafka-log-dirs --describe --broker-list 1,2,3",
            false,
            "from brokers 1,2",
        ),
        ("kafka-log-dirs --describe", true, "from brokers 1,2"),
        ("kafka-broker-api-versions", true, "(id: 2 "),
        ("kafka-features describe --node-id 3", false, ""),
        (
            "kafka-transactions describe-producers --topic kept --partition 0 --broker-id 3",
            false,
            "",
        ),
        ("kafka-transactions find-hanging --broker-id 3", false, ""),
        (
            "kafka-leader-election --election-type preferred --topic kept",
            false,
            "",
        ),
        (
            "kafka-replica-verification --topics-include kept --exit-at-end",
            false,
            "max lag is 0",
        ),
        (
            "kafka-reassign-partitions --generate --topic kept --to-brokers 1,2,3",
            false,
            "",
        ),
        (
            "kafka-reassign-partitions --generate --topic other --replication-factor 3",
            false,
            "",
        ),
        (
            "kafka-reassign-partitions --verify --topic kept",
            true,
            "throttles on brokers 1,2",
        ),
    ] {
        let said = run_tool(&cluster, line);
        assert!(
            said.0 == succeeds && said.1.contains(printed) && said.2.contains("broker 3 is down"),
            "{line}: {said:?}"
        );
    }

    assert!(
        !run_tool(&cluster, "kafka-configs --describe --broker 1")
            .1
            .contains("log.cleaner.threads")
    );
    assert!(
        run_tool(&cluster, "kafka-log-dirs --describe --broker-list 4")
            .2
            .contains("the cluster has no broker 4")
    );
    assert_eq!(
        proposal(&cluster, "--topic kept --replication-factor 3"),
        json!([[3, 1, 2]])
    );
    assert_eq!(
        proposal(&cluster, "--topic kept --replication-factor 1"),
        json!([[1]])
    );
    assert_eq!(
        proposal(&cluster, "--topic other --replication-factor 2"),
        json!([[1, 2]])
    );

    let moved = run_tool(
        &cluster,
        "kafka-reassign-partitions --execute --remove-broker 3 --throttle 1000000 --yes",
    );
    assert!(
        moved.0
            && moved
                .2
                .contains("broker 3 is down; it will not be throttled"),
        "{moved:?}"
    );
}
