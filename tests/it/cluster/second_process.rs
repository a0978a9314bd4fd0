//! Tests of two processes that run as the same voter.

use rustix::process::Signal;
use test_support::cluster::Cluster;
use test_support::process::Process;
use test_support::programs::tool;

use super::*;

/// Keeps the election rounds short that a duplicate of the leader counts.
const SHORT_ROUNDS: &str = "--override=controller.quorum.election.timeout.ms=300";

/// Formats another directory for node `id`, and returns its properties with other ports.
fn second_machine(cluster: &Cluster, id: usize) -> String {
    let dir = cluster.dir.path().join(format!("second-{id}"));
    let file = dir.with_extension("properties").display().to_string();
    let first = std::fs::read_to_string(&cluster.nodes[id - 1].properties).expect("read");
    let own = format!(
        "listeners=PLAINTEXT://{},CONTROLLER://{}\nlog.dirs={}\n",
        free_address(),
        free_address(),
        dir.display()
    );
    std::fs::write(&file, first + &own).expect("written");

    tool(
        "kafka-storage",
        &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file],
    );
    file
}

fn quorum_leader(cluster: &Cluster) -> usize {
    let servers = cluster.bootstrap();
    let status = tool(
        "kafka-metadata-quorum",
        &["--bootstrap-server", &servers, "describe", "--status"],
    );
    let mut words = status
        .split_whitespace()
        .skip_while(|word| *word != "LeaderId:");
    words
        .nth(1)
        .and_then(|id| id.parse().ok())
        .expect("a leader")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_later_process_exits_and_does_not_start_again() {
    let cluster = Cluster::start();
    let leader = quorum_leader(&cluster);

    for id in [leader % 3 + 1, leader] {
        let file = second_machine(&cluster, id);
        let second = || command(&["--config", &file, SHORT_ROUNDS]);
        assert_eq!(Process::spawn(&mut second()).wait_for_exit(), Some(1));

        let refusal = second().output().expect("it runs").stderr;
        let refusal = String::from_utf8_lossy(&refusal);
        assert!(
            refusal.contains("controller has the same node.id"),
            "{refusal}"
        );
    }

    cluster.create("t", 1).await;
    cluster.stop_and_compare(&["t"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_machine_that_returns_after_its_replacement_exits() {
    let mut cluster = Cluster::start();
    let id = quorum_leader(&cluster) % 3 + 1;
    let mut old = cluster.take(id as i32);
    old.signal(Signal::STOP);

    // The replacement is ready when the old broker's session has expired.
    let file = second_machine(&cluster, id);
    let replacement = Broker::start_command(&mut command(&["--config", &file]));
    old.signal(Signal::CONT);
    assert_eq!(old.process.wait_for_exit(), Some(1));

    cluster.create("t", 1).await;
    assert_eq!(replacement.terminate(), Some(0));
}
