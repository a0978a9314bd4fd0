//! Client internals for ottla's other crates. They may change in any release.

use std::sync::Arc;
use std::time::Duration;

pub use crate::address_map::AddressMap;
pub use crate::admin::group_offsets::offsets_of_groups;
pub use crate::admin::streams_groups::{StreamsGroupDetails, streams_group_details};
use crate::admin::{AclBinding, Admin, TopicDescription};
use crate::cluster::Cluster;
pub use crate::cluster::identity::ADVERTISED_LISTENERS_ADVICE;
pub use crate::committed::offset_commit_topics_by_id;
pub use crate::compacted::{CompactedTopic, ReadError, ReadPosition};
pub use crate::config::bootstrap::with_default_port;
pub use crate::config::choices::properties;
pub use crate::config::connect_to::{CONNECT_TO, CONNECT_TO_OVERRIDES};
pub use crate::config::is_property_of;
pub use crate::config::logging::{
    IGNORED_KEYS_WARNING, UNKNOWN_KEYS_WARNING, disable_config_logging, log_config_warnings,
};
pub use crate::conn::login::prefetch_credentials as prepare_login;
use crate::conn::{ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Credentials};
pub use crate::consumer::offsets::fetch_committed;
pub use crate::consumer::partition_reader::{Batches, PartitionPoll, PartitionReader};
pub use crate::consumer::peek::{PeekRequest, PeekedBatches, fetch_existing, peek};
use crate::error::ClientError;
pub use crate::fetch_order::FetchOrder;
pub use crate::group::WakeReason;
pub use crate::group::classic::{
    BoxFuture, Group, GroupProtocol, GroupSettings, JoinInterruption, NextStep,
};
pub use crate::group::heartbeat::{
    HeartbeatOutcome, HeartbeatProtocol, Heartbeats, MemberAction, classify_heartbeat_error,
};
pub use crate::producer::partitioner::{KeyHash, KeyPartitioner};
pub use crate::reachability::{Reachability, UnreachableListeners};
pub use crate::service_replicas::service_replicas;
pub use crate::service_topics::{create_synced_topic, sync_topic, topic_config};
pub use crate::stop_signal::until_stopped;
use crate::{Consumer, TopicPartition};
use ottla_wire::protocol::messages::fetch_response::PartitionData;

/// Returns the client's connection history. Holding it does not keep connections open.
pub fn reachability(cluster: &Cluster) -> Arc<Reachability> {
    cluster.reachability()
}

/// Returns a handle that asks this broker instead of any broker or the controller. If the broker
/// becomes unreachable, it asks a bootstrap server.
pub fn prefer_broker(cluster: &Cluster, broker_id: i32) -> Cluster {
    cluster.prefer_broker(broker_id)
}

/// Returns a client whose changes fail once the current cluster has been replaced, for a tool that
/// plans with one call and applies with another.
pub fn pin_to_cluster(admin: &Admin) -> Admin {
    Admin::new(admin.cluster().pinned_to(admin.cluster().incarnation()))
}

/// Adds the network's delay to a short time limit, so that the limit expires for an unresponsive
/// broker but not for a distant one.
pub fn with_latency_allowance(cluster: &Cluster, limit: Duration) -> Duration {
    /// Enough to open two connections with TLS and SASL, and to join a group.
    const ROUND_TRIPS: u32 = 30;
    limit.saturating_add((cluster.round_trip() * ROUND_TRIPS).min(cluster.call_timeout()))
}

/// Connects to a node of `cluster` without retries, trying each of its resolved addresses.
pub async fn connect(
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

/// Calls `observer` with the partition, the fetch offset and the response whenever the consumer
/// accepts records or resets an offset that is out of range. It runs under the consumer's lock, so
/// it must not call the consumer. Only a consumer's first observer counts.
pub fn observe_fetches(
    consumer: &Consumer,
    observer: impl Fn(&TopicPartition, i64, &PartitionData) + Send + Sync + 'static,
) {
    consumer.set_fetch_observer(Box::new(observer));
}

/// Returns whether one of these ACLs has a CIDR host, and the cluster supports CIDR matching.
pub async fn matches_networks(admin: &Admin, acls: &[AclBinding]) -> Result<bool, ClientError> {
    /// The level 4.4-IV1 of metadata.version.
    const MIN_VERSION_WITH_CIDR: i16 = 32;
    if !acls.iter().any(|acl| acl.entry.host.contains('/')) {
        return Ok(false);
    }
    let levels = admin.describe_features(None).await?.finalized;
    Ok(levels
        .get("metadata.version")
        .is_some_and(|level| level.max >= MIN_VERSION_WITH_CIDR))
}

/// Returns a topic's replication factor, without the replicas that a reassignment is adding.
pub async fn replication_factor(admin: &Admin, topic: &TopicDescription) -> usize {
    const LIST_TIMEOUT: Duration = Duration::from_secs(5);

    // A reassignment ends once all replicas are in sync. Otherwise the smallest partition is the
    // best estimate for a user who may not list reassignments.
    let settled = topic
        .partitions
        .iter()
        .find(|partition| partition.isr.len() == partition.replicas.len());

    let Some(partition) = settled.or_else(|| {
        topic
            .partitions
            .iter()
            .min_by_key(|partition| partition.replicas.len())
    }) else {
        return 0;
    };

    let wanted = [TopicPartition::new(
        topic.name.as_str(),
        partition.partition,
    )];
    if settled.is_none()
        && let Ok(Ok(moves)) = tokio::time::timeout(
            LIST_TIMEOUT,
            admin.list_partition_reassignments(Some(&wanted)),
        )
        .await
        && let Some(moving) = moves.get(&wanted[0])
    {
        return moving
            .replicas
            .len()
            .saturating_sub(moving.adding_replicas.len());
    }

    partition.replicas.len()
}

pub mod lag {
    pub use crate::lag::*;
}
