//! Tests that the nodes' logs explain cluster failures.

use std::fs::File;
use std::process::Stdio;

use ottla_wire::protocol::messages::CreateTopicsRequest;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use rustix::process::Signal;
use test_support::cluster::{Cluster, Node};
use test_support::process::Process;
use test_support::programs::tool;
use test_support::wait::wait_until;

use super::*;

const ALL: &[i32] = &[1, 2, 3];
const SECRET: &str = "hunter2";

fn log_file(cluster: &Cluster, id: i32) -> PathBuf {
    cluster.nodes[id as usize - 1]
        .properties
        .with_extension("log")
}

fn logging_command(node: &Node) -> std::process::Command {
    let log = File::options()
        .create(true)
        .append(true)
        .open(node.properties.with_extension("log"))
        .expect("opened");
    let mut command = node.command();
    command.env("KAFKA_LOG", "info").stderr(log);
    command
}

fn logs(cluster: &Cluster, ids: &[i32]) -> String {
    ids.iter()
        .map(|&id| std::fs::read_to_string(log_file(cluster, id)).expect("a log"))
        .collect()
}

#[track_caller]
fn wait_for_log_line(cluster: &Cluster, ids: &[i32], parts: &[&str]) {
    let what = std::fmt::from_fn(|f| write!(f, "a line with {parts:?} in\n{}", logs(cluster, ids)));
    wait_until(what, || {
        logs(cluster, ids)
            .lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

fn cluster_tool(cluster: &Cluster, name: &str, words: &str) -> String {
    let servers = cluster.bootstrap();
    tool(
        name,
        &["--bootstrap-server", servers.as_str()]
            .into_iter()
            .chain(words.split(' '))
            .collect::<Vec<_>>(),
    )
}

fn active_controller(cluster: &Cluster) -> i32 {
    let status = cluster_tool(cluster, "kafka-metadata-quorum", "describe --status");
    status
        .split_whitespace()
        .skip_while(|word| *word != "LeaderId:")
        .nth(1)
        .and_then(|id| id.parse().ok())
        .expect("a leader")
}

fn logging_cluster() -> Cluster {
    let mut cluster = Cluster::new_unformatted();
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes_with(&[1, 2, 3], logging_command);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_logs_explain_a_series_of_failures() {
    let mut cluster = logging_cluster();
    wait_for_log_line(
        &cluster,
        ALL,
        &["registered broker 2 with epoch", "the broker is new"],
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &["following node", "which leads the metadata quorum"],
    );
    cluster.create("t", 6).await;
    cluster.whole("t").await;
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            "created topic t with 6 partitions and replication factor 3",
            "the request CreateTopics",
            "partitions=6",
        ],
    );

    cluster_tool(
        &cluster,
        "kafka-configs",
        "--alter --entity-type brokers --entity-default --add-config num.replica.fetchers=2",
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &["set the config num.replica.fetchers of all brokers to 2"],
    );
    wait_for_log_line(
        &cluster,
        &[1],
        &["WARN", "num.replica.fetchers=2 counts only after a restart"],
    );
    cluster_tool(
        &cluster,
        "kafka-configs",
        &format!(
            "--alter --entity-type users --entity-name alice --add-config \
             SCRAM-SHA-256=[password={SECRET}]"
        ),
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            "set the password of alice for SCRAM-SHA-256",
            "by User:ANONYMOUS from 127.",
        ],
    );
    for (change, change_kind) in [
        ("--add-config cordoned.log.dirs=*", "cordoned"),
        ("--delete-config cordoned.log.dirs", "reopened"),
    ] {
        cluster_tool(
            &cluster,
            "kafka-configs",
            &format!("--alter --entity-type brokers --entity-name 1 {change}"),
        );
        wait_for_log_line(
            &cluster,
            ALL,
            &[&format!("{change_kind} the log directory"), "of broker 1"],
        );
    }

    let paused = active_controller(&cluster) % 3 + 1;
    let process = cluster.take(paused);
    process.signal(Signal::STOP);
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            "WARN",
            &format!(" fenced broker {paused}; "),
            "shrank the ISR of",
            "no heartbeat for 9000 ms",
        ],
    );
    process.signal(Signal::CONT);
    cluster.nodes[paused as usize - 1].process = Some(process);
    wait_for_log_line(
        &cluster,
        &[paused],
        &["WARN", "this node was paused for at least"],
    );
    wait_for_log_line(
        &cluster,
        &[paused],
        &["the controller has fenced this broker"],
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &["expanded the ISR of", "requested an ISR change"],
    );
    cluster.whole("t").await;

    let killed = active_controller(&cluster);
    cluster.take(killed).kill();
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            "leading the metadata quorum",
            &format!("cause=\"node {killed} "),
        ],
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &["WARN", &format!(" fenced broker {killed}")],
    );
    wait_for_log_line(&cluster, ALL, &["WARN", "could not connect to", "refused"]);
    cluster.start_nodes_with(&[killed as u16], logging_command);
    wait_for_log_line(
        &cluster,
        &[killed],
        &["the controller has unfenced this broker"],
    );
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            &format!("registered broker {killed} "),
            "after an unclean stop",
        ],
    );
    cluster.whole("t").await;

    cluster_tool(&cluster, "kafka-topics", "--delete --topic t");
    wait_for_log_line(&cluster, ALL, &["deleted topic t with 6 partitions"]);
    assert_eq!(cluster.take(killed).terminate(), Some(0));
    wait_for_log_line(
        &cluster,
        ALL,
        &[
            "INFO",
            &format!(" fenced broker {killed}"),
            "the broker is stopping",
        ],
    );
    let logs = logs(&cluster, ALL);
    assert!(
        !logs.contains(SECRET) && !logs.contains("has no effect") && !logs.contains("the ISR is"),
        "{logs}"
    );
}

#[test]
fn an_uncommitted_decision_is_not_logged_as_done() {
    let mut cluster = logging_cluster();
    let leader = active_controller(&cluster);
    let last = cluster.take(leader);
    let mut connection = last.connect();
    for &id in ALL.iter().filter(|&&id| id != leader) {
        cluster.take(id).kill();
    }

    let topic = CreatableTopic {
        name: "ghost".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };

    let response = connection.call(
        &CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 1000,
            ..Default::default()
        },
        7,
    );
    assert_ne!(response.topics[0].error_code, 0);

    wait_for_log_line(
        &cluster,
        &[leader],
        &["no longer leading the metadata quorum"],
    );
    let log = logs(&cluster, &[leader]);
    assert!(!log.contains("created topic ghost"), "{log}");
}

#[test]
fn a_cluster_id_mismatch_is_logged() {
    let mut cluster = Cluster::new_unformatted();
    (1..=2).for_each(|id| cluster.format(id));

    tool(
        "kafka-storage",
        &[
            "format",
            "-t",
            "AAAAAAAAAAAAAAAAAAAHCQ",
            "-c",
            &cluster.nodes[2].properties.display().to_string(),
        ],
    );

    let _stranger = Process::spawn(logging_command(&cluster.nodes[2]).stdout(Stdio::null()));
    cluster.start_nodes_with(&[1, 2], logging_command);

    wait_for_log_line(
        &cluster,
        &[3],
        &[
            "cannot work with the controller at 127.0.0.1:",
            "it has another cluster.id",
        ],
    );
}
