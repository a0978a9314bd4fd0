//! Tests of the consumer's rebalance hook: when it runs, and which operations it may use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::consumer::{
    Consumer, ConsumerError, OffsetAndMetadata, RebalanceEvent, RebalanceHook,
};
use ottla_client_core::{Producer, ProducerRecord};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    FetchRequest, HeartbeatRequest, JoinGroupRequest, OffsetFetchRequest,
};
use test_support::broker::Broker;
use tokio::time::timeout;

use super::consumer::{LONG_TIMEOUT, consumer, coordinator, partition, rebalancing_heartbeats};
use super::fake_broker::FakeBroker;
use crate::exactly_once::{committed_output, create_topics, write_input};

const SHORT_WAIT: Duration = Duration::from_millis(5);

/// A hook that fails its first call for each event, after a few heartbeats. It seeks to offset 3.
struct FailOnceHook<'a> {
    broker: &'a FakeBroker,
    /// For each call: the event, and the JoinGroup count and assignment when the call returned.
    calls: Vec<(RebalanceEvent, usize, Vec<TopicPartition>)>,
}

impl FailOnceHook<'_> {
    async fn handle(
        &mut self,
        consumer: &Consumer,
        event: RebalanceEvent,
    ) -> Result<(), ConsumerError> {
        match event {
            RebalanceEvent::Lost(_) => tokio::time::sleep(10 * SHORT_WAIT).await,
            _ => {
                self.broker
                    .wait_for::<HeartbeatRequest>(
                        self.broker.requests::<HeartbeatRequest>().len() + 3,
                    )
                    .await
            }
        }

        let is_repeated = self.calls.last().is_some_and(|(last, ..)| *last == event);
        self.calls.push((
            event,
            self.broker.requests::<JoinGroupRequest>().len(),
            consumer.assignment(),
        ));

        if is_repeated {
            Ok(())
        } else {
            Err(ConsumerError::NoGroup)
        }
    }

    /// Polls until the hook has been called `calls` times. Returns the first record's offset.
    async fn until(&mut self, consumer: &Consumer, calls: usize) -> Option<i64> {
        let mut first = None;
        while self.calls.len() < calls {
            match consumer.poll_with_hook(SHORT_WAIT, self).await {
                Ok(records) => first = first.or(records.first().map(|record| record.offset)),
                Err(error) => assert_eq!(error, ConsumerError::NoGroup),
            }
        }
        first
    }
}

impl RebalanceHook for FailOnceHook<'_> {
    type Error = ConsumerError;

    async fn on_partitions_revoked(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        self.handle(consumer, RebalanceEvent::Revoked(partitions.to_vec()))
            .await
    }

    async fn on_partitions_lost(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        self.handle(consumer, RebalanceEvent::Lost(partitions.to_vec()))
            .await
    }

    async fn on_partitions_assigned(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        self.handle(consumer, RebalanceEvent::Assigned(partitions.to_vec()))
            .await?;
        consumer.seek(&partitions[0], 3)
    }
}

#[tokio::test]
async fn each_step_of_a_rebalance_waits_until_the_hook_has_succeeded() {
    for is_thrown_out in [false, true] {
        let changes = Arc::new(AtomicBool::new(false));
        let has_changed = Arc::clone(&changes);
        let mut told = rebalancing_heartbeats(1);
        let bound = coordinator(vec![vec![0]], move |request| {
            match has_changed.load(Ordering::SeqCst) {
                true if is_thrown_out && request.generation_id == 1 => ErrorCode::IllegalGeneration,
                true => told(request),
                false => ErrorCode::None,
            }
        });

        let broker = bound.await.start();
        let consumer = consumer(
            &broker,
            &[
                ("group.id", "g"),
                ("auto.offset.reset", "none"),
                ("heartbeat.interval.ms", "5"),
            ],
        )
        .await;
        consumer.subscribe(["t"]).expect("a group");

        let mut hook = FailOnceHook {
            broker: &broker,
            calls: Vec::new(),
        };
        let mut first = hook.until(&consumer, 2).await;

        if first.is_none() {
            first = consumer
                .poll_with_hook(LONG_TIMEOUT, &mut hook)
                .await
                .expect("records")
                .first()
                .map(|record| record.offset);
        }

        assert_eq!(first, Some(3));
        assert_eq!(
            broker.requests::<FetchRequest>()[0].1.topics[0].partitions[0].fetch_offset,
            3
        );
        assert!(broker.requests::<OffsetFetchRequest>().is_empty());

        changes.store(true, Ordering::SeqCst);
        hook.until(&consumer, 6).await;
        let own = || vec![partition()];

        // The first JoinGroup only assigns the member id.
        let gone = if is_thrown_out {
            (RebalanceEvent::Lost(own()), 2, Vec::new())
        } else {
            (RebalanceEvent::Revoked(own()), 2, own())
        };
        let expected = [
            (RebalanceEvent::Assigned(own()), 2, own()),
            gone,
            (RebalanceEvent::Assigned(own()), 3, own()),
        ];
        assert_eq!(
            hook.calls,
            expected.map(|call| [call.clone(), call]).concat()
        );
    }
}

/// Copies `in` to `out` in one transaction, which only a rebalance commits.
struct Copier {
    producer: Producer,
    offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// The positions of the partitions when they were assigned.
    starts: Vec<i64>,
    has_committed: bool,
}

impl RebalanceHook for Copier {
    type Error = ConsumerError;

    async fn on_partitions_revoked(
        &mut self,
        consumer: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        if !std::mem::replace(&mut self.has_committed, true) {
            self.producer
                .send_offsets_to_transaction(&self.offsets, &consumer.group_metadata()?)
                .await?;
            self.producer.commit_transaction().await?;
        }
        Ok(())
    }

    async fn on_partitions_lost(
        &mut self,
        _: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        panic!("{partitions:?} were lost");
    }

    async fn on_partitions_assigned(
        &mut self,
        consumer: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        for partition in partitions {
            self.starts.push(consumer.position(partition).await?);
        }
        Ok(())
    }
}

async fn copier(
    servers: &str,
    protocol: (&str, &str),
    transactional_id: &str,
) -> (Consumer, Copier) {
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", servers)
        .flag("transactional.id", transactional_id);
    let producer = Producer::connect(&config.build().expect("valid"))
        .await
        .expect("connects");
    producer.init_transactions().await.expect("initialized");
    producer.begin_transaction().expect("begins");

    let mut config = ClientConfig::builder(ClientKind::Consumer)
        .flag("bootstrap.servers", servers)
        .property(protocol.0, protocol.1);
    config = config.file([
        ("group.id", "g"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
    ]);
    if protocol.0 != "group.protocol" {
        config = config.property("heartbeat.interval.ms", "100");
    }

    let consumer = Consumer::new(&config.build().expect("valid"))
        .await
        .expect("connects");
    consumer.subscribe(["in"]).expect("a group");

    (
        consumer,
        Copier {
            producer,
            offsets: BTreeMap::new(),
            starts: Vec::new(),
            has_committed: false,
        },
    )
}

async fn hand_over_in_a_transaction(protocol: (&'static str, &'static str)) {
    let overrides = [
        "group.consumer.min.heartbeat.interval.ms=100",
        "group.consumer.heartbeat.interval.ms=100",
        "group.initial.rebalance.delay.ms=0",
    ];
    let options: Vec<&str> = ["--ephemeral"]
        .into_iter()
        .chain(overrides.iter().flat_map(|setting| ["--override", setting]))
        .collect();
    let broker = Broker::start_with(&options);
    let servers = broker.address.to_string();
    create_topics(&servers).await;
    write_input(&servers, 1..=30).await;

    let (first, mut first_hook) = copier(&servers, protocol, "first").await;
    let mut copied = 0;
    while copied < 30 {
        for record in first
            .poll_with_hook(LONG_TIMEOUT, &mut first_hook)
            .await
            .expect("records")
        {
            let copy = ProducerRecord {
                topic: "out",
                value: record.value.as_deref(),
                ..Default::default()
            };
            drop(first_hook.producer.send(copy).await.expect("accepted"));
            first_hook.offsets.insert(
                TopicPartition::new("in", record.partition),
                (record.offset + 1).into(),
            );
            copied += 1;
        }
    }

    assert_eq!(first_hook.starts, [0, 0, 0]);
    let offsets = first_hook.offsets.clone();
    let polling =
        tokio::spawn(async move { first.poll_with_hook(LONG_TIMEOUT, &mut first_hook).await });

    let (second, mut second_hook) = copier(&servers, protocol, "second").await;
    while second_hook.starts.is_empty() {
        assert_eq!(
            second.poll_with_hook(SHORT_WAIT, &mut second_hook).await,
            Ok(Vec::new())
        );
    }

    let ends: Vec<i64> = second
        .assignment()
        .iter()
        .map(|partition| offsets[partition].offset)
        .collect();
    assert_eq!(second_hook.starts, ends);
    assert!(
        !polling.is_finished(),
        "the first member has read something again, or has failed"
    );

    polling.abort();

    // Poll, because commit markers are written to each partition separately.
    while committed_output(&servers).await.len() < 30 {
        tokio::time::sleep(SHORT_WAIT).await;
    }

    assert_eq!(
        committed_output(&servers).await,
        (1..=30).collect::<Vec<_>>()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_member_resumes_after_the_hooks_transaction() {
    let strategy = "partition.assignment.strategy";
    for protocol in [
        (strategy, "range"),
        (strategy, "cooperative-sticky"),
        ("group.protocol", "consumer"),
    ] {
        timeout(LONG_TIMEOUT, hand_over_in_a_transaction(protocol))
            .await
            .unwrap_or_else(|_| panic!("{protocol:?} did not finish"));
    }
}

/// Records the number of partitions added by each rebalance.
#[derive(Default)]
struct AddedCounts(Vec<usize>);

impl RebalanceHook for AddedCounts {
    type Error = ConsumerError;

    async fn on_partitions_revoked(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        Ok(())
    }

    async fn on_partitions_lost(
        &mut self,
        _: &Consumer,
        _: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        Ok(())
    }

    async fn on_partitions_assigned(
        &mut self,
        _: &Consumer,
        partitions: &[TopicPartition],
    ) -> Result<(), ConsumerError> {
        self.0.push(partitions.len());
        Ok(())
    }
}

#[tokio::test]
async fn the_hook_is_called_for_an_empty_assignment() {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    broker.connect().create_topic("t", 1);

    let strategy = "partition.assignment.strategy";
    for (key, value) in [
        (strategy, "range"),
        (strategy, "cooperative-sticky"),
        ("group.protocol", "consumer"),
    ] {
        let builder = ClientConfig::builder(ClientKind::Consumer)
            .property("bootstrap.servers", broker.address.to_string());
        let config = builder
            .property("group.id", value)
            .property("allow.auto.create.topics", "false")
            .property(key, value)
            .build();
        let consumer = Consumer::new(&config.expect("valid"))
            .await
            .expect("connects");
        let mut ends = AddedCounts::default();

        // The member joins with no partitions, gains one, and then loses it without gaining any.
        for (topic, added) in [("none", 0), ("t", 1), ("none", 0)] {
            consumer.subscribe([topic]).expect("a group");
            let polling = async {
                while ends.0.last() != Some(&added) {
                    consumer
                        .poll_with_hook(SHORT_WAIT, &mut ends)
                        .await
                        .expect("no error");
                }
            };
            timeout(LONG_TIMEOUT, polling)
                .await
                .unwrap_or_else(|_| panic!("{value}: no end with {added} partitions"));
        }
    }
}
