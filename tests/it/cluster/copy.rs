//! Tests `ottla copy` when a leader of both the source and target topics fails.

use std::process::Stdio;

use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use test_support::cluster::Cluster;
use test_support::programs::{program, tool};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn copy_survives_a_leader_failure() {
    const BATCHES: usize = 300;

    let mut cluster = Cluster::start();
    let mut leaders = Vec::new();
    for topic in ["source", "target"] {
        cluster.create(topic, 3).await;
        leaders.push(cluster.whole(topic).await);
    }

    let connect = |cluster: &Cluster, id: i32| {
        cluster.nodes[id as usize - 1]
            .process
            .as_ref()
            .expect("it runs")
            .connect()
    };

    for (&partition, &leader) in &leaders[0] {
        let mut connection = connect(&cluster, leader);
        for number in 0..BATCHES {
            let mut builder = BatchBuilder::new(Compression::None);
            builder
                .append(
                    SystemClock::new().now_ms(),
                    None,
                    Some(format!("{number:<5000}").as_bytes()),
                    &[],
                )
                .unwrap();
            assert_eq!(
                connection
                    .produce("source", partition, builder.finish().unwrap(), -1)
                    .error_code,
                0
            );
        }
    }

    let bootstrap = cluster.bootstrap();

    // Prevent batch merging, so that the copy is still running when the leader dies.
    tool(
        "kafka-configs",
        &[
            "--bootstrap-server",
            &bootstrap,
            "--alter",
            "--topic",
            "target",
            "--add-config",
            "max.message.bytes=8000",
        ],
    );

    let mut copy = program("ottla");
    copy.args([
        "copy",
        "source",
        "target",
        "--bootstrap-server",
        &bootstrap,
        "--journal-dir",
    ])
    .arg(cluster.dir.path());

    let mut copy = copy
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();

    let mut watched = connect(&cluster, leaders[1][&0]);
    while watched.fetch("target", 0, 0).high_watermark == 0 && copy.try_wait().unwrap().is_none() {}
    cluster.take(leaders[1][&0]).kill();
    let output = copy.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");

    for partition in ["0", "1", "2"] {
        let words = [
            "--bootstrap-server",
            &bootstrap,
            "--topic",
            "target",
            "--partition",
            partition,
            "--offset",
            "0",
            "--exit-at-end",
        ];

        let numbers: Vec<usize> = tool("kafka-console-consumer", &words)
            .lines()
            .map(|line| line.trim().parse().unwrap())
            .collect();
        assert_eq!(numbers, (0..BATCHES).collect::<Vec<_>>());
    }
}
