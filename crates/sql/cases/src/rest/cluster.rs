//! A blocking client for the topics and offsets on a test case's broker.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ottla_client_core::admin::NewTopic;
use ottla_client_core::{
    Admin, ClientConfig, ClientKind, Consumer, Producer, ProducerRecord, TopicPartition,
};
use ottla_sql::TopicInfo;
use tokio::runtime::Runtime;

use crate::records::TopicRecord;

type Failure = Box<dyn std::error::Error>;
type Partitions = BTreeMap<i32, Vec<(i64, TopicRecord)>>;

pub(super) struct Cluster {
    admin: Admin,
    broker: String,
    deadline: Instant,
    runtime: Runtime,
}

fn block_on_until<T>(
    runtime: &Runtime,
    deadline: Instant,
    doing: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, String> {
    let result = runtime.block_on(async { tokio::time::timeout_at(deadline.into(), work).await });
    result
        .unwrap_or_else(|_| Err("the time is over".into()))
        .map_err(|error| format!("cannot {doing}: {error}"))
}

impl Cluster {
    pub(super) fn connect(broker: &str, deadline: Instant) -> Result<Cluster, String> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        let connect = async {
            Ok(Admin::connect(&ClientConfig::with_servers(ClientKind::Admin, broker)?).await?)
        };
        Ok(Cluster {
            admin: block_on_until(&runtime, deadline, "reach the broker", connect)?,
            broker: broker.to_owned(),
            deadline,
            runtime,
        })
    }

    /// Creates the topics. There is one broker, so each topic has one replica.
    pub(super) fn create(&self, topics: &[(String, TopicInfo)]) -> Result<(), String> {
        // Disable retention, because test records have timestamps in 1970.
        let configs = BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]);
        let new = |(name, info): &(String, TopicInfo)| NewTopic {
            name: name.clone(),
            num_partitions: Some(info.partitions),
            configs: configs.clone(),
            ..NewTopic::default()
        };
        block_on_until(&self.runtime, self.deadline, "create the topics", async {
            let created = self
                .admin
                .create_topics(&topics.iter().map(new).collect::<Vec<_>>(), false)
                .await;
            Ok(created
                .into_values()
                .try_for_each(|result| result.map(drop))?)
        })
    }

    pub(super) fn write(&self, records: &[(&str, TopicRecord)]) -> Result<(), String> {
        if records.is_empty() {
            return Ok(());
        }

        block_on_until(&self.runtime, self.deadline, "write the inputs", async {
            let producer = Producer::connect(&ClientConfig::with_servers(
                ClientKind::Producer,
                &self.broker,
            )?)
            .await?;
            let mut deliveries = Vec::new();

            for (
                topic,
                TopicRecord {
                    key,
                    value,
                    timestamp,
                    headers,
                },
            ) in records
            {
                let key = key.as_deref();
                let value = value.as_deref();
                let record = ProducerRecord {
                    topic,
                    key,
                    value,
                    timestamp: Some(*timestamp),
                    headers,
                    ..ProducerRecord::default()
                };
                deliveries.push(producer.send(record).await?);
            }

            for delivery in deliveries {
                delivery.wait().await?;
            }

            Ok(())
        })
    }

    pub(super) fn read(&self, topic: &str) -> Result<Partitions, String> {
        block_on_until(
            &self.runtime,
            self.deadline,
            "read a topic",
            self.records(topic, "read_committed"),
        )
    }

    /// Reads each partition of a topic up to its end, with `isolation` as `isolation.level`.
    async fn records(&self, topic: &str, isolation: &str) -> Result<Partitions, Failure> {
        let config =
            ClientConfig::builder(ClientKind::Consumer).property("bootstrap.servers", &self.broker);
        let config = config
            .property("isolation.level", isolation)
            .property("auto.offset.reset", "earliest")
            .property("fetch.max.wait.ms", "10");
        let consumer = Consumer::new(&config.build()?).await?;
        let count = consumer.partitions_for(topic).await?.partitions.len() as i32;
        let partitions: Vec<_> = (0..count)
            .map(|index| TopicPartition::new(topic, index))
            .collect();
        consumer.assign(partitions.clone());

        let mut found = Partitions::new();
        for (partition, end) in consumer.end_offsets(&partitions).await {
            let end = end?.offset;
            while consumer.position(&partition).await? < end {
                for record in consumer.poll(Duration::from_millis(20)).await? {
                    let key = record.key.map(Into::into);
                    let value = record.value.map(Into::into);
                    let raw = TopicRecord {
                        key,
                        value,
                        timestamp: record.timestamp,
                        headers: record.headers,
                    };
                    found
                        .entry(record.partition)
                        .or_default()
                        .push((record.offset, raw));
                }
            }
        }

        Ok(found)
    }

    /// Returns a source partition that its query's group has not fully committed. Offsets are read
    /// before records, so the output of a committed record is already visible and in-flight work is
    /// never missed. `readers` has each query's group and source topics.
    pub(super) fn first_lagging(
        &self,
        readers: &[(String, Vec<String>)],
    ) -> Result<Option<String>, String> {
        block_on_until(
            &self.runtime,
            self.deadline,
            "read the offsets of the queries",
            async {
                let mut committed = Vec::new();
                for (group, _) in readers {
                    committed.push(self.admin.list_group_offsets(group, None, false).await?);
                }

                let all = self.admin.list_topics().await?;
                for ((group, sources), committed) in readers.iter().zip(committed) {
                    let is_internal_input = |name: &&String| {
                        name.starts_with(&format!("{group}-")) && !name.ends_with("-changelog")
                    };
                    for topic in sources.iter().chain(
                        all.iter()
                            .map(|topic| &topic.name)
                            .filter(is_internal_input),
                    ) {
                        for (index, records) in self.records(topic, "read_uncommitted").await? {
                            let committed_offset = committed
                                .get(&TopicPartition::new(topic, index))
                                .and_then(|result| Some(result.as_ref().ok()?.as_ref()?.offset));
                            if records.last().is_some_and(|(last, _)| {
                                committed_offset.is_none_or(|next| next <= *last)
                            }) {
                                return Ok(Some(format!(
                                    "{group} has not processed partition {index} of {topic}"
                                )));
                            }
                        }
                    }
                }

                Ok(None)
            },
        )
    }
}
