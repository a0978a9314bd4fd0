//! `GET /progress`: the progress counters of every task in the cluster.
//!
//! The counters change too often for the status topic, so the handler queries the other workers.
//! Tasks on Java workers or unresponsive workers are omitted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use hyper::Response;
use ottla_connect_core::storage::State;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::call::Call;
use super::error::{Result, ok};
use super::forward::Peers;
use crate::herder::Herder;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Progress counters by connector name and task number.
type Tasks = BTreeMap<String, BTreeMap<String, Value>>;

/// Returns the local progress, merged with that of the other workers unless `forward` is given.
pub(super) async fn cluster_progress(
    herder: &Herder,
    worker_id: &str,
    peers: &Peers,
    call: &Call<'_>,
) -> Result<Response<Bytes>> {
    let mut parts = Vec::new();
    if call.flag("forward")?.is_none() {
        let tasks = herder
            .known_statuses()
            .into_iter()
            .flat_map(|info| info.tasks);
        let workers: BTreeSet<String> = tasks
            .filter(|(_, status)| status.state != State::Unassigned)
            .map(|(_, status)| status.worker_id)
            .collect();
        let answers = join_all(
            workers
                .iter()
                .filter(|other| *other != worker_id)
                .map(|other| peer_progress(peers, other, call)),
        )
        .await;
        parts.extend(answers.into_iter().flatten());
    }

    let mut all = Tasks::new();
    for (connector, tasks) in parts.into_iter().chain([local_progress(herder)]).flatten() {
        all.entry(connector).or_default().extend(tasks);
    }

    Ok(ok(&json!(all)))
}

async fn peer_progress(peers: &Peers, worker_id: &str, call: &Call<'_>) -> Option<Tasks> {
    let (scheme, _) = peers.own_url.split_once("://")?;
    let response = timeout(
        PEER_TIMEOUT,
        peers.forward(&format!("{scheme}://{worker_id}/"), call),
    )
    .await
    .ok()?
    .ok()?;
    serde_json::from_slice(response.body())
        .ok()
        .filter(|_| response.status().is_success())
}

fn local_progress(herder: &Herder) -> Tasks {
    let mut all = Tasks::new();
    for (id, counts) in herder.task_counts() {
        let snapshot = counts.progress.snapshot();
        let numbers = json!({
            "lag": snapshot.lag(),
            "milliseconds_behind_source": snapshot.behind_source_ms,
            "held_partitions": snapshot.held_partitions,
            "last_record_timestamp": snapshot.last_record_ms,
            "last_commit_timestamp": snapshot.last_commit_ms,
            "staleness_ms": counts.gauges.get().and_then(|gauges| gauges.staleness_ms()),
        });
        all.entry(id.connector)
            .or_default()
            .insert(id.task.to_string(), numbers);
    }
    all
}
