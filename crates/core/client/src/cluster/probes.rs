//! The calls with which tools and services examine single brokers and the way to them.

use std::sync::Arc;
use std::time::Duration;

use super::Cluster;
use crate::conn::{ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Credentials};
use crate::reachability::Reachability;

/// Returns the client's connection history. Holding it does not keep connections open.
pub fn reachability(cluster: &Cluster) -> Arc<Reachability> {
    cluster.reachability()
}

/// Returns a handle that asks this broker instead of any broker or the controller. If the broker
/// becomes unreachable, it asks a bootstrap server.
pub fn prefer_broker(cluster: &Cluster, broker_id: i32) -> Cluster {
    cluster.prefer_broker(broker_id)
}

/// Adds the network's delay to a short time limit, so that the limit expires for an unresponsive
/// broker but not for a distant one.
pub fn with_latency_allowance(cluster: &Cluster, limit: Duration) -> Duration {
    /// Enough to open two connections with TLS and SASL, and to join a group.
    const ROUND_TRIPS: u32 = 30;
    limit.saturating_add((cluster.round_trip() * ROUND_TRIPS).min(cluster.call_timeout()))
}

/// Connects to a node of `cluster` without retries, trying each of its resolved addresses.
pub async fn connect_to_node(
    cluster: &Cluster,
    (host, port): (&str, u16),
    options: &ConnectionOptions,
    credentials: &Credentials,
) -> Result<Connection, ConnectFailures> {
    let servers = [(host.to_owned(), port)];
    let (connection, _) = crate::pool::connect_any(&servers, options, credentials)
        .await
        .inspect_err(|failures| cluster.note_failure(&servers[0], failures))?;
    if let Err(error) = cluster
        .check_cluster_id(&connection, options.setup_timeout)
        .await
    {
        let failure = ConnectFailure {
            server: crate::pool::format_address(&servers[0]),
            address: Some(connection.peer()),
            error,
        };
        return Err(ConnectFailures {
            failures: vec![failure],
        });
    }
    Ok(connection)
}
