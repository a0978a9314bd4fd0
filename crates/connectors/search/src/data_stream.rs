//! Decides whether a record whose id exists in a data stream is a replay or another event.
//!
//! A data stream never replaces a document, so another event is written under its fallback id. That
//! id names one record, also in a recreated topic, so a conflict on it is always a replay.
//!
//! Invariant: a record that may be another event is written. A replay can leave a duplicate, but
//! only one, and no event is lost.
//!
//! A record always tries its configured id first, even if the task has seen its key. A rollover
//! frees that id, and if it stayed free, a replayed record would take it and be stored twice.

use std::collections::{HashMap, HashSet};

use hyper::Method;
use ottla_connect_api::{ConnectError, Result};
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::{Value, json};

use crate::bulk::Outcome;
use crate::cluster::{Cluster, DOCUMENTS_PER_READ, format_server_error, response_error};
use crate::operation::{DocumentKey, Operation};
use crate::settings::{IdStrategy, TIMESTAMP};

/// Well below the limit of a response, because stored documents can be larger than the records.
const BYTES_PER_READ: usize = 8 << 20;

/// Marks the conflicts that are replays as written. Returns the position of each other one, and its
/// operation with the fallback id. After an error, the undecided ones remain conflicts.
pub(crate) async fn find_new_events(
    cluster: &mut Cluster,
    operations: &[Operation],
    outcomes: &mut [Outcome],
) -> Result<Vec<(usize, Operation)>> {
    let mut new_events = Vec::new();
    let mut conflicts = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        let Outcome::Conflict { index, .. } = &outcomes[at] else {
            continue;
        };
        match operation.id_strategy {
            // Keys repeat all the time, even with equal times and fields.
            IdStrategy::Key => new_events.push((at, operation.with_fallback_id())),
            // Offsets repeat in a replay, and in a recreated topic.
            IdStrategy::Position => {
                conflicts.push((at, (index.clone(), operation.address.1.clone())))
            }
            // A time series derives its ids from the contents, and accepts no others.
            IdStrategy::ByServer => {}
        }
    }

    let largest_bytes = operations
        .iter()
        .map(|operation| operation.document.len())
        .fold(1, usize::max);
    let chunk_length = (BYTES_PER_READ / largest_bytes).clamp(1, DOCUMENTS_PER_READ);

    for chunk in conflicts.chunks(chunk_length) {
        let locations = chunk.iter().map(|(_, location)| location).collect();
        let documents = read_documents(cluster, locations).await?;

        for (at, location) in chunk {
            let operation = &operations[*at];
            let own: Value = serde_json::from_slice(&operation.document).unwrap_or_default();
            let is_replay = documents
                .get(location)
                .is_some_and(|stored| stored[TIMESTAMP] == own[TIMESTAMP] && agrees(stored, &own));
            if is_replay {
                outcomes[*at] = Outcome::Written;
            } else {
                new_events.push((*at, operation.with_fallback_id()));
            }
        }
    }
    Ok(new_events)
}

/// Returns whether the fields that both have are equal. A pipeline may have added or removed some.
fn agrees(stored: &Value, own: &Value) -> bool {
    match (stored, own) {
        (Value::Object(stored), Value::Object(own)) => own
            .iter()
            .all(|(name, own)| stored.get(name).is_none_or(|stored| agrees(stored, own))),
        _ => stored == own,
    }
}

/// Reads documents from their backing indexes. Omits those that the user may not read.
async fn read_documents(
    cluster: &mut Cluster,
    locations: HashSet<&DocumentKey>,
) -> Result<HashMap<DocumentKey, Value>> {
    let wanted: Vec<Value> = locations
        .iter()
        .map(|(index, id)| json!({"_index": &**index, "_id": id}))
        .collect();
    let reply = cluster
        .call(Method::POST, "/_mget", Some(&json!({"docs": wanted})))
        .await?;
    if !reply.status.is_success() && reply.status != 403 {
        return Err(response_error(&reply)
            .context("Cannot compare records with the documents that have their ids"));
    }

    let found = reply.json();
    let mut documents = HashMap::new();
    for (at, &location) in locations.iter().enumerate() {
        let source = &found["docs"][at]["_source"];
        let error = &found["docs"][at]["error"];
        if source.is_object() {
            documents.insert(location.clone(), source.clone());
        } else if !error.is_null() && error["type"] != "security_exception" {
            let cause = escaped_excerpt(&format_server_error(error));
            return Err(ConnectError::retriable(format!(
                "Cannot compare a record with its document in {}: {cause}",
                location.0
            )));
        }
    }
    Ok(documents)
}

#[cfg(test)]
mod tests;
