//! Sends operations to `_bulk` until each has an outcome.

use std::collections::HashSet;
use std::sync::Arc;

use hyper::Method;
use ottla_connect_api::{ConnectError, ErrorKind, Result};
use ottla_connector_kit::client::is_transient;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::Value;

use crate::cluster::{Cluster, format_server_error, response_error};
use crate::operation::{Action, Operation};

const PATH: &str = "/_bulk?filter_path=items.*.status,items.*.error";

/// An item's status 400 is caused by its document, except for these errors of a whole index. They
/// fail the task, so that they do not send every record to the dead letter queue.
const INDEX_ERRORS: [&str; 2] = ["index_closed_exception", "invalid_index_name_exception"];
/// Fragments of the reasons of such errors that have no type of their own.
const INDEX_REASONS: [&str; 4] = [
    "no write index",
    "an op_type of",
    "pipeline with id",
    "shards open",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The operation was not sent, or its result is unknown.
    Pending,
    Written,
    Malformed(String),
    /// The document exists, or has a higher version.
    Conflict {
        version: Option<i64>,
        /// The index that has the document. In a data stream, that is a backing index.
        index: Arc<str>,
    },
}

/// Fills in each operation's outcome. Those that are known remain valid after an error.
pub(crate) async fn write(
    cluster: &mut Cluster,
    operations: &[Operation],
    outcomes: &mut [Outcome],
) -> Result<()> {
    // The indexes of the pending operations, and the maximum number per request.
    let mut pending: Vec<usize> = (0..operations.len()).collect();
    let mut limit = operations.len();
    let mut retries = cluster.retries;
    while !pending.is_empty() {
        let sent = &pending[..limit.min(pending.len())];
        let mut body = Vec::new();
        sent.iter()
            .for_each(|place| operations[*place].write(&mut body));

        let reply = cluster
            .send(Method::POST, PATH, "application/x-ndjson", body)
            .await?;
        if reply.status == 413 {
            limit = sent.len().div_ceil(2);
            if sent.len() == 1 {
                outcomes[pending.remove(0)] = Outcome::Malformed(
                    reply.describe("the document exceeds the maximum request size"),
                );
            }
            continue;
        }

        if !reply.status.is_success() {
            return Err(response_error(&reply));
        }

        let json = reply.json();
        let Some(items) = json["items"]
            .as_array()
            .filter(|items| items.len() == sent.len())
        else {
            return Err(ConnectError::failed(reply.describe(
                "the body does not have a result for each document; check connection.url",
            )));
        };

        let mut to_retry = Vec::new();
        let mut failed_documents = HashSet::new();
        let mut failure = None;
        for (&place, item) in sent.iter().zip(items) {
            let operation = &operations[place];
            let (_, id) = &operation.address;
            match outcome(operation, item) {
                Err(error) => {
                    // A fatal error takes precedence.
                    failure = failure
                        .filter(|earlier: &ConnectError| earlier.kind() != ErrorKind::Retriable)
                        .or(Some(error));
                    failed_documents.insert(&operation.address);
                    to_retry.push(place);
                }
                // Also retry later writes to the same document, to preserve their order.
                Ok(_) if !id.is_empty() && failed_documents.contains(&operation.address) => {
                    to_retry.push(place)
                }
                Ok(outcome) => outcomes[place] = outcome,
            }
        }

        if let Some(error) = failure {
            // Partial progress means that the cluster is only slow, not failing.
            if to_retry.len() < sent.len() {
                retries = cluster.retries;
            }
            retries.after(error, None, &cluster.context).await?;
        }

        to_retry.extend_from_slice(&pending[sent.len()..]);
        pending = to_retry;
    }

    Ok(())
}

/// Interprets one item of a bulk response. Its only member is named after the action.
fn outcome(operation: &Operation, item: &Value) -> Result<Outcome> {
    let result = item
        .as_object()
        .and_then(|item| item.values().next())
        .unwrap_or(&Value::Null);
    let status = result["status"]
        .as_u64()
        .and_then(|status| u16::try_from(status).ok())
        .unwrap_or(0);
    let error = &result["error"];

    if error.is_null()
        && (matches!(status, 200 | 201) || (status == 404 && operation.action == Action::Delete))
    {
        return Ok(Outcome::Written);
    }

    let kind = error["type"].as_str().unwrap_or_default();
    let reason = error["reason"].as_str().unwrap_or_default();
    let message = format!(
        "the index {} refused a document with {status}: {}",
        operation.address.0,
        escaped_excerpt(&format_server_error(error))
    );
    let is_index_error = match kind {
        "illegal_argument_exception" | "validation_exception" => {
            INDEX_REASONS.iter().any(|part| reason.contains(part))
        }
        _ => INDEX_ERRORS.contains(&kind),
    };

    match status {
        409 if operation.action == Action::Update => Err(ConnectError::retriable(message)),
        409 if kind == "version_conflict_engine_exception" => {
            // Search from the end, because the reason starts with the arbitrary document id.
            let version = reason
                .rsplit_once("current version [")
                .and_then(|(_, rest)| rest.split_once(']')?.0.parse().ok());
            let index = error["index"]
                .as_str()
                .map_or_else(|| operation.address.0.clone(), Arc::from);
            Ok(Outcome::Conflict { version, index })
        }
        400 if !is_index_error => Ok(Outcome::Malformed(message)),
        // An ingest pipeline's `fail` processor gives status 500.
        _ if kind == "fail_processor_exception" => Ok(Outcome::Malformed(message)),
        _ if is_transient(status) => Err(ConnectError::retriable(message)),
        _ => Err(ConnectError::failed(message)),
    }
}
