//! Reads a sample through the client library.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::admin::{ClientQuotaFilter, ConfigResource, IsolationLevel, OffsetSpec};
use ottla_client_core::consumer::ConsumerRecord;
use ottla_client_core::{Admin, ClientConfig, ClientKind, Consumer, Producer, TopicPartition};
use test_support::broker::Broker;
use test_support::wait::TIMEOUT;

pub(super) const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The timestamp of the first numbered record.
pub(super) const TIME: i64 = 1_700_000_000_000;

/// The properties with which a client reaches a node and logs in.
#[derive(Clone)]
pub(super) struct Client(pub(super) BTreeMap<String, String>);

impl Client {
    pub(super) fn of(broker: &Broker) -> Client {
        Client(BTreeMap::new()).with("bootstrap.servers", &broker.address.to_string())
    }

    pub(super) fn with(&self, key: &str, value: &str) -> Client {
        let mut client = self.clone();
        client.0.insert(key.to_owned(), value.to_owned());
        client
    }

    pub(super) fn config(&self, kind: ClientKind) -> ClientConfig {
        let builder = ClientConfig::builder(kind).file(&self.0);
        builder.build().expect("a valid configuration")
    }

    pub(super) async fn admin(&self) -> Admin {
        Admin::connect(&self.config(ClientKind::Admin))
            .await
            .expect("a connection")
    }

    /// Returns the stored transactional producer, in its next epoch.
    pub(super) async fn payments(&self) -> Producer {
        let config = self
            .with("transactional.id", "payments")
            .config(ClientKind::Producer);
        let producer = Producer::connect(&config).await.expect("a producer");
        producer.init_transactions().await.expect("the next epoch");
        producer
    }

    /// Returns the sorted names of the topics that are not internal.
    pub(super) async fn topics(&self) -> Vec<String> {
        let topics = self
            .admin()
            .await
            .list_topics()
            .await
            .expect("topics")
            .into_iter();
        let mut names = Vec::from_iter(topics.filter(|it| !it.is_internal).map(|it| it.name));
        names.sort();
        names
    }

    /// Returns the records of a partition, without those of aborted transactions.
    pub(super) async fn records(&self, topic: &str, partition: i32) -> Vec<ConsumerRecord> {
        let partition = TopicPartition::new(topic, partition);
        let latest = BTreeMap::from([(partition.clone(), OffsetSpec::Latest)]);
        let end = self
            .admin()
            .await
            .list_offsets(&latest, IsolationLevel::ReadUncommitted)
            .await;
        let end = end[&partition].as_ref().expect("an offset").offset;

        let reader = self
            .with("isolation.level", "read_committed")
            .with("auto.offset.reset", "earliest");
        let consumer = Consumer::new(&reader.config(ClientKind::Consumer))
            .await
            .expect("a consumer");
        consumer.assign([partition.clone()]);

        let mut records = Vec::new();
        let reading = async {
            while consumer.position(&partition).await.expect("a position") < end {
                records.extend(
                    consumer
                        .poll(Duration::from_millis(100))
                        .await
                        .expect("records"),
                );
            }
        };
        tokio::time::timeout(TIMEOUT, reading)
            .await
            .expect("the end of the partition");
        records
    }

    /// Returns the records of a topic's first partition as `OFFSET KEY=VALUE`.
    pub(super) async fn lines(&self, topic: &str) -> Vec<String> {
        let text =
            |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned();
        let line = |record: &ConsumerRecord| {
            format!(
                "{} {}={}",
                record.offset,
                text(record.key.as_deref()),
                text(record.value.as_deref())
            )
        };
        self.records(topic, 0).await.iter().map(line).collect()
    }
}

/// Asserts that this is the `n`th numbered record that a producer with `codec` has written.
pub(super) fn assert_is_numbered(record: &ConsumerRecord, n: i64, codec: &str) {
    let value = (n % 10 != 9).then(|| format!("value {n} of {codec}"));
    let headers = Vec::from_iter(
        record
            .headers
            .iter()
            .map(|it| (it.key.clone(), it.value.clone())),
    );

    assert_eq!(record.key.as_deref(), Some(format!("key {n}").as_bytes()));
    assert_eq!(record.value.as_deref(), value.as_deref().map(str::as_bytes));
    assert_eq!(record.timestamp, TIME + n);
    assert_eq!(
        headers,
        [
            ("n".into(), Some(n.to_string().into())),
            ("none".into(), None)
        ]
    );
}

/// Asserts that a group has committed exactly these offsets, for the partitions of one topic.
pub(super) async fn assert_committed(admin: &Admin, group: &str, topic: &str, offsets: &[i64]) {
    let found = admin
        .list_group_offsets(group, None, true)
        .await
        .expect("offsets");
    let found = found.into_iter().map(|(partition, result)| {
        let committed = result.expect("an offset").expect("one that was committed");
        (
            partition,
            (committed.offset, committed.leader_epoch, committed.metadata),
        )
    });

    let expected = (0..).zip(offsets).map(|(partition, &offset)| {
        (
            TopicPartition::new(topic, partition),
            (offset, None, "so far".into()),
        )
    });
    assert_eq!(
        BTreeMap::from_iter(found),
        BTreeMap::from_iter(expected),
        "{group}"
    );
}

pub(super) async fn assert_config(
    admin: &Admin,
    resource: ConfigResource,
    name: &str,
    value: &str,
) {
    let described = admin
        .describe_configs(std::slice::from_ref(&resource), None, false, false)
        .await;
    let entries = described[&resource].as_ref().expect("configs");
    let entry = entries.iter().find(|entry| entry.name == name).expect(name);
    assert_eq!(entry.value.as_deref(), Some(value));
}

pub(super) async fn assert_has_quota(admin: &Admin) {
    let entity = BTreeMap::from([("client-id".to_owned(), Some("slow".to_owned()))]);
    let quotas = admin
        .describe_client_quotas(&ClientQuotaFilter::default())
        .await
        .expect("quotas");
    assert_eq!(quotas[&entity]["producer_byte_rate"], 1024.0);
}
