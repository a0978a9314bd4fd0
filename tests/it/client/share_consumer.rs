//! Tests of the share consumer against a real broker.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;

use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::share_consumer::{
    AcknowledgeType, CLOSE_TIMEOUT, ShareConsumer, ShareConsumerError, ShareRecord,
};
use ottla_wire::common::topic_partition::TopicPartition;
use test_support::broker::Broker;
use test_support::records::batch;

use super::consumer::LONG_TIMEOUT;

/// Starts a broker that assigns share group partitions without delay.
pub(crate) fn start() -> Broker {
    Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.share.assignment.interval.ms=0",
    ])
}

pub(crate) async fn set_reset_to_earliest(broker: &Broker, group: &str) {
    let config =
        ClientConfig::with_servers(ClientKind::Admin, &broker.address.to_string()).expect("valid");
    let admin = Admin::connect(&config).await.expect("a broker");
    let group = ConfigResource::new(ConfigResourceType::Group, group);
    let earliest = AlterConfigOp {
        name: "share.auto.offset.reset".to_owned(),
        value: Some("earliest".to_owned()),
        type_: AlterConfigOpType::Set,
    };
    let altered = admin
        .incremental_alter_configs(&[(group.clone(), vec![earliest])].into(), false)
        .await;
    altered[&group].as_ref().expect("altered");
}

/// A broker with a topic `t` and a group `g` that reads it from the beginning.
async fn start_with_topic(values: &[&str]) -> Broker {
    let broker = start();
    let mut connection = broker.connect();
    connection.create_topic("t", 1);
    if !values.is_empty() {
        assert_eq!(connection.produce("t", 0, batch(values), -1).error_code, 0);
    }
    set_reset_to_earliest(&broker, "g").await;
    broker
}

async fn consumer(broker: &Broker, properties: &[(&str, &str)]) -> ShareConsumer {
    let builder = ClientConfig::builder(ClientKind::Consumer).of_share_group();
    let builder = builder
        .flag("bootstrap.servers", broker.address.to_string())
        .property("group.id", "g");
    let builder = properties.iter().fold(builder, |builder, (key, value)| {
        builder.property(*key, *value)
    });
    let consumer = ShareConsumer::new(&builder.build().expect("valid"))
        .await
        .expect("a broker");
    consumer.subscribe(["t"]);
    consumer
}

const EXPLICIT: (&str, &str) = ("share.acknowledgement.mode", "explicit");

fn delivery_counts(records: &[ShareRecord]) -> Vec<(i64, i16)> {
    records
        .iter()
        .map(|shared| (shared.record.offset, shared.delivery_count))
        .collect()
}

#[tokio::test]
async fn records_are_accepted_by_the_next_poll_or_commit() {
    let broker = start_with_topic(&["a", "b", "c"]).await;
    let first = consumer(&broker, &[]).await;
    let (sender, settled) = mpsc::channel();
    first.set_acknowledgement_commit_callback(Some(Box::new(
        move |partition, offsets, outcome| {
            sender
                .send((partition.clone(), offsets.to_vec(), outcome.clone()))
                .expect("somebody listens");
        },
    )));

    let records = first.poll(LONG_TIMEOUT).await.expect("records");
    assert_eq!(delivery_counts(&records), [(0, 1), (1, 1), (2, 1)]);
    assert_eq!(records[0].record.value.as_deref(), Some(&b"a"[..]));
    assert!(matches!(
        first.acknowledge(&records[0], AcknowledgeType::Accept),
        Err(ShareConsumerError::InvalidState(_))
    ));

    let partition = TopicPartition::new("t", 0);
    assert_eq!(
        first.commit_sync(LONG_TIMEOUT).await,
        [(partition.clone(), Ok(()))].into()
    );
    assert_eq!(
        settled.try_recv().expect("told"),
        (partition, vec![(0, 2)], Ok(()))
    );
    assert_eq!(
        first.commit_sync(LONG_TIMEOUT).await,
        [].into(),
        "there is nothing left to commit"
    );
    assert_eq!(
        broker
            .connect()
            .produce("t", 0, batch(&["d"]), -1)
            .error_code,
        0
    );

    assert_eq!(
        delivery_counts(&first.poll(LONG_TIMEOUT).await.expect("records")),
        [(3, 1)]
    );

    // Closing releases the records that no poll or commit has acknowledged.
    first.close(CLOSE_TIMEOUT).await;
    let second = consumer(&broker, &[]).await;
    assert_eq!(
        delivery_counts(&second.poll(LONG_TIMEOUT).await.expect("records")),
        [(3, 2)]
    );
    second.close(CLOSE_TIMEOUT).await;
}

#[tokio::test]
async fn explicit_acknowledgements_control_redelivery() {
    let broker = start_with_topic(&["a", "b", "c", "d"]).await;
    let consumer = consumer(&broker, &[EXPLICIT]).await;
    let records = consumer.poll(LONG_TIMEOUT).await.expect("records");
    assert_eq!(records.len(), 4);

    consumer
        .acknowledge(&records[0], AcknowledgeType::Accept)
        .expect("in flight");
    let unfinished = consumer
        .poll(LONG_TIMEOUT)
        .await
        .expect_err("three records have no acknowledgement");
    assert_eq!(
        unfinished.to_string(),
        "All records must be acknowledged in explicit acknowledgement mode."
    );

    consumer
        .acknowledge(&records[1], AcknowledgeType::Accept)
        .expect("in flight");

    // The last acknowledgement wins.
    consumer
        .acknowledge(&records[1], AcknowledgeType::Release)
        .expect("in flight");
    consumer
        .acknowledge(&records[2], AcknowledgeType::Reject)
        .expect("in flight");
    consumer
        .acknowledge(&records[3], AcknowledgeType::Renew)
        .expect("in flight");
    assert_eq!(
        delivery_counts(&consumer.poll(LONG_TIMEOUT).await.expect("records")),
        [(3, 1)],
        "a renewed record is still this consumer's"
    );

    consumer
        .acknowledge(&records[3], AcknowledgeType::Accept)
        .expect("in flight");
    assert_eq!(
        delivery_counts(&consumer.poll(LONG_TIMEOUT).await.expect("records")),
        [(1, 2)]
    );

    let gone = consumer
        .acknowledge(&records[0], AcknowledgeType::Accept)
        .expect_err("it is settled");
    assert_eq!(gone.to_string(), "The record cannot be acknowledged.");
    consumer.close(CLOSE_TIMEOUT).await;
}

#[tokio::test]
async fn members_share_a_partition() {
    let broker = start_with_topic(&[]).await;
    let limited = [
        EXPLICIT,
        ("share.acquire.mode", "record_limit"),
        ("max.poll.records", "2"),
    ];
    let a = consumer(&broker, &limited).await;
    let b = consumer(&broker, &limited).await;

    for _ in 0..4 {
        assert_eq!(
            broker
                .connect()
                .produce("t", 0, batch(&["x", "y", "z"]), -1)
                .error_code,
            0
        );
    }

    let mut seen = BTreeSet::new();
    while seen.len() < 12 {
        for consumer in [&a, &b] {
            let records = consumer
                .poll(Duration::from_millis(200))
                .await
                .expect("records");
            assert!(records.len() <= 2, "{records:?}");

            for record in &records {
                assert!(
                    seen.insert(record.record.offset),
                    "{record:?} was delivered twice"
                );
                consumer
                    .acknowledge(record, AcknowledgeType::Accept)
                    .expect("in flight");
            }
        }
    }

    a.close(CLOSE_TIMEOUT).await;
    b.close(CLOSE_TIMEOUT).await;
}

#[tokio::test]
async fn unsupported_share_consumer_options_are_rejected() {
    let builder = ClientConfig::builder(ClientKind::Consumer)
        .of_share_group()
        .flag("bootstrap.servers", "localhost:1");
    let config = builder.clone().build().expect("valid");
    let error = ShareConsumer::new(&config).await.err().expect("no group");
    assert_eq!(
        error.to_string(),
        "You must provide a valid group.id in the consumer configuration."
    );

    let error = builder
        .property("group.protocol", "consumer")
        .property("enable.auto.commit", "true")
        .build()
        .expect_err("not of shares");
    assert_eq!(
        error.to_string(),
        "enable.auto.commit, group.protocol cannot be set when using a share group."
    );

    let plain = ClientConfig::builder(ClientKind::Consumer)
        .flag("bootstrap.servers", "a:1")
        .flag("share.acknowledgement.mode", "explicit");
    assert!(
        plain
            .build()
            .expect_err("refused")
            .to_string()
            .ends_with("built with of_share_group()")
    );
}
