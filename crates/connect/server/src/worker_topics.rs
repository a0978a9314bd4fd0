//! Lists the topics that a distributed worker needs, for a tool that creates them before it starts.

use ottla_client_core::ClientKind;
use ottla_connect_api::{Properties, Result};
use ottla_connect_core::config::{Mode, WorkerConfig};
use ottla_connect_core::storage::InternalTopic;

use crate::java::topics_of_child;
use crate::rest::is_rest_key;

pub struct WorkerTopics {
    pub admin: Properties,
    pub topics: Vec<InternalTopic>,
    /// Warnings about topic settings that have no effect.
    pub warnings: Vec<String>,
}

impl WorkerTopics {
    /// Validates the worker properties, but does not require `group.id`.
    pub fn new(mut properties: Properties) -> Result<WorkerTopics> {
        properties.insert("group.id".to_owned(), "unused".to_owned());
        properties.remove("internal.topics.automatic.creation.enable");
        let has_child = properties
            .get("java.kafka.libs")
            .is_some_and(|libs| !libs.trim().is_empty());
        let worker = WorkerConfig::new(Mode::Distributed, properties, &is_rest_key, false)?;
        let mut topics =
            Vec::from(["offset", "config", "status"].map(|store| worker.internal_topic(store)));
        if has_child {
            topics.extend(topics_of_child(&worker));
        }

        let warnings = worker
            .warnings()
            .iter()
            .filter(|warning| warning.contains(".storage."))
            .cloned()
            .collect();
        Ok(WorkerTopics {
            admin: worker.client_properties(ClientKind::Admin),
            topics,
            warnings,
        })
    }
}
