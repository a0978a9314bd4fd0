//! What the engine asks of a cluster's topics, and two forms of it that need no cluster.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ottla_sql_language::{SqlError, SqlResult};

/// The topics of a cluster. Calls may block. An error is a whole sentence.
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
    /// `None` leaves it to the brokers.
    pub replicas: Option<i16>,
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    fn info(&self) -> TopicInfo {
        let retention_ms = self.configs.iter().find(|(name, _)| name == "retention.ms").and_then(|(_, value)| value.parse().ok());
        TopicInfo { partitions: self.partitions, replicas: self.replicas.unwrap_or(1), retention_ms }
    }
}

/// Topics that exist only in memory.
#[derive(Default)]
pub struct MemoryTopics(Mutex<BTreeMap<String, TopicInfo>>);

impl MemoryTopics {
    pub fn insert(&self, name: &str, partitions: i32, replicas: i16) {
        lock(&self.0).insert(name.to_owned(), TopicInfo { partitions, replicas, retention_ms: None });
    }

    pub fn all(&self) -> Vec<(String, TopicInfo)> {
        lock(&self.0).iter().map(|(name, info)| (name.clone(), *info)).collect()
    }
}

impl Topics for MemoryTopics {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String> {
        Ok(lock(&self.0).get(topic).copied())
    }

    fn create(&self, topic: &NewTopic) -> Result<(), String> {
        lock(&self.0).insert(topic.name.clone(), topic.info());
        Ok(())
    }

    fn delete(&self, topic: &str) -> Result<(), String> {
        lock(&self.0).remove(topic);
        Ok(())
    }
}

/// Shows the changes that are made to it, and passes none on.
pub struct Sandbox<'a> {
    real: &'a dyn Topics,
    /// `None` for a deleted topic.
    changed: Mutex<BTreeMap<String, Option<TopicInfo>>>,
}

impl<'a> Sandbox<'a> {
    pub fn over(real: &'a dyn Topics) -> Sandbox<'a> {
        Sandbox { real, changed: Mutex::default() }
    }
}

impl Topics for Sandbox<'_> {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String> {
        let changed = lock(&self.changed).get(topic).copied();
        changed.map_or_else(|| self.real.describe(topic), Ok)
    }

    fn create(&self, topic: &NewTopic) -> Result<(), String> {
        lock(&self.changed).insert(topic.name.clone(), Some(topic.info()));
        Ok(())
    }

    fn delete(&self, topic: &str) -> Result<(), String> {
        lock(&self.changed).insert(topic.to_owned(), None);
        Ok(())
    }
}

/// Describes a topic that a query is to read.
pub(crate) fn existing(topics: &dyn Topics, topic: &str) -> SqlResult<TopicInfo> {
    topics.describe(topic).map_err(SqlError::new)?.ok_or_else(|| SqlError::new(format!("Kafka topic does not exist: {topic}")))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
