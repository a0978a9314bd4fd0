//! Creates or validates a compacted internal topic.
//!
//! Source: `KafkaTopicBasedBackingStore`, `TopicAdmin`.

use ottla_client_core::admin::NewTopic;
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{
    Admin, ClientError, ErrorCode, create_synced_topic, service_replicas, sync_topic, topic_config,
};
use ottla_connect_api::{ConnectError, Properties, Result};
use ottla_wire::common::escape::shell_word;
use tracing::{info, warn};

use super::failure::client_failure;

/// Java's default replication factor.
const DEFAULT_REPLICAS: i16 = 3;

#[derive(Clone, Debug)]
pub struct InternalTopic {
    pub name: String,
    /// The key that names the topic, such as `offset.storage.topic`. Messages quote it.
    pub key: &'static str,
    /// -1 is the brokers' default.
    pub partitions: i32,
    /// -1 is the brokers' default. `None` means 3, capped at the number of brokers.
    pub replication_factor: Option<i16>,
    /// Topic configs. `cleanup.policy`, `partitions`, `replication.factor` and `topic` are ignored.
    pub configs: Properties,
    /// `internal.topics.automatic.creation.enable`.
    pub may_be_created: bool,
}

impl InternalTopic {
    /// Creates the topic if missing, and returns whether it did. Rejects a `delete` cleanup policy.
    pub async fn ensure(&self, admin: &Admin) -> Result<bool> {
        match admin.cluster().topic(&self.name, AutoCreate::Never).await {
            Ok(_) => self.adopt(admin).await.map(|()| false),
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => self.create(admin).await,
            Err(error) => Err(client_failure(
                format_args!("cannot look up the topic {}", self.name),
                &error,
            )),
        }
    }

    /// Returns false if another client created the topic first.
    async fn create(&self, admin: &Admin) -> Result<bool> {
        let name = &self.name;
        if !self.may_be_created {
            let command = match self.key {
                "offsets.storage.topic" => format!(
                    "ottla topics create {} --config cleanup.policy=compact",
                    shell_word(name)
                ),
                _ => "connect-internal-topics create --worker-config FILE".to_owned(),
            };
            return Err(ConnectError::config(format!(
                "the topic {name}, which {} names, is missing, and \
                 internal.topics.automatic.creation.enable is false; create it with: {command}",
                self.key
            )));
        }

        let failure = |error: ClientError| {
            client_failure(format_args!("cannot create the topic {name}"), &error)
        };
        let replicas = match self.replication_factor {
            Some(replicas) => replicas,
            None => service_replicas(admin, name, DEFAULT_REPLICAS)
                .await
                .map_err(failure)?,
        };
        let mut configs = self.configs.clone();
        configs.retain(|key, _| {
            !["partitions", "replication.factor", "topic"].contains(&key.as_str())
        });
        configs.insert("cleanup.policy".to_owned(), "compact".to_owned());

        let topic = NewTopic {
            name: name.clone(),
            num_partitions: Some(self.partitions).filter(|count| *count > 0),
            replication_factor: Some(replicas).filter(|count| *count > 0),
            configs,
            ..NewTopic::default()
        };

        let created = if self.is_synced() {
            Some(create_synced_topic(admin, topic).await)
        } else {
            let mut created = admin.create_topics(&[topic], false).await;
            created.remove(name).map(|created| created.map(drop))
        };
        match created {
            Some(Err(error)) if error.is(ErrorCode::TopicAlreadyExists) => {
                self.adopt(admin).await.map(|()| false)
            }
            Some(Err(error)) if error.is(ErrorCode::InvalidReplicationFactor) => {
                let reason = error.to_string();
                let key = self
                    .key
                    .replace("offsets.", "offset.")
                    .replace(".topic", ".replication.factor");
                Err(ConnectError::config(format!(
                    "cannot create the topic {name}: {}; lower or remove {key}",
                    reason.trim_end_matches('.')
                )))
            }
            Some(Err(error)) => Err(failure(error)),
            _ if self.replication_factor.is_none() && replicas < DEFAULT_REPLICAS => {
                info!(
                    "created the topic {name} with the replication factor {replicas}, because the \
                     cluster has no more brokers"
                );
                Ok(true)
            }
            _ => {
                info!("created the topic {name}");
                Ok(true)
            }
        }
    }

    /// Offsets are not synced, because they could then survive while their records are lost.
    fn is_synced(&self) -> bool {
        self.key == "config.storage.topic"
    }

    /// Prepares a topic that already exists.
    async fn adopt(&self, admin: &Admin) -> Result<()> {
        self.check(admin).await?;
        if self.is_synced() {
            sync_topic(admin, &self.name).await;
        }
        Ok(())
    }

    /// Fails unless the topic's cleanup policy is `compact` alone, or this user may not read it.
    async fn check(&self, admin: &Admin) -> Result<()> {
        let name = &self.name;
        let policy = topic_config(admin, name, "cleanup.policy").await;
        match policy.map(|entry| entry.and_then(|entry| entry.value).unwrap_or_default()) {
            Ok(policy) if policy.split(',').all(|policy| policy.trim() == "compact") => Ok(()),
            Ok(policy) => Err(ConnectError::config(format!(
                "the topic {name}, which {} names, has cleanup.policy={policy}, so the brokers \
                 would delete what the workers keep there; name another topic, or change it with: \
                 ottla configs --alter --topic {} --add-config cleanup.policy=compact --yes",
                self.key,
                shell_word(name)
            ))),
            // Java does not require this permission either.
            Err(error)
                if error.is(ErrorCode::TopicAuthorizationFailed)
                    || error.is(ErrorCode::ClusterAuthorizationFailed) =>
            {
                warn!(
                    "cannot check that the topic {name} has cleanup.policy=compact, because this \
                     user lacks DescribeConfigs on it"
                );
                Ok(())
            }
            Err(error) => Err(client_failure(
                format_args!("cannot read the config of the topic {name}"),
                &error,
            )),
        }
    }
}
