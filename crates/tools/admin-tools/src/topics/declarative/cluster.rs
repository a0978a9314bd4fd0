//! Reads the current state of topics.

use std::collections::BTreeMap;

use anyhow::Context;
use ottla_client_core::admin::{Admin, ConfigResource};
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
