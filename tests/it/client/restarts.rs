//! Tests that clients survive the restart of a broker behind a proxy.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client_core::admin::NewTopic;
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::consumer::Consumer;
use ottla_client_core::{Admin, Producer, ProducerRecord};
use ottla_wire::common::topic_partition::TopicPartition;

use super::proxy::{Proxy, ProxyMode};

/// A response whose correlation id matches no request.
const UNMATCHED_RESPONSE: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0];
const TLS_ALERT: &[u8] = &[0x15, 3, 3, 0, 2, 2, 40];

fn config(kind: ClientKind, proxy: &Proxy, properties: &[(&str, &str)]) -> ClientConfig {
    let builder = ClientConfig::builder(kind).flag("bootstrap.servers", proxy.address.to_string());
    properties
        .iter()
        .fold(builder, |builder, (key, value)| {
            builder.property(*key, *value)
        })
        .build()
        .expect("valid")
}

async fn send(producer: &Producer, text: &str) {
    let record = ProducerRecord {
        topic: "t",
        value: Some(text.as_bytes()),
        ..Default::default()
    };
    producer
        .send(record)
        .await
        .expect("accepted")
        .wait()
        .await
        .expect("delivered");
}

/// Polls until both values have been received, in any order.
async fn read(consumer: &Consumer, name: &str, texts: [&str; 2]) {
    let mut missing = BTreeSet::from(texts);
    while !missing.is_empty() {
        let records = consumer
            .poll(Duration::from_millis(100))
            .await
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        for record in records {
            missing.remove(
                std::str::from_utf8(record.value.as_deref().unwrap_or_default()).expect("text"),
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_recover_from_every_proxy_behaviour_during_a_broker_restart() {
    let (proxy, _broker) =
        Proxy::with_broker(&["--override", "group.initial.rebalance.delay.ms=0"]).await;
    let admin = Admin::connect(&config(ClientKind::Admin, &proxy, &[]))
        .await
        .expect("connects");
    let topic = NewTopic {
        name: "t".to_owned(),
        num_partitions: Some(1),
        replication_factor: Some(1),
        ..Default::default()
    };
    admin
        .create_topics(&[topic], false)
        .await
        .remove("t")
        .expect("an outcome")
        .expect("created");

    let plain = Producer::connect(&config(ClientKind::Producer, &proxy, &[]))
        .await
        .expect("connects");
    let transactional = Producer::connect(&config(
        ClientKind::Producer,
        &proxy,
        &[("transactional.id", "x")],
    ))
    .await
    .expect("connects");

    transactional
        .init_transactions()
        .await
        .expect("a producer id");

    let kinds: [(&str, &[(&str, &str)]); 3] = [
        ("alone", &[]),
        (
            "classic",
            &[("group.id", "classic"), ("auto.offset.reset", "earliest")],
        ),
        (
            "consumer",
            &[
                ("group.id", "consumer"),
                ("auto.offset.reset", "earliest"),
                ("group.protocol", "consumer"),
            ],
        ),
    ];

    let mut consumers = Vec::new();
    for (name, properties) in kinds {
        let consumer = Consumer::new(&config(ClientKind::Consumer, &proxy, properties))
            .await
            .expect("connects");
        if name == "alone" {
            let partition = TopicPartition::new("t", 0);
            consumer.assign([partition.clone()]);
            consumer.seek_to_beginning(&[partition]).expect("assigned");
        } else {
            consumer.subscribe(["t"]).expect("a group");
        }
        consumers.push((name, consumer));
    }

    let moods = [
        ProxyMode::Close,
        ProxyMode::Say(b"HTTP/1.1 503 Service Unavailable\r\n\r\n"),
        ProxyMode::Say(TLS_ALERT),
        ProxyMode::Say(UNMATCHED_RESPONSE),
        ProxyMode::Cut(20),
        ProxyMode::Cut(900),
    ];

    for (round, mood) in moods.into_iter().enumerate() {
        let first = format!("{round} plain");
        let second = format!("{round} transactional");
        let outage = async {
            proxy.turn(mood);
            tokio::time::sleep(Duration::from_millis(300)).await;
            proxy.turn(ProxyMode::Forward);
        };
        let in_transaction = async {
            transactional
                .begin_transaction()
                .expect("no transaction is open");
            send(&transactional, &second).await;
            transactional.commit_transaction().await.expect("committed");
        };

        let reading = async {
            for (name, consumer) in &consumers {
                read(consumer, &format!("{name}, {mood:?}"), [&first, &second]).await;
            }
        };
        let listing = async {
            admin
                .list_topics()
                .await
                .unwrap_or_else(|error| panic!("{mood:?}: {error}"))
        };
        let (_, _, _, _, topics) = tokio::join!(
            outage,
            send(&plain, &first),
            in_transaction,
            reading,
            listing
        );
        assert!(topics.iter().any(|topic| topic.name == "t"));
    }
}
