//! Decides whether a record whose id exists in a data stream is a replay or another event.
//!
//! A data stream never replaces a document, so another event is written under its fallback id. That
//! id names one record, also in a recreated topic, so a conflict on it is always a replay.
//!
//! A record always tries its configured id first, even if the task has seen its key. A rollover
//! frees that id, and if it stayed free, a replayed record would take it and be stored twice.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use hyper::Method;
use ottla_connect_api::internal::Discrepancy;
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_kit::client::excerpt;
use ottla_connector_kit::url::escape;
use serde_json::{Value, json};

use crate::bulk::Outcome;
use crate::cluster::{Cluster, DOCUMENTS_PER_READ, format_server_error, response_error};
use crate::operation::{DocumentKey, Operation};
use crate::settings::{IdStrategy, TIMESTAMP};

const KEYS_PER_GENERATION: usize = 10_000;
/// Well below the limit of a response, because stored documents can be larger than the records.
const BYTES_PER_READ: usize = 8 << 20;

/// For recent keys, the fallback id of the record that is stored under the key. This saves reads,
/// and tells events with equal contents apart.
#[derive(Default)]
pub(crate) struct KeyOwners {
    newer: HashMap<DocumentKey, String>,
    older: HashMap<DocumentKey, String>,
}

impl KeyOwners {
    fn get(&self, address: &DocumentKey) -> Option<&String> {
        self.newer.get(address).or_else(|| self.older.get(address))
    }

    fn insert(&mut self, operation: &Operation) {
        if operation.id_strategy == IdStrategy::Key {
            self.newer
                .insert(operation.address.clone(), operation.fallback_id());
        }
    }

    fn evict_oldest(&mut self) {
        if self.newer.len() >= KEYS_PER_GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

/// Marks the conflicts that are replays as written, and returns the positions of the others. After
/// an error, the undecided ones remain conflicts.
pub(crate) async fn find_new_events(
    cluster: &mut Cluster,
    owners: &mut KeyOwners,
    operations: &[Operation],
    outcomes: &mut [Outcome],
) -> Result<Vec<usize>> {
    owners.evict_oldest();
    let mut conflicts = Vec::new();
    for (at, (operation, outcome)) in operations.iter().zip(&*outcomes).enumerate() {
        match outcome {
            Outcome::Written => owners.insert(operation),
            Outcome::Conflict { index, .. } => {
                conflicts.push((at, (index.clone(), operation.address.1.clone())))
            }
            Outcome::Pending | Outcome::Malformed(_) => {}
        }
    }

    let largest_bytes = operations
        .iter()
        .map(|it| it.document.len())
        .fold(1, usize::max);
    let chunk_length = (BYTES_PER_READ / largest_bytes).clamp(1, DOCUMENTS_PER_READ);

    let mut new_events = Vec::new();
    let mut verbatim_indexes = HashMap::new();
    for chunk in conflicts.chunks(chunk_length) {
        let unknown = chunk.iter().filter(|(at, (_, id))| {
            !id.is_empty() && owners.get(&operations[*at].address).is_none()
        });
        let documents =
            read_documents(cluster, unknown.map(|(_, location)| location).collect()).await?;

        for (at, location) in chunk {
            let operation = &operations[*at];
            let is_new = match owners.get(&operation.address) {
                Some(owner) => *owner != operation.fallback_id(),
                None => {
                    is_new_event(
                        cluster,
                        operation,
                        &location.0,
                        documents.get(location),
                        &mut verbatim_indexes,
                    )
                    .await?
                }
            };

            if is_new {
                new_events.push(*at);
            } else {
                owners.insert(operation);
                outcomes[*at] = Outcome::Written;
            }
        }
    }
    Ok(new_events)
}

/// Compares a record with the document that has its id. An unproven replay goes into the ledger.
async fn is_new_event(
    cluster: &mut Cluster,
    operation: &Operation,
    index: &Arc<str>,
    stored: Option<&Value>,
    verbatim_indexes: &mut HashMap<Arc<str>, bool>,
) -> Result<bool> {
    let own: Value = serde_json::from_slice(&operation.document).unwrap_or_default();
    let is_new = match (operation.id_strategy, stored) {
        // Keys repeat all the time, so only a matching document suggests a replay.
        (IdStrategy::Key, _) => !stored.is_some_and(|stored| includes(stored, &own)),
        // Offsets repeat only in a recreated topic, so a new event needs a difference that no
        // ingest pipeline explains.
        (_, None) => false,
        (_, Some(stored)) if *stored == own => return Ok(false),
        (_, Some(stored)) => {
            if !verbatim_indexes.contains_key(index) {
                verbatim_indexes.insert(index.clone(), has_no_pipeline(cluster, index).await?);
            }
            // The date processor writes strings, so a stored number is the one that was sent.
            let times = stored[TIMESTAMP].as_i64().zip(own[TIMESTAMP].as_i64());
            verbatim_indexes[index] || times.is_some_and(|(stored, own)| stored != own)
        }
    };

    if !is_new {
        let problem =
            "a record was skipped as a replay, because the data stream has a document with its id";
        let suggested_fix = match operation.id_strategy {
            IdStrategy::Key => {
                "after a crash, clear this entry; if events can have the same key, time and \
                 fields, set key.ignore=true"
            }
            IdStrategy::Position => {
                "after a crash, clear this entry; if the topic was recreated, use another data \
                 stream"
            }
            IdStrategy::ByServer => {
                "after a crash, clear this entry; in a time series, give each event its own time \
                 or dimensions"
            }
        };
        cluster.context.record(
            &Discrepancy::new(
                "assumed-replay",
                &operation.address.0,
                problem,
                suggested_fix,
            ),
            &operation.origin,
        );
    }
    Ok(is_new)
}

/// Returns whether `stored` has all fields of `own`. An ingest pipeline may have added others.
fn includes(stored: &Value, own: &Value) -> bool {
    match (stored, own) {
        (Value::Object(stored), Value::Object(own)) => own
            .iter()
            .all(|(name, own)| stored.get(name).is_some_and(|it| includes(it, own))),
        _ => stored == own,
    }
}

/// Reads documents from their backing indexes. Omits those that the user may not read.
async fn read_documents(
    cluster: &mut Cluster,
    locations: HashSet<&DocumentKey>,
) -> Result<HashMap<DocumentKey, Value>> {
    let mut documents = HashMap::new();
    if locations.is_empty() {
        return Ok(documents);
    }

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
    for (at, &location) in locations.iter().enumerate() {
        let (source, error) = (&found["docs"][at]["_source"], &found["docs"][at]["error"]);
        if source.is_object() {
            documents.insert(location.clone(), source.clone());
        } else if !error.is_null() && error["type"] != "security_exception" {
            let cause = excerpt(&format_server_error(error));
            return Err(ConnectError::retriable(format!(
                "Cannot compare a record with its document in {}: {cause}",
                location.0
            )));
        }
    }
    Ok(documents)
}

/// Returns false if the index has an ingest pipeline, or if the user may not read its settings.
async fn has_no_pipeline(cluster: &mut Cluster, index: &str) -> Result<bool> {
    let found = cluster
        .call(Method::GET, &format!("/{}/_settings", escape(index)), None)
        .await?
        .json();
    let settings = &found[index]["settings"]["index"];
    let is_unset = |name: &str| settings[name].is_null() || settings[name] == "_none";
    Ok(settings.is_object() && is_unset("default_pipeline") && is_unset("final_pipeline"))
}

#[cfg(test)]
mod tests;
