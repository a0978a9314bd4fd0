//! Tests `ottla health` against one broker. See `cluster::health` for multi-broker cases.

use std::net::TcpListener;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::WriteTxnMarkersRequest;
use ottla_wire::protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use test_support::broker::{Broker, command};
use test_support::call::call;
use test_support::connection::produce_request;
use test_support::records::batch_of;

use super::run_ok;
use crate::broker::transactions::Producer;
use crate::client::proxy::{Proxy, ProxyMode};

async fn health(options: &str) -> String {
    call(&format!("ottla health {options}")).transcript().await
}

fn assert_has(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "not '{part}': {said}");
    }
}

/// Writes a transactional record with a years-old timestamp to topic `t`.
fn write_long_ago(broker: &Broker, transactional_id: &str, partition: i32, builder: BatchBuilder) {
    let mut request = produce_request(
        "t",
        partition,
        batch_of(builder.transactional(true), &["old"]),
        -1,
    );
    request.transactional_id = Some(transactional_id.to_owned());
    assert_eq!(
        broker.connect().call(&request, 11).responses[0].partition_responses[0].error_code,
        0
    );
}

#[tokio::test]
async fn only_a_transaction_unknown_to_its_coordinator_is_reported_as_hanging() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "transaction.partition.verification.enable=false",
        "--override",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000",
    ]);

    let to = format!("--bootstrap-server {}", broker.address);
    let mut connection = broker.connect();
    connection.create_topic("t", 2);
    let mut live = Producer::new(&mut connection, "x", true);
    assert_eq!(live.send("t", 0, "open"), ErrorCode::None);

    write_long_ago(
        &broker,
        "x",
        0,
        BatchBuilder::new(Compression::None).producer(live.producer_id, live.epoch, 1),
    );

    let said = health(&format!("{to} --wait 30s")).await;
    assert!(
        said.contains("transactions     ok       none hangs") && !said.contains("exit code"),
        "{said}"
    );

    write_long_ago(
        &broker,
        "nobody",
        1,
        BatchBuilder::new(Compression::None).producer(4711, 0, 0),
    );
    assert_has(
        &health(&to).await,
        &[
            "problem  1 transaction hanging: t-1\n",
            "find-hanging",
            "exit code 1",
        ],
    );
    assert_has(
        &health(&format!("{to} --can-stop 1")).await,
        &[
            "Do not stop node 1",
            "lose its majority",
            "would go offline",
            "exit code 1",
        ],
    );

    let said = health(&format!("{to} --can-stop 1 --wait 5s")).await;
    assert!(
        said.contains("waiting does not help") && !said.contains("waiting: "),
        "{said}"
    );
    assert_has(
        &health(&format!("{to} --can-stop 7")).await,
        &["the cluster has no node 7", "exit code 1"],
    );
}

#[tokio::test]
async fn a_new_transaction_without_a_coordinator_is_reported_at_once() {
    let broker = Broker::with_properties(&[
        "transaction.partition.verification.enable=false",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000",
    ]);
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    let mut producer = Producer::new(&mut connection, "x", false);
    assert_eq!(producer.send("t", 0, "never added"), ErrorCode::None);

    assert_has(
        &health(&format!("--bootstrap-server {}", broker.address)).await,
        &["problem  1 transaction hanging: t-0\n", "exit code 1"],
    );
}

#[tokio::test]
async fn a_transaction_whose_marker_is_rejected_is_reported() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    let mut producer = Producer::new(&mut connection, "stuck", true);
    assert_eq!(producer.send("t", 0, "open"), ErrorCode::None);
    // A marker with a later coordinator epoch makes the partition reject the coordinator's.
    let marker = WritableTxnMarker {
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch,
        coordinator_epoch: 1000,
        topics: vec![WritableTxnMarkerTopic {
            name: "t".to_owned(),
            partition_indexes: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest {
        markers: vec![marker],
        ..Default::default()
    };
    broker.connect().call(&request, 1);
    producer.finish(false);

    assert_has(
        &health(&format!("--bootstrap-server {}", broker.address)).await,
        &[
            "problem  1 transaction not completing: stuck\n",
            "exit code 1",
        ],
    );
}

#[tokio::test]
async fn certificates_are_read_and_missing_rights_are_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path().display();
    run_ok(call(&format!(
        "ottla certificates {dir} --user bob --days 2"
    )))
    .await;
    let mut command = command(&[
        "--ephemeral",
        &format!("{dir}/server/server.properties"),
        "--listen",
        "127.0.0.1:0",
    ]);
    command.args([
        "--override",
        "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
    ]);
    let broker = Broker::start_command(
        command.args(["--override", "controller.quorum.voters=1@127.0.0.1:0"]),
    );
    let [admin, bob] = ["admin", "bob"].map(|user| {
        format!(
            "--bootstrap-server {} --command-config {dir}/users/{user}/client-mtls.properties",
            broker.address
        )
    });
    run_ok(call(&format!("kafka-topics --create --topic t {admin}"))).await;

    let said = health(&format!("{admin} --wait 30s")).await;
    assert!(
        said.contains("warning  2 certificates expiring within 30 days")
            && !said.contains("exit code"),
        "{said}"
    );
    assert_has(
        &health(&format!("{admin} --fail-on-warning --output json")).await,
        &["of broker 1", "client's keystore", "exit code 1"],
    );

    let hidden =
        "partitions       unknown  not checked, because this user lacks Describe on some topics";
    let refused =
        "quorum           unknown  not checked, because this user lacks Describe on the cluster";
    assert_has(
        &health(&format!("{bob} --wait")).await,
        &[hidden, refused, "exit code 3"],
    );
    // With this ACL the log directories reveal the topic, which is still not describable.
    run_ok(call(&format!(
        "kafka-acls --add --allow-principal User:bob --operation Describe --cluster {admin}"
    )))
    .await;
    assert_has(
        &health(&bob).await,
        &[hidden, "quorum           ok", "exit code 3"],
    );
}

#[tokio::test]
async fn an_unresponsive_broker_is_reported_and_invalid_options_are_rejected() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let to = format!("--bootstrap-server {}", silent.local_addr().expect("bound"));
    assert_has(
        &health(&format!("{to} --timeout 200ms")).await,
        &[
            "problem  no broker answers: ",
            "not checked, because",
            "exit code 1",
        ],
    );

    for (options, cause) in [
        ("--wait soon", "not a duration"),
        ("--can-stop one", "takes a number"),
        ("2", "unexpected argument '2'"),
    ] {
        assert_has(
            &health(&format!("{to} {options}")).await,
            &[cause, "exit code 2"],
        );
    }

    let unnamed = call("ottla health --wait")
        .variable("KAFKA_BOOTSTRAP_SERVERS", "")
        .transcript()
        .await;
    assert_has(&unnamed, &["KAFKA_BOOTSTRAP_SERVERS is empty", "exit code"]);
}

// The blocking connection goes through the proxy, which needs a thread of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn producers_are_listed_only_where_a_transaction_is_open() {
    let (proxy, broker) = Proxy::with_broker(&[]).await;
    proxy.turn(ProxyMode::Record);

    let requests = async || {
        assert_has(
            &health(&format!("-b {} --wait 30s", proxy.address)).await,
            &["none hangs"],
        );
        proxy
            .take_requests()
            .iter()
            .filter(|request| request.api_key == ApiKey::DescribeProducers.code())
            .count()
    };

    let mut connection = broker.connect();
    connection.create_topic("t", 2);
    connection.produce("t", 0, test_support::records::batch(&["plain"]), -1);
    assert_eq!(requests().await, 0);
    assert_eq!(
        Producer::new(&mut connection, "x", true).send("t", 0, "open"),
        ErrorCode::None
    );
    assert_ne!(requests().await, 0);
}

#[tokio::test]
async fn a_managed_cluster_is_judged_by_what_it_shows() {
    let (proxy, _broker) = Proxy::with_broker(&[]).await;
    proxy.turn(ProxyMode::Managed);

    let said = health(&format!("-b {} --wait 30s", proxy.address)).await;
    assert_has(
        &said,
        &[
            "quorum           n/a      not checked, because the cluster forbids it",
            "disks            n/a      not checked, because the cluster forbids it",
            "partitions       ok",
        ],
    );
    assert!(!said.contains("exit code"), "{said}");

    let said = health(&format!("-b {} --can-stop 1", proxy.address)).await;
    assert_has(&said, &["It is not known whether", "exit code 3"]);
}
