//! Deduplicates and orders map entries like Java's maps. The order is visible in everything that a
//! sink writes from schemaless JSON.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use ottla_java::time::calendar::DAY_MS;
use ottla_wire::common::java::hash::hash_code;

use crate::Value;

pub type Entries = Vec<(Value, Value)>;

/// Returns the initial capacity of Java 17's `new HashMap<>(map)`.
pub fn hash_map_copy_capacity(len: usize) -> usize {
    if len == 0 { 16 } else { len * 4 / 3 + 1 }
}

/// Sorts entries into the iteration order of a Java `HashMap` with the given initial capacity.
pub fn sort_as_hash_map(entries: &mut Entries, capacity: usize) {
    let buckets = capacity
        .max((entries.len() * 4).div_ceil(3))
        .next_power_of_two();
    entries.sort_by_cached_key(|(key, _)| {
        let hash = java_hash_code(key);
        (hash ^ (hash >> 16)) as usize & (buckets - 1)
    });
}

/// Returns Java's `hashCode` for a primitive key. Other key types stay in insertion order.
fn java_hash_code(key: &Value) -> u32 {
    let long = |bits: u64| (bits ^ (bits >> 32)) as u32;
    match *key {
        Value::String(ref text) => hash_code(text) as u32,
        Value::Boolean(true) => 1231,
        Value::Boolean(false) => 1237,
        Value::Int64(number) | Value::Timestamp(number) => long(number as u64),
        Value::Date(days) => long((i64::from(days) * DAY_MS) as u64),
        Value::Time(ms) => ms as u32,
        Value::Float32(number) => number.to_bits(),
        Value::Float64(number) => long(number.to_bits()),
        _ => key.as_i64().unwrap_or(0) as u32,
    }
}

/// Deduplicates keys. A repeated key keeps its first position and its last value.
pub fn dedup_keys(entries: Entries) -> Entries {
    fn identity(key: &Value) -> (std::mem::Discriminant<Value>, Cow<'_, str>) {
        let text = match key {
            Value::String(text) => Cow::Borrowed(text.as_str()),
            _ => Cow::Owned(unique_key_string(key)),
        };
        (std::mem::discriminant(key), text)
    }

    // A small map is compared pairwise, which needs no allocation.
    let is_unique = if entries.len() <= 24 {
        entries
            .iter()
            .enumerate()
            .all(|(index, (key, _))| entries[..index].iter().all(|(other, _)| other != key))
    } else {
        let mut seen = HashSet::with_capacity(entries.len());
        entries.iter().all(|(key, _)| seen.insert(identity(key)))
    };
    if is_unique {
        return entries;
    }

    let mut kept = Entries::new();
    let mut places = HashMap::new();
    for (key, value) in entries {
        let (variant, text) = identity(&key);
        let place = *places
            .entry((variant, text.into_owned()))
            .or_insert(kept.len());
        match kept.get_mut(place) {
            Some(entry) => entry.1 = value,
            None => kept.push((key, value)),
        }
    }

    kept
}

/// Returns a string that uniquely identifies a key. `Debug` would repeat a struct's whole schema.
fn unique_key_string(key: &Value) -> String {
    match key {
        Value::Struct(fields) => fields
            .values()
            .iter()
            .map(unique_key_string)
            .collect::<Vec<_>>()
            .join(","),
        Value::Array(items) => format!(
            "[{}]",
            items
                .iter()
                .map(unique_key_string)
                .collect::<Vec<_>>()
                .join(",")
        ),
        Value::Map(entries) => {
            format!(
                "{{{}}}",
                entries
                    .iter()
                    .flat_map(|(key, value)| [key, value])
                    .map(unique_key_string)
                    .collect::<Vec<_>>()
                    .join(",")
            )
        }
        _ => format!("{key:?}"),
    }
}
