//! Tests of a client that many tasks, or several runtimes, share.

use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::{ClientConfig, ClientKind, Cluster, Producer, ProducerRecord};
use ottla_service::loggers::capture_warnings;
use ottla_wire::protocol::messages::MetadataRequest;
use test_support::broker::Broker;
use tokio::task::JoinSet;

use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for};

fn record(topic: &str) -> ProducerRecord<'_> {
    ProducerRecord {
        topic,
        value: Some(b"value"),
        ..Default::default()
    }
}

fn config(servers: &str, properties: &[(&str, &str)]) -> ClientConfig {
    ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", servers)
        .file(properties.iter().copied())
        .build()
        .expect("valid")
}

/// Starts a broker with the topics `a` and `b`.
async fn broker() -> FakeBroker {
    let bound = FakeBrokerBuilder::new().await;
    let all = metadata(&[(1, bound.port())], &[("a", &[1]), ("b", &[1])], 0);
    bound
        .on::<MetadataRequest>(move |request, _| metadata_for(&request, all.clone()))
        .start()
}

#[tokio::test]
async fn concurrent_callers_share_a_request_and_get_their_own_topics() {
    let broker = broker().await;
    let cluster = Cluster::connect(&config(&broker.servers(), &[]), "test")
        .await
        .expect("connects");

    let mut tasks = JoinSet::new();
    for name in ["a", "b", "missing"].repeat(10) {
        let cluster = cluster.clone();
        tasks.spawn(async move {
            let names = [name.to_owned()];
            let refreshed = cluster
                .refresh(Topics::Named(&names), AutoCreate::Never)
                .await;
            let topics = refreshed.expect("refreshed").topics;
            let found: Vec<String> = topics.into_iter().filter_map(|topic| topic.name).collect();
            assert_eq!(found, names);
        });
    }
    tasks.join_all().await;

    // One request connects, one is the first caller's, and one serves all the others.
    assert_eq!(broker.requests::<MetadataRequest>().len(), 3);
}

#[tokio::test]
async fn sends_that_wait_for_a_topic_or_a_partition_share_their_retries() {
    let broker = broker().await;
    let properties = [
        ("enable.idempotence", "false"),
        ("max.block.ms", "500"),
        ("retry.backoff.ms", "100"),
    ];
    let producer = Producer::connect(&config(&broker.servers(), &properties))
        .await
        .expect("connects");

    let mut tasks = JoinSet::new();
    for topic in ["a", "missing"].repeat(100) {
        let producer = producer.clone();
        tasks.spawn(async move {
            let record = ProducerRecord {
                partition: Some(7),
                ..record(topic)
            };
            let error = producer.send(record).await.expect_err("no such partition");
            assert!(
                error.to_string().contains("not present in metadata"),
                "{error}"
            );
        });
    }
    tasks.join_all().await;

    let requests = broker.requests::<MetadataRequest>().len();
    assert!(requests < 20, "{requests}");
}

#[tokio::test]
async fn another_caller_sends_the_request_if_the_first_is_cancelled() {
    let bound = FakeBrokerBuilder::new().await;
    let gate = Gate::new();
    let all = metadata(&[(1, bound.port())], &[], 0);
    let held = gate.clone();
    let mut count = 0;
    let broker = bound
        .on::<MetadataRequest>(move |_, _| {
            count += 1;
            match count {
                3 => Action::AnswerAfter(held.clone(), all.clone()),
                _ => Action::Answer(all.clone()),
            }
        })
        .start();
    let cluster = Cluster::connect(&config(&broker.servers(), &[]), "test")
        .await
        .expect("connects");

    // The first caller's request keeps the other two waiting, so that they share the next one.
    let [_first, second, third] = [(); 3].map(|()| {
        let cluster = cluster.clone();
        tokio::spawn(async move { cluster.refresh(Topics::None, AutoCreate::Never).await })
    });
    broker.wait_for::<MetadataRequest>(3).await;
    second.abort();
    gate.open();

    third.await.expect("no panic").expect("refreshed");
    assert_eq!(broker.requests::<MetadataRequest>().len(), 4);
}

#[tokio::test]
async fn a_producer_finishes_sending_after_its_last_clone_is_dropped() {
    let broker = Broker::start();
    let config = config(&broker.address.to_string(), &[("linger.ms", "60000")]);
    let first = Producer::connect(&config).await.expect("connects");
    let second = first.clone();

    let delivery = first.send(record("t")).await.expect("accepted");
    drop(first);
    second.flush().await.expect("delivered");
    assert_eq!(delivery.await.expect("delivered").offset, Some(0));

    let delivery = second.send(record("t")).await.expect("accepted");
    drop(second);
    assert_eq!(delivery.await.expect("delivered").offset, Some(1));
}

#[test]
fn a_dropped_producer_logs_the_records_that_it_loses() {
    let broker = Broker::start();
    let config = config(&broker.address.to_string(), &[("linger.ms", "60000")]);
    let mut lose_records = || {
        // This runtime runs the sender on this thread, and ends before the sender's next turn.
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let producer = Producer::connect(&config).await.expect("connects");
            for _ in 0..3 {
                drop(producer.send(record("t")).await.expect("accepted"));
            }
        });
    };

    // Another thread could disable a log statement that is first reached during the capture.
    lose_records();
    let warnings = capture_warnings(&mut lose_records);
    let is_loss = |warning: &String| warning.contains("dropped") && warning.contains("records=3");
    assert!(warnings.iter().any(is_loss), "{warnings:?}");
}

#[test]
fn a_producer_that_outlives_its_runtime_fails_instead_of_hanging() {
    let broker = Broker::start();
    let config = config(&broker.address.to_string(), &[("linger.ms", "60000")]);
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().build().expect("a runtime")
    };

    let (producer, delivery) = runtime().block_on(async {
        let producer = Producer::connect(&config).await.expect("connects");
        let delivery = producer.send(record("t")).await.expect("accepted");
        (producer, delivery)
    });

    runtime().block_on(async {
        delivery.await.expect_err("it was never sent");
        let error = producer.send(record("t")).await.expect_err("refused");
        assert!(error.to_string().contains("runtime"), "{error}");

        // Requests that need no background task open a new connection.
        let cluster = producer.cluster();
        let refreshed = cluster.refresh(Topics::None, AutoCreate::Never).await;
        refreshed.expect("reconnected");
    });
}
