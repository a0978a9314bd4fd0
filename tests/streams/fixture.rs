//! Shared test fixtures: a broker, clients and the word count topology.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ottla::broker::TemporaryBroker;
use ottla::streams::RunningStreams;
use ottla::streams::prelude::*;
use ottla_client_core::admin::{
    AlterConfigOp, AlterConfigOpType, ConfigResource, IsolationLevel, NewTopic, OffsetSpec,
};
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_client_core::{
    Admin, ClientConfig, ClientKind, Consumer, ConsumerRecord, Producer, ProducerRecord,
    TopicPartition,
};
use tempfile::TempDir;
use test_support::wait::wait_until_async;

pub(crate) const WORDS: Topic<(), String> = Topic::new("words");
/// The `words` topic, typed with string keys.
pub(crate) const TEXTS: Topic<String, String> = Topic::new("words");
pub(crate) const COUNTS: Topic<String, i64> = Topic::new("counts");
pub(crate) const CHANGELOG: &str = "app-counts-changelog";

/// Settings that make a group start and rebalance immediately.
pub(crate) const FAST_REBALANCE: [(&str, &str); 7] = [
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "50"),
    ("group.streams.heartbeat.interval.ms", "100"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "100",
    ),
];

pub(crate) fn word_count(app: &Topology) {
    app.stream(WORDS)
        .group_by(|word| word.clone())
        .count("counts")
        .to(COUNTS);
}

pub(crate) struct Fixture {
    pub(crate) admin: Admin,
    producer: Producer,
    pub(crate) state: TempDir,
    pub(crate) broker: TemporaryBroker,
}

impl Fixture {
    /// Starts a broker that has `words` and `counts` with this many partitions.
    pub(crate) async fn new(partitions: i32) -> Fixture {
        Fixture::from_broker(
            TemporaryBroker::start_with(&FAST_REBALANCE).expect("a broker"),
            partitions,
        )
        .await
    }

    pub(crate) async fn from_broker(broker: TemporaryBroker, partitions: i32) -> Fixture {
        let fixture = Fixture::without_topics(broker).await;
        for topic in ["words", "counts"] {
            fixture.create(topic, partitions, &[]).await;
        }
        fixture
    }

    pub(crate) async fn without_topics(broker: TemporaryBroker) -> Fixture {
        test_support::watchdog::watch();
        let config = |kind| ClientConfig::with_servers(kind, broker.address()).expect("valid");
        let admin = Admin::connect(&config(ClientKind::Admin))
            .await
            .expect("connected");
        let producer = Producer::connect(&config(ClientKind::Producer))
            .await
            .expect("connected");
        Fixture {
            admin,
            producer,
            state: tempfile::tempdir().expect("a directory"),
            broker,
        }
    }

    pub(crate) async fn create(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let configs = configs
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()))
            .collect();
        let topic = NewTopic {
            name: name.to_owned(),
            num_partitions: Some(partitions),
            configs,
            ..NewTopic::default()
        };
        self.admin
            .create_topics(&[topic], false)
            .await
            .into_values()
            .for_each(|created| drop(created.expect("created")));

        let partition = TopicPartition::new(name, partitions - 1);
        wait_until_async("a leader", async || {
            self.admin.cluster().leader(&partition).await.is_ok()
        })
        .await;
    }

    pub(crate) async fn delete(&self, name: &str) {
        self.admin
            .delete_topics(&[name.to_owned()])
            .await
            .into_values()
            .for_each(|deleted| deleted.expect("deleted"));
    }

    pub(crate) async fn config(&self, topic: &str, name: &str) -> String {
        let described = self
            .admin
            .describe_configs(
                &[ConfigResource::topic(topic)],
                Some(&[name.to_owned()]),
                false,
                false,
            )
            .await;
        described
            .into_values()
            .flatten()
            .flatten()
            .find_map(|entry| entry.value)
            .expect("a value")
    }

    pub(crate) async fn configure(&self, topic: &str, name: &str, value: &str) {
        let set = AlterConfigOp {
            name: name.to_owned(),
            type_: AlterConfigOpType::Set,
            value: Some(value.to_owned()),
        };
        let changes = BTreeMap::from([(ConfigResource::topic(topic), vec![set])]);
        self.admin
            .incremental_alter_configs(&changes, false)
            .await
            .into_values()
            .for_each(|altered| altered.expect("altered"));
        wait_until_async("the config", async || {
            self.config(topic, name).await == value
        })
        .await;
    }

    pub(crate) async fn committed(&self) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        let offsets = self
            .admin
            .list_group_offsets("app", None, true)
            .await
            .expect("listed")
            .into_iter();
        offsets
            .map(|(partition, offset)| (partition, offset.expect("read").expect("committed")))
            .collect()
    }

    pub(crate) async fn topics(&self) -> Vec<String> {
        let listed = self.admin.list_topics().await.expect("listed").into_iter();
        listed
            .filter(|topic| !topic.is_internal)
            .map(|topic| topic.name)
            .collect()
    }

    /// Builds the application `app`, configured to emit a result for every input record.
    pub(crate) fn streams(&self, topology: impl FnOnce(&Topology)) -> Streams {
        Streams::new("app", topology)
            .bootstrap(self.broker.address())
            .property("state.dir", self.state.path().display())
            .property("statestore.cache.max.bytes", 0)
            .property("commit.interval.ms", 10)
    }

    /// Returns the path of a task's state file in the first instance.
    pub(crate) fn file(&self, task: &str) -> PathBuf {
        self.state.path().join(format!("app/ottla-1/{task}.redb"))
    }

    pub(crate) async fn send(&self, records: impl IntoIterator<Item = ProducerRecord<'_>>) {
        let mut deliveries = Vec::new();
        for record in records {
            deliveries.push(self.producer.send(record).await.expect("accepted"));
        }
        for delivery in deliveries {
            delivery.wait().await.expect("delivered");
        }
    }

    pub(crate) async fn send_words_to(&self, topic: &str, words: &str) {
        let bytes = words.split_whitespace().map(|word| Some(word.as_bytes()));
        self.send(bytes.map(|bytes| ProducerRecord {
            topic,
            key: bytes,
            value: bytes,
            ..Default::default()
        }))
        .await;
    }

    pub(crate) async fn say(&self, words: &str) {
        self.send_words_to("words", words).await;
    }

    /// Writes each word with its timestamp, and waits until the application has committed them.
    pub(crate) async fn send_words_at(&self, app: &RunningStreams, words: &[(&str, i64)]) {
        let processed = app.counters().processed + words.len() as u64;
        for (word, time) in words {
            let bytes = Some(word.as_bytes());
            self.send([ProducerRecord {
                topic: "words",
                key: bytes,
                value: bytes,
                timestamp: Some(*time),
                ..Default::default()
            }])
            .await;
        }
        wait_until_async("the commit", async || app.counters().processed == processed).await;
    }

    pub(crate) async fn offset(&self, topic: &str, partition: i32, spec: OffsetSpec) -> i64 {
        let specs = BTreeMap::from([(TopicPartition::new(topic, partition), spec)]);
        self.admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await
            .into_values()
            .flatten()
            .next()
            .expect("listed")
            .offset
    }

    /// Waits for `count` committed records and reads to the end of the topic. A transaction becomes
    /// visible shortly after its commit, so `count` must include its records.
    pub(crate) async fn read(&self, topic: &str, count: usize) -> Vec<ConsumerRecord> {
        let config = ClientConfig::builder(ClientKind::Consumer)
            .property("bootstrap.servers", self.broker.address());
        let config = config
            .property("isolation.level", "read_committed")
            .property("auto.offset.reset", "earliest");

        let consumer = Consumer::new(
            &config
                .property("fetch.max.wait.ms", "20")
                .build()
                .expect("valid"),
        )
        .await
        .expect("connected");

        let partitions = consumer
            .partitions_for(topic)
            .await
            .expect("a topic")
            .partitions
            .len() as i32;
        consumer.assign((0..partitions).map(|partition| TopicPartition::new(topic, partition)));

        let mut records = Vec::new();
        wait_until_async(format!("{count} records in {topic}"), async || {
            records.extend(
                consumer
                    .poll(Duration::from_millis(10))
                    .await
                    .expect("records"),
            );
            records.len() >= count
                && consumer
                    .assignment()
                    .iter()
                    .all(|partition| consumer.current_lag(partition) == Some(0))
        })
        .await;

        records
    }

    pub(crate) async fn texts(&self, topic: &str, count: usize) -> Vec<String> {
        self.read(topic, count)
            .await
            .iter()
            .map(|record| text(&record.value))
            .collect()
    }

    /// Returns the results in `counts`, formatted as `a1 a2 b1`: grouped by word, in output order.
    pub(crate) async fn counts(&self, count: usize) -> String {
        let mut records = self.read("counts", count).await;
        records.sort_by_key(|record| record.key.clone());
        let number = |bytes: &[u8]| i64::from_be_bytes(bytes.try_into().expect("a long"));
        let results = records.iter().map(|record| {
            format!(
                "{}{}",
                text(&record.key),
                number(record.value.as_ref().expect("a count"))
            )
        });
        results.collect::<Vec<_>>().join(" ")
    }
}

fn text(bytes: &Option<ottla_client_core::Bytes>) -> String {
    String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned()
}

pub(crate) async fn start_and_wait(streams: Streams) -> RunningStreams {
    let app = streams.start().await.expect("started");
    tokio::time::timeout(Duration::from_secs(60), app.running())
        .await
        .expect("tasks in time")
        .expect("running");
    app
}

pub(crate) async fn run_until_error(streams: Streams) -> String {
    match streams.start().await {
        Ok(app) => wait_for_error(&app).await,
        Err(error) => error.to_string(),
    }
}

pub(crate) async fn wait_for_error(app: &RunningStreams) -> String {
    tokio::time::timeout(Duration::from_secs(60), app.ended())
        .await
        .expect("an end in time")
        .expect_err("a failure")
        .to_string()
}

#[track_caller]
pub(crate) fn assert_contains(error: &str, words: &str) {
    assert!(error.contains(words), "{error:?} does not say {words:?}");
}
