//! Tests of cluster startup, and of the guards against bootstrapping a second cluster.

use test_support::cluster::{Cluster, replicas_are_equal};
use test_support::programs::{run, tool};
use test_support::wait::TIMEOUT;

use super::*;

#[test]
fn an_empty_directory_does_not_bootstrap_a_second_cluster() {
    let cluster = Cluster::new_unformatted();
    let file = cluster.nodes[0].properties.display().to_string();
    let output = command(&["--config", &file]).output().expect("runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        (output.status.code(), error.lines().count()),
        (Some(1), 1),
        "{error}"
    );
    assert!(error.contains("kafka-storage format"), "{error}");
    assert!(!cluster.dir.path().join("data-1/meta.properties").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_last_node_describes_topics_without_a_controller() {
    let mut cluster = Cluster::start();
    cluster.create("t", 1).await;
    cluster.whole("t").await;
    let servers = format!("127.0.0.1:{}", cluster.nodes[0].port);
    let describe = || {
        run(
            "kafka-topics",
            &["--bootstrap-server", &servers, "--describe", "--topic", "t"],
        )
    };
    let end = Instant::now() + TIMEOUT;
    while !describe().status.success() {
        assert!(Instant::now() < end, "node 1 does not learn of the topic");
    }

    [2, 3]
        .map(|id| cluster.take(id))
        .into_iter()
        .for_each(Broker::kill);

    // As the active controller, node 1 may respond until it notices that it has lost the quorum.
    loop {
        let output = describe();
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains("Leader: "),
            "{output:?}"
        );
        if String::from_utf8_lossy(&output.stderr).contains("the controller is not responding") {
            return;
        }
        assert!(Instant::now() < end, "{output:?}");
    }
}

#[test]
fn a_node_that_waits_for_the_others_can_be_stopped() {
    let cluster = Cluster::new_unformatted();
    cluster.format(1);
    let clean_stop = cluster.dir.path().join("data-1/.kafka_cleanshutdown");
    std::fs::write(&clean_stop, r#"{"version":0,"brokerEpoch":7}"#).expect("written");
    let checkpoint = clean_stop.with_file_name("recovery-point-offset-checkpoint");
    std::fs::write(checkpoint, "0\n0\n").expect("written");
    let file = cluster.nodes[0].properties.display().to_string();
    let mut waiting = command(&["--config", &file]).spawn().expect("started");

    let end = Instant::now() + TIMEOUT;
    while !cluster.dir.path().join("data-1/.lock").exists() {
        assert!(Instant::now() < end, "the node does not begin to start");
        std::thread::sleep(Duration::from_millis(10));
    }

    rustix::process::kill_process(
        rustix::process::Pid::from_child(&waiting),
        rustix::process::Signal::TERM,
    )
    .expect("signalled");

    // If the node kept waiting for the other nodes, startup would fail after a minute.
    assert_eq!(waiting.wait().expect("ended").code(), Some(0));
    assert_eq!(
        std::fs::read_to_string(&clean_stop).expect("still there"),
        r#"{"version":0,"brokerEpoch":7}"#
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_command_runs_three_nodes() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().display().to_string();
    let mut command = command(&["--nodes", "3", "--data", &data, "--listen", "127.0.0.1:0"]);
    let cluster = Broker::start_command(&mut command);
    assert!(
        cluster.ready.contains("(3 nodes, data in "),
        "{}",
        cluster.ready
    );

    let described = tool(
        "kafka-metadata-quorum",
        &[
            "--bootstrap-server",
            &cluster.address.to_string(),
            "describe",
            "--status",
        ],
    );
    assert!(described.contains("CurrentVoters:"), "{described}");
    assert_eq!(described.matches("\"id\"").count(), 3, "{described}");
    assert_eq!(cluster.terminate(), Some(0));
    replicas_are_equal(&[dir.path().to_owned()]);
}

#[tokio::test]
async fn nodes_have_consecutive_metrics_ports_and_stop_if_one_is_taken() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    // The first node asks for the port before the taken one.
    let first = format!("--override=metrics.listener=127.0.0.1:{}", port - 1);
    let serve = command(&[
        "--nodes",
        "2",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        &first,
    ]);
    let mut serve = tokio::process::Command::from(serve);
    let output = tokio::time::timeout(TIMEOUT, serve.kill_on_drop(true).output())
        .await
        .expect("it ends")
        .expect("it runs");

    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("failed to start"), "{errors}");
    // Another program may have the first node's port, which ends the start as well.
    assert!(
        errors.contains(&format!("127.0.0.1:{port}")) || errors.contains("node 1 failed"),
        "{errors}"
    );
}

#[cfg(target_os = "linux")]
#[test]
fn nodes_under_nohup_outlive_their_terminal() {
    let mut nohup = std::process::Command::new("nohup");
    nohup.args([
        env!("CARGO_BIN_EXE_ottla"),
        "serve",
        "--nodes",
        "2",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
    ]);
    // If standard error were a terminal, nohup would send it to standard output.
    let cluster = Broker::start_command(
        nohup
            .stdin(std::process::Stdio::null())
            .stderr(std::process::Stdio::null()),
    );
    assert!(cluster.ignores_hang_up());
    assert_eq!(cluster.terminate(), Some(0));
}

#[tokio::test]
async fn nodes_stop_when_standard_input_ends_if_they_are_asked_to() {
    let serve = command(&[
        "--nodes",
        "2",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--until-stdin-ends",
    ]);
    let mut serve = tokio::process::Command::from(serve);
    let output = tokio::time::timeout(TIMEOUT, serve.kill_on_drop(true).output())
        .await
        .expect("it ends")
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
}
