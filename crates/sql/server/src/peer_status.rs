//! Adds the other servers' status of each persistent query to SHOW QUERIES and EXPLAIN.
//!
//! The servers are found among the members of the queries' groups, and asked with the caller's
//! credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use ottla_client_core::host_and_port;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::node::Node;
use crate::session::{LOCAL_PROPERTY, Session};

/// The timeout for finding the other servers, and then for their answers.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The states that one server's status gives to the whole query, the worst last.
const BAD_STATES: [&str; 2] = ["UNRESPONSIVE", "ERROR"];

/// Completes an entity that lists or describes queries with this server's status.
pub(crate) async fn add_to(mut entity: Value, node: &Node, session: &Session) -> Value {
    if session.is_local {
        return entity;
    }

    let (statement, list) = match entity.get("queries") {
        Some(_) => ("SHOW QUERIES;", "queries"),
        None => ("SHOW QUERIES EXTENDED;", "queryDescriptions"),
    };
    let body = json!({ "ksql": statement, "requestProperties": { LOCAL_PROPERTY: true } });
    let mut unknown = Vec::new();
    let peers = timeout(PEER_TIMEOUT, find_peers(node)).await;
    if peers.is_err() {
        unknown.push("the other servers".to_owned());
    }

    let mut asking = JoinSet::new();
    for (address, ids) in peers.unwrap_or_default() {
        let request = Request::post(format!("{}://{address}/ksql", node.scheme))
            .header(CONTENT_TYPE, "application/json");
        let Ok(mut request) = request.body(Bytes::from(body.to_string())) else {
            continue;
        };
        let login = session.caller.login().cloned();
        request
            .headers_mut()
            .extend(login.map(|login| (AUTHORIZATION, login)));

        let sending = timeout(PEER_TIMEOUT, node.peers.send(request));
        asking.spawn(async move { (address, ids, sending.await) });
    }

    for (address, ids, outcome) in asking.join_all().await {
        let theirs = match outcome {
            Ok(Ok(response)) => {
                let answer: Value = serde_json::from_slice(response.body()).unwrap_or_default();
                answer[0][list].as_array().cloned()
            }
            _ => Some(Vec::from_iter(
                ids.iter().map(|id| unresponsive(id, &address)),
            )),
        };
        if theirs.is_none() {
            unknown.push(address);
        }

        let own = match entity.get_mut(list) {
            Some(Value::Array(own)) => &mut own[..],
            _ => std::slice::from_mut(&mut entity["queryDescription"]),
        };
        for theirs in theirs.iter().flatten() {
            if let Some(own) = own.iter_mut().find(|own| own["id"] == theirs["id"]) {
                merge(own, theirs);
            }
        }
    }

    if !unknown.is_empty() {
        let message = format!("The status on {} is not known.", unknown.join(", "));
        entity["warnings"] = json!([{ "message": message }]);
    }
    entity
}

/// Returns the other servers' addresses, each with the ids of the queries that it runs.
async fn find_peers(node: &Node) -> BTreeMap<String, BTreeSet<String>> {
    let view = node.view();
    let groups = Vec::from_iter(
        view.engine
            .queries()
            .map(|query| query.application_id.clone()),
    );
    let described = node.kafka.admin.describe_streams_groups(&groups).await;

    let mut peers = BTreeMap::<_, BTreeSet<_>>::new();
    for query in view.engine.queries() {
        let group = described.get(&query.application_id).into_iter().flatten();
        for member in group.flat_map(|group| &group.members) {
            if let Some((host, port)) = &member.user_endpoint {
                peers
                    .entry(host_and_port(host, port))
                    .or_default()
                    .insert(query.id.clone());
            }
        }
    }

    peers.remove(&node.address);
    peers
}

fn unresponsive(id: &str, address: &str) -> Value {
    let [state, _] = BAD_STATES;
    json!({
        "id": id,
        "state": state,
        "statusCount": { state: 1 },
        "ksqlHostQueryStatus": { address: state },
    })
}

/// Adds another server's status of a query to those fields that `own` has.
fn merge(own: &mut Value, theirs: &Value) {
    for name in [
        "statusCount",
        "recentlyDropped",
        "ksqlHostQueryStatus",
        "queryErrors",
    ] {
        match (own.get_mut(name), &theirs[name]) {
            (Some(Value::Array(own)), Value::Array(theirs)) => own.extend_from_slice(theirs),
            (Some(Value::Object(own)), Value::Object(theirs)) => {
                for (key, value) in theirs {
                    let counts = own.get(key).and_then(Value::as_u64).zip(value.as_u64());
                    let sum = counts.map(|(own, theirs)| own.saturating_add(theirs).into());
                    own.insert(key.clone(), sum.unwrap_or_else(|| value.clone()));
                }
            }
            _ => {}
        }
    }

    let badness = |query: &Value| BAD_STATES.iter().position(|state| query["state"] == *state);
    if badness(theirs) > badness(own) {
        own["state"] = theirs["state"].clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_added_and_the_worst_state_wins() {
        let status = |state: &str, dropped: Value| json!({ "state": state, "statusCount": { state: 1 }, "recentlyDropped": dropped });
        let mut own = status("RUNNING", json!({ "late": 2 }));
        merge(
            &mut own,
            &status("ERROR", json!({ "late": 3, "unreadable": 1 })),
        );
        merge(&mut own, &unresponsive("Q", "host:1"));
        // An older server has no drop counts.
        merge(&mut own, &status("RUNNING", Value::Null));

        let expected = json!({
            "state": "ERROR",
            "statusCount": { "RUNNING": 2, "ERROR": 1, "UNRESPONSIVE": 1 },
            "recentlyDropped": { "late": 5, "unreadable": 1 },
        });
        assert_eq!(own, expected);
    }
}
