//! The offset record format: key `["connector",{partition}]`, value `{offset}`.
//!
//! Java and compaction both compare keys byte by byte. So partition fields are written in Java's
//! `HashMap` order, unless the partition is already stored in a different order.
//!
//! Source: `OffsetStorageWriter`, `OffsetUtils`.

use std::collections::BTreeMap;

use ottla_connect_api::{ConnectError, JsonMap, Offsets, Result};
use ottla_connect_core::storage::{Entries, fuzz_map};
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;
use serde_json::{Value, json};

/// Source partitions, or a sink's `{"kafka_topic":T,"kafka_partition":P}`, each with its offset.
/// A sink's offset is `{"kafka_offset":N}`. `None` removes the offset.
pub type OffsetChanges = Vec<(JsonMap, Option<JsonMap>)>;

/// A key and its new value. `None` removes the key.
pub(super) type Change = (Vec<u8>, Option<Vec<u8>>);

/// Parses a key into connector name and source partition. Returns `None` for other formats.
pub(super) fn parse_key(key: &[u8]) -> Option<(String, JsonMap)> {
    serde_json::from_slice(key).ok()
}

fn to_java_map_order(map: &JsonMap) -> Value {
    let mut fields: Vec<(&String, &Value)> = map.iter().collect();
    // Sort first, so that the order within a hash bucket does not depend on the order of `map`.
    fields.sort_by_key(|(name, _)| *name);
    sort_in_java_hash_map_order(&mut fields, |(name, _)| name.as_str());
    Value::Object(
        fields
            .into_iter()
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
    )
}

fn canonical_key(connector: &str, partition: &JsonMap) -> Vec<u8> {
    json!([connector, to_java_map_order(partition)])
        .to_string()
        .into_bytes()
}

#[derive(Default)]
pub(super) struct StoredOffsets {
    /// The source partitions by their canonical keys.
    partitions: BTreeMap<Vec<u8>, Row>,
}

#[derive(Default)]
struct Row {
    partition: JsonMap,
    value: Vec<u8>,
    /// The serialized keys under which this partition is stored.
    keys: Vec<Vec<u8>>,
}

impl StoredOffsets {
    /// Adds a store's entries, overriding entries from stores added earlier.
    pub(super) fn add(&mut self, connector: &str, entries: Entries) {
        for (key, value) in entries {
            let Some((_, partition)) = parse_key(&key).filter(|(name, _)| name == connector) else {
                continue;
            };
            let row = self
                .partitions
                .entry(canonical_key(connector, &partition))
                .or_default();
            row.partition = partition;
            row.value = value;
            if !row.keys.contains(&key) {
                row.keys.push(key);
            }
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &JsonMap> {
        self.partitions.values().map(|row| &row.partition)
    }

    pub(super) fn offsets(&self) -> Result<Offsets> {
        let mut offsets = Offsets::default();
        for Row {
            partition, value, ..
        } in self.partitions.values()
        {
            match serde_json::from_slice(value) {
                Ok(Some(offset)) => offsets.insert(partition.clone(), offset),
                Ok(None) => {}
                Err(_) => {
                    // `ottla restore` replaces an offset with a message if resuming from it would
                    // skip records.
                    let text = serde_json::from_slice::<String>(value)
                        .map(|text| format!(" but says '{text}'"))
                        .unwrap_or_default();
                    let reason = format!(
                        "is not a JSON object{text}; stop the connector, and change or reset its \
                         offsets"
                    );
                    return Err(ConnectError::failed(format!(
                        "the stored offset of {} {reason}",
                        json!(partition)
                    )));
                }
            }
        }

        Ok(offsets)
    }

    /// Appends the records that set or delete a partition's offset.
    pub(super) fn change(
        &self,
        connector: &str,
        partition: &JsonMap,
        offset: Option<&JsonMap>,
        changes: &mut Vec<Change>,
    ) {
        let key = canonical_key(connector, partition);
        let value = offset.map(|offset| to_java_map_order(offset).to_string().into_bytes());
        match self.partitions.get(&key) {
            Some(row) => changes.extend(row.keys.iter().map(|key| (key.clone(), value.clone()))),
            None => changes.push((key, value)),
        }
    }
}

/// Fuzzes the offsets file parser.
pub fn fuzz(bytes: &[u8]) {
    let mut stored = StoredOffsets::default();
    stored.add("c", fuzz_map(bytes).unwrap_or_default());
    drop(stored.offsets());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(text: &str) -> JsonMap {
        serde_json::from_str(text).expect("an object")
    }

    fn keys(stored: &StoredOffsets, partition: &str) -> Vec<String> {
        let mut changes = Vec::new();
        stored.change("c", &map(partition), None, &mut changes);
        changes
            .into_iter()
            .map(|(key, _)| String::from_utf8(key).expect("text"))
            .collect()
    }

    #[test]
    fn a_key_has_the_order_of_javas_hash_map() {
        let written = keys(
            &StoredOffsets::default(),
            r#"{"topic":"t","partition":0,"cluster":"A"}"#,
        );
        assert_eq!(
            written,
            [r#"["c",{"cluster":"A","partition":0,"topic":"t"}]"#]
        );
        assert_eq!(
            keys(&StoredOffsets::default(), r#"{"table":"t","protocol":"1"}"#),
            [r#"["c",{"protocol":"1","table":"t"}]"#]
        );
        assert_eq!(
            keys(&StoredOffsets::default(), r#"{"a":1,"p":2}"#),
            [r#"["c",{"p":2,"a":1}]"#]
        );
    }

    #[test]
    fn a_stored_key_in_another_order_is_read_and_replaced() {
        let mut stored = StoredOffsets::default();
        let key = r#"["c",{"a":1,"p":2}]"#;
        stored.add(
            "c",
            [
                (key.into(), r#"{"n":7}"#.into()),
                (r#"["d",{"a":1}]"#.into(), "x".into()),
                ("junk".into(), "x".into()),
            ]
            .into(),
        );
        assert_eq!(
            stored
                .offsets()
                .expect("offsets")
                .iter()
                .collect::<Vec<_>>(),
            [(&map(r#"{"p":2,"a":1}"#), &map(r#"{"n":7}"#))]
        );
        assert_eq!(keys(&stored, r#"{"p":2,"a":1}"#), [key]);
    }

    #[test]
    fn a_corrupt_offset_is_not_treated_as_missing() {
        let mut stored = StoredOffsets::default();
        stored.add("c", [(r#"["c",{"a":1}]"#.into(), "{".into())].into());
        assert!(stored.offsets().is_err());
    }
}
