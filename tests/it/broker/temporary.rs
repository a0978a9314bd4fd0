//! Tests of the in-process test broker, which the examples in docs/rust/client.md also use.

use std::io::{ErrorKind, Read};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use ottla::broker::TemporaryBroker;
use ottla_client_core::admin::NewTopic;
use ottla_client_core::{Admin, ClientConfig, ClientKind};

async fn admin(broker: &TemporaryBroker) -> Admin {
    Admin::connect(&ClientConfig::with_servers(ClientKind::Admin, broker.address()).expect("valid"))
        .await
        .expect("connected")
}

#[tokio::test]
async fn each_broker_has_its_own_directory_until_it_is_dropped() {
    let first = TemporaryBroker::start().expect("started");
    let second = TemporaryBroker::start().expect("started");
    let client = admin(&first).await;
    let topic = NewTopic {
        name: "orders".to_owned(),
        ..Default::default()
    };
    assert!(client.create_topics(&[topic], false).await["orders"].is_ok());
    assert_eq!(
        admin(&second).await.list_topics().await.expect("listed"),
        []
    );

    let directories = client
        .describe_log_dirs(&[1], None)
        .await
        .remove(&1)
        .expect("the broker")
        .expect("described");
    let directory = Path::new(directories.keys().next().expect("a directory"));
    assert!(directory.join("meta.properties").exists());
    drop(first);
    assert!(!directory.exists());
}

#[tokio::test]
async fn a_directory_that_the_test_names_outlasts_the_broker() {
    let directory = tempfile::tempdir().expect("a directory");
    let start = |key: &'static str| {
        TemporaryBroker::start_with(&[(key, directory.path().to_str().expect("UTF-8"))])
            .expect("started")
    };
    let broker = start("log.dirs");
    let topic = NewTopic {
        name: "orders".to_owned(),
        ..Default::default()
    };
    assert!(admin(&broker).await.create_topics(&[topic], false).await["orders"].is_ok());
    drop(broker);

    let broker = start("log.dir");
    assert_eq!(
        admin(&broker).await.list_topics().await.expect("listed")[0].name,
        "orders"
    );
}

#[tokio::test]
async fn a_restart_keeps_the_port_and_the_data() {
    let no_auto_creation = [("auto.create.topics.enable", "false")];
    let mut broker =
        TemporaryBroker::start_with_topics(&no_auto_creation, &[("orders", 3), ("deleted", 1)])
            .expect("started");
    let address = broker.address().to_owned();
    let client = admin(&broker).await;
    let described = client.describe_topics(&["orders".to_owned()]).await;
    let orders = described["orders"].as_ref().expect("created at startup");
    assert_eq!(orders.partitions.len(), 3);
    assert!(client.delete_topics(&["deleted".to_owned()]).await["deleted"].is_ok());

    for _ in 0..2 {
        let mut connection = TcpStream::connect(&address).expect("connected");
        let only_if_it_hangs = Some(Duration::from_secs(120));
        connection.set_read_timeout(only_if_it_hangs).expect("set");
        broker.restart().expect("restarted");

        // The broker was really stopped: it has closed or reset its connection.
        let end = connection.read(&mut [0]).map_err(|error| error.kind());
        assert!(
            matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)),
            "{end:?}"
        );
        assert_eq!(broker.address(), address);
        let listed = admin(&broker).await.list_topics().await.expect("listed");
        let ids: Vec<_> = listed.iter().map(|topic| topic.topic_id).collect();
        assert_eq!(ids, [orders.topic_id]);
    }
}

#[test]
fn a_restart_keeps_the_port_of_a_listener_that_the_test_names() {
    let mut broker = TemporaryBroker::start_with(&[
        ("listeners", "inside://127.0.0.1:0, OUTSIDE://localhost:0"),
        ("inter.broker.listener.name", "OUTSIDE"),
        (
            "listener.security.protocol.map",
            "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
    ])
    .expect("started");
    let address = broker.address().to_owned();

    broker.restart().expect("restarted");
    assert_eq!(broker.address(), address);
}

#[test]
fn a_broker_that_cannot_start_says_why() {
    let error =
        TemporaryBroker::start_with(&[("num.partitions", "many")]).expect_err("not a number");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.to_string().contains("num.partitions"), "{error}");

    let error = TemporaryBroker::start_with_topics(&[], &[("a b", 1)]).expect_err("a bad name");
    assert!(error.to_string().contains("topic 'a b'"), "{error}");

    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let listener = format!("PLAINTEXT://{}", taken.local_addr().expect("an address"));
    let error =
        TemporaryBroker::start_with(&[("listeners", &listener)]).expect_err("the port is taken");
    assert!(
        error.to_string().starts_with("cannot listen on 127.0.0.1:"),
        "{error}"
    );
}
