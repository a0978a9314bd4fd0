//! Tests of the in-process test broker, which the examples in docs/rust/client.md also use.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;

use ottla::broker::TemporaryBroker;
use ottla::client::admin::NewTopic;
use ottla::client::{Admin, ClientConfig, ClientKind};

async fn admin(broker: &TemporaryBroker) -> Admin {
    Admin::connect(&ClientConfig::with_servers(ClientKind::Admin, broker.address()).expect("valid"))
        .await
        .expect("connected")
}

#[tokio::test]
async fn each_broker_has_its_own_directory_until_it_is_dropped() {
    let (first, second) = (
        TemporaryBroker::start().expect("started"),
        TemporaryBroker::start().expect("started"),
    );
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

#[test]
fn a_broker_that_cannot_start_says_why() {
    let error =
        TemporaryBroker::start_with(&[("num.partitions", "many")]).expect_err("not a number");
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert!(error.to_string().contains("num.partitions"), "{error}");

    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let listener = format!("PLAINTEXT://{}", taken.local_addr().expect("an address"));
    let error =
        TemporaryBroker::start_with(&[("listeners", &listener)]).expect_err("the port is taken");
    assert!(
        error.to_string().starts_with("cannot listen on 127.0.0.1:"),
        "{error}"
    );
}
