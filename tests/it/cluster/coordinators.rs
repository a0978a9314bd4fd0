//! Tests that groups and transactions survive the failure of their coordinators.

use std::collections::BTreeSet;

use ottla_client_core::admin::{
    AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_client_core::share_consumer::{CLOSE_TIMEOUT, ShareConsumer};
use ottla_coordinator::java_hash;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AddOffsetsToTxnRequest, EndTxnRequest};
use test_support::cluster::Cluster;
use test_support::wait::TIMEOUT;

use super::*;
use crate::broker::transactions;
use crate::exactly_once::{
    CrashCountdown, committed_output, create_topics, expected_output, run_application,
    wait_until_copied, write_input,
};

/// Kills the group and transaction coordinators while an application copies records.
async fn assert_exactly_once(group: Vec<(&'static str, &'static str)>) {
    let mut cluster = Cluster::start();
    let servers = cluster.bootstrap();
    create_topics(&servers).await;
    write_input(&servers, 1..=100).await;
    let running = tokio::spawn(run_application(
        servers.clone(),
        group,
        CrashCountdown::new(i64::MAX),
    ));
    wait_until_copied(&servers, &running).await;

    let mut count = 100;
    for (topic, key) in [
        ("__consumer_offsets", "copiers"),
        ("__transaction_state", "copier"),
    ] {
        let leaders = cluster.whole(topic).await;
        let partitions = i32::try_from(leaders.len()).expect("a few");
        let victim = leaders[&java_hash::partition_for(key, partitions)];
        write_input(&servers, count + 1..=count + 300).await;
        cluster.take(victim).kill();
        write_input(&servers, count + 301..=count + 400).await;
        count += 400;
        wait_until_copied(&servers, &running).await;
        cluster.start_nodes(&[u16::try_from(victim).expect("a small id")]);
    }

    running.abort();
    assert_eq!(committed_output(&servers).await, expected_output(count));
    cluster.stop_and_compare(&[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn each_record_counts_once_with_a_classic_group() {
    assert_exactly_once(vec![
        ("group.instance.id", "one"),
        ("session.timeout.ms", "6000"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn each_record_counts_once_with_a_consumer_group() {
    assert_exactly_once(vec![("group.protocol", "consumer")]).await;
}

/// A stale coordinator's successor may already have a newer transaction or producer epoch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_coordinator_does_not_fence_a_newer_producer() {
    const STATE: &str = "__transaction_state";

    let mut cluster = Cluster::start();
    let producer =
        Producer::connect(&cluster.config(ClientKind::Producer, &[("transactional.id", "other")]))
            .await
            .expect("connects");
    producer
        .init_transactions()
        .await
        .expect("the topic is created");

    let id = cluster.whole(STATE).await[&java_hash::partition_for("ahead", 3)];
    let mut connection = cluster
        .nodes
        .iter()
        .find(|node| i32::from(node.id) == id)
        .and_then(|node| node.process.as_ref())
        .expect("it runs")
        .connect();

    let transactions::Producer {
        producer_id, epoch, ..
    } = transactions::Producer::new(&mut connection, "ahead", true);
    let mut errors = |producer_epoch: i16| {
        let transactional_id = "ahead".to_owned();
        let end = EndTxnRequest {
            transactional_id,
            producer_id,
            producer_epoch,
            committed: true,
            ..Default::default()
        };

        let transactional_id = "ahead".to_owned();
        let group_id = "g".to_owned();
        let add = AddOffsetsToTxnRequest {
            transactional_id,
            producer_id,
            producer_epoch: epoch + 1,
            group_id,
            ..Default::default()
        };

        [
            connection.call(&end, 5).error_code,
            connection.call(&add, 3).error_code,
        ]
        .map(ErrorCode::from_code)
    };

    assert_eq!(
        errors(epoch),
        [ErrorCode::InvalidTxnState, ErrorCode::ProducerFenced]
    );

    assert_eq!(cluster.take(id % 3 + 1).terminate(), Some(0));

    let topic = ConfigResource::new(ConfigResourceType::Topic, STATE);
    let all = AlterConfigOp {
        name: "min.insync.replicas".to_owned(),
        value: Some("3".to_owned()),
        type_: AlterConfigOpType::Set,
    };
    let altered = cluster
        .admin()
        .await
        .incremental_alter_configs(&[(topic.clone(), vec![all])].into(), false)
        .await;
    altered[&topic].as_ref().expect("altered");
    cluster.sync_metadata();
    assert_eq!(
        errors(epoch - 2)[0],
        ErrorCode::ProducerFenced,
        "an old epoch needs no write"
    );

    let end = Instant::now() + TIMEOUT;
    while errors(epoch) != [ErrorCode::CoordinatorNotAvailable; 2] {
        assert!(Instant::now() < end, "{:?}", errors(epoch));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn produce_numbers(
    cluster: &Cluster,
    topic: &str,
    partitions: i32,
    numbers: std::ops::Range<i32>,
) {
    let producer = Producer::connect(&cluster.config(ClientKind::Producer, &[]))
        .await
        .expect("connects");
    for number in numbers {
        send(&producer, topic, number % partitions, &number.to_string()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_share_group_keeps_its_place_when_a_broker_is_killed() {
    const PARTITIONS: i32 = 6;

    let mut cluster = Cluster::start();
    cluster.create("shared", PARTITIONS).await;
    let group = ConfigResource::new(ConfigResourceType::Group, "sharers");
    let earliest = AlterConfigOp {
        name: "share.auto.offset.reset".to_owned(),
        value: Some("earliest".to_owned()),
        type_: AlterConfigOpType::Set,
    };
    let altered = cluster
        .admin()
        .await
        .incremental_alter_configs(&[(group.clone(), vec![earliest])].into(), false)
        .await;
    altered[&group].as_ref().expect("altered");

    let builder = ClientConfig::builder(ClientKind::Consumer)
        .of_share_group()
        .flag("bootstrap.servers", cluster.bootstrap());
    let consumer = ShareConsumer::new(
        &builder
            .property("group.id", "sharers")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connects");
    consumer.subscribe(["shared"]);

    let mut seen = BTreeSet::new();
    let end = Instant::now() + TIMEOUT;
    for round in 0..2 {
        produce_numbers(&cluster, "shared", PARTITIONS, 60 * round..60 * (round + 1)).await;
        while seen.len() < 60 * (round as usize + 1) {
            assert!(
                Instant::now() < end,
                "{} records in round {round}",
                seen.len()
            );
            for record in consumer
                .poll(Duration::from_millis(200))
                .await
                .expect("records")
            {
                let value = record.record.value.expect("a value");
                seen.insert(String::from_utf8(value.to_vec()).expect("text"));
            }
        }

        if round == 0 {
            // The share partition states are spread across all brokers.
            assert!(
                consumer
                    .commit_sync(TIMEOUT)
                    .await
                    .values()
                    .all(Result::is_ok)
            );
            let leaders = cluster.whole("__share_group_state").await;
            cluster.take(leaders[&0]).kill();
        }
    }

    consumer.close(CLOSE_TIMEOUT).await;
    cluster.stop_and_compare(&[]);
}
