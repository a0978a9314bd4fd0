//! Routes pull queries on tables: reads local partitions, and forwards to the owners of the others.
//!
//! Invariant: an unreadable partition fails the query; results are never partial.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::Request;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use ottla_client_core::producer::partition_for_key;
use ottla_service::caller::{AclOperation, Caller};
use ottla_service::shares;
use ottla_streams_core::RunningStreams;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::api_error::{
    ApiError, BAD_REQUEST, NOT_READY, Result, SERVER_ERROR, TOO_MANY_REQUESTS, blocking,
    unavailable,
};
use crate::config::PULL_LIMIT;
use crate::forwarded::{PeerResponse, RemoteRows};
use crate::look_up::{FIRST_BATCH_ROWS, LookUp, to_api_error};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::permissions;
use crate::plans::PullPlan;
use crate::query_response::{DELIMITED, Event, QueryResponse};
use crate::session::Arguments;

/// The request property with the partitions of a forwarded query, which is not forwarded again.
const PARTITIONS_PROPERTY: &str = "request.ksql.query.pull.partitions";
/// The request property with the application id, in case another service has reused the address.
const APPLICATION_PROPERTY: &str = "request.ksql.query.pull.application";

/// How often a waiting query looks for new owners, or asks them again.
const OWNER_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct ForwardedPart {
    partitions: Vec<i32>,
    application: Option<String>,
}

impl ForwardedPart {
    pub(crate) fn from_arguments(arguments: &Arguments) -> Result<Option<ForwardedPart>> {
        let property = |name| arguments.request_properties.as_ref()?.get(name);
        let Some(list) = property(PARTITIONS_PROPERTY) else {
            return Ok(None);
        };
        let numbers = list
            .as_str()
            .and_then(|list| list.split(',').map(|number| number.parse().ok()).collect());
        let partitions = numbers.ok_or_else(|| {
            ApiError::new(
                BAD_REQUEST,
                format!("{PARTITIONS_PROPERTY} must be a comma-separated list of numbers."),
            )
        })?;
        Ok(Some(ForwardedPart {
            partitions,
            application: property(APPLICATION_PROPERTY)
                .and_then(|value| value.as_str())
                .map(str::to_owned),
        }))
    }
}

/// A globally unique name for the query that materializes the table.
fn application(node: &Node, pull: &PullPlan) -> String {
    format!(
        "{}/{}",
        node.kafka.cluster_id, pull.query.query.application_id
    )
}

fn acquire_permit(node: &Node, caller: &Caller) -> Result<shares::Share> {
    let busy = || {
        ApiError::new(
            TOO_MANY_REQUESTS,
            format!(
                "Host is at concurrency limit for pull queries. Try again, or raise {PULL_LIMIT}."
            ),
        )
    };
    node.slow_pulls.take(&caller.holder(), 1).ok_or_else(busy)
}

/// Runs a pull query. Forwarded requests carry the caller's credentials.
///
/// With `forwarded`, it reads only the partitions named there, and forwards nothing.
pub(crate) async fn run(
    node: &Node,
    pull: &Arc<PullPlan>,
    forwarded: Option<ForwardedPart>,
    caller: &Caller,
) -> Result<QueryResponse> {
    let number = node.counts.pull_queries.fetch_add(1, Ordering::Relaxed);
    let start = Instant::now();
    let mut has_moved = false;
    loop {
        let outcome = try_run(node, pull, forwarded.clone(), caller, number).await;
        let has_time = start.elapsed() < node.config.forward_timeout;
        match outcome {
            Ok(Some(response)) => return Ok(response),
            Ok(None) if has_time => has_moved = true,
            Ok(None) => return Err(unavailable("its partitions are moving to other servers")),
            // The new owners first have to restore the table.
            Err(error) if error.code == NOT_READY && has_moved && has_time => {
                sleep(OWNER_POLL_INTERVAL).await
            }
            Err(error) => return Err(error),
        }
    }
}

/// Returns `None` if a server lost its partitions while the query waited for it. No row has been
/// sent by then.
async fn try_run(
    node: &Node,
    pull: &Arc<PullPlan>,
    forwarded: Option<ForwardedPart>,
    caller: &Caller,
    number: u64,
) -> Result<Option<QueryResponse>> {
    let query = &pull.query;
    permissions::authorize_topic(caller, AclOperation::Read, query.topic())?;

    let streams = node.persistent.streams(&query.query).ok_or_else(|| {
        let error = node
            .persistent
            .seen(&query.query.id)
            .errors
            .pop_back()
            .map(|(_, error)| format!(": {error}"));
        unavailable(format_args!(
            "the query {} does not run{}",
            query.query.id,
            error.unwrap_or_default()
        ))
    })?;

    let is_for_server = forwarded
        .as_ref()
        .is_some_and(|forwarded| forwarded.application.is_some());

    let mut remote = BTreeMap::<String, Vec<i32>>::new();
    let local = match forwarded {
        Some(forwarded)
            if forwarded
                .application
                .as_ref()
                .is_some_and(|wanted| *wanted != application(node, pull)) =>
        {
            return Err(unavailable(
                "the table is materialized by a different query on this server",
            ));
        }
        Some(forwarded) => forwarded.partitions,
        None => {
            let mut owners = streams.owners(&query.store).map_err(to_api_error)?;
            if let Some(keys) = query.keys() {
                let wanted: BTreeSet<_> = keys
                    .iter()
                    .map(|key| partition_for_key(key, owners.len()))
                    .collect();
                owners.retain(|owner| wanted.contains(&owner.partition));
            }

            for owner in owners.iter().filter(|owner| !owner.is_local) {
                let active = owner.active.as_ref().ok_or_else(|| {
                    unavailable(format_args!(
                        "partition {} is not assigned to any server",
                        owner.partition
                    ))
                })?;
                remote
                    .entry(active.to_string())
                    .or_default()
                    .push(owner.partition);
            }

            owners
                .iter()
                .filter(|owner| owner.is_local)
                .map(|owner| owner.partition)
                .collect()
        }
    };

    let local_rows = query.rows(
        streams
            .store_in(query.typed_store(), &local)
            .map_err(to_api_error)?,
        &node.persistent.query_env.log,
    );
    let remote_rows = if remote.is_empty() {
        RemoteRows::default()
    } else {
        tokio::select! {
            biased;
            rows = forward_to_owners(node, pull, &remote, caller) => rows?,
            () = server_replaced(&streams, &query.store, &remote) => return Ok(None),
        }
    };
    let is_short = remote_rows.is_complete()
        && query
            .key_count()
            .is_some_and(|keys| keys <= FIRST_BATCH_ROWS);

    let mut look_up = LookUp {
        config: Arc::clone(&node.config),
        schema: Arc::clone(&query.schema),
        remote_rows,
        own: local_rows,
        left: query.limit.map_or(usize::MAX, |limit| limit as usize),
        is_plain: query.is_plain,
        is_for_server,
        deadline: Instant::now() + node.config.budgets.pull_timeout,
        deferred_row: None,
    };

    let head = Some((format!("query_{number}"), Arc::clone(&query.schema)));
    let is_complete = |ready: &[Event]| matches!(ready.last(), Some(Event::End(_)));
    // Only a short lookup with cheap expressions may run on the request thread.
    let mut ready = if is_short && query.is_plain {
        look_up.first_rows(|| true)?
    } else {
        Vec::new()
    };

    if is_complete(&ready) {
        return Ok(Some(QueryResponse {
            head,
            ready,
            more: None,
        }));
    }

    let mut permit = acquire_permit(node, caller)?;
    let (outbox, more) = Outbox::new(
        &node.config,
        caller.holder(),
        Some(Arc::clone(&query.schema)),
    );

    if is_short && !query.is_plain {
        let events = outbox.events.clone();
        (ready, look_up, permit) =
            blocking(move || Ok((look_up.first_rows(|| !events.is_closed())?, look_up, permit)))
                .await?;
        if is_complete(&ready) {
            return Ok(Some(QueryResponse {
                head,
                ready,
                more: None,
            }));
        }
    }

    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        look_up.send_rest(&outbox);
    });
    Ok(Some(QueryResponse {
        head,
        ready,
        more: Some(more),
    }))
}

/// Waits until one of the `asked` servers owns no partition of the store. A server that keeps some
/// is running, and responds for itself.
async fn server_replaced(
    streams: &RunningStreams,
    store: &str,
    asked: &BTreeMap<String, Vec<i32>>,
) {
    loop {
        sleep(OWNER_POLL_INTERVAL).await;
        let owners = streams.owners(store).unwrap_or_default();
        let servers: BTreeSet<String> = owners
            .iter()
            .filter_map(|owner| Some(owner.active.as_ref()?.to_string()))
            .collect();
        if asked.keys().any(|server| !servers.contains(server)) {
            return;
        }
    }
}

async fn forward_to_owners(
    node: &Node,
    pull: &Arc<PullPlan>,
    remote: &BTreeMap<String, Vec<i32>>,
    caller: &Caller,
) -> Result<RemoteRows> {
    let _permit = acquire_permit(node, caller)?;
    let mut asking = JoinSet::new();
    for (server, partitions) in remote {
        node.counts.forwarded.fetch_add(1, Ordering::Relaxed);
        let partitions = partitions
            .iter()
            .map(i32::to_string)
            .collect::<Vec<_>>()
            .join(",");
        let request_properties = json!({
            PARTITIONS_PROPERTY: partitions,
            APPLICATION_PROPERTY: application(node, pull),
        });
        let body = json!({
            "sql": pull.text,
            "properties": pull.properties,
            "requestProperties": request_properties,
        });
        let request = Request::post(format!("{}://{server}/query-stream", node.scheme))
            .header(ACCEPT, DELIMITED)
            .header(CONTENT_TYPE, "application/json");
        let mut request = request
            .body(Bytes::from(body.to_string()))
            .map_err(unavailable)?;
        request
            .headers_mut()
            .extend(caller.login().map(|login| (AUTHORIZATION, login.clone())));

        let opening = node.peers.open(request);
        let pull = Arc::clone(pull);
        let max_wait = node.config.forward_timeout;
        let name = format!("the server {server}, which has the partitions {partitions}");
        asking.spawn(async move {
            let response = opening
                .await
                .map_err(|error| unavailable(format_args!("{name}: {}", error.message)))?;
            let mut peer = PeerResponse::new(name, pull, response.into_body(), max_wait);
            let rows = peer.first_rows().await?;
            Ok::<_, ApiError>((rows, peer))
        });
    }

    let mut forwarded = RemoteRows::default();
    while let Some(answer) = asking.join_next().await {
        let (rows, peer) = answer.map_err(|error| ApiError::new(SERVER_ERROR, error))??;
        forwarded.add(rows, peer);
    }

    Ok(forwarded)
}
