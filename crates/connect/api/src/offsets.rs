//! Source offsets: a source connector's positions in the external system.

use std::collections::BTreeMap;

/// A source partition, such as `{"filename":"a.txt"}`, or an offset in it, such as
/// `{"position":42}`. The values are strings, numbers, booleans or null.
pub type JsonMap = serde_json::Map<String, serde_json::Value>;

/// An offset for each source partition. The order of a partition's keys does not matter.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offsets(BTreeMap<String, (JsonMap, JsonMap)>);

impl Offsets {
    pub fn get(&self, partition: &JsonMap) -> Option<&JsonMap> {
        self.0
            .get(&partition_key(partition))
            .map(|(_, offset)| offset)
    }

    pub fn insert(&mut self, partition: JsonMap, offset: JsonMap) {
        self.0
            .insert(partition_key(&partition), (partition, offset));
    }

    pub fn remove(&mut self, partition: &JsonMap) {
        self.0.remove(&partition_key(partition));
    }

    /// Adds later offsets, which replace those of the same partitions.
    pub fn extend(&mut self, later: Offsets) {
        self.0.extend(later.0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns each partition with its offset.
    pub fn iter(&self) -> impl Iterator<Item = (&JsonMap, &JsonMap)> {
        self.0
            .values()
            .map(|(partition, offset)| (partition, offset))
    }
}

fn partition_key(partition: &JsonMap) -> String {
    let mut sorted = partition.clone();
    sorted.sort_keys();
    serde_json::Value::Object(sorted).to_string()
}
