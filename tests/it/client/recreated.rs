//! Tests that clients follow a cluster that is recreated at their address, and bring no state.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use ottla_client_core::conn::RequestError;
use ottla_client_core::{
    Admin, ClientConfig, ClientError, ClientKind, Consumer, ErrorCode, Producer, ProducerRecord,
    TopicPartition, TransactionError, pin_to_cluster,
};
use ottla_wire::protocol::messages::{InitProducerIdRequest, MetadataRequest};
use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::ports::free_address;
use test_support::records::batch;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::proxy::{Proxy, ProxyMode};

/// A cluster with the topic `t` that advertises a proxy. It is not ephemeral, so its producer ids
/// start at 0.
struct TestCluster {
    address: SocketAddr,
    _broker: Broker,
    _data: tempfile::TempDir,
}

impl TestCluster {
    fn start(proxy: &Proxy) -> TestCluster {
        let data = tempfile::tempdir().expect("a directory");
        let address = free_address();
        let broker = Broker::start_command(&mut command(&[
            "--data",
            &data.path().display().to_string(),
            "--listen",
            &address.to_string(),
            "--override",
            &format!("advertised.listeners=PLAINTEXT://{}", proxy.address),
        ]));

        Connection::open(address).create_topic("t", 1);
        TestCluster {
            address,
            _broker: broker,
            _data: data,
        }
    }

    fn id(&self) -> String {
        let response = Connection::open(self.address).call(&MetadataRequest::default(), 12);
        response.cluster_id.expect("an id")
    }

    fn write(&self, values: &[&str]) {
        Connection::open(self.address).produce("t", 0, batch(values), -1);
    }

    fn values(&self) -> Vec<String> {
        let records = Connection::open(self.address).everything("t");
        records.into_iter().map(|(_, value)| value).collect()
    }
}

/// Returns a proxy, the cluster that it leads to, and the cluster that is to replace it.
async fn old_and_new() -> (Proxy, TestCluster, TestCluster) {
    let proxy = Proxy::start().await;
    let old = TestCluster::start(&proxy);
    let new = TestCluster::start(&proxy);
    proxy.forward_to(old.address);
    (proxy, old, new)
}

/// Points the proxy at another cluster, and lets it close the connections to the previous one.
async fn switch(proxy: &Proxy, new: &TestCluster) {
    proxy.forward_to(new.address);
    tokio::task::yield_now().await;
}

fn config(kind: ClientKind, proxy: &Proxy, properties: &[(&str, &str)]) -> ClientConfig {
    ClientConfig::builder(kind)
        .flag("bootstrap.servers", proxy.address.to_string())
        .file(properties.iter().copied())
        .build()
        .expect("valid")
}

async fn producer(proxy: &Proxy, properties: &[(&str, &str)]) -> Producer {
    Producer::connect(&config(ClientKind::Producer, proxy, properties))
        .await
        .expect("connects")
}

async fn send(producer: &Producer, text: &str) -> Result<Option<i64>, ClientError> {
    let record = ProducerRecord {
        topic: "t",
        value: Some(text.as_bytes()),
        ..Default::default()
    };
    Ok(producer.send(record).await?.await?.offset)
}

/// Returns the values that the consumer reads, up to and including `last`.
async fn read_until(consumer: &Consumer, last: &str) -> Vec<String> {
    let mut values: Vec<String> = Vec::new();
    while values.last().is_none_or(|value| value != last) {
        for record in consumer.poll(Duration::from_secs(1)).await.expect("polls") {
            let value = record.value.expect("a value");
            values.push(String::from_utf8_lossy(&value).into_owned());
        }
    }
    values
}

#[tokio::test]
async fn a_record_is_not_taken_for_a_duplicate_of_another_producers_record() {
    let (proxy, _old, new) = old_and_new().await;
    let survivor = producer(&proxy, &[]).await;
    send(&survivor, "before").await.expect("delivered");

    // This producer gets the id that the survivor had, and uses its next sequence number.
    switch(&proxy, &new).await;
    let other = producer(&proxy, &[]).await;
    for text in ["one", "two"] {
        send(&other, text).await.expect("delivered");
    }

    assert_eq!(send(&survivor, "after").await, Ok(Some(2)));
    assert_eq!(new.values(), ["one", "two", "after"]);
}

#[tokio::test]
async fn an_open_transaction_fails_and_the_next_one_commits() {
    let (proxy, _old, new) = old_and_new().await;
    let open = producer(&proxy, &[("transactional.id", "open")]).await;
    let idle = producer(&proxy, &[("transactional.id", "idle")]).await;
    let zombie = producer(&proxy, &[("transactional.id", "taken")]).await;
    for producer in [&zombie, &open, &idle] {
        producer.init_transactions().await.expect("initialized");
    }
    open.begin_transaction().expect("begins");
    send(&open, "before").await.expect("delivered");

    switch(&proxy, &new).await;
    let error = open.commit_transaction().await.expect_err("fails");
    assert!(
        error.is(ErrorCode::InconsistentClusterId)
            && matches!(
                error,
                ClientError::Transaction(TransactionError::Abortable(_))
            ),
        "{error:?}"
    );
    open.abort_transaction().await.expect("aborted");

    // A producer from the old cluster must not fence its successor.
    let successor = producer(&proxy, &[("transactional.id", "taken")]).await;
    successor.init_transactions().await.expect("initialized");
    zombie.begin_transaction().expect("begins");
    send(&zombie, "lost").await.expect_err("fails");
    let error = zombie.abort_transaction().await.expect_err("fenced");
    assert!(error.is(ErrorCode::ProducerFenced), "{error:?}");

    // This producer learns of the new cluster between two transactions.
    let admin = Admin::new(idle.cluster().clone());
    admin.list_topics().await.expect("listed");
    idle.begin_transaction().expect("begins");
    send(&idle, "lost").await.expect_err("fails");
    idle.abort_transaction().await.expect("aborted");

    for producer in [&open, &idle, &successor] {
        producer.begin_transaction().expect("begins");
        send(producer, "after").await.expect("delivered");
        producer.commit_transaction().await.expect("committed");
    }
}

#[tokio::test]
async fn every_kind_of_consumer_reads_the_new_cluster_once_from_its_start() {
    let (proxy, old, new) = old_and_new().await;
    old.write(&["old 1", "old 2"]);
    new.write(&["new 1", "new 2", "new 3"]);

    let mut consumers = Vec::new();
    for (group, protocol) in [("manual", "classic"), ("a", "classic"), ("b", "consumer")] {
        let properties = [
            ("group.id", group),
            ("group.protocol", protocol),
            ("auto.offset.reset", "earliest"),
        ];
        let consumer = Consumer::new(&config(ClientKind::Consumer, &proxy, &properties))
            .await
            .expect("connects");
        if group == "manual" {
            consumer.assign([TopicPartition::new("t", 0)]);
        } else {
            consumer.subscribe(["t"]).expect("subscribed");
        }
        read_until(&consumer, "old 2").await;
        consumers.push(consumer);
    }

    switch(&proxy, &new).await;
    for consumer in &consumers {
        assert_eq!(
            read_until(consumer, "new 3").await,
            ["new 1", "new 2", "new 3"]
        );
        // This fails if the records were read as a member of the old cluster's group.
        consumer.commit_sync().await.expect("committed");
    }
}

#[tokio::test]
async fn a_change_that_was_planned_on_the_old_cluster_fails() {
    let (proxy, _old, new) = old_and_new().await;
    let admin = Admin::connect(&config(ClientKind::Admin, &proxy, &[]))
        .await
        .expect("connects");
    let of_tool = pin_to_cluster(&admin);
    let topics = ["t".to_owned()];

    switch(&proxy, &new).await;
    // The first call began on the old cluster, and a tool's whole run did.
    for admin in [&admin, &of_tool] {
        let result = admin.delete_topics(&topics).await.remove("t");
        assert!(
            matches!(
                result,
                Some(Err(ClientError::Request(RequestError::Guarded { .. })))
            ),
            "{result:?}"
        );
        assert_eq!(admin.list_topics().await.expect("listed").len(), 1);
    }

    assert_eq!(admin.delete_topics(&topics).await.remove("t"), Some(Ok(())));
}

#[tokio::test]
async fn the_client_logs_the_outage_and_a_tool_names_both_clusters() {
    let (proxy, old, new) = old_and_new().await;
    let mut tool = tokio::process::Command::new(env!("CARGO_BIN_EXE_ottla"))
        .args(["console-producer", "--topic", "t", "--bootstrap-server"])
        .arg(proxy.address.to_string())
        .env("KAFKA_LOG", "warn")
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut input = tool.stdin.take().expect("piped");
    let mut lines = BufReader::new(tool.stderr.take().expect("piped")).lines();
    input.write_all(b"before\n").await.expect("written");
    while old.values().is_empty() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    proxy.turn(ProxyMode::Close);
    let warning = format!("the client cannot reach {}", proxy.address);
    loop {
        let line = lines.next_line().await.expect("text").expect("it runs");
        if line.contains("WARN") && line.contains(&warning) {
            break;
        }
    }

    switch(&proxy, &new).await;
    let notice = format!(
        "ottla console-producer: cluster {} has replaced cluster {}",
        new.id(),
        old.id()
    );
    loop {
        let line = lines.next_line().await.expect("text").expect("it runs");
        if line.starts_with(&notice) {
            break;
        }
    }
}

#[test]
fn ephemeral_clusters_give_out_different_producer_ids() {
    let ids = [Broker::start(), Broker::start()].map(|broker| {
        let mut connection = broker.connect();
        connection.await_producer_ids();
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..Default::default()
        };
        connection.call(&request, 4).producer_id
    });

    assert_ne!(ids[0] / 1000, ids[1] / 1000);
    assert!(ids.iter().all(|id| (0..1 << 39).contains(id)), "{ids:?}");
}
