//! Starts reassignments that keep each partition's replication factor.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{Instant, sleep};

use super::summary::Move;

/// How long to wait for a change to reach the controller or all brokers.
pub(crate) const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Starts the moves, and returns the rejected ones. Moves of topics that were deleted meanwhile do
/// not count as rejected.
pub(crate) async fn start(admin: &Admin, moves: &[Move]) -> BTreeMap<TopicPartition, ClientError> {
    let mut targets: BTreeMap<TopicPartition, Option<Vec<i32>>> = moves
        .iter()
        .map(|planned| (planned.partition.clone(), Some(planned.to.clone())))
        .collect();
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;

    // A plan based on stale metadata must not change a replication factor by accident.
    let mut allows_factor_change = false;
    loop {
        let results = admin
            .alter_partition_reassignments_with(&targets, allows_factor_change)
            .await;
        let mut refusals = results
            .into_iter()
            .filter_map(|(partition, result)| Some((partition, result.err()?)))
            .collect::<BTreeMap<_, _>>();
        refusals.retain(|_, error| !error.is(ErrorCode::UnknownTopicOrPartition));
        targets.retain(|partition, _| refusals.contains_key(partition));

        match refusals.values().next() {
            // Clusters before Kafka 4.1 do not support the replication factor check.
            Some(error) if error.is_unsupported_version() && !allows_factor_change => {
                allows_factor_change = true
            }
            // Retry: an uncordon reaches the controller only with the next heartbeat.
            Some(error)
                if error.is(ErrorCode::InvalidReplicaAssignment) && Instant::now() < deadline =>
            {
                sleep(RETRY_DELAY).await
            }
            _ => return refusals,
        }
    }
}
