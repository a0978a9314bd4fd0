//! The engine's interface for topic administration, with in-memory and dry-run implementations.

use std::collections::BTreeMap;

use ottla_sql_language::{SqlError, SqlResult};
use parking_lot::Mutex;

/// Topic administration. Calls may block, and error strings are complete sentences.
pub trait Topics {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String>;
    fn create(&self, topic: &NewTopic) -> Result<(), String>;
    /// Deletes a topic if it exists.
    fn delete(&self, topic: &str) -> Result<(), String>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    pub partitions: i32,
    pub replicas: i16,
    pub retention_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub partitions: i32,
    /// `None` uses the broker default.
    pub replicas: Option<i16>,
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    fn info(&self) -> TopicInfo {
        let retention_ms = self
            .configs
            .iter()
            .find(|(name, _)| name == "retention.ms")
            .and_then(|(_, value)| value.parse().ok());
        TopicInfo {
            partitions: self.partitions,
            replicas: self.replicas.unwrap_or(1),
            retention_ms,
        }
    }
}

#[derive(Default)]
pub struct MemoryTopics(Mutex<BTreeMap<String, TopicInfo>>);

impl MemoryTopics {
    pub fn insert(&self, name: &str, partitions: i32, replicas: i16) {
        self.0.lock().insert(
            name.to_owned(),
            TopicInfo {
                partitions,
                replicas,
                retention_ms: None,
            },
        );
    }

    pub fn all(&self) -> Vec<(String, TopicInfo)> {
        self.0
            .lock()
            .iter()
            .map(|(name, info)| (name.clone(), *info))
            .collect()
    }
}

impl Topics for MemoryTopics {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String> {
        Ok(self.0.lock().get(topic).copied())
    }

    fn create(&self, topic: &NewTopic) -> Result<(), String> {
        self.0.lock().insert(topic.name.clone(), topic.info());
        Ok(())
    }

    fn delete(&self, topic: &str) -> Result<(), String> {
        self.0.lock().remove(topic);
        Ok(())
    }
}

/// A dry-run overlay that records topic changes without applying them to the cluster.
pub struct DryRunTopics<'a> {
    real: &'a dyn Topics,
    /// `None` for a deleted topic.
    changed: Mutex<BTreeMap<String, Option<TopicInfo>>>,
}

impl<'a> DryRunTopics<'a> {
    pub fn new(real: &'a dyn Topics) -> DryRunTopics<'a> {
        DryRunTopics {
            real,
            changed: Mutex::default(),
        }
    }
}

impl Topics for DryRunTopics<'_> {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String> {
        let changed = self.changed.lock().get(topic).copied();
        changed.map_or_else(|| self.real.describe(topic), Ok)
    }

    fn create(&self, topic: &NewTopic) -> Result<(), String> {
        self.changed
            .lock()
            .insert(topic.name.clone(), Some(topic.info()));
        Ok(())
    }

    fn delete(&self, topic: &str) -> Result<(), String> {
        self.changed.lock().insert(topic.to_owned(), None);
        Ok(())
    }
}

/// Describes a query's input topic, failing if it does not exist.
pub(crate) fn require_topic(topics: &dyn Topics, topic: &str) -> SqlResult<TopicInfo> {
    topics
        .describe(topic)
        .map_err(SqlError::new)?
        .ok_or_else(|| SqlError::new(format!("Kafka topic does not exist: {topic}")))
}
