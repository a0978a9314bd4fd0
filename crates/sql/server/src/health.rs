//! The routes `/info`, `/healthcheck`, `/clusterStatus` and `/status`, and the metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use ottla_client_core::host_and_port;
use ottla_service::colocated::child::QUERY_FINDINGS;
use ottla_service::exposition::{Exposition, Format, Labels};
use ottla_streams_core::dropped_by_reason;
use ottla_wire::protocol::service_report::DROPPING;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::api_error::{ApiError, NOT_FOUND, Result};
use crate::lag::lag;
use crate::node::Node;

/// The ksqlDB version that the server is compatible with. Clients check it.
const KSQLDB_VERSION: &str = "8.5.0";
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn info(node: &Node) -> Value {
    let status = if node.commands.progress.borrow().problem.is_some() {
        "DEGRADED"
    } else {
        "RUNNING"
    };
    json!({
        "KsqlServerInfo": {
            "version": KSQLDB_VERSION,
            "kafkaClusterId": node.kafka.cluster_id,
            "ksqlServiceId": node.config.service_id,
            "serverStatus": status,
            "ottlaVersion": env!("CARGO_PKG_VERSION"),
        },
    })
}

pub(crate) fn cluster_id(node: &Node) -> Value {
    let clusters =
        json!({ "kafka-cluster": node.kafka.cluster_id, "ksql-cluster": node.config.service_id });
    json!({ "scope": { "path": [], "clusters": clusters }, "id": "" })
}

pub(crate) fn metadata(node: &Node) -> Value {
    json!({ "version": KSQLDB_VERSION, "clusterId": cluster_id(node) })
}

pub(crate) async fn check(node: &Node) -> Value {
    let kafka = matches!(
        timeout(PROBE_TIMEOUT, node.kafka.describe(node.commands.name())).await,
        Ok(Ok(_))
    );
    let commands = node.commands.progress.borrow().problem.is_none();
    let details = json!({
        "metastore": { "isHealthy": true },
        "kafka": { "isHealthy": kafka },
        "commandRunner": { "isHealthy": commands },
    });
    json!({ "isHealthy": kafka && commands, "details": details })
}

pub(crate) fn statuses(node: &Node) -> Value {
    json!({
        "commandStatuses": node
            .commands
            .ledger()
            .statuses
            .keys()
            .map(|id| (id.clone(), "SUCCESS".into()))
            .collect::<Map<_, _>>(),
    })
}

/// Returns a command's status. Backquotes in `id` are optional.
pub(crate) fn status(node: &Node, id: &str) -> Result<Value> {
    let ledger = node.commands.ledger();
    let found = ledger.statuses.get(id).or_else(|| {
        ledger
            .statuses
            .iter()
            .find(|(known, _)| known.replace('`', "").eq_ignore_ascii_case(id))
            .map(|(_, status)| status)
    });
    let status = found.ok_or_else(|| ApiError::new(NOT_FOUND, "Command not found"))?;
    Ok(json!({ "status": "SUCCESS", "message": status.message, "queryId": status.query_id }))
}

/// Lists the servers in the queries' groups, and the partitions assigned to each.
pub(crate) async fn cluster_status(node: &Node) -> Value {
    let queries: BTreeMap<_, _> = node
        .view()
        .engine
        .queries()
        .map(|query| (query.application_id.clone(), query.id.clone()))
        .collect();
    // By server and query id: what its active and its standby tasks hold. Each entry is
    // `(is_store, store or topic name, partition)`.
    let mut servers = BTreeMap::from([(
        node.address.clone(),
        BTreeMap::<&String, [BTreeSet<(bool, String, i32)>; 2]>::new(),
    )]);

    for group in node
        .kafka
        .admin
        .describe_streams_groups(&queries.keys().cloned().collect::<Vec<_>>())
        .await
        .into_values()
        .flatten()
    {
        let Some(id) = queries.get(&group.group_id) else {
            continue;
        };
        let subtopologies = group
            .topology
            .and_then(|topology| topology.subtopologies)
            .unwrap_or_default();

        for member in group.members {
            let Some((host, port)) = member.user_endpoint else {
                continue;
            };
            let address = host_and_port(&host, port);
            let held = servers.entry(address).or_default().entry(id).or_default();

            for (held, tasks) in held
                .iter_mut()
                .zip([member.assignment.active, member.assignment.standby])
            {
                for (subtopology, partitions) in subtopologies.iter().filter_map(|subtopology| {
                    Some((subtopology, tasks.get(&subtopology.subtopology_id)?))
                }) {
                    let inputs = subtopology.source_topics.iter().chain(
                        subtopology
                            .repartition_source_topics
                            .iter()
                            .map(|topic| &topic.name),
                    );
                    held.extend(inputs.flat_map(|topic| {
                        partitions
                            .iter()
                            .map(|partition| (false, topic.clone(), *partition))
                    }));

                    let changelogs = subtopology
                        .state_changelog_topics
                        .iter()
                        .filter_map(|topic| topic.name.strip_prefix(&group.group_id));
                    held.extend(changelogs.filter_map(|name| {
                        Some((
                            true,
                            name.strip_prefix('-')?
                                .strip_suffix("-changelog")?
                                .to_owned(),
                            0,
                        ))
                    }));
                }
            }
        }
    }

    let mut probes = JoinSet::new();
    for address in servers
        .keys()
        .filter(|address| **address != node.address)
        .cloned()
    {
        let Ok(request) =
            Request::get(format!("{}://{address}/serving", node.scheme)).body(Bytes::new())
        else {
            continue;
        };
        let sending = timeout(PROBE_TIMEOUT, node.peers.send(request));
        probes.spawn(async move {
            matches!(sending.await, Ok(Ok(response)) if response.status().is_success())
                .then_some(address)
        });
    }

    let alive: Vec<_> = probes.join_all().await.into_iter().flatten().collect();
    let now = node.kafka.clock.now_ms();
    let stores = |held: &BTreeSet<(bool, String, i32)>| {
        held.iter()
            .filter(|(is_store, ..)| *is_store)
            .map(|(_, store, _)| store.as_str())
            .collect::<Value>()
    };
    let partitions = |held: &BTreeSet<(bool, String, i32)>| {
        held.iter()
            .filter(|(is_store, ..)| !is_store)
            .map(|(_, topic, partition)| json!({ "topic": topic, "partition": partition }))
            .collect::<Value>()
    };

    let statuses = servers.into_iter().map(|(address, queries)| {
        let queries = queries.iter().map(|(id, [active, standby])| {
            let held = json!({
                "activeStores": stores(active), "activePartitions": partitions(active),
                "standByStores": stores(standby), "standByPartitions": partitions(standby),
            });
            ((*id).clone(), held)
        });
        let status = json!({
            "hostAlive": address == node.address || alive.contains(&address),
            "lastStatusUpdateMs": now,
            "activeStandbyPerQuery": queries.collect::<Map<_, _>>(),
            "hostStoreLags": { "stateStoreLags": {}, "updateTimeMs": 0 },
        });
        (address, status)
    });

    json!({ "clusterStatus": statuses.collect::<Map<_, _>>() })
}

/// Keeps the node's list of queries that need attention current, for `ottla health`. It never ends.
pub(crate) async fn report_queries(node: &Node) {
    loop {
        let mut findings = Vec::new();
        for query in node.view().engine.queries() {
            let status = node.persistent.seen(&query.id);
            if !status.recent_drops().is_empty() {
                findings.push([DROPPING.to_owned(), query.id.clone()]);
            }

            let state = status.state();
            if state != "RUNNING" {
                findings.push([state.to_owned(), query.id.clone()]);
            }
        }

        *QUERY_FINDINGS.lock() = findings;
        sleep(REPORT_INTERVAL).await;
    }
}

async fn lags(node: &Node) -> BTreeMap<String, i64> {
    let mut asked = JoinSet::new();
    for query in node.view().engine.queries() {
        let (kafka, query, seen) = (
            node.kafka.clone(),
            Arc::clone(query),
            node.persistent.seen(&query.id),
        );
        asked.spawn(async move { Some((query.id.clone(), lag(&kafka, &query, &seen).await?)) });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

pub(crate) async fn metrics(node: &Node, format: Format) -> String {
    let lags = lags(node).await;
    let mut text = Exposition::new(format);
    let counts = &node.counts;
    let mut count = |name, help, value: &AtomicU64| {
        text.count(name, help, value.load(Ordering::Relaxed) as f64)
    };
    count(
        "ottla_sql_pull_queries",
        "Pull queries on tables.",
        &counts.pull_queries,
    );
    count(
        "ottla_sql_forwarded_pull_queries",
        "Requests to other servers for the rows of pull queries.",
        &counts.forwarded,
    );

    count(
        "ottla_sql_inserted_rows",
        "Rows that clients have inserted.",
        &counts.inserted_rows,
    );
    count(
        "ottla_sql_refused_requests",
        "Requests that were answered with an error.",
        &counts.refusals,
    );
    count(
        "ottla_sql_processing_log_entries",
        "Entries of the processing log.",
        &counts.processing_log.incidents,
    );

    count(
        "ottla_sql_processing_log_dropped_entries",
        "Entries that the processing log could not keep.",
        &counts.processing_log.dropped,
    );
    text.value(
        "ottla_sql_push_queries",
        "Push queries and PRINT statements that run.",
        node.transients.all().len() as f64,
    );

    let is_degraded = node.commands.progress.borrow().problem.is_some();
    text.value(
        "ottla_sql_degraded",
        "1 while the server cannot follow its command topic.",
        f64::from(is_degraded),
    );

    let queries: Vec<_> = node
        .view()
        .engine
        .queries()
        .map(|query| (query.id.clone(), node.persistent.seen(&query.id)))
        .collect();

    let in_state = |state| {
        (
            Labels::one("state", state),
            queries
                .iter()
                .filter(|(_, seen)| seen.state() == state)
                .count() as f64,
        )
    };

    text.gauge(
        "ottla_sql_persistent_queries",
        "Persistent queries by their state.",
        ["RUNNING", "PAUSED", "ERROR", "UNRESPONSIVE"].map(in_state),
    );

    let each = |value: fn(&crate::persistent::QueryStatus) -> f64| {
        queries
            .iter()
            .map(move |(id, seen)| (Labels::one("query", id), value(seen)))
    };
    text.counter(
        "ottla_sql_query_records",
        "Records that a query has processed.",
        each(|seen| seen.counters().processed as f64),
    );
    text.counter(
        "ottla_sql_query_failures",
        "How often a query has failed.",
        each(|seen| seen.failures as f64),
    );

    text.gauge(
        "ottla_sql_query_lag",
        "Offsets that a query has yet to commit or restore.",
        lags.iter()
            .map(|(id, lag)| (Labels::one("query", id), *lag as f64)),
    );

    let losses = queries.iter().flat_map(|(id, seen)| {
        dropped_by_reason(seen.counters()).map(|(reason, count)| {
            (
                Labels::new([("query", &**id), ("reason", reason)]),
                count as f64,
            )
        })
    });

    text.counter(
        "ottla_sql_query_dropped_records",
        "Records that gave no result.",
        losses,
    );
    text.into_text()
}
