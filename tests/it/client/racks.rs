//! Tests of producer partitioning with `partitioner.rack.aware`.

use std::collections::BTreeSet;

use ottla_client_core::cluster::{AutoCreate, Cluster};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::{MetadataRequest, ProduceRequest};

use super::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};

#[tokio::test]
async fn records_without_a_key_stay_in_the_rack_if_it_has_a_leader() {
    let bound = FakeBrokerBuilder::new().await;
    let mut all = metadata(
        &[(1, bound.port()), (2, bound.port())],
        &[("t", &[1, 2, 2])],
        0,
    );
    all.brokers[1].rack = Some("b".to_owned());

    let bound = bound
        .versions(ApiKey::Produce, 3, 12)
        .on::<ProduceRequest>(|_, _| Action::Silence);
    let broker = bound
        .on::<MetadataRequest>(move |request, _| metadata_for(&request, all.clone()))
        .start();

    for (is_aware, rack, expected) in [
        ("true", "b", vec![1, 2]),
        ("true", "c", vec![0, 1, 2]),
        ("false", "b", vec![0, 1, 2]),
    ] {
        let properties = [
            ("partitioner.rack.aware", is_aware),
            ("client.rack", rack),
            ("batch.size", "1"),
            ("acks", "0"),
        ];
        let config = ClientConfig::builder(ClientKind::Producer)
            .flag("bootstrap.servers", broker.servers())
            .file(properties)
            .build()
            .expect("valid");
        let cluster = Cluster::connect(&config, "test").await.expect("connects");
        let producer = Producer::start(&config, cluster, AutoCreate::Never, SystemClock::shared())
            .expect("starts");
        let record = |partition| ProducerRecord {
            topic: "t",
            partition,
            value: Some(b"v"),
            ..Default::default()
        };

        let mut chosen = BTreeSet::new();
        for _ in 0..20 {
            for _ in 0..10 {
                chosen.insert(
                    producer
                        .send(record(None))
                        .await
                        .expect("accepted")
                        .partition(),
                );
            }
            // Once every partition has a queue, the partitioner chooses by queue length.
            drop(producer.send(record(Some(0))).await.expect("accepted"));
            producer.flush().await.expect("delivered");
        }

        assert_eq!(Vec::from_iter(chosen), expected, "{is_aware} {rack}");
    }
}
