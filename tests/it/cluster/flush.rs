//! `flush.messages=1` on followers: a record counts only when they have synced it.

use ottla::protocol::error_code::ErrorCode;
use ottla::protocol::messages::DescribeConfigsRequest;
use ottla::protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::*;
use crate::broker::{Connection, batch, produce_request};

fn syncs_every_record(connection: &mut Connection, topic: &str) -> bool {
    let configuration_keys = Some(vec!["flush.messages".to_owned()]);
    let resource = DescribeConfigsResource { resource_type: 2, resource_name: topic.to_owned(), configuration_keys, ..Default::default() };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    connection.call(&request, 4).results.remove(0).configs.iter().any(|config| config.value.as_deref() == Some("1"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_not_acknowledged_while_a_follower_syncs() {
    let mut cluster = Cluster::planned();
    for node in &cluster.nodes {
        // The follower must stay in the ISR, however slow the machine is.
        let text = std::fs::read_to_string(&node.properties).expect("read");
        std::fs::write(&node.properties, text + "replica.lag.time.max.ms=600000\nbroker.session.timeout.ms=60000\n").expect("written");
        cluster.format(node.id.into());
    }
    cluster.start_nodes(&[1, 2, 3]);
    cluster.create("t", 1).await;
    let leader = cluster.whole("t").await[&0];
    let follower = leader % 3 + 1;
    send(&Producer::connect(&cluster.config(ClientKind::Producer, &[])).await.expect("connects"), "t", 0, "copied").await;
    // A log's first sync opens this file, and waits there if it is a pipe.
    let pipe = cluster.dir.path().join(format!("data-{follower}/t-0/partition.metadata"));
    std::fs::remove_file(&pipe).expect("removed");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("a pipe");
    tool("kafka-configs", &["--bootstrap-server", &cluster.bootstrap(), "--alter", "--topic", "t", "--add-config", "flush.messages=1"]);
    let (leader, follower) = (cluster.take(leader), cluster.take(follower));
    let end = Instant::now() + PATIENCE;
    while !syncs_every_record(&mut follower.connect(), "t") {
        assert!(Instant::now() < end, "the follower does not learn of the setting");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut request = produce_request("t", 0, batch(&["not synced everywhere"]), -1);
    request.timeout_ms = 1500;
    let response = leader.connect().call(&request, 9);
    assert_eq!(ErrorCode::from_code(response.responses[0].partition_responses[0].error_code), ErrorCode::RequestTimedOut);
}
