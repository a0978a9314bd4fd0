//! Tests where a group reads from if `auto.offset.reset` is not set, and that `latest` still skips.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::admin::NewPartitions;
use ottla_client_core::{Admin, ClientConfig, ClientKind, Consumer, TopicPartition};
use test_support::broker::Broker;
use test_support::records::batch;
use test_support::wait::{wait_until, wait_until_async};

const POLL_TIMEOUT: Duration = Duration::from_millis(20);
/// The number of records that each partition gets.
const END: i64 = 3;

struct Fixture {
    broker: Broker,
    admin: Admin,
}

impl Fixture {
    async fn start() -> Fixture {
        let broker = Broker::with_properties(&[
            "group.initial.rebalance.delay.ms=0",
            "group.consumer.min.heartbeat.interval.ms=50",
            "group.consumer.heartbeat.interval.ms=50",
            "group.consumer.assignment.interval.ms=0",
        ]);
        let config = ClientConfig::with_servers(ClientKind::Admin, &broker.address.to_string());
        let admin = Admin::connect(&config.expect("valid")).await;
        let admin = admin.expect("connects");
        Fixture { broker, admin }
    }

    /// Creates a topic with one partition, which has records.
    fn create(&self, topic: &str) -> TopicPartition {
        self.broker.connect().create_topic(topic, 1);
        self.fill(TopicPartition::new(topic, 0))
    }

    /// Adds a second partition, which has records.
    async fn grow(&self, topic: &str) -> TopicPartition {
        let two = NewPartitions {
            total_count: 2,
            assignments: None,
        };
        let topics = BTreeMap::from([(topic.to_owned(), two)]);
        let results = self.admin.create_partitions(&topics, false).await;
        results[topic].clone().expect("added");
        self.fill(TopicPartition::new(topic, 1))
    }

    fn fill(&self, partition: TopicPartition) -> TopicPartition {
        let mut connection = self.broker.connect();
        wait_until("the partition has a leader", || {
            let records = batch(&["a", "b", "c"]);
            let written = connection.produce(&partition.topic, partition.partition, records, -1);
            written.error_code == 0
        });
        partition
    }

    async fn commit(&self, group: &str, partition: &TopicPartition, offset: i64) {
        let offsets = BTreeMap::from([(partition.clone(), offset.into())]);
        let results = self.admin.alter_group_offsets(group, &offsets).await;
        results[partition].clone().expect("committed");
    }

    /// Returns a consumer that never commits, so that only a test's own commits count.
    async fn consumer(&self, group: &str, properties: &[(&str, &str)]) -> Consumer {
        let config = ClientConfig::builder(ClientKind::Consumer)
            .property("bootstrap.servers", self.broker.address.to_string())
            .property("group.id", group)
            .property("enable.auto.commit", "false")
            .property("metadata.max.age.ms", "100")
            .property("fetch.max.wait.ms", "50")
            .file(properties.iter().copied());
        let consumer = Consumer::new(&config.build().expect("valid")).await;
        consumer.expect("connects")
    }
}

/// Polls until the partition is read to its end, and returns the offset at which reading began.
async fn first_offset(consumer: &Consumer, partition: &TopicPartition) -> i64 {
    let mut first = END;
    wait_until_async(format!("{partition} is read"), async || {
        let records = consumer.poll(POLL_TIMEOUT).await.expect("polled");
        for record in records {
            if *record.topic == partition.topic && record.partition == partition.partition {
                first = first.min(record.offset);
            }
        }
        consumer.current_lag(partition).is_some() && consumer.position(partition).await == Ok(END)
    })
    .await;
    first
}

#[tokio::test]
async fn an_offset_out_of_range_skips_no_records() {
    let fixture = Fixture::start().await;
    let partition = fixture.create("t");
    let before = BTreeMap::from([(partition.clone(), 1)]);
    let deleted = fixture.admin.delete_records(&before).await;
    deleted[&partition].clone().expect("deleted");

    let latest = [("auto.offset.reset", "latest")];
    for (group, committed, sought, properties, expected) in [
        ("deleted", 0, None, &[][..], 1),
        ("beyond", 9, None, &[][..], 1),
        ("sought-deleted", 2, Some(0), &[][..], 1),
        ("sought-beyond", 2, Some(9), &[][..], END),
        ("latest", 0, None, &latest[..], END),
    ] {
        fixture.commit(group, &partition, committed).await;
        let consumer = fixture.consumer(group, properties).await;
        consumer.assign([partition.clone()]);
        if let Some(offset) = sought {
            consumer.seek(&partition, offset).expect("assigned");
        }
        let first = first_offset(&consumer, &partition).await;
        assert_eq!(first, expected, "{group}");
    }
}

#[tokio::test]
async fn a_new_group_starts_at_the_end_and_reads_all_of_what_appears_later() {
    let fixture = Fixture::start().await;
    let classic = [("heartbeat.interval.ms", "50")];
    let latest = [classic[0], ("auto.offset.reset", "latest")];
    for (name, properties, expected) in [
        ("classic", &classic[..], 0),
        ("consumer", &[("group.protocol", "consumer")][..], 0),
        ("latest", &latest[..], END),
    ] {
        let old = fixture.create(name);
        let consumer = fixture.consumer(name, properties).await;
        let pattern = format!("{name}.*");
        consumer.subscribe_pattern(&pattern).expect("a group");
        assert_eq!(first_offset(&consumer, &old).await, END, "{name}");

        // A classic member only rebalances in a poll, so the records are there before it starts.
        let added = fixture.grow(name).await;
        assert_eq!(first_offset(&consumer, &added).await, expected, "{name}");
        let created = fixture.create(&format!("{name}-later"));
        assert_eq!(first_offset(&consumer, &created).await, expected, "{name}");
    }
}

#[tokio::test]
async fn a_partition_that_was_added_while_its_group_was_stopped_is_read_from_its_beginning() {
    let fixture = Fixture::start().await;
    let old = fixture.create("t");
    let added = fixture.grow("t").await;

    for protocol in ["classic", "consumer"] {
        fixture.commit(protocol, &old, END).await;
        let properties = [("group.protocol", protocol)];
        let consumer = fixture.consumer(protocol, &properties).await;
        consumer.subscribe(["t"]).expect("a group");
        assert_eq!(first_offset(&consumer, &added).await, 0, "{protocol}");
    }
}
