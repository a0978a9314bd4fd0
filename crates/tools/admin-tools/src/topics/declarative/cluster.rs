//! Reads the current state of topics, and the brokers' defaults for their configs.

use std::collections::BTreeMap;

use anyhow::Context;
use ottla_client_core::admin::{Admin, ConfigResource, ConfigResourceType};
use ottla_log::metadata::config::{self, synonyms};
use ottla_operations::configs::values::{Configs, topic_overrides, values};
use ottla_operations::topics::describe::{TopicDescription, reassignments};
use ottla_wire::protocol::error_code::ErrorCode;
use serde::Serialize;

use crate::topics::report::unreadable_configs;

/// Limits the size of a response, which has about 40 configs for each topic.
const TOPICS_PER_REQUEST: usize = 500;

/// An existing topic. It serializes as an entry of a topics file.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicState {
    pub(super) name: String,
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
    #[serde(rename = "configs")]
    pub(super) overrides: Configs,
    /// All configs, including the inherited ones.
    #[serde(skip)]
    pub(super) effective: Configs,
}

/// Returns whether a config is a replication throttle, which a reassignment sets and removes.
pub(super) fn is_throttle(name: &str) -> bool {
    name.ends_with(".replication.throttled.replicas")
}

/// Returns the state of each named topic that exists.
pub(super) async fn topics(
    admin: &Admin,
    names: &[String],
) -> anyhow::Result<BTreeMap<String, TopicState>> {
    let mut states = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let mut topics = Vec::new();
        for (name, result) in admin.describe_topics(names).await {
            match result {
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
                result => {
                    topics.push(result.with_context(|| format!("cannot describe topic '{name}'"))?)
                }
            }
        }

        // A partition has extra replicas while it is being reassigned.
        let mut reassignments = reassignments(admin, &topics).await?;
        let resources: Vec<ConfigResource> = topics
            .iter()
            .map(|topic| ConfigResource::topic(&topic.name))
            .collect();
        let mut configs = admin.describe_configs(&resources, None, false, false).await;

        for (topic, resource) in topics.into_iter().zip(resources) {
            let entries = configs
                .remove(&resource)
                .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
            let entries = entries.map_err(|error| unreadable_configs(&topic.name, &error))?;

            let topic = TopicDescription::new(topic, None, &mut reassignments);
            let state = TopicState {
                name: topic.topic,
                partitions: topic.partition_count.try_into()?,
                replication_factor: topic.replication_factor.try_into()?,
                overrides: topic_overrides(&entries),
                effective: values(&entries),
            };
            states.insert(resource.name, state);
        }
    }
    Ok(states)
}

/// Returns the default topic configs. Omits values that differ between brokers or that the user may
/// not read. Topic config synonyms cannot be used, because they omit `log.retention.hours`.
pub(super) async fn defaults(admin: &Admin) -> Configs {
    let resource = |id: &i32| ConfigResource::new(ConfigResourceType::Broker, id.to_string());
    let brokers: Vec<ConfigResource> = admin
        .cluster()
        .metadata()
        .brokers
        .keys()
        .map(resource)
        .collect();

    let described = admin.describe_configs(&brokers, None, false, false).await;
    let brokers: Vec<Configs> = described
        .into_values()
        .map(|entries| values(&entries.unwrap_or_default()))
        .collect();

    let agreed = config::topic().iter().filter_map(|definition| {
        let first = inherited_value(brokers.first()?, definition.name)?;
        let is_agreed = brokers
            .iter()
            .all(|broker| inherited_value(broker, definition.name).as_ref() == Some(&first));
        is_agreed.then(|| (definition.name.to_owned(), first))
    });
    agreed.collect()
}

/// Returns the value that a topic config inherits from a broker, in the topic config's unit.
fn inherited_value(broker: &Configs, name: &str) -> Option<String> {
    synonyms::of_topic_config(name)
        .into_iter()
        .find_map(|(synonym, factor)| {
            let value = broker.get(synonym)?;
            if factor == 1 {
                return Some(value.clone());
            }

            let number: i64 = value.parse().ok()?;
            Some(number.saturating_mul(factor).max(-1).to_string())
        })
}
