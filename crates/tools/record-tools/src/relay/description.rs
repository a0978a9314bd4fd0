//! The topic metadata that `ottla copy` transfers. An archive file stores it as JSON.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The offsets of each group, by partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<i32, GroupOffset>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub offset: i64,
    pub metadata: String,
}

/// The offset range to copy from one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRange {
    pub start: i64,
    pub end: i64,
    /// The size of these records, if it is known.
    #[serde(skip)]
    pub bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Description {
    pub topic: String,
    /// Empty if the brokers do not support topic ids.
    pub topic_id: String,
    pub cluster_id: String,
    pub replication_factor: i16,
    pub partitions: Vec<PartitionRange>,
    /// The configs that are set on the topic.
    pub configs: BTreeMap<String, String>,
    /// The cluster-level defaults that affect which records the topic accepts and retains.
    pub inherited_configs: BTreeMap<String, String>,
    pub groups: GroupOffsets,
    /// The sorted offset ranges, by partition, that were deleted before they could be archived.
    #[serde(skip)]
    pub gaps: BTreeMap<i32, Vec<Range<i64>>>,
    /// The first record's timestamp, if known.
    #[serde(skip)]
    pub oldest_ms: Option<i64>,
    /// The maximum record timestamp, if known.
    #[serde(skip)]
    pub newest_ms: Option<i64>,
}

impl Description {
    /// Returns a unique, file-name-safe id of the topic. A recreated topic gets a new one, unless
    /// the brokers do not support topic ids.
    pub fn key(&self) -> String {
        let is_plain = self
            .topic_id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if is_plain && self.topic_id.len() == 22 {
            return self.topic_id.clone();
        }
        format!(
            "{:08x}{:08x}",
            crc32c::crc32c(self.cluster_id.as_bytes()),
            crc32c::crc32c(self.topic.as_bytes())
        )
    }

    /// Returns a config's effective value, whether set on the topic or inherited.
    pub fn config(&self, name: &str) -> Option<&str> {
        self.configs
            .get(name)
            .or_else(|| self.inherited_configs.get(name))
            .map(String::as_str)
    }
}
