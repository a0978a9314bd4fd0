//! Tests of exactly-once consume-transform-produce while clients and the broker are killed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, NewTopic, OffsetSpec};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::consumer::{Consumer, OffsetAndMetadata};
use ottla_client_core::{Admin, ClientError, Producer, ProducerRecord, TransactionError};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use test_support::broker::Broker;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

const RECORD_COUNT: i64 = 400;
const PARTITIONS: i32 = 3;

pub(crate) struct CrashCountdown {
    steps: AtomicI64,
    over: Notify,
}

impl CrashCountdown {
    pub(crate) fn new(steps: i64) -> Arc<CrashCountdown> {
        Arc::new(CrashCountdown {
            steps: AtomicI64::new(steps),
            over: Notify::new(),
        })
    }

    /// Counts down one step. At zero, the client hangs here until it is dropped.
    async fn step(&self) {
        if self.steps.fetch_sub(1, Ordering::Relaxed) <= 0 {
            self.over.notify_one();
            std::future::pending::<()>().await;
        }
    }
}

fn config(kind: ClientKind, servers: &str, properties: &[(&str, &str)]) -> ClientConfig {
    let builder = ClientConfig::builder(kind).flag("bootstrap.servers", servers);
    properties
        .iter()
        .fold(builder, |builder, (key, value)| {
            builder.property(*key, *value)
        })
        .build()
        .expect("valid")
}

/// Runs one instance of the application until it crashes.
pub(crate) async fn run_application(
    servers: String,
    group: Vec<(&'static str, &'static str)>,
    life: Arc<CrashCountdown>,
) {
    loop {
        match copy(&servers, &group, &life).await {
            Ok(never) => never,
            Err(
                ClientError::Transaction(TransactionError::Abortable(_))
                | ClientError::TimedOut { .. },
            ) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

async fn copy(
    servers: &str,
    group: &[(&str, &str)],
    life: &CrashCountdown,
) -> Result<(), ClientError> {
    let properties = [
        ("transactional.id", "copier"),
        ("transaction.timeout.ms", "10000"),
    ];
    let producer = Producer::connect(&config(ClientKind::Producer, servers, &properties)).await?;
    producer.init_transactions().await?;

    let mut properties = vec![
        ("group.id", "copiers"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
        ("isolation.level", "read_committed"),
        ("max.poll.records", "10"),
    ];
    properties.extend_from_slice(group);

    let consumer = Consumer::new(&config(ClientKind::Consumer, servers, &properties))
        .await
        .expect("connects");
    consumer.subscribe(["in"]).expect("a group");

    loop {
        let records = consumer
            .poll(Duration::from_millis(100))
            .await
            .expect("records");
        life.step().await;
        if records.is_empty() {
            continue;
        }

        producer.begin_transaction()?;
        let mut offsets = BTreeMap::new();
        for record in &records {
            let number: i64 = std::str::from_utf8(record.value.as_deref().expect("a value"))
                .expect("text")
                .parse()
                .expect("a number");
            let value = (2 * number).to_string();
            let key = record.key.as_deref();

            let output = ProducerRecord {
                topic: "out",
                key,
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            drop(producer.send(output).await?);

            offsets.insert(
                TopicPartition::new(&*record.topic, record.partition),
                OffsetAndMetadata::from(record.offset + 1),
            );
            life.step().await;
        }

        // The commit reports a failed record, as an error of the transaction.
        drop(producer.flush().await);
        life.step().await;
        producer
            .send_offsets_to_transaction(&offsets, &consumer.group_metadata().expect("a group"))
            .await?;
        life.step().await;

        let dies_during_the_commit = async {
            tokio::task::yield_now().await;
            life.step().await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            committed_output = producer.commit_transaction() => committed_output?,
            () = dies_during_the_commit => {}
        }
    }
}

pub(crate) async fn create_topics(servers: &str) {
    let admin = Admin::connect(&config(ClientKind::Admin, servers, &[]))
        .await
        .expect("connects");
    let topic = |name: &str| NewTopic {
        name: name.to_owned(),
        num_partitions: Some(PARTITIONS),
        ..Default::default()
    };
    for (name, outcome) in admin
        .create_topics(&[topic("in"), topic("out")], false)
        .await
    {
        outcome.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}

pub(crate) async fn write_input(servers: &str, numbers: RangeInclusive<i64>) {
    let producer = Producer::connect(&config(ClientKind::Producer, servers, &[]))
        .await
        .expect("connects");
    for number in numbers {
        let text = number.to_string();
        let record = ProducerRecord {
            topic: "in",
            key: Some(text.as_bytes()),
            value: Some(text.as_bytes()),
            ..Default::default()
        };
        drop(producer.send(record).await.expect("accepted"));
    }
    producer
        .close(Duration::from_secs(60))
        .await
        .expect("closed");
}

/// Returns the committed values in the topic `out`, sorted.
pub(crate) async fn committed_output(servers: &str) -> Vec<i64> {
    let consumer = Consumer::new(&config(
        ClientKind::Consumer,
        servers,
        &[("isolation.level", "read_committed")],
    ))
    .await
    .expect("connects");

    let partitions: Vec<TopicPartition> = (0..PARTITIONS)
        .map(|partition| TopicPartition::new("out", partition))
        .collect();
    consumer.assign(partitions.clone());
    consumer.seek_to_beginning(&partitions).expect("assigned");

    let mut numbers = Vec::new();
    for (partition, end) in consumer.end_offsets(&partitions).await {
        let end = end.expect("an end").offset;
        while consumer.position(&partition).await.expect("a position") < end {
            for record in consumer
                .poll(Duration::from_millis(100))
                .await
                .expect("records")
            {
                numbers.push(
                    std::str::from_utf8(record.value.as_deref().expect("a value"))
                        .expect("text")
                        .parse()
                        .expect("a number"),
                );
            }
        }
    }

    numbers.sort_unstable();
    numbers
}

/// Crashes clients repeatedly, and the broker once, until all input is processed.
async fn run_with_crashes(dir: &Path, group: Vec<(&'static str, &'static str)>, seed: u64) {
    let overrides = [
        "group.consumer.min.session.timeout.ms=500",
        "group.consumer.session.timeout.ms=1000",
        "group.consumer.min.heartbeat.interval.ms=100",
        "group.consumer.heartbeat.interval.ms=200",
        "group.initial.rebalance.delay.ms=0",
    ];

    let mut options = vec!["--data".to_owned(), dir.display().to_string()];
    options.extend(
        overrides
            .iter()
            .flat_map(|setting| ["--override".to_owned(), (*setting).to_owned()]),
    );

    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let mut broker = Broker::start_with(&options);
    create_topics(&broker.address.to_string()).await;
    write_input(&broker.address.to_string(), 1..=RECORD_COUNT).await;

    let mut random = Random::new(seed);
    for life in 0..12 {
        if life == 6 {
            broker.kill();
            broker = Broker::start_with(&options);
        }
        let life = CrashCountdown::new(random.below(60) as i64);
        let running = tokio::spawn(run_application(
            broker.address.to_string(),
            group.clone(),
            Arc::clone(&life),
        ));
        life.over.notified().await;
        running.abort();
        assert!(running.await.is_err_and(|error| error.is_cancelled()));
    }

    let servers = broker.address.to_string();
    let running = tokio::spawn(run_application(
        servers.clone(),
        group,
        CrashCountdown::new(i64::MAX),
    ));
    wait_until_copied(&servers, &running).await;
    running.abort();
    assert_eq!(
        committed_output(&servers).await,
        expected_output(RECORD_COUNT),
        "seed {seed}"
    );
}

pub(crate) fn expected_output(count: i64) -> Vec<i64> {
    (1..=count).map(|number| 2 * number).collect()
}

/// Waits until all current input has been copied and is visible to consumers.
pub(crate) async fn wait_until_copied<T>(servers: &str, running: &JoinHandle<T>) {
    let admin = Admin::connect(&config(ClientKind::Admin, servers, &[]))
        .await
        .expect("connects");
    let inputs: Vec<TopicPartition> = (0..PARTITIONS)
        .map(|partition| TopicPartition::new("in", partition))
        .collect();
    let specs = inputs
        .iter()
        .map(|partition| (partition.clone(), OffsetSpec::Latest))
        .collect();
    let ends = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;

    loop {
        let offsets = admin
            .list_group_offsets("copiers", Some(&inputs), true)
            .await
            .expect("offsets");
        let done = inputs.iter().all(|partition| {
            let end = ends[partition].as_ref().expect("an end").offset;
            offsets.get(partition).is_some_and(|result| {
                result.as_ref().is_ok_and(|committed| {
                    committed
                        .as_ref()
                        .is_some_and(|committed| committed.offset == end)
                }) || end == 0
            })
        });

        // Check the output too, because the commit marker can reach the offsets topic first.
        if done
            && output_ends(&admin, IsolationLevel::ReadCommitted).await
                == output_ends(&admin, IsolationLevel::ReadUncommitted).await
        {
            return;
        }

        assert!(!running.is_finished(), "the application ended");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn output_ends(admin: &Admin, isolation_level: IsolationLevel) -> Vec<i64> {
    let specs = (0..PARTITIONS)
        .map(|partition| (TopicPartition::new("out", partition), OffsetSpec::Latest))
        .collect();
    admin
        .list_offsets(&specs, isolation_level)
        .await
        .into_values()
        .map(|end| end.expect("an end").offset)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_counts_once_with_a_classic_group() {
    let dir = tempfile::tempdir().expect("a directory");
    run_with_crashes(
        dir.path(),
        vec![("group.instance.id", "one"), ("session.timeout.ms", "6000")],
        11,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_record_counts_once_with_a_consumer_group() {
    let dir = tempfile::tempdir().expect("a directory");
    run_with_crashes(dir.path(), vec![("group.protocol", "consumer")], 12).await;
}
