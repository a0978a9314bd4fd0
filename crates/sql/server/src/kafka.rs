//! The server's Kafka clients, and its implementation of the engine's `Topics`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::admin::{
    self, ConfigResource, IsolationLevel, ListGroupsFilter, OffsetSpec, TopicDescription,
};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{
    Admin, ClientConfig, ClientError, ClientKind, Cluster, ErrorCode, Producer, TopicPartition,
    is_property_of, replication_factor,
};
use ottla_sql::{NewTopic, Properties, TopicInfo, Topics};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;

const CLIENT_ID: &str = "ottla-sql";
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Kafka {
    pub(crate) admin: Admin,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_id: String,
    properties: Arc<Properties>,
    runtime: Handle,
}

/// Builds a client config. Precedence: `fixed`, client-prefixed properties, unprefixed ones.
pub(crate) fn client_config(
    kind: ClientKind,
    properties: &Properties,
    fixed: &[(&str, &str)],
) -> anyhow::Result<ClientConfig> {
    let prefix = match kind {
        ClientKind::Producer => "producer.",
        ClientKind::Consumer => "consumer.",
        _ => "admin.",
    };
    let with = |prefix: &'static str| {
        properties
            .iter()
            .filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    };
    let all: BTreeMap<_, _> = with("")
        .chain(with(prefix))
        .filter(|(key, _)| is_property_of(kind, key))
        .chain(fixed.iter().copied())
        .collect();
    Ok(ClientConfig::builder(kind).file(all).build()?)
}

impl Kafka {
    pub(crate) async fn connect(properties: &Properties) -> anyhow::Result<Kafka> {
        let admin = Admin::new(
            Cluster::connect(
                &client_config(ClientKind::Admin, properties, &[])?.with_call_timeout(CALL_TIMEOUT),
                CLIENT_ID,
            )
            .await?,
        );
        let cluster_id = admin
            .describe_cluster(false)
            .await?
            .cluster_id
            .unwrap_or_default();
        Ok(Kafka {
            admin,
            clock: SystemClock::shared(),
            cluster_id,
            properties: Arc::new(properties.clone()),
            runtime: Handle::current(),
        })
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        self.admin.cluster()
    }

    pub(crate) fn brokers(&self) -> usize {
        self.cluster().metadata().brokers.len()
    }

    /// A producer without topic auto-creation. Records expire after `timeout`, so none lands late.
    pub(crate) fn producer(&self, timeout: Duration) -> anyhow::Result<Producer> {
        let timeout = timeout.as_millis().to_string();
        let timeouts = ["delivery.timeout.ms", "request.timeout.ms", "max.block.ms"]
            .map(|key| (key, timeout.as_str()));
        let fixed = [
            &timeouts[..],
            &[
                ("linger.ms", "0"),
                ("acks", "all"),
                ("enable.idempotence", "true"),
                // Joins and pull queries look for a key where murmur2 puts it.
                ("partitioner", "murmur2_random"),
            ],
        ]
        .concat();

        let config = client_config(ClientKind::Producer, &self.properties, &fixed)?;
        Ok(Producer::start(
            &config,
            self.cluster().clone(),
            AutoCreate::Never,
            Arc::clone(&self.clock),
        )?)
    }

    pub(crate) fn consumer_config(&self) -> anyhow::Result<ClientConfig> {
        let fixed = [
            ("allow.auto.create.topics", "false"),
            ("isolation.level", "read_committed"),
            ("auto.offset.reset", "earliest"),
        ];
        client_config(ClientKind::Consumer, &self.properties, &fixed)
    }

    /// Describes a topic, bypassing the metadata cache.
    pub(crate) async fn describe(
        &self,
        topic: &str,
    ) -> Result<Option<TopicDescription>, ClientError> {
        match self
            .admin
            .describe_topics(&[topic.to_owned()])
            .await
            .remove(topic)
        {
            Some(Err(error)) if error.is(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            described => described.transpose(),
        }
    }

    pub(crate) async fn groups(&self) -> Result<BTreeSet<String>, ClientError> {
        Ok(self
            .admin
            .list_groups(&ListGroupsFilter::default())
            .await?
            .groups
            .into_iter()
            .map(|group| group.group_id)
            .collect())
    }

    /// Returns a Streams group's source topics, without internal ones. Blocks.
    pub(crate) fn group_source_topics(&self, group: &str) -> Result<BTreeSet<String>, ClientError> {
        let groups = [group.to_owned()];
        let described = match self
            .runtime
            .block_on(self.admin.describe_streams_groups(&groups))
            .remove(group)
        {
            Some(Err(error)) if error.is(ErrorCode::GroupIdNotFound) => None,
            described => described.transpose()?,
        };
        let subtopologies = described
            .and_then(|group| group.topology?.subtopologies)
            .unwrap_or_default();
        Ok(subtopologies
            .into_iter()
            .flat_map(|part| part.source_topics)
            // Internal topics are prefixed with the group id.
            .filter(|topic| !topic.starts_with(group))
            .collect())
    }

    /// Creates a topic and waits until it appears in broker metadata.
    pub(crate) async fn create(&self, topic: admin::NewTopic) -> Result<(), ClientError> {
        let name = topic.name.clone();
        self.admin
            .create_topics(&[topic], false)
            .await
            .remove(&name)
            .transpose()?;
        self.await_creation(&name).await;
        Ok(())
    }

    pub(crate) async fn await_creation(&self, topic: &str) {
        self.cluster().forget_topic(topic);
        self.await_existence(topic, true).await;
    }

    pub(crate) async fn delete(&self, topic: &str) -> Result<(), ClientError> {
        match self
            .admin
            .delete_topics(&[topic.to_owned()])
            .await
            .remove(topic)
        {
            Some(Err(error)) if !error.is(ErrorCode::UnknownTopicOrPartition) => return Err(error),
            _ => self.cluster().forget_topic(topic),
        }
        self.await_existence(topic, false).await;
        Ok(())
    }

    /// Waits for a topic's creation or deletion to propagate from the controller to brokers.
    async fn await_existence(&self, topic: &str, exists: bool) {
        for pause in (0..10)
            .map(|attempt| Backoff::new(Duration::from_millis(5), Duration::MAX).exact(attempt))
        {
            if self
                .describe(topic)
                .await
                .is_ok_and(|found| found.is_some() == exists)
            {
                return;
            }
            sleep(pause).await;
        }
    }

    /// Lists offsets, omitting partitions whose request failed.
    pub(crate) async fn offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> BTreeMap<TopicPartition, i64> {
        let specs = partitions
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>();
        let listed = self
            .admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await;
        listed
            .into_iter()
            .filter_map(|(partition, listed)| Some((partition, listed.ok()?.offset)))
            .collect()
    }

    pub(crate) fn topics(&self) -> BlockingTopics {
        BlockingTopics {
            kafka: self.clone(),
            created: Mutex::default(),
            lost_create_race: AtomicBool::new(false),
        }
    }

    /// Returns a topic's partition count, replication factor and retention, or `None` if it is
    /// missing.
    async fn info(&self, topic: &str) -> Result<Option<TopicInfo>, ClientError> {
        let Some(described) = self.describe(topic).await? else {
            return Ok(None);
        };

        let resources = [ConfigResource::topic(topic)];
        let keys = ["retention.ms".to_owned()];

        // Tolerate errors: the user may have Read but not DescribeConfigs on the topic.
        let configs = self
            .admin
            .describe_configs(&resources, Some(&keys), false, false)
            .await
            .into_values()
            .flatten()
            .flatten();

        let retention_ms = configs
            .filter(|entry| entry.name == keys[0])
            .find_map(|entry| entry.value?.parse().ok());
        let replicas = replication_factor(&self.admin, &described).await;
        Ok(Some(TopicInfo {
            partitions: described.partitions.len() as i32,
            replicas: replicas as i16,
            retention_ms,
        }))
    }
}

pub(crate) fn partitions_of(topic: &TopicDescription) -> Vec<TopicPartition> {
    topic
        .partitions
        .iter()
        .map(|partition| TopicPartition::new(topic.name.as_str(), partition.partition))
        .collect()
}

pub(crate) struct BlockingTopics {
    kafka: Kafka,
    created: Mutex<Vec<String>>,
    lost_create_race: AtomicBool,
}

impl BlockingTopics {
    pub(crate) fn created(&self) -> Vec<String> {
        self.created.lock().clone()
    }

    /// Whether a topic creation lost a race: the topic already existed.
    pub(crate) fn lost_create_race(&self) -> bool {
        self.lost_create_race.load(Ordering::Relaxed)
    }
}

impl Topics for BlockingTopics {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String> {
        self.kafka
            .runtime
            .block_on(self.kafka.info(topic))
            .map_err(|error| format!("Failed to describe the Kafka topic {topic}: {error}"))
    }

    fn create(
        &self,
        NewTopic {
            name,
            partitions,
            replicas,
            configs,
        }: &NewTopic,
    ) -> Result<(), String> {
        let topic = admin::NewTopic {
            name: name.clone(),
            num_partitions: Some(*partitions),
            replication_factor: *replicas,
            configs: configs.iter().cloned().collect(),
            ..Default::default()
        };
        self.kafka
            .runtime
            .block_on(self.kafka.create(topic))
            .inspect_err(|error| {
                self.lost_create_race
                    .store(error.is(ErrorCode::TopicAlreadyExists), Ordering::Relaxed)
            })
            .map_err(|error| format!("Failed to create the Kafka topic {name}: {error}"))?;
        self.created.lock().push(name.clone());
        Ok(())
    }

    fn delete(&self, topic: &str) -> Result<(), String> {
        self.kafka
            .runtime
            .block_on(self.kafka.delete(topic))
            .map_err(|error| error.to_string())
    }
}
