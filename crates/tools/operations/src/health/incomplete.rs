//! Finds transactions that were committed or aborted, but whose markers are not being written.
//! Their transactional ids cannot be used meanwhile.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::conn::Connection;
use ottla_wire::protocol::messages::describe_transactions_response::TransactionState;
use ottla_wire::protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::facts::{DataGap, Fetched};
use super::request::{MAX_ITEMS_PER_REQUEST, send_once};

const PREPARED_STATES: [&str; 2] = ["PrepareCommit", "PrepareAbort"];
/// Writing the markers normally takes milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the transactional ids that stay in one prepared transaction for `limit`, and why the
/// list may be incomplete.
pub(super) async fn find(
    connections: &BTreeMap<i32, Connection>,
    limit: Duration,
) -> (Vec<String>, Option<DataGap>) {
    let deadline = Instant::now() + limit;
    let mut tasks = JoinSet::new();
    for connection in connections.values() {
        tasks.spawn(query_coordinator(connection.clone(), deadline));
    }

    let answers = tasks.join_all().await;
    let gap = answers
        .iter()
        .find_map(|answer| answer.as_ref().err())
        .cloned();
    let mut stuck: Vec<String> = answers.into_iter().flatten().flatten().collect();
    stuck.sort_unstable();
    (stuck, gap)
}

/// Returns the IDs of a coordinator's prepared transactions that have not completed by `deadline`.
async fn query_coordinator(connection: Connection, deadline: Instant) -> Fetched<Vec<String>> {
    let request = ListTransactionsRequest {
        state_filters: PREPARED_STATES.map(str::to_owned).into(),
        ..Default::default()
    };
    let listed = send_once(&connection, &request).await?.transaction_states;
    let listed = listed.into_iter().take(MAX_ITEMS_PER_REQUEST);
    let ids = listed.map(|listed| listed.transactional_id).collect();

    let mut prepared = describe_prepared(&connection, ids).await?;
    while !prepared.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let current = describe_prepared(&connection, prepared.keys().cloned().collect()).await?;
        prepared.retain(|id, identity| current.get(id) == Some(identity));
    }
    Ok(prepared.into_keys().collect())
}

/// Returns the epoch and start time of each prepared transaction, which tell it from the next.
async fn describe_prepared(
    connection: &Connection,
    transactional_ids: Vec<String>,
) -> Fetched<BTreeMap<String, (i16, i64)>> {
    if transactional_ids.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = DescribeTransactionsRequest {
        transactional_ids,
        ..Default::default()
    };
    let described = send_once(connection, &request).await?.transaction_states;

    let is_prepared =
        |state: &TransactionState| PREPARED_STATES.contains(&&*state.transaction_state);
    let prepared = described.into_iter().filter(is_prepared).map(|state| {
        let identity = (state.producer_epoch, state.transaction_start_time_ms);
        (state.transactional_id, identity)
    });
    Ok(prepared.collect())
}
