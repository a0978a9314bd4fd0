//! Makes an upsert replace a JSON column, which the server would merge with the stored value.
//!
//! If a member was removed, another update sets the column to null, and the upsert is repeated.
//! That happens only once the server has accepted the upsert, so a rejected one changes nothing. A
//! script would be atomic, but it bypasses ingest pipelines, and some servers forbid scripts.

use std::collections::{HashMap, HashSet};

use hyper::Method;
use ottla_connect_api::Result;
use serde_json::{Value, json};

use crate::bulk::Outcome;
use crate::cluster::{Cluster, DOCUMENTS_PER_READ};
use crate::operation::Operation;

/// Returns the update that clears JSON columns, by the position of each upsert that needs one.
pub(crate) async fn find_clearing_updates(
    cluster: &mut Cluster,
    operations: &[Operation],
) -> Result<HashMap<usize, Operation>> {
    let upserts: Vec<_> = operations
        .iter()
        .enumerate()
        .filter(|(_, operation)| !operation.json_columns.is_empty())
        .collect();
    let mut clearing = HashMap::new();
    // The documents of the earlier upserts in `operations`, by address.
    let mut unwritten = HashMap::<_, Vec<Value>>::new();

    for chunk in upserts.chunks(DOCUMENTS_PER_READ) {
        let wanted: Vec<Value> = chunk
            .iter()
            .map(|(_, operation)| {
                json!({
                    "_index": &*operation.address.0,
                    "_id": operation.address.1,
                })
            })
            .collect();
        let found = cluster
            .call(Method::POST, "/_mget", Some(&json!({"docs": wanted})))
            .await?
            .json();

        for (number, &(at, operation)) in chunk.iter().enumerate() {
            let Ok(document) = serde_json::from_slice::<Value>(&operation.document) else {
                continue;
            };

            let stored = &found["docs"][number];
            let earlier = unwritten.entry(&operation.address).or_default();

            // The user may lack the permission to read.
            let is_unknown = stored.is_null() || !stored["error"].is_null();
            let mut cleared = document.clone();
            for column in &operation.json_columns {
                let Some(new) = cleared.pointer_mut(column).filter(|new| new.is_object()) else {
                    continue;
                };
                let mut old = earlier
                    .iter()
                    .chain([&stored["_source"]])
                    .filter_map(|old| old.pointer(column));
                if is_unknown || old.any(|old| has_removed_member(old, new)) {
                    *new = Value::Null;
                }
            }

            if cleared != document {
                clearing.insert(
                    at,
                    Operation {
                        document: cleared.to_string().into_bytes(),
                        ..operation.clone()
                    },
                );
            }
            earlier.push(document);
        }
    }

    Ok(clearing)
}

/// Returns the clearing updates of the accepted upserts, each with the position of its upsert. The
/// accepted operations of the document follow again from there on, to keep their order.
pub(crate) fn repeat_after_clearing(
    mut clearing: HashMap<usize, Operation>,
    operations: &[Operation],
    outcomes: &[Outcome],
) -> Vec<(usize, Operation)> {
    let mut repeated = Vec::new();
    let mut cleared = HashSet::new();
    for (at, operation) in operations.iter().enumerate() {
        if outcomes[at] != Outcome::Written {
            continue;
        }
        if let Some(update) = clearing.remove(&at) {
            cleared.insert(&operation.address);
            repeated.push((at, update));
        }
        if cleared.contains(&operation.address) {
            repeated.push((at, operation.clone()));
        }
    }
    repeated
}

fn has_removed_member(old: &Value, new: &Value) -> bool {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return false;
    };
    old.iter()
        .any(|(name, old)| new.get(name).is_none_or(|new| has_removed_member(old, new)))
}
