//! Tests of health probes, dashboard metrics and logs in a cluster.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::Stdio;

use test_support::cluster::{Cluster, Node};
use test_support::process::Process;
use test_support::programs::{run, tool};
use test_support::wait::TIMEOUT;

use super::*;
use crate::broker::metrics::{get, page_with_quorum};

pub(super) fn enable_metrics(node: &Node) -> String {
    let address = free_address().to_string();
    node.add_properties(&format!("metrics.listener={address}"));
    address
}

#[test]
fn a_node_that_waits_for_the_others_says_so_to_probes_and_in_its_log() {
    let mut cluster = Cluster::new_unformatted();
    (1..=3).for_each(|id| cluster.format(id));
    let metrics = enable_metrics(&cluster.nodes[0]);
    let clients = format!("127.0.0.1:{}", cluster.nodes[0].port);
    let file = cluster.nodes[0].properties.display().to_string();
    let mut first = command(&["--config", &file]);
    let mut first = Process::spawn(
        first
            .env("KAFKA_LOG", "warn")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped()),
    );

    // Without a quorum the node exits after a minute, so reading its log cannot hang.
    let properties =
        ottla_wire::common::properties::parse(&std::fs::read_to_string(&file).expect("read"))
            .expect("properties");
    let mut unnamed: Vec<&str> = properties["controller.quorum.voters"]
        .split(',')
        .skip(1)
        .map(|voter| &voter[2..])
        .collect();
    let mut log = BufReader::new(first.stderr.take().expect("piped")).lines();
    while !unnamed.is_empty() {
        let line = log.next().expect("a warning for each voter").expect("text");
        unnamed.retain(|voter| {
            !(line.contains(&format!("could not connect to {voter}")) && line.contains("refused"))
        });
    }
    assert!(
        TcpStream::connect(&clients).is_err(),
        "the clients' port is closed"
    );
    assert!(
        get(&metrics, "GET /health").0.contains("200")
            && get(&metrics, "GET /ready").0.contains("503")
    );
    assert_eq!(get(&metrics, "GET /can-stop").1, "ok\n");
    let page = page_with_quorum(&metrics);
    assert!(
        page.contains("kafka_server_raftmetrics_current_leader -1.0")
            && !page.contains("offlinepartitionscount"),
        "{page}"
    );
    let second = command(&["--ephemeral", "--listen", &clients, "--until-stdin-ends"])
        .output()
        .expect("runs");
    assert!(
        String::from_utf8_lossy(&second.stderr).contains("is in use"),
        "the port is taken all the same: {second:?}"
    );

    cluster.start_nodes(&[2, 3]);
    let ready = BufReader::new(first.stdout.take().expect("piped"))
        .lines()
        .next();
    assert!(ready.is_some() && TcpStream::connect(&clients).is_ok());
    let end = Instant::now() + TIMEOUT;
    while !get(&metrics, "GET /ready").0.contains("200") {
        assert!(Instant::now() < end, "{:?}", get(&metrics, "GET /ready"));
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn can_stop_gives_up_when_all_running_nodes_ask() {
    let mut cluster = Cluster::new_unformatted();
    let endpoints: Vec<String> = cluster.nodes.iter().map(enable_metrics).collect();
    (1..=3).for_each(|id| cluster.format(id));
    cluster.start_nodes(&[1, 2, 3]);
    cluster.take(3).kill();

    // Either node alone would wait for node 3.
    let answers = std::thread::scope(|scope| {
        [&endpoints[0], &endpoints[1]]
            .map(|endpoint| scope.spawn(move || get(endpoint, "GET /can-stop")))
            .map(|thread| thread.join().expect("answered"))
    });
    for (status, body) in answers {
        assert!(status.contains("503"), "{status}");
        assert_eq!(body, "no other broker stays up\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_covers_the_partitions_of_all_leaders() {
    let mut cluster = Cluster::new_unformatted();
    (1..=3).for_each(|id| cluster.format(id));
    let endpoints: Vec<String> = cluster.nodes.iter().map(enable_metrics).collect();
    cluster.start_nodes(&[1, 2, 3]);
    let servers = cluster.bootstrap();

    // Two of the three partitions have no replica on the group coordinator.
    let assignment = [
        "--replica-assignment",
        "1,2,3",
        "--config",
        "min.insync.replicas=1",
    ];

    tool(
        "kafka-topics",
        &[
            &["--bootstrap-server", &servers, "--create", "--topic", "t"][..],
            &assignment,
        ]
        .concat(),
    );

    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for partition in [0, 1, 1, 2, 2, 2, 2] {
        send(&producer, "t", partition, "x").await;
    }

    let reset = [
        "--bootstrap-server",
        &servers,
        "--group",
        "g",
        "--topic",
        "t",
        "--reset-offsets",
        "--to-earliest",
        "--execute",
    ];

    let sum = |name: &str| -> f64 {
        let pages: Vec<String> = endpoints
            .iter()
            .map(|endpoint| get(endpoint, "GET /metrics").1)
            .collect();
        let series = pages
            .iter()
            .flat_map(|page| page.lines())
            .filter(|line| line.starts_with(&format!("{name}{{")));
        series
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum()
    };

    let end = Instant::now() + TIMEOUT;
    while !run("kafka-consumer-groups", &reset).status.success()
        || [
            sum("kafka_consumergroup_lag"),
            sum("kafka_consumergroup_lag_sum"),
        ] != [7.0; 2]
    {
        assert!(
            Instant::now() < end,
            "the lag is {}",
            sum("kafka_consumergroup_lag")
        );
    }

    // The record age comes from each partition's leader, two of which are not the coordinator.
    for partition in ["t:0", "t:1", "t:2"] {
        tool(
            "kafka-consumer-groups",
            &reset.map(|word| {
                if word == "--to-earliest" {
                    "--to-latest"
                } else {
                    word
                }
            }),
        );
        assert_eq!(sum("kafka_consumergroup_lag_seconds"), 0.0);

        tool(
            "kafka-consumer-groups",
            &reset.map(|word| if word == "t" { partition } else { word }),
        );
        test_support::wait::wait_until("the lag has its age", || {
            sum("kafka_consumergroup_lag_seconds") > 0.0
        });
    }

    // Only the scrapes have read the topic.
    let topic_sum = |name: &str| sum(&format!("kafka_server_brokertopicmetrics_{name}_total"));
    assert!(topic_sum("bytesin") > 0.0);
    assert_eq!(["bytesout", "totalfetchrequests"].map(topic_sum), [0.0; 2]);
}
