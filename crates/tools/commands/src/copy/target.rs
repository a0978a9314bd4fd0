//! Creates the target topic of a copy, and changes its configs for the duration of the copy.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_client_core::admin::{ConfigResource, ConfigResourceType, CreatedTopic, NewTopic};
use ottla_client_core::{ApiError, ClientError};
use ottla_operations::configs::changes::set_or_delete;
use ottla_operations::configs::values::Configs;
use ottla_record_tools::relay::{Description, JournalMeta, RetryBackoff, Topic, TopicSink};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::{DescribeConfigsRequest, InitProducerIdRequest};

use super::configs;
use super::sides::ClusterConnection;

/// A target topic that the cluster has validated but not created yet.
pub(super) struct PlannedTopic {
    pub(super) topic: NewTopic,
    /// The source configs that are not copied, each with the reason.
    pub(super) left_out: Configs,
    /// The effective config values that the topic will have.
    pub(super) values: Configs,
}

async fn request(
    side: &ClusterConnection,
    topic: &NewTopic,
    only_validates: bool,
) -> Result<CreatedTopic, ClientError> {
    let results = side
        .admin
        .create_topics(std::slice::from_ref(topic), only_validates)
        .await;
    results
        .into_values()
        .next()
        .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
}

impl PlannedTopic {
    /// Plans the topic without creating it. Validate-only requests reveal the cluster's defaults,
    /// and the configs that the topic would have.
    pub(super) async fn new(
        side: &ClusterConnection,
        name: &str,
        source: &Description,
        given: &Configs,
        replicas: Option<i16>,
    ) -> anyhow::Result<PlannedTopic> {
        let refused = || format!("cannot create topic '{name}'");
        let values = |created: CreatedTopic| {
            let unknown = Failure::new(format!(
                "the cluster did not return the configs that topic '{name}' would have"
            ));
            let unknown = unknown
                .advise("this requires Kafka 2.4, and permission to describe the topic's configs");
            created
                .configs
                .as_deref()
                .map(ottla_operations::configs::values::values)
                .filter(|values| !values.is_empty())
                .ok_or(unknown)
        };

        let num_partitions = Some(source.partitions.len().try_into()?);
        let mut topic = NewTopic {
            name: name.to_owned(),
            num_partitions,
            replication_factor: replicas,
            ..NewTopic::default()
        };

        let with_defaults = match request(side, &topic, true).await {
            // The cluster's default replication factor exceeds its number of brokers.
            Err(error) if replicas.is_none() && error.is(ErrorCode::InvalidReplicationFactor) => {
                request(
                    side,
                    &NewTopic {
                        replication_factor: Some(1),
                        ..topic.clone()
                    },
                    true,
                )
                .await
            }
            with_defaults => with_defaults,
        };

        let with_defaults = with_defaults.with_context(refused)?;
        let brokers = side
            .admin
            .cluster()
            .metadata()
            .brokers
            .len()
            .try_into()
            .unwrap_or(i16::MAX);

        let replicas = replicas.unwrap_or_else(|| {
            source
                .replication_factor
                .min(brokers)
                .max(with_defaults.replication_factor.unwrap_or(1))
        });
        let (set, left_out) =
            configs::new_topic_configs(source, given, &values(with_defaults)?, replicas);
        topic.configs = set;
        topic.replication_factor = Some(replicas);

        let values = values(request(side, &topic, true).await.with_context(refused)?)?;
        Ok(PlannedTopic {
            topic,
            left_out,
            values,
        })
    }

    pub(super) async fn create(&self, side: &ClusterConnection) -> anyhow::Result<Topic> {
        let name = self.topic.name.clone();
        let id = match request(side, &self.topic, false).await {
            Err(error) if error.is(ErrorCode::TopicAlreadyExists) => {
                return Err(Failure::new(format!(
                    "topic '{name}' was created after the copy was planned"
                ))
                .advise("run the command again to make a new plan")
                .into());
            }
            created => {
                created
                    .with_context(|| format!("cannot create topic '{name}'"))?
                    .topic_id
            }
        };

        Ok(Topic {
            admin: side.admin.clone(),
            name,
            id,
            partitions: self.topic.num_partitions.unwrap_or(0),
        })
    }
}

/// Returns the initial journal state, with a new producer id. This is the first request that a
/// profile's guard checks, and the first that needs write permission.
pub(super) async fn init_journal_meta(side: &ClusterConnection) -> anyhow::Result<JournalMeta> {
    let cluster = side.admin.cluster();
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let mut attempts = cluster.attempts("initProducerId");

    loop {
        let answer = cluster.send_to_any(&request).await;
        match answer.and_then(|answer| ApiError::check(answer.error_code, None).map(|()| answer)) {
            Ok(answer) => {
                return Ok(JournalMeta {
                    producer_id: answer.producer_id,
                    producer_epoch: answer.producer_epoch,
                    ..JournalMeta::default()
                });
            }
            Err(error) => attempts.pause(error).await?,
        }
    }
}

/// Sets a topic's configs, and deletes those whose value is `None`.
async fn alter(
    topic: &Topic,
    values: impl Iterator<Item = (String, Option<String>)>,
) -> anyhow::Result<()> {
    let changes = BTreeMap::from([(
        ConfigResource::topic(&topic.name),
        values
            .map(|(name, value)| set_or_delete(&name, value.as_deref()))
            .collect(),
    )]);
    let mut results = topic
        .admin
        .incremental_alter_configs(&changes, false)
        .await
        .into_values();
    results
        .try_for_each(|result| result)
        .with_context(|| format!("cannot change the configs of topic '{}'", topic.name))
}

/// Applies temporary config overrides, and waits until every leader has them. `own` holds the
/// topic's existing overrides, for [`restore_configs`].
pub(super) async fn override_configs(
    sink: &mut TopicSink,
    temporary: &Configs,
    own: &Configs,
) -> anyhow::Result<()> {
    // Journal the original values first. An entry from an earlier run is kept.
    let mut notes = sink.journal.notes().clone();
    for name in temporary.keys() {
        notes
            .changed_configs
            .entry(name.clone())
            .or_insert_with(|| own.get(name).cloned());
    }

    sink.journal.write_meta(notes)?;
    alter(
        &sink.topic,
        temporary
            .iter()
            .map(|(name, value)| (name.clone(), Some(value.clone()))),
    )
    .await?;

    let mut backoff = RetryBackoff::new(&sink.topic);
    while let Err(error) = check_leaders(&sink.topic, temporary).await {
        backoff.pause(error).await?;
    }

    Ok(())
}

/// Fails with a retriable error unless every partition leader has the `wanted` configs.
async fn check_leaders(topic: &Topic, wanted: &Configs) -> anyhow::Result<()> {
    topic.refresh().await?;
    let leaders: Vec<(i32, i32)> = (0..topic.partitions)
        .map(|partition| topic.leader(partition))
        .collect::<anyhow::Result<_>>()?;
    let leaders: BTreeSet<i32> = leaders.into_iter().map(|(leader, _)| leader).collect();
    let resource = DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic as i8,
        resource_name: topic.name.clone(),
        configuration_keys: Some(wanted.keys().cloned().collect()),
        ..Default::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };

    for leader in leaders {
        let found = topic
            .admin
            .cluster()
            .send_to(leader, &request)
            .await?
            .results
            .into_iter()
            .flat_map(|result| result.configs);

        if found
            .filter(|config| {
                config.value.is_some() && config.value.as_ref() == wanted.get(&config.name)
            })
            .count()
            < wanted.len()
        {
            let text = format!(
                "broker {leader} does not have the new configs of topic '{}'",
                topic.name
            );
            return Err(
                ClientError::from(ApiError::new(ErrorCode::RequestTimedOut, Some(text))).into(),
            );
        }
    }

    Ok(())
}

/// Restores the configs that this or an earlier run changed temporarily.
pub(super) async fn restore_configs(sink: &mut TopicSink) -> anyhow::Result<()> {
    let mut notes = sink.journal.notes().clone();
    if notes.changed_configs.is_empty() {
        return Ok(());
    }
    alter(
        &sink.topic,
        std::mem::take(&mut notes.changed_configs).into_iter(),
    )
    .await?;
    sink.journal.write_meta(notes)
}
