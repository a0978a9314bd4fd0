//! Tests that `acks=all` waits for the followers to replicate and fsync.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::{DescribeConfigsRequest, ProduceRequest};
use rustix::process::Signal;
use test_support::cluster::Cluster;
use test_support::connection::{Connection, produce_request};
use test_support::programs::tool;
use test_support::records::batch;
use test_support::wait::TIMEOUT;

use super::*;

fn syncs_every_record(connection: &mut Connection, topic: &str) -> bool {
    let configuration_keys = Some(vec!["flush.messages".to_owned()]);
    let resource = DescribeConfigsResource {
        resource_type: 2,
        resource_name: topic.to_owned(),
        configuration_keys,
        ..Default::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    connection
        .call(&request, 4)
        .results
        .remove(0)
        .configs
        .iter()
        .any(|config| config.value.as_deref() == Some("1"))
}

/// Returns a cluster with the topic `t`, and the leader of its one partition.
async fn stable_isr_cluster() -> (Cluster, i32) {
    // The follower must stay in the ISR, however slow the machine is.
    let cluster =
        Cluster::start_with("replica.lag.time.max.ms=600000\nbroker.session.timeout.ms=60000");
    cluster.create("t", 1).await;
    let leader = cluster.whole("t").await[&0];
    (cluster, leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_request_is_appended_while_the_first_waits_for_a_follower() {
    let (mut cluster, leader) = stable_isr_cluster().await;
    send(
        &Producer::connect(&cluster.config(ClientKind::Producer, &[]))
            .await
            .expect("connects"),
        "t",
        0,
        "copied",
    )
    .await;

    let segment = cluster
        .dir
        .path()
        .join(format!("data-{leader}/t-0/{:020}.log", 0));
    let follower = cluster.take(leader % 3 + 1);
    let leader = cluster.take(leader);
    follower.signal(Signal::STOP);

    let mut connection = leader.connect();
    for value in ["first", "second"] {
        connection.send(
            &ProduceRequest {
                timeout_ms: i32::MAX,
                ..produce_request("t", 0, batch(&[value]), -1)
            },
            9,
        );
    }

    let end = Instant::now() + TIMEOUT;
    while !String::from_utf8_lossy(&std::fs::read(&segment).expect("read")).contains("second") {
        assert!(
            Instant::now() < end,
            "the second request waits for the first"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    assert_eq!(
        leader.connect().everything("t").len(),
        1,
        "neither is committed"
    );

    follower.signal(Signal::CONT);
    connection.read_frame().expect("the first response");
    let response = connection
        .receive::<ProduceRequest>(9)
        .expect("the second response");
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!((partition.error_code, partition.base_offset), (0, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_not_acknowledged_while_a_follower_syncs() {
    let (mut cluster, leader) = stable_isr_cluster().await;
    let follower = leader % 3 + 1;

    send(
        &Producer::connect(&cluster.config(ClientKind::Producer, &[]))
            .await
            .expect("connects"),
        "t",
        0,
        "copied",
    )
    .await;

    // A log's first fsync opens this file, so making it a FIFO blocks the sync.
    let pipe = cluster
        .dir
        .path()
        .join(format!("data-{follower}/t-0/partition.metadata"));
    std::fs::remove_file(&pipe).expect("removed");
    crate::broker::hung_disks::make_pipe(&pipe);

    tool(
        "kafka-configs",
        &[
            "--bootstrap-server",
            &cluster.bootstrap(),
            "--alter",
            "--topic",
            "t",
            "--add-config",
            "flush.messages=1",
        ],
    );

    let leader = cluster.take(leader);
    let follower = cluster.take(follower);
    let end = Instant::now() + TIMEOUT;
    while !syncs_every_record(&mut follower.connect(), "t") {
        assert!(
            Instant::now() < end,
            "the follower does not learn of the setting"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let mut request = produce_request("t", 0, batch(&["not synced everywhere"]), -1);
    request.timeout_ms = 1500;
    let response = leader.connect().call(&request, 9);
    assert_eq!(
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code),
        ErrorCode::RequestTimedOut
    );
}
